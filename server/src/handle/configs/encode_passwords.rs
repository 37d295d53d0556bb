//! The part of AlterConfigs that encrypts a broker's new passwords for ZooKeeper, before anything is decided.

use crate::config::ServerConfig;
use crate::config::stored_passwords::{PASSWORDS_MAX, is_password};

/// Replaces the values of passwords by their encrypted form, on a helper thread. Those that stay clear, for
/// lack of a secret or beyond the limit, are rejected by the decision.
pub async fn encode(config: &ServerConfig, settings: Vec<(&String, &mut Option<String>)>) {
    let Some(codec) = &config.password_codec else {
        return;
    };
    let passwords = settings.into_iter().filter(|(name, _)| is_password(name));
    let passwords = passwords.filter_map(|(_, value)| value.as_mut());
    for password in passwords.take(PASSWORDS_MAX) {
        let (codec, clear) = (codec.clone(), password.clone());
        if let Some(encoded) = ring::compute(move || codec.encode(&clear)).await {
            *password = encoded;
        }
    }
}
