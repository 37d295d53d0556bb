//! Records the directory of a log that is being moved in the metadata: its destination before the copy replaces
//! it, and its real one after a move that was cancelled.

use std::rc::Rc;
use std::time::Duration;

use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::assign_directories::{is_withheld, report_directories};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::{ApiError, replica_directories};
use protocol::error::ErrorCode;
use protocol::ids::Uuid;

use super::{LogDirMove, LogDirMoves};

/// How often a KRaft broker looks for its assignment in the image, and for how long.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(30);

/// Records in the metadata that the replica is in `directory`.
pub(super) async fn assign(
    shard: &Rc<Shard>,
    log_move: &LogDirMove,
    directory: Uuid,
) -> Result<(), ApiError> {
    if !shard.node.metadata_mode.decides_changes() {
        return assign_by_controller(shard, log_move, directory).await;
    }
    let broker = shard.node.broker_id;
    let assignment = [log_move.partition.key.assigned_to(directory)];
    let change = MetadataChangeShardRequest::new(move |image| {
        Ok(replica_directories::assign(image, broker, &assignment))
    });
    shard.send_request(METADATA_SHARD, change).await
}

/// Corrects the directory in the metadata after a cancelled move.
pub(super) async fn settle_assignment(shard: &Rc<Shard>, log_move: &LogDirMove) {
    let key = log_move.partition.key;
    let recorded = recorded_directory(shard, log_move);
    let is_in = match log_move.partition.log() {
        Ok(log) => shard.node.directories.id_of(&log),
        Err(_) => return,
    };
    let is_moving_on = LogDirMoves::of(shard).find(&key).is_some();
    let is_wrong = match shard.node.metadata_mode.decides_changes() {
        true => (recorded == Some(log_move.to) || is_in == log_move.to) && recorded != Some(is_in),
        // The destination may be on its way to the controller, or to this broker's image.
        false => is_in != log_move.to || recorded != Some(is_in),
    };
    if is_wrong
        && !is_moving_on
        && let Err(rejection) = assign(shard, log_move, is_in).await
    {
        let reason = rejection.code.name();
        tracing::warn!(
            partition = %log_move.partition.name(),
            error = reason,
            "could not record the log directory of a partition in the metadata; retrying at the next start"
        );
    }
}

/// Has the controller record the directory, and waits for the image that shows it.
async fn assign_by_controller(
    shard: &Rc<Shard>,
    log_move: &LogDirMove,
    directory: Uuid,
) -> Result<(), ApiError> {
    if is_withheld(shard, &log_move.partition) {
        return Err(ApiError::silent(ErrorCode::KafkaStorageError));
    }
    report_directories(shard, vec![log_move.partition.key.assigned_to(directory)]);
    let is_due = || {
        replica_directories::are_recorded(&shard.image())
            && recorded_directory(shard, log_move) != Some(directory)
    };
    let recorded = async {
        while !log_move.is_over() && is_due() {
            ring::timer::sleep(CHECK_INTERVAL).await;
        }
    };
    let recorded = ring::timer::timeout(CONTROLLER_WAIT_MAX, recorded).await;
    recorded.map_err(|_| ApiError::silent(ErrorCode::RequestTimedOut))
}

fn recorded_directory(shard: &Shard, log_move: &LogDirMove) -> Option<Uuid> {
    let image = shard.image();
    let state = log_move.partition.key.state_in(&image)?;
    replica_directories::directory_of(state, shard.node.broker_id)
}
