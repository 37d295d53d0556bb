//! Loads the stores and logins of the listeners before the logs, so that a mistake ends the start early.

use controller::MetadataImage;
use controller::config_source::dynamic_overrides;
use security::sasl::JaasFile;

use super::ServeError;
use crate::config::{ConfigError, ServerConfig};
use crate::listeners::accept::BoundListener;
use crate::node::listener_security::ListenerSecurity;

/// Loads the listeners that are `bound`, with the settings of the file `config` and the dynamic ones of `image`.
/// Those that were removed at run time are left out.
pub fn load(
    config: &ServerConfig,
    image: &MetadataImage,
    bound: &[BoundListener],
) -> Result<Vec<ListenerSecurity>, ServeError> {
    // Otherwise a shard would read the file when the first SASL listener is added.
    JaasFile::of_process();
    // The settings of the file may be less strict, so they do not replace dynamic ones that are not valid.
    if let Err(error @ ConfigError::ListenerSecurity { .. }) = config.try_with_dynamic(image) {
        return Err(of_dynamic_settings(config, image, error));
    }
    let live = config.with_dynamic(image);
    let names = bound.iter().map(|it| &it.listener.name);
    let names = names.filter(|name| live.listener_security.contains_key(*name));
    let load = |name: &String| {
        let is_dynamic = config.listener_security.get(name) != live.listener_security.get(name);
        let loaded = ListenerSecurity::load(&live, name);
        loaded.map_err(|error| match is_dynamic {
            true => of_dynamic_settings(config, image, error),
            false => ServeError::ListenerSecurity { error, is_dynamic },
        })
    };
    names.map(load).collect()
}

/// The error for settings that are not in the file. In ZooKeeper mode it has the command that removes them.
fn of_dynamic_settings(
    config: &ServerConfig,
    image: &MetadataImage,
    error: ConfigError,
) -> ServeError {
    if config.zookeeper.is_none() {
        let is_dynamic = true;
        return ServeError::ListenerSecurity { error, is_dynamic };
    }
    let is_of_listeners = |key: &&str| {
        let parts = ["listener", "ssl.", "sasl."];
        parts.iter().any(|part| key.contains(part))
    };
    let (own, _) = dynamic_overrides(image, config.node_id);
    let keys = own.keys().map(String::as_str).filter(is_of_listeners);
    ServeError::DynamicListener {
        broker: config.node_id,
        keys: keys.collect::<Vec<_>>().join(","),
        error,
    }
}
