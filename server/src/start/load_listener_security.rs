//! Loads the stores and logins of the listeners before the logs, so that a mistake ends the start early.

use controller::MetadataImage;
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
        let is_dynamic = true;
        return Err(ServeError::ListenerSecurity { error, is_dynamic });
    }
    let live = config.with_dynamic(image);
    let names = bound.iter().map(|it| &it.listener.name);
    let names = names.filter(|name| live.listener_security.contains_key(*name));
    let load = |name: &String| {
        let is_dynamic = config.listener_security.get(name) != live.listener_security.get(name);
        let loaded = ListenerSecurity::load(&live, name);
        loaded.map_err(|error| ServeError::ListenerSecurity { error, is_dynamic })
    };
    names.map(load).collect()
}
