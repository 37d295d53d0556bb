//! Reads the marker of a clean shutdown, `.kafka_cleanshutdown`. Blocking.

use crate::disk::atomic_file;
use crate::disk::error::if_valid;
use crate::metadata_log_files::quorum_state::numbers;
use protocol::ids::BrokerEpoch;
use std::io;
use std::path::Path;

/// Whether the marker of a clean shutdown exists, and the broker epoch in it. A damaged marker
/// counts, without the epoch.
pub(crate) fn read(path: &Path) -> io::Result<(bool, Option<BrokerEpoch>)> {
    let Some(text) = if_valid(atomic_file::read(path))?.unwrap_or(Some("?".to_owned())) else {
        return Ok((false, None));
    };
    let epoch = numbers(&text, "brokerEpoch")
        .first()
        .copied()
        .map(BrokerEpoch);
    // Before Kafka 3.8 the file was empty.
    if epoch.is_none() && !text.is_empty() {
        tracing::warn!(file = %path.display(), "ignoring the broker epoch in a damaged file");
    }
    Ok((true, epoch))
}
