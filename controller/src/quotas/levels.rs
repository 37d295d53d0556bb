//! Finds the quotas that apply to a client, and who shares them (KIP-55).
//!
//! For each kind of quota, the first of eight levels that has one applies. The level also decides who
//! shares: all client ids of a user share the quota of a user, while each pair of user and client id
//! has its own under a level that names both, also under a default.

use super::{CLIENT_ID, ClientQuotaEntity, IP, USER};
use crate::image::MetadataImage;

/// What a quota of users and client ids limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ClientQuotaKind {
    /// Bytes of produce requests a second.
    ProducerBytes,
    /// Bytes of fetch responses a second.
    ConsumerBytes,
    /// Percent of one thread's time.
    RequestPercentage,
    /// Partitions that are created or deleted a second.
    ControllerMutations,
}

impl ClientQuotaKind {
    /// Kafka's key of the quota.
    pub fn key(self) -> &'static str {
        match self {
            ClientQuotaKind::ProducerBytes => "producer_byte_rate",
            ClientQuotaKind::ConsumerBytes => "consumer_byte_rate",
            ClientQuotaKind::RequestPercentage => "request_percentage",
            ClientQuotaKind::ControllerMutations => "controller_mutation_rate",
        }
    }
}

/// A quota that applies to a client. Clients with the same `user` and `client_id` in it share it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EffectiveQuota<'a> {
    /// The client's user; `None` if all users share the quota.
    pub user: Option<&'a str>,
    /// The client's id; `None` if all client ids share the quota.
    pub client_id: Option<&'a str>,
    /// The value, which is not negative.
    pub value: f64,
}

/// How a level selects users, or client ids.
#[derive(Clone, Copy, PartialEq, Eq)]
enum QuotaEntityMatchKind {
    Named,
    Default,
    Absent,
}

/// The levels as user and client id, by precedence.
const LEVELS: [(QuotaEntityMatchKind, QuotaEntityMatchKind); 8] = {
    use QuotaEntityMatchKind::{Absent, Default, Named};
    [
        (Named, Named),
        (Named, Default),
        (Named, Absent),
        (Default, Named),
        (Default, Default),
        (Default, Absent),
        (Absent, Named),
        (Absent, Default),
    ]
};

/// The quotas of all levels that match one client.
pub struct QuotasMatchingClient<'a> {
    /// By precedence.
    quotas: Vec<(&'a str, EffectiveQuota<'a>)>,
}

impl<'a> QuotasMatchingClient<'a> {
    /// The quotas of a user's client. Unlike in Kafka, the default client id includes the empty one, which would
    /// otherwise avoid every quota of client ids.
    pub fn of(image: &'a MetadataImage, user: &'a str, client_id: &'a str) -> Self {
        let mut quotas = Vec::new();
        for (of_user, of_client) in LEVELS {
            // Entities are sorted by type.
            let parts = [(CLIENT_ID, of_client, client_id), (USER, of_user, user)];
            let entity: ClientQuotaEntity = parts
                .into_iter()
                .filter(|(_, part, _)| *part != QuotaEntityMatchKind::Absent)
                .map(|(entity_type, part, name)| {
                    let name = (part == QuotaEntityMatchKind::Named).then(|| name.to_owned());
                    (entity_type.to_owned(), name)
                })
                .collect();
            for (key, value) in image.quotas_of(&entity) {
                let quota = EffectiveQuota {
                    user: (of_user != QuotaEntityMatchKind::Absent).then_some(user),
                    client_id: (of_client != QuotaEntityMatchKind::Absent).then_some(client_id),
                    value,
                };
                quotas.push((key, quota));
            }
        }
        QuotasMatchingClient { quotas }
    }

    /// The quota that applies, if there is one. As in Kafka, a negative value in a znode is no limit, and hides
    /// the later levels.
    pub fn effective(&self, kind: ClientQuotaKind) -> Option<EffectiveQuota<'a>> {
        let (_, quota) = self.quotas.iter().find(|(key, _)| *key == kind.key())?;
        (quota.value >= 0.0).then_some(*quota)
    }
}

/// All values of `connection_creation_rate`, each with its address or host name; `None` is the default.
pub fn connection_creation_rates(
    image: &MetadataImage,
) -> impl Iterator<Item = (Option<&str>, f64)> {
    image.quotas().filter_map(|quota| match quota {
        ([(entity_type, name)], "connection_creation_rate", value) if entity_type == IP => {
            Some((name.as_deref(), value))
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quotas::quota_record;
    use crate::testing::apply;

    const KIND: ClientQuotaKind = ClientQuotaKind::ProducerBytes;

    /// In `whom`, `*` is the default.
    fn set(image: &mut MetadataImage, whom: &[(&str, &str)], key: &str, value: Option<f64>) {
        let part = |(entity_type, name): &(&str, &str)| {
            let name = (*name != "*").then(|| (*name).to_owned());
            ((*entity_type).to_owned(), name)
        };
        let entity = whom.iter().map(part).collect();
        apply(image, &[quota_record(&entity, key, value)]);
    }

    #[test]
    fn the_first_level_with_a_quota_applies_and_decides_who_shares() {
        let (ann, app) = (Some("ann"), Some("app"));
        let levels = [
            (&[(CLIENT_ID, "app"), (USER, "ann")][..], ann, app),
            (&[(CLIENT_ID, "*"), (USER, "ann")], ann, app),
            (&[(USER, "ann")], ann, None),
            (&[(CLIENT_ID, "app"), (USER, "*")], ann, app),
            (&[(CLIENT_ID, "*"), (USER, "*")], ann, app),
            (&[(USER, "*")], ann, None),
            (&[(CLIENT_ID, "app")], None, app),
            (&[(CLIENT_ID, "*")], None, app),
        ];
        let mut image = MetadataImage::new("c");
        set(&mut image, &[(USER, "bob")], KIND.key(), Some(99.0));
        set(&mut image, &[(CLIENT_ID, "other")], KIND.key(), Some(99.0));
        for (value, (whom, ..)) in (1..).zip(levels) {
            set(&mut image, whom, KIND.key(), Some(f64::from(value)));
        }
        for (value, (whom, user, client_id)) in (1..).zip(levels) {
            let expected = EffectiveQuota {
                user,
                client_id,
                value: f64::from(value),
            };
            let found = QuotasMatchingClient::of(&image, "ann", "app");
            assert_eq!(found.effective(KIND), Some(expected));
            set(&mut image, whom, KIND.key(), None);
        }
        assert_eq!(
            QuotasMatchingClient::of(&image, "ann", "app").effective(KIND),
            None
        );
    }

    #[test]
    fn each_kind_has_its_own_level() {
        let mut image = MetadataImage::new("c");
        set(
            &mut image,
            &[(USER, "ann")],
            "producer_byte_rate",
            Some(1.0),
        );
        set(
            &mut image,
            &[(USER, "ann")],
            "request_percentage",
            Some(-1.0),
        );
        for key in [
            "producer_byte_rate",
            "consumer_byte_rate",
            "request_percentage",
        ] {
            set(&mut image, &[(CLIENT_ID, "*")], key, Some(2.0));
        }
        let found = QuotasMatchingClient::of(&image, "ann", "");
        let value = |kind| found.effective(kind).map(|quota| quota.value);
        assert_eq!(value(ClientQuotaKind::ProducerBytes), Some(1.0));
        assert_eq!(value(ClientQuotaKind::ConsumerBytes), Some(2.0));
        assert_eq!(value(ClientQuotaKind::RequestPercentage), None);
        assert_eq!(value(ClientQuotaKind::ControllerMutations), None);
    }
}
