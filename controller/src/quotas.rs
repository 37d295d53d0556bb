//! AlterClientQuotas and DescribeClientQuotas: quotas of users, client ids and IP addresses
//! (KIP-546).
//!
//! An entity is a list of types with names, sorted by type; a missing name is the default of its type.
//! Error messages are Kafka's. [`levels`] finds the quotas of a client, which the server enforces.

pub mod levels;
pub mod mutations;

use core::net::IpAddr;
use protocol::config_key::ConfigType;
use protocol::error::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

use crate::decision::{ApiError, ErrorMessageBudget, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::record::{ClientQuotaRecord, EntityData, MetadataRecord};
use crate::topics::{CommitOrValidate, RECORDS_PER_REQUEST_MAX, too_large};

pub(crate) const USER: &str = "user";
pub(crate) const CLIENT_ID: &str = "client-id";
pub(crate) const IP: &str = "ip";

/// The clients that a quota applies to.
pub type ClientQuotaEntity = Vec<(String, Option<String>)>;

/// The changes of an entity's quotas.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientQuotaAlteration {
    /// The clients whose quotas change.
    pub entity: ClientQuotaEntity,
    /// Keys with their new values; `None` removes the quota.
    pub ops: Vec<(String, Option<f64>)>,
}

/// One result for each entity.
pub type QuotaAlterationResults = Vec<(ClientQuotaEntity, Result<(), ApiError>)>;

/// A condition of a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaFilterComponent {
    /// The entity type.
    pub entity_type: String,
    /// The accepted names.
    pub names: QuotaNameFilter,
}

/// The names of an entity type that a filter accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuotaNameFilter {
    /// This name; `None` is the default.
    Exactly(Option<String>),
    /// Every name, including the default.
    Any,
}

/// Decides on all entities of a request. An `Err` is the error of the whole request.
pub fn alter(
    image: &MetadataImage,
    alterations: &[ClientQuotaAlteration],
    mode: CommitOrValidate,
) -> Result<MetadataRecordsAndResponse<QuotaAlterationResults>, ApiError> {
    let mut records = Vec::new();
    let mut outcome = QuotaAlterationResults::new();
    let mut seen = BTreeMap::new();
    let mut messages = ErrorMessageBudget::default();
    for alteration in alterations {
        let mut entity = alteration.entity.clone();
        entity.sort();
        if let Some(first) = seen.insert(entity.clone(), outcome.len()) {
            let text = format!("Ignoring duplicate entity {}", entity_text(&entity));
            outcome[first].1 = messages.admit(invalid(text));
            seen.insert(entity, first);
            continue;
        }
        let result = alter_one(image, &entity, &alteration.ops).map(|more| records.extend(more));
        outcome.push((entity, messages.admit(result)));
        if records.len() > RECORDS_PER_REQUEST_MAX {
            return Err(too_large());
        }
    }
    Ok(MetadataRecordsAndResponse::in_mode(mode, records, outcome))
}

fn alter_one(
    image: &MetadataImage,
    entity: &ClientQuotaEntity,
    ops: &[(String, Option<f64>)],
) -> Result<Vec<MetadataRecord>, ApiError> {
    let mut seen = BTreeSet::new();
    if !ops.iter().all(|(key, _)| seen.insert(key)) {
        return invalid(format!("Ignoring duplicate entity {}", entity_text(entity)));
    }
    check_entity(entity)?;
    let is_ip = entity[0].0 == IP;
    let now = image.quotas_of(entity);
    let mut records = Vec::new();
    for (key, value) in ops {
        if let Some(value) = value {
            check_value(is_ip, key, *value)?;
        }
        let before = now.iter().find(|(known, _)| *known == key);
        if before.map(|(_, before)| *before) != *value {
            records.push(quota_record(entity, key, *value));
        }
    }
    Ok(records)
}

