//! Reads a partition of the metadata topic that this broker leads, on the shard that owns it.

use std::rc::Rc;
use std::time::Duration;

use broker::partition::Partition;
use broker::partition::changes::Changes;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use engine::{LogRead, LogReadRange};
use node::TopicIdPartition;
use node::state::remote_logs::Cursor;
use protocol::error::ErrorCode;
use ring::event::LocalNotify;

use super::{CHUNK_BYTES, on_batches, on_error, on_log_start, on_truncation};
use crate::tiered::{Error, remote};

/// How soon an idle task notices that its cursor was reset.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Gets its response when the reading has ended.
pub struct Follow(pub TopicIdPartition);

impl ShardRequest for Follow {
    type Response = ();

    fn serve(self, shard: &Rc<Shard>, done: Responder<()>) {
        let shard = shard.clone();
        ring::spawn(async move {
            if let Err(error) = follow(&shard, self.0).await {
                on_error(&shard, self.0, &error);
            }
            done.put(());
        });
    }
}

async fn follow(shard: &Shard, source: TopicIdPartition) -> Result<(), Error> {
    let partition = shard.hosted(&source).map_err(Error::Metadata)?;
    let log_start = partition.log().map_err(Error::Metadata)?.log_start_offset();
    on_log_start(shard, source, log_start);
    while let Some(from) = remote(shard).cursor(source) {
        let high_watermark = partition
            .leader()
            .map_err(Error::Metadata)?
            .high_watermark();
        if !remote(shard).is_loaded(source)
            && !partition.leader().is_ok_and(|it| it.knows_committed())
        {
            return Err(Error::Metadata(ErrorCode::OffsetNotAvailable));
        }
        let slice = match plan(&partition, from)? {
            Some(LogRead::Ready(slice)) => slice,
            Some(LogRead::Pending(read)) => read.run().await?,
            None => {
                on_truncation(shard, source, from);
                break;
            }
        };
        let bytes = slice.bytes().await?.freeze();
        on_batches(shard, source, from, &bytes, high_watermark)?;
        if remote(shard).cursor(source) == Some(from)
            && partition.high_watermark() == high_watermark
        {
            wait_for_records(&partition).await;
        }
        ring::yield_to_end_of_turn().await;
    }
    Ok(())
}

/// `None` if the log does not continue at the cursor.
fn plan(partition: &Partition, from: Cursor) -> Result<Option<LogRead>, Error> {
    let log = partition.log().map_err(Error::Metadata)?;
    let (start, end) = (log.log_start_offset(), log.log_end_offset());
    let diverges = from.next > start
        && from.last_epoch.0 >= 0
        && log
            .epoch_of(from.next - 1)
            .is_some_and(|it| it != from.last_epoch);
    if diverges || !(start..=end).contains(&from.next) {
        return Ok(None);
    }
    let range = LogReadRange {
        offset: from.next,
        upper_bound: partition.high_watermark(),
        bytes_max: CHUNK_BYTES,
        min_one_batch: true,
    };
    log.read(range)
        .map(Some)
        .map_err(|error| Error::Metadata(error.code()))
}

async fn wait_for_records(partition: &Partition) {
    let changed = Rc::new(LocalNotify::new());
    let notify = changed.clone();
    let changes = Changes::new(move |_| notify.notify());
    partition.subscribe(&changes, 0);
    let _ = ring::timer::timeout(WAIT_MAX, changed.wait()).await;
}
