//! The settings `chiplog.audit.log.*`.

use std::path::PathBuf;

use super::ValidatedConfigValues;
use super::load::{ConfigError, reject};

const FILE: &str = "chiplog.audit.log.file";

/// The settings of a node that has an audit log.
#[derive(Clone, Debug)]
pub struct AuditSettings {
    pub file: PathBuf,
    pub file_bytes_max: u64,
    /// Includes the file that is being written.
    pub files_max: usize,
}

impl AuditSettings {
    /// `None` without a file.
    pub(super) fn of(
        values: &ValidatedConfigValues,
        log_dirs: &[PathBuf],
    ) -> Result<Option<AuditSettings>, ConfigError> {
        let Some(file) = values.text(FILE).map(PathBuf::from) else {
            return Ok(None);
        };
        let of_metadata = values.text("metadata.log.dir").map(PathBuf::from);
        let mut directories = log_dirs.iter().chain(&of_metadata);
        if let Some(directory) = directories.find(|it| file.starts_with(it)) {
            return reject(format!(
                "{FILE} must be outside the log directory {}",
                directory.display()
            ));
        }
        Ok(Some(AuditSettings {
            file,
            file_bytes_max: values.count("chiplog.audit.log.file.bytes") as u64,
            files_max: values.count("chiplog.audit.log.files"),
        }))
    }
}
