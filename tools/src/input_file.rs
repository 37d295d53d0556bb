//! Reads text files given on the command line, in all common encodings. Errors name the file.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use security::config_providers;
use security::properties_file::{ConfigKeySourceLocations, PropertiesFile};

use crate::tool_error::{ToolError, ToolResult};
use client::note;

/// Reads a text file, such as JSON or CSV.
pub fn text(path: &Path) -> ToolResult<String> {
    read(path, text::decode)
}

/// Reads a properties file, if one is given.
pub fn properties(path: Option<&Path>) -> ToolResult<BTreeMap<String, String>> {
    Ok(properties_with_origins(path)?.0)
}

/// Like [`properties`], with the line of each key.
pub fn properties_with_origins(
    path: Option<&Path>,
) -> ToolResult<(BTreeMap<String, String>, ConfigKeySourceLocations)> {
    let Some(path) = path else {
        return Ok((BTreeMap::new(), ConfigKeySourceLocations::default()));
    };
    let file = read(path, |bytes| PropertiesFile::parse(bytes, |_| false))?;
    let origins = file.origins(path);
    for warning in file.warnings {
        note!("WARN {}: {warning}", path.display());
    }
    Ok((file.values, origins))
}

/// One resolved value of a properties file, without the warnings that its reader prints.
pub fn property(path: &Path, key: &str) -> ToolResult<Option<String>> {
    let mut values = read(path, |bytes| PropertiesFile::parse(bytes, |_| false))?.values;
    drop(config_providers::resolve(&mut values));
    Ok(values.remove(key).filter(|it| !it.trim().is_empty()))
}

/// Resolves the references to config providers in a client's properties. One without a value is only a warning,
/// since the tool may not need its key.
pub fn resolved(mut properties: BTreeMap<String, String>) -> BTreeMap<String, String> {
    for unresolved in config_providers::resolve(&mut properties) {
        note!("WARN {unresolved}");
    }
    properties
}

/// Reads a properties file with separators. Trailing blanks are part of a separator, so this warns
/// about them.
pub fn separators(path: Option<&Path>) -> ToolResult<BTreeMap<String, String>> {
    let pairs = properties(path)?;
    let is_separator = |key: &str| key.ends_with("separator") || key.ends_with("delimiter");
    for (key, value) in &pairs {
        if is_separator(key)
            && value.len() > 1
            && value.ends_with([' ', '\t'])
            && let Some(path) = path.map(Path::display)
        {
            note!("WARN {path}: the blank at the end of {key} is part of it");
        }
    }
    Ok(pairs)
}

fn read<T>(path: &Path, parse: fn(&[u8]) -> Result<T, String>) -> ToolResult<T> {
    let bytes = fs::read(path).map_err(|error| error.to_string());
    bytes
        .and_then(|bytes| parse(&bytes))
        .map_err(|error| ToolError::message(format!("{}: {error}", path.display())))
}
