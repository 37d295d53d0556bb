//! The quotas and SCRAM credentials of an image.
//!
//! They are stored as the records that set them, each under the key by which a later record replaces or
//! removes it. A snapshot writes these records again.

use std::collections::BTreeMap;

use protocol::scram_formatter::ScramMechanism;

use super::MetadataImage;
use crate::record::{ClientQuotaRecord, MetadataRecord, UserScramCredentialRecord};

/// The entity of a quota (types and names; a missing name is the default), and the quota's key.
type QuotaKey = (Vec<(String, Option<String>)>, String);

/// Records that are stored unchanged.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ScramAndQuotaMetadataRecords {
    quotas: BTreeMap<QuotaKey, ClientQuotaRecord<'static>>,
    scram: BTreeMap<(String, i8), UserScramCredentialRecord<'static>>,
}

impl ScramAndQuotaMetadataRecords {
    /// Stores or removes a record of one of these types; others are ignored. Removing a record that
    /// does not exist has no effect.
    pub(super) fn apply(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::ClientQuota(record) if record.remove => {
                self.quotas.remove(&quota_key(record));
            }
            MetadataRecord::ClientQuota(record) => {
                self.quotas.insert(quota_key(record), record.clone());
            }
            MetadataRecord::UserScramCredential(record) => {
                let key = (record.name.to_string(), record.mechanism);
                self.scram.insert(key, record.clone());
            }
            MetadataRecord::RemoveUserScramCredential(record) => {
                self.scram
                    .remove(&(record.name.to_string(), record.mechanism));
            }
            _ => {}
        }
    }

    /// The records of all quotas.
    pub(super) fn quotas(&self) -> impl Iterator<Item = MetadataRecord> {
        let quotas = self.quotas.values().cloned();
        quotas.map(MetadataRecord::ClientQuota)
    }

    /// The records of SCRAM credentials.
    pub(super) fn security(&self) -> impl Iterator<Item = MetadataRecord> {
        let scram = self.scram.values().cloned();
        scram.map(MetadataRecord::UserScramCredential)
    }
}

impl MetadataImage {
    /// All quotas, grouped by entity: the entity (types with names, sorted; a missing name is the
    /// default), the key and the value.
    pub fn quotas(&self) -> impl Iterator<Item = (&[(String, Option<String>)], &str, f64)> {
        let quotas = self.preserved.quotas.iter();
        quotas.map(|((entity, key), record)| (&**entity, &**key, record.value))
    }

    /// The quotas of an entity, which must be sorted by type: keys and values.
    pub fn quotas_of(&self, entity: &[(String, Option<String>)]) -> Vec<(&str, f64)> {
        let first = (entity.to_vec(), String::new());
        let from_first = self.preserved.quotas.range(first..);
        let own = from_first.take_while(|((other, _), _)| *other == entity);
        own.map(|((_, key), it)| (&**key, it.value)).collect()
    }

    /// All SCRAM credentials, sorted by user: user, mechanism as Kafka numbers it, iterations.
    pub fn scram_credentials(&self) -> impl Iterator<Item = (&str, i8, i32)> {
        let credentials = self.preserved.scram.iter();
        credentials.map(|((user, mechanism), record)| (&**user, *mechanism, record.iterations))
    }

    /// The SCRAM credentials of one user: mechanism, iterations.
    pub fn scram_credentials_of(&self, user: &str) -> Vec<(i8, i32)> {
        let all = (user.to_owned(), i8::MIN)..=(user.to_owned(), i8::MAX);
        let records = self.preserved.scram.range(all).map(|(_, record)| record);
        records.map(|it| (it.mechanism, it.iterations)).collect()
    }

    /// The credential with which a user logs in.
    pub fn scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<&UserScramCredentialRecord<'static>> {
        self.preserved
            .scram
            .get(&(user.to_owned(), mechanism as i8))
    }
}

fn quota_key(record: &ClientQuotaRecord<'_>) -> QuotaKey {
    let parts = record.entity.iter().map(|part| {
        let name = part.entity_name.as_deref().map(str::to_owned);
        (part.entity_type.to_string(), name)
    });
    let mut entity: Vec<_> = parts.collect();
    entity.sort();
    (entity, record.key.to_string())
}