/// The record that sets a quota, or removes it.
pub(crate) fn quota_record(
    entity: &ClientQuotaEntity,
    key: &str,
    value: Option<f64>,
) -> MetadataRecord {
    let parts = entity.iter().map(|(entity_type, name)| EntityData {
        entity_type: entity_type.clone().into(),
        entity_name: name.clone().map(Into::into),
    });
    MetadataRecord::ClientQuota(ClientQuotaRecord {
        entity: parts.collect(),
        key: key.to_owned().into(),
        value: value.unwrap_or(0.0),
        remove: value.is_none(),
    })
}

fn check_entity(entity: &ClientQuotaEntity) -> Result<(), ApiError> {
    if entity.is_empty() {
        return invalid("Invalid empty client quota entity");
    }
    for (at, (entity_type, name)) in entity.iter().enumerate() {
        if entity[..at].iter().any(|(other, _)| other == entity_type) {
            let text = "Invalid client quota entity, duplicate entity entry";
            return invalid(format!("{text} {entity_type}"));
        }
        if ![USER, CLIENT_ID, IP].contains(&&**entity_type) {
            return invalid(format!("Unhandled client quota entity type: {entity_type}"));
        }
        if name.as_deref() == Some("") {
            return invalid(format!("Empty {entity_type} not supported"));
        }
    }
    let Some((_, ip)) = entity.iter().find(|(entity_type, _)| entity_type == IP) else {
        return Ok(());
    };
    if entity.len() > 1 {
        return invalid(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId",
        );
    }
    match ip {
        Some(ip) if ip.parse::<IpAddr>().is_err() => {
            invalid(format!("{ip} is not a valid IP or resolvable host."))
        }
        _ => Ok(()),
    }
}

/// The type of a quota's value; `None` for an unknown key.
pub(crate) fn value_type(is_ip: bool, key: &str) -> Option<ConfigType> {
    match (is_ip, key) {
        (true, "connection_creation_rate") => Some(ConfigType::Int),
        (false, "consumer_byte_rate" | "producer_byte_rate") => Some(ConfigType::Long),
        (false, "controller_mutation_rate" | "request_percentage") => Some(ConfigType::Double),
        _ => None,
    }
}

fn check_value(is_ip: bool, key: &str, value: f64) -> Result<(), ApiError> {
    let Some(kind) = value_type(is_ip, key) else {
        return invalid(format!("Invalid configuration key {key}"));
    };
    if value <= 0.0 {
        return invalid(format!("Quota {key} must be greater than 0"));
    }
    let too_large = match kind {
        ConfigType::Int if value > f64::from(i32::MAX) => Some("an INT"),
        ConfigType::Long if value > i64::MAX as f64 => Some("a LONG"),
        _ => None,
    };
    if let Some(kind) = too_large {
        return invalid(format!("Proposed value for {key} is too large for {kind}."));
    }
    if kind != ConfigType::Double && (value % 1.0).abs() > 1e-6 {
        return invalid(format!("{key} cannot be a fractional value."));
    }
    Ok(())
}

/// An entity as Kafka's messages show it.
fn entity_text(entity: &ClientQuotaEntity) -> String {
    let parts: Vec<String> = entity
        .iter()
        .map(|(entity_type, name)| format!("{entity_type}={}", name.as_deref().unwrap_or("null")))
        .collect();
    format!("ClientQuotaEntity(entries={{{}}})", parts.join(", "))
}

