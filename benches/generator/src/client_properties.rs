//! Reads a file with Kafka's client properties, of which the benchmark uses those about security.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::Path;

use security::config_providers;
use security::connector::{ClientSecurityConnector, is_security_key};
use security::properties_file::PropertiesFile;

use crate::broker_metrics::is_metrics_key;
use crate::{BenchError, IoErrorContextExt, Result};

/// What a file says.
#[derive(Default)]
pub struct BenchClientProperties {
    /// For the connections to brokers.
    pub connector: ClientSecurityConnector,
    /// All properties, after their config providers.
    pub values: BTreeMap<String, String>,
}

/// Loads the stores and credentials that the file names, and warns about its other properties on standard error.
/// Without a file connections are plain.
pub fn read(path: Option<&Path>) -> Result<BenchClientProperties> {
    let Some(path) = path else {
        return Ok(BenchClientProperties::default());
    };
    let name = path.display();
    let unusable = |cause: String| BenchError::Unusable(format!("{name}: {cause}"));
    let bytes = fs::read(path).context(format!("reading {name}"))?;
    let file = PropertiesFile::parse(&bytes, is_used).map_err(unusable)?;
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
    let unused = properties.keys().filter(|key| !is_used(key));
    let unused = unused.map(|key| format!("{key} has no effect: options describe the load"));
    unused
        .chain(file.warnings)
        .chain(connector.warnings().iter().cloned())
        .for_each(warn);
    Ok(BenchClientProperties {
        connector,
        values: properties,
    })
}

fn is_used(key: &str) -> bool {
    key == "bootstrap.servers" || is_security_key(key) || is_metrics_key(key)
}
