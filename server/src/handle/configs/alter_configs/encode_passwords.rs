//! The part of AlterConfigs that encrypts a broker's new passwords for ZooKeeper, before anything is decided.

use config::ServerConfig;
use config::stored_passwords::{PASSWORDS_MAX, is_password};

use super::{FullOrIncrementalConfigs, ResourceConfigChanges};

/// Replaces the values of this broker's passwords by their encrypted form, on a helper thread. Those that stay clear, for
/// lack of a secret or beyond the limit, are rejected by the decision.
pub(super) async fn encode(config: &ServerConfig, requested: &mut [ResourceConfigChanges]) {
    let Some(codec) = &config.password_codec else {
        return;
    };
    let Some(own) = requested.iter_mut().find(|it| it.is_broker(config.node_id)) else {
        return;
    };
    let settings: Vec<_> = match &mut own.changes {
        FullOrIncrementalConfigs::Whole(all) => {
            all.iter_mut().map(|it| (&it.0, &mut it.1)).collect()
        }
        FullOrIncrementalConfigs::Single(all) => {
            all.iter_mut().map(|it| (&it.0, &mut it.2)).collect()
        }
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
