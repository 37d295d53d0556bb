//! The settings of users, clients and IP addresses: quotas and SCRAM credentials.

use protocol::base64;
use protocol::config_key::{ConfigType, java_double};
use protocol::scram_formatter::ScramMechanism;

use crate::quotas::value_type;
use crate::record::UserScramCredentialRecord;
use crate::scram::StoredScramCredential;

use super::config_entity::ConfigEntity;
use super::content::{ZnodeContentParseError, invalid};
use super::entity_settings::EntityConfigs;

/// The quotas of an entity.
pub fn quotas(settings: &EntityConfigs) -> Result<Vec<(&str, f64)>, ZnodeContentParseError> {
    let settings = settings.0.iter();
    let quotas = settings.filter(|(key, _)| ScramMechanism::from_name(key).is_none());
    quotas
        .map(|(key, value)| match value.trim().parse() {
            Ok(number) => Ok((key.as_str(), number)),
            Err(_) => invalid(format!("the quota {key} is not a number: {value:?}")),
        })
        .collect()
}

/// The text of a quota. Byte rates and connection rates are whole numbers.
pub fn quota_text(entity: &ConfigEntity, key: &str, value: f64) -> String {
    let is_ip = matches!(entity, ConfigEntity::Ip(_));
    match value_type(is_ip, key) {
        Some(ConfigType::Int | ConfigType::Long) => format!("{value:.0}"),
        _ => java_double(value),
    }
}

/// The SCRAM credential of a user for one mechanism, if there is one.
pub fn credential(
    settings: &EntityConfigs,
    user: &str,
    mechanism: ScramMechanism,
) -> Result<Option<StoredScramCredential>, ZnodeContentParseError> {
    let Some(text) = settings.value(mechanism.name()) else {
        return Ok(None);
    };
    let parts = text.split(',').map(|part| part.split_once('='));
    let parts: Option<Vec<(&str, &str)>> = parts.collect();
    let parts = parts.filter(|parts| parts.len() == 4).unwrap_or_default();
    let part = |name: &str| Some(parts.iter().find(|(other, _)| *other == name)?.1);
    let bytes = |name: &str| part(name).and_then(base64::decode);
    let iterations = part("iterations").and_then(|text| text.parse().ok());
    let keys = (bytes("salt"), bytes("stored_key"), bytes("server_key"));
    let ((Some(salt), Some(stored_key), Some(server_key)), Some(iterations)) = (keys, iterations)
    else {
        // The text is a secret.
        return invalid(format!("{} is not a SCRAM credential", mechanism.name()));
    };
    Ok(Some(Box::new(UserScramCredentialRecord {
        name: user.to_owned().into(),
        mechanism: mechanism as i8,
        salt: salt.into(),
        stored_key: stored_key.into(),
        server_key: server_key.into(),
        iterations,
    })))
}

/// The text of a SCRAM credential. Its key is the name of the mechanism.
pub fn credential_text(credential: &UserScramCredentialRecord<'_>) -> String {
    format!(
        "salt={},stored_key={},server_key={},iterations={}",
        base64::encode(&credential.salt),
        base64::encode(&credential.stored_key),
        base64::encode(&credential.server_key),
        credential.iterations
    )
}
