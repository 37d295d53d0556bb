//! Reads `cordoned.log.dirs` (KIP-1066).

use std::path::PathBuf;

use controller::cordons::CORDONED_LOG_DIRS;

use super::load::reject;
use super::{ConfigError, ValidatedConfigValues};

const ALL: &str = "*";

/// The cordoned ones among `log_dirs`.
pub(super) fn read(
    values: &ValidatedConfigValues,
    log_dirs: &[PathBuf],
) -> Result<Vec<PathBuf>, ConfigError> {
    let listed = values.words(CORDONED_LOG_DIRS);
    if listed.iter().any(|it| it == ALL) {
        return match listed.len() {
            1 => Ok(log_dirs.to_vec()),
            _ => reject("When cordoned.log.dirs is set to *, it must not contain other values"),
        };
    }
    let paths = listed.iter().map(PathBuf::from);
    let (known, unknown): (Vec<_>, Vec<_>) = paths.partition(|it| log_dirs.contains(it));
    if unknown.is_empty() {
        return Ok(known);
    }
    let unknown = Vec::from_iter(unknown.iter().map(|it| it.display().to_string())).join(", ");
    reject(format!(
        "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : {unknown}"
    ))
}