/// An entity with its quotas.
pub type DescribedQuotaEntity<'a> = (&'a [(String, Option<String>)], Vec<(&'a str, f64)>);

/// Returns the entities that match a filter, with their quotas. With `strict`, entities must not
/// have other types than the filter.
pub fn describe<'a>(
    image: &'a MetadataImage,
    filter: &[QuotaFilterComponent],
    strict: bool,
) -> Result<Vec<DescribedQuotaEntity<'a>>, ApiError> {
    check_filter(filter)?;
    let passes = |entity: &[(String, Option<String>)]| {
        let is_met = |component: &QuotaFilterComponent| {
            let mut parts = entity.iter().filter(|it| it.0 == component.entity_type);
            parts.any(|(_, name)| match &component.names {
                QuotaNameFilter::Any => true,
                QuotaNameFilter::Exactly(wanted) => name == wanted,
            })
        };
        filter.iter().all(is_met) && (!strict || entity.len() == filter.len())
    };
    let mut found: Vec<DescribedQuotaEntity<'a>> = Vec::new();
    for (entity, key, value) in image.quotas().filter(|(entity, ..)| passes(entity)) {
        match found.last_mut() {
            Some((last, values)) if *last == entity => values.push((key, value)),
            _ => found.push((entity, vec![(key, value)])),
        }
    }
    Ok(found)
}

fn check_filter(filter: &[QuotaFilterComponent]) -> Result<(), ApiError> {
    for (at, QuotaFilterComponent { entity_type, .. }) in filter.iter().enumerate() {
        if entity_type.is_empty() {
            return invalid("Invalid empty entity type.");
        }
        if filter[..at].iter().any(|it| it.entity_type == *entity_type) {
            return invalid(format!(
                "Entity type {entity_type} cannot appear more than once in the filter."
            ));
        }
        if ![USER, CLIENT_ID, IP].contains(&&**entity_type) {
            let text = format!("Unsupported entity type {entity_type}");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }
    }
    match filter.len() > 1 && filter.iter().any(|component| component.entity_type == IP) {
        true => invalid(
            "Invalid entity filter component combination. IP filter component should not be used \
             with user or clientId filter component.",
        ),
        false => Ok(()),
    }
}

