//! Finds stored TLS and SASL settings that a listener would be opened without. Kafka ignores them, and uses
//! the file's value or the default, which may accept more clients.

use controller::MetadataImage;
use controller::config_source::dynamic_overrides;

use super::{DynamicConfigScope, check_key, find};
use crate::listener_security::prefix_of;
use crate::{ConfigError, ListenerEndpoint, ServerConfig};

/// Fails if a security setting of one of `listeners` is invalid, is not allowed in its scope, or cannot be
/// decrypted. `file` is the configuration without dynamic settings.
pub(super) fn check(
    file: &ServerConfig,
    image: &MetadataImage,
    listeners: &[ListenerEndpoint],
) -> Result<(), ConfigError> {
    let reject = |name: &str, problem: String| {
        let concerned = listeners.iter().find(|it| secures(name, it));
        concerned.map_or(Ok(()), |listener| {
            Err(ConfigError::ListenerSecurity {
                listener: listener.name.clone(),
                reason: format!("{name} {problem}"),
            })
        })
    };
    let (own, all) = dynamic_overrides(image, file.node_id);
    for (settings, scope, whom) in [
        (own, DynamicConfigScope::Broker, "this broker"),
        (all, DynamicConfigScope::ClusterDefault, "all brokers"),
    ] {
        for (name, text) in settings.iter() {
            if let Err(reason) = check_key(name, text, scope) {
                reject(
                    name,
                    format!("is stored for {whom}, but cannot be used: {reason}"),
                )?;
            }
        }
    }
    for (name, reason) in file.undecodable_passwords(image) {
        reject(&name, format!("cannot be decrypted: {reason}"))?;
    }
    Ok(())
}

/// Whether `name` is a setting of the TLS or SASL that this listener has.
fn secures(name: &str, listener: &ListenerEndpoint) -> bool {
    if name.starts_with("listener.name.") && !name.starts_with(&prefix_of(&listener.name)) {
        return false;
    }
    let (has_tls, has_sasl) = (listener.protocol.has_tls(), listener.protocol.has_sasl());
    match find(name).map_or("", |key| key.name) {
        "principal.builder.class" => has_tls || has_sasl,
        "connections.max.reauth.ms" => has_sasl,
        key => (has_tls && key.starts_with("ssl.")) || (has_sasl && key.starts_with("sasl.")),
    }
}
