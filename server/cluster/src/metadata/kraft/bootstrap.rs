//! Reads the records that `kafka-storage format` has left for a new cluster: levels of features, and SCRAM credentials
//! (KIP-900). They are in the file `bootstrap.checkpoint` beside the metadata log, and from Kafka 4.4 on in the log's
//! snapshot at offset 0 (KIP-1170).
//!
//! In either file they are no committed state: the first leader writes its own to the log.

use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use controller::features::level_max;
use controller::image::METADATA_VERSION;
use controller::kraft_control::activation;
use controller::release_levels::{KAFKA_FEATURES, first_features, own_first_features};
use controller::standalone_bootstrap::{
    METADATA_VERSION_LEVEL_DEFAULT, METADATA_VERSION_LEVEL_MAX,
};
use controller::{MetadataRecord, record_codec};
use engine::directory::format::BOOTSTRAP_CHECKPOINT;
use engine::log::Log;
use engine::metadata_log_files::snapshot::{self, MetadataSnapshotId};
use protocol::batch::BatchView;
use protocol::ids::Offset;

/// The levels and credentials with which a standalone node begins the metadata log in `log_directory`. If the file is
/// missing or cannot be read, they are the defaults of `level`. Blocking.
pub fn of_standalone(log_directory: &Path, level: i16) -> Vec<MetadataRecord> {
    let mut credentials = records(log_directory).unwrap_or_else(|(file, cause)| {
        tracing::warn!(
            file = %file.display(),
            cause,
            "ignoring a file that cannot be read. If it has SCRAM credentials, give them with --add-scram"
        );
        Vec::new()
    });
    let mut first = features(&credentials, level);
    credentials.retain(|record| matches!(record, MetadataRecord::UserScramCredential(_)));
    if !credentials.is_empty() {
        let (log, credentials) = (log_directory.display(), credentials.len());
        tracing::info!(%log, credentials, "the new cluster begins with SCRAM credentials");
    }
    first.extend(credentials);
    first
}

/// The formatted levels as far as the node supports them, and never less than those of Kafka 3.9.
fn features(formatted: &[MetadataRecord], level_without_file: i16) -> Vec<MetadataRecord> {
    let level_of = |name: &str| {
        formatted.iter().find_map(|record| match record {
            MetadataRecord::FeatureLevel(it) if it.name == name => Some(it.feature_level),
            _ => None,
        })
    };
    let Some(level) = level_of(METADATA_VERSION) else {
        return own_first_features(level_without_file);
    };
    let chosen = KAFKA_FEATURES.map(|(name, ..)| (name, level_of(name).unwrap_or(0)));
    for (feature, level) in chosen.into_iter().chain([(METADATA_VERSION, level)]) {
        let max = level_max(feature);
        if level > max {
            tracing::warn!(
                "the directory is formatted with {feature}={level}; the new cluster gets {max}, the highest that chiplog supports"
            );
        }
    }
    first_features(
        level.clamp(METADATA_VERSION_LEVEL_DEFAULT, METADATA_VERSION_LEVEL_MAX),
        &chosen,
    )
}

/// The records of the snapshot at offset 0, or else of `bootstrap.checkpoint`; none if both are missing. The error has
/// a path and the cause. Blocking.
pub fn records(log_directory: &Path) -> Result<Vec<MetadataRecord>, (PathBuf, String)> {
    match in_first_snapshot(log_directory) {
        records if records.is_empty() => read(log_directory.with_file_name(BOOTSTRAP_CHECKPOINT)),
        records => Ok(records),
    }
}

/// Whether the log has begun without the records of its snapshot at offset 0, and no leader has written them since. Earlier
/// releases took that snapshot for committed state, so the log's records depend on it. Blocking.
pub fn are_missing_in(log: &Log) -> bool {
    if log.log_start_offset() > Offset::ZERO || in_first_snapshot(log.directory()).is_empty() {
        return false;
    }
    let mut are_missing = false;
    // The replay of the log reports its damage.
    let _ = log.replay(Offset::ZERO, &mut |batch| {
        let mut records = Vec::new();
        let _ = collect(batch, &mut records);
        are_missing = match records.first() {
            None => return ControlFlow::Continue(()),
            // Old levels have no transactions.
            Some(MetadataRecord::FeatureLevel(_)) => are_missing,
            Some(first) => !activation::begins_first_records(first),
        };
        match are_missing {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    });
    are_missing
}

/// None if the snapshot is damaged. That matters only while it is the newest one, and then its replay fails.
fn in_first_snapshot(log_directory: &Path) -> Vec<MetadataRecord> {
    read(snapshot::path(log_directory, MetadataSnapshotId::FIRST)).unwrap_or_default()
}

fn read(path: PathBuf) -> Result<Vec<MetadataRecord>, (PathBuf, String)> {
    let (mut records, mut failure) = (Vec::new(), None);
    let read = snapshot::read_file(&path, &mut |batch| {
        failure = collect(batch, &mut records).err();
        match failure {
            None => ControlFlow::Continue(()),
            Some(_) => ControlFlow::Break(()),
        }
    });
    let read = read.err().filter(|it| it.kind() != io::ErrorKind::NotFound);
    match failure.or(read.map(|error| error.to_string())) {
        Some(cause) => Err((path, cause)),
        None => Ok(records),
    }
}

fn collect(batch: &BatchView<'_>, records: &mut Vec<MetadataRecord>) -> Result<(), String> {
    if batch.header.attributes.is_control() {
        return Ok(());
    }
    for record in batch.records().map_err(|error| error.to_string())? {
        let value = record.map_err(|error| error.to_string())?.value;
        let record = record_codec::decode(value.unwrap_or_default());
        records.push(record.map_err(|error| error.to_string())?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::metadata::store::StandaloneMetadataStore;
    use crate::metadata::testing::{kraft_log, registration};

    #[test]
    fn a_damaged_file_does_not_stop_the_first_start() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("bootstrap.checkpoint"), [7; 100]).unwrap();
        let mut log = kraft_log(directory.path());
        log.register(registration(1)).unwrap();
    }
}