fn invalid<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::apply;

    fn entity(parts: &[(&str, &str)]) -> ClientQuotaEntity {
        let named = |name: &str| (name != "<default>").then(|| name.to_owned());
        let parts = parts
            .iter()
            .map(|(kind, name)| ((*kind).to_owned(), named(name)));
        parts.collect()
    }

    fn set(
        image: &mut MetadataImage,
        whom: &[(&str, &str)],
        key: &str,
        value: Option<f64>,
    ) -> Result<usize, ApiError> {
        let alteration = ClientQuotaAlteration {
            entity: entity(whom),
            ops: vec![(key.to_owned(), value)],
        };
        let MetadataRecordsAndResponse { records, outcome } =
            alter(image, &[alteration], CommitOrValidate::Commit).unwrap();
        apply(image, &records);
        outcome[0].1.clone().map(|()| records.len())
    }

    #[test]
    fn quotas_are_set_and_removed() {
        let mut image = MetadataImage::new("c");
        let whom = [("user", "ann"), ("client-id", "<default>")];
        assert_eq!(
            set(&mut image, &whom, "producer_byte_rate", Some(7.0)),
            Ok(1)
        );
        assert_eq!(
            set(&mut image, &whom, "producer_byte_rate", Some(7.0)),
            Ok(0)
        );
        assert_eq!(
            set(&mut image, &whom, "request_percentage", Some(0.5)),
            Ok(1)
        );
        let found = describe(&image, &[], false).unwrap();
        let sorted = entity(&[("client-id", "<default>"), ("user", "ann")]);
        let values = vec![("producer_byte_rate", 7.0), ("request_percentage", 0.5)];
        assert_eq!(found, [(&*sorted, values)]);
        assert_eq!(set(&mut image, &whom, "producer_byte_rate", None), Ok(1));
        assert_eq!(set(&mut image, &whom, "producer_byte_rate", None), Ok(0));
        assert_eq!(set(&mut image, &whom, "request_percentage", None), Ok(1));
        assert!(describe(&image, &[], false).unwrap().is_empty());
    }

    #[test]
    fn describe_filters_entities() {
        let mut image = MetadataImage::new("c");
        for whom in [
            &[("user", "ann")][..],
            &[("user", "<default>")],
            &[("user", "ann"), ("client-id", "x")],
            &[("client-id", "x")],
        ] {
            set(&mut image, whom, "consumer_byte_rate", Some(1.0)).unwrap();
        }
        set(
            &mut image,
            &[("ip", "::1")],
            "connection_creation_rate",
            Some(1.0),
        )
        .unwrap();
        let count = |filter: &[(&str, QuotaNameFilter)], strict| {
            let filter: Vec<QuotaFilterComponent> = filter
                .iter()
                .map(|(kind, names)| QuotaFilterComponent {
                    entity_type: (*kind).to_owned(),
                    names: names.clone(),
                })
                .collect();
            describe(&image, &filter, strict)
                .map(|found| found.len())
                .map_err(|rejection| rejection.code)
        };
        let named = |name: &str| QuotaNameFilter::Exactly(Some(name.to_owned()));
        assert_eq!(count(&[], false), Ok(5));
        assert_eq!(count(&[], true), Ok(0));
        assert_eq!(count(&[("user", QuotaNameFilter::Any)], false), Ok(3));
        assert_eq!(count(&[("user", QuotaNameFilter::Any)], true), Ok(2));
        assert_eq!(count(&[("user", named("ann"))], false), Ok(2));
        assert_eq!(
            count(&[("user", QuotaNameFilter::Exactly(None))], false),
            Ok(1)
        );
        assert_eq!(
            count(
                &[("user", named("ann")), ("client-id", QuotaNameFilter::Any)],
                true
            ),
            Ok(1)
        );
        assert_eq!(count(&[("ip", QuotaNameFilter::Any)], true), Ok(1));
        let invalid = Err(ErrorCode::InvalidRequest);
        assert_eq!(count(&[("", QuotaNameFilter::Any)], false), invalid);
        assert_eq!(
            count(
                &[("user", QuotaNameFilter::Any), ("user", named("x"))],
                false
            ),
            invalid
        );
        assert_eq!(
            count(
                &[("user", QuotaNameFilter::Any), ("ip", QuotaNameFilter::Any)],
                false
            ),
            invalid
        );
        assert_eq!(
            count(&[("group", QuotaNameFilter::Any)], false),
            Err(ErrorCode::UnsupportedVersion)
        );
    }

    #[test]
    fn invalid_quotas_are_refused() {
        let mut image = MetadataImage::new("c");
        let user = [("user", "ann")];
        for (whom, key, value) in [
            (&[][..], "producer_byte_rate", 1.0),
            (&[("user", "")], "producer_byte_rate", 1.0),
            (&[("group", "g")], "producer_byte_rate", 1.0),
            (
                &[("ip", "::1"), ("user", "ann")],
                "connection_creation_rate",
                1.0,
            ),
            (&[("ip", "nowhere")], "connection_creation_rate", 1.0),
            (&[("ip", "::1")], "producer_byte_rate", 1.0),
            (&user, "connection_creation_rate", 1.0),
            (&user, "producer_byte_rate", 0.0),
            (&user, "producer_byte_rate", 1.5),
            (&user, "producer_byte_rate", 1e300),
        ] {
            let rejected = set(&mut image, whom, key, Some(value)).unwrap_err();
            assert_eq!(
                rejected.code,
                ErrorCode::InvalidRequest,
                "{whom:?} {key} {value}"
            );
        }
        let twice = ClientQuotaAlteration {
            entity: entity(&user),
            ops: Vec::new(),
        };
        let decision = alter(&image, &[twice.clone(), twice], CommitOrValidate::Commit).unwrap();
        let rejection = decision.outcome[0].1.clone().unwrap_err();
        assert_eq!(
            rejection.message.as_deref(),
            Some("Ignoring duplicate entity ClientQuotaEntity(entries={user=ann})")
        );
    }
}
