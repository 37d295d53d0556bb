//! Writes the checkpoint files periodically, so that recovery can skip what is known to be flushed.

use std::cell::RefCell;
use std::rc::Rc;

use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::services::OptionalService;
use cluster::metadata::change::MetadataChangeQueue;
use engine::TopicPartition;
use node::directories::PartitionCheckpointOffsets;
use node::directories::disk_stalls::STALL;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use protocol::topic_name;
use ring::event::{LocalNotify, first_of};
use ring::{DiskCallKind, MountedFileSystem};

use super::cut_segments;
use crate::log_dir_moves::LogDirMoves;

/// A request to the metadata shard to write the checkpoints of one log directory now. A node that stops
/// writes them anyway.
pub struct WriteCheckpointsShardRequest {
    pub directory: Uuid,
}

/// REQUEST_TIMED_OUT if the disk stalls, KAFKA_STORAGE_ERROR if the write failed.
type CheckpointWriteResult = Result<(), ErrorCode>;

/// The number of requests that wait for one directory. Further ones do not, since its disk stalls.
const WAITING_MAX: usize = 1024;

/// The writer of each log directory, with the requests that wait for its next write.
#[derive(Default)]
pub struct CheckpointWritersByLogDir(RefCell<Vec<Rc<LogDirCheckpointWriter>>>);

impl OptionalService for CheckpointWritersByLogDir {}

/// Writes the checkpoints of one log directory, so that a disk which stalls delays no other.
struct LogDirCheckpointWriter {
    directory: Uuid,
    disk: MountedFileSystem,
    /// The requests that share the next write.
    waiting: RefCell<Vec<Responder<CheckpointWriteResult>>>,
    added: LocalNotify,
}

impl ShardRequest for WriteCheckpointsShardRequest {
    type Response = CheckpointWriteResult;

    fn serve(self, shard: &Rc<Shard>, done: Responder<CheckpointWriteResult>) {
        let Some(requests) = shard.service::<Option<CheckpointWritersByLogDir>>() else {
            return done.put(Err(ErrorCode::UnknownServerError));
        };
        let writers = requests.0.borrow();
        let writer = writers.iter().find(|it| it.directory == self.directory);
        let Some(writer) = writer.filter(|_| !shard.is_stopping()) else {
            return done.put(Ok(()));
        };
        if writer.disk.stalled_for(ring::timer::now()) >= STALL
            || writer.waiting.borrow().len() >= WAITING_MAX
        {
            return done.put(Err(ErrorCode::RequestTimedOut));
        }
        writer.waiting.borrow_mut().push(done);
        writer.added.notify();
    }
}

/// Requests from a shard the checkpoints of its logs in one directory.
struct CollectCheckpointsShardRequest {
    directory: Uuid,
}

impl ShardRequest for CollectCheckpointsShardRequest {
    type Response = Vec<PartitionCheckpointOffsets>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<PartitionCheckpointOffsets>>) {
        // The shard is awake anyway.
        cut_segments::check(shard, self.directory);
        let partitions = shard.partitions();
        let checkpoints = partitions.iter().filter_map(|partition| {
            let high_watermark = partition.high_watermark();
            let log = partition.log().ok()?;
            Some(shard.node.directories.checkpoint_of(&log, high_watermark))
        });
        let moves = LogDirMoves::of(shard).seen().into_iter();
        let of_copies = moves.map(|(_, seen)| seen.checkpoint);
        let others = of_copies.chain(of_metadata_log(shard));
        let all = checkpoints.chain(others);
        done.put(all.filter(|it| it.directory == self.directory).collect());
    }
}

/// Includes the metadata log, so that a start notices if the end of that log is missing.
fn of_metadata_log(shard: &Shard) -> Option<PartitionCheckpointOffsets> {
    let (_, end) = MetadataChangeQueue::of(shard)?.quorum_end()?;
    Some(PartitionCheckpointOffsets {
        partition: TopicPartition::new(topic_name::CLUSTER_METADATA, PartitionIndex(0)),
        directory: shard.node.directories.metadata_id()?,
        recovery_point: end,
        log_start: None,
        high_watermark: end,
        cleaned_to: None,
    })
}

/// Writes all checkpoints every `replica.high.watermark.checkpoint.interval.ms` until the node
/// stops, and when that is requested.
pub fn start(shard: &Rc<Shard>) {
    let Some(requests) = shard.service::<Option<CheckpointWritersByLogDir>>() else {
        return;
    };
    let mut writers = requests.0.borrow_mut();
    for (directory, disk) in shard.node.directories.disks() {
        let writer = Rc::new(LogDirCheckpointWriter {
            directory,
            disk,
            waiting: RefCell::default(),
            added: LocalNotify::new(),
        });
        writers.push(writer.clone());
        ring::spawn(writer.write_forever(shard.clone()));
    }
}

impl LogDirCheckpointWriter {
    async fn write_forever(self: Rc<Self>, shard: Rc<Shard>) {
        let interval = shard.config.replica_high_watermark_checkpoint_interval;
        let mut written = None;
        while !shard.is_stopping() || !self.waiting.borrow().is_empty() {
            if self.waiting.borrow().is_empty() {
                first_of(ring::timer::sleep(interval), self.added.wait()).await;
            }
            let waiting = self.waiting.take();
            let outcome = match shard.is_stopping() {
                true => Ok(()),
                false => self.write(&shard, &mut written).await,
            };
            for done in waiting {
                done.put(outcome);
            }
        }
    }

    /// Writes the checkpoints unless they are those `written` last.
    async fn write(
        &self,
        shard: &Rc<Shard>,
        written: &mut Option<Vec<PartitionCheckpointOffsets>>,
    ) -> CheckpointWriteResult {
        let directory = self.directory;
        let of_shards = shard
            .broadcast(|| CollectCheckpointsShardRequest { directory })
            .await;
        let checkpoints: Vec<_> = of_shards.into_iter().flatten().collect();
        if shard.is_stopping() || written.as_ref() == Some(&checkpoints) {
            return Ok(());
        }
        *written = Some(checkpoints.clone());
        let directories = shard.node.directories.clone();
        let write = move || directories.write_checkpoints_in(directory, &checkpoints);
        if let Err(error) = self.disk.offload(DiskCallKind::Slow, write).await {
            tracing::error!(%error, "could not write the checkpoint files; retrying");
            *written = None;
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok(())
    }
}
