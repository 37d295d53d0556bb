//! The shard request that starts moves between log directories (AlterReplicaLogDirs).
//!
//! If a move to another directory is under way, the new request replaces it; a request for the
//! directory that holds the log cancels it.

use std::rc::Rc;

use broker::partition::Partition;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use cluster::metadata::assign_directories::is_withheld;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use ring::DiskCallKind;

use crate::log_dir_moves::LogDirMoves;

/// A partition and its requested directory.
pub struct RequestedLogDirMove {
    pub key: TopicIdPartition,
    /// The id of a usable directory.
    pub to: Uuid,
}

/// Starts moves on one shard. The response has an error code for each, in order.
pub struct LogDirMovesShardRequest {
    pub moves: Vec<RequestedLogDirMove>,
}

impl ShardRequest for LogDirMovesShardRequest {
    type Response = Vec<ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<ErrorCode>>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let _lock = shard.log_creation.lock().await;
            let mut responses = Vec::with_capacity(self.moves.len());
            for requested in &self.moves {
                let moved = match shard.is_stopping() {
                    true => Err(ErrorCode::ReplicaNotAvailable),
                    false => start_move(&shard, requested).await,
                };
                responses.push(moved.err().unwrap_or(ErrorCode::None));
            }
            done.put(responses);
        });
    }
}

async fn start_move(shard: &Rc<Shard>, requested: &RequestedLogDirMove) -> Result<(), ErrorCode> {
    let Some(partition) = shard.partition(&requested.key) else {
        return Err(match shard.node.offline.contains(&requested.key) {
            true => ErrorCode::KafkaStorageError,
            false => ErrorCode::ReplicaNotAvailable,
        });
    };
    drop(partition.log()?);
    if let Some(log_move) = LogDirMoves::of(shard).find(&requested.key) {
        if log_move.to == requested.to && !log_move.is_over() {
            return Ok(());
        }
        cancel(shard, &partition).await;
    }
    let directories = &shard.node.directories;
    let (is_in, config) = {
        let log = partition.log()?;
        (directories.id_of(&log), log.config().clone())
    };
    if is_in == requested.to {
        return Ok(());
    }
    if directories.is_one_unavailable() {
        // The failed directory may hold another copy.
        return Err(ErrorCode::KafkaStorageError);
    }
    if is_withheld(shard, &partition) {
        return Err(ErrorCode::KafkaStorageError);
    }
    let name = partition.name();
    let (in_directories, id, to) = (directories.clone(), requested.key.topic_id, requested.to);
    // On this thread it is ordered after checkpoints that are being written.
    let create = move || in_directories.create_future(&name, id, to, config);
    let created = directories.disk_of(to).offload(DiskCallKind::Slow, create);
    let copy = created.await.map_err(|error| {
        tracing::error!(
            partition = %partition.name(),
            %error,
            "could not create the copy of a log to move; the request is refused"
        );
        ErrorCode::KafkaStorageError
    })?;
    super::begin(shard, &partition, copy, to, None);
    Ok(())
}

/// Cancels the move of a partition and deletes its copy.
pub async fn cancel(shard: &Rc<Shard>, partition: &Partition) {
    let Some(copy) = LogDirMoves::of(shard).cancel(&partition.key).await else {
        return;
    };
    let directories = &shard.node.directories;
    directories.forget(directories.id_of(&copy));
    let delete = copy.disk().offload(DiskCallKind::Change, || copy.delete());
    match delete.await {
        Ok(removal) => ring::spawn(removal.run()),
        Err(error) => tracing::error!(
            partition = %partition.name(),
            %error,
            "could not delete the copy of a cancelled move; the move resumes at the next start"
        ),
    }
}
