//! Reads text files given on the command line, in all common encodings. Errors name the file.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::failure::ToolError;
use crate::note::note;

/// Reads a text file, such as JSON or CSV.
pub fn text(path: &Path) -> Result<String, ToolError> {
    read(path, text::decode)
}

/// Reads a properties file.
pub fn properties(path: &Path) -> Result<BTreeMap<String, String>, ToolError> {
    read(path, text::properties::parse)
}

/// Reads a properties file with separators. Trailing blanks are part of a separator, so this warns
/// about them.
pub fn separators(path: &Path) -> Result<BTreeMap<String, String>, ToolError> {
    let pairs = properties(path)?;
    let is_separator = |key: &str| key.ends_with("separator") || key.ends_with("delimiter");
    for (key, value) in &pairs {
        if is_separator(key) && value.len() > 1 && value.ends_with([' ', '\t']) {
            let path = path.display();
            note!("WARN {path}: the blank at the end of {key} is part of it");
        }
    }
    Ok(pairs)
}

fn read<T>(path: &Path, parse: fn(&[u8]) -> Result<T, String>) -> Result<T, ToolError> {
    let bytes = fs::read(path).map_err(|error| error.to_string());
    bytes
        .and_then(|bytes| parse(&bytes))
        .map_err(|error| ToolError::message(format!("{}: {error}", path.display())))
}
