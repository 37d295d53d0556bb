//! Reads a file with Kafka's client properties, of which the benchmark uses those about security.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use security::config_providers;
use security::connector::{ClientSecurityConnector, is_security_key};
use security::properties_file::PropertiesFile;

use crate::{BenchError, IoErrorContextExt, Result};

/// Loads the stores and credentials that the file names, and warns about its other properties on standard error.
/// Without a file connections are plain.
pub fn connector(path: Option<&Path>) -> Result<ClientSecurityConnector> {
    let Some(path) = path else {
        return Ok(ClientSecurityConnector::default());
    };
    let name = path.display();
    let unusable = |cause: String| BenchError::Unusable(format!("{name}: {cause}"));
    let bytes = fs::read(path).context(format!("reading {name}"))?;
    let file = PropertiesFile::parse(&bytes, is_security_key).map_err(unusable)?;
    let origins = file.origins(path);
    let mut properties = file.values;
    let warn = |warning: String| {
        // If standard error is closed, there is no way to warn.
        let _ = writeln!(io::stderr(), "WARN {name}: {warning}");
    };
    for unresolved in config_providers::resolve(&mut properties) {
        warn(unresolved.to_string());
    }
    let connector = ClientSecurityConnector::from_properties(&|key| properties.get(key).cloned());
    let connector = connector.map_err(|error| {
        let located = origins.locate(&error.to_string(), "");
        located.map_or_else(|| unusable(error.to_string()), BenchError::Unusable)
    })?;
    let unused = properties.keys().filter(|key| !is_security_key(key));
    let unused = unused.map(|key| format!("{key} has no effect: options describe the load"));
    unused
        .chain(file.warnings)
        .chain(connector.warnings().iter().cloned())
        .for_each(warn);
    Ok(connector)
}
