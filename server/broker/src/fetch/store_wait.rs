//! The wait of a fetch with partitions that are read from the store (KIP-1018).
//!
//! A fetch without records waits at least `remote.fetch.max.wait.ms`, so that `max.wait.ms=0` gets some too. One with
//! records does not wait for the store, except after [`StoreWait::DownloadingAgain`]. A failed read ends the wait only
//! after [`ERROR_DELAY`].

use std::rc::Rc;
use std::time::Duration;

use protocol::error::ErrorCode;

use super::session::RequestedPartition;
use super::{FetchParams, has_enough, is_urgent, read_once};
use crate::request::ApiRequest;
use crate::shard::Shard;
use crate::shard_requests::delayed_fetch::{Next, WatchGuard, read_until_enough};
use crate::shard_requests::fetch_records::{LogReadResult, ReadAttempt};
use crate::shard_requests::fetch_watchers::DelayedFetchId;
use crate::shard_requests::remote_reads::{ERROR_DELAY, StoreWait};

/// Continues a fetch whose last results are `reads`.
pub(super) async fn read_all(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    limits: &FetchParams,
    partitions: &[RequestedPartition],
    fixed: &[Option<ErrorCode>],
    reads: Vec<LogReadResult>,
) -> Vec<LogReadResult> {
    let wait = shard
        .borrow_live()
        .tiering
        .as_ref()
        .map_or(Duration::ZERO, |it| it.fetch_wait_max);
    let began = ring::timer::now();
    let (for_records, for_error) = (limits.deadline.max(began + wait), began + ERROR_DELAY);
    let waits_until = |reads: &[LogReadResult]| {
        let until = match reads.iter().any(|it| it.bytes() > 0) {
            _ if reads.iter().zip(fixed).any(is_urgent) => return None,
            true if has_enough(limits, reads) => began,
            false if has(reads, |it| matches!(it, StoreWait::Failed(_))) => for_error,
            false if reads.iter().any(|it| it.store_wait.is_some()) => for_records,
            true | false => limits.deadline,
        };
        let until = reads
            .iter()
            .fold(until, |until, read| match read.store_wait {
                Some(StoreWait::DownloadingAgain(since)) => until.max(since + wait),
                _ => until,
            });
        (ring::timer::now() < until).then_some(until)
    };
    if waits_until(&reads).is_none() {
        return reads;
    }
    drop(reads);
    let mut watching = WatchGuard::new(shard);
    let read = async |_, id: Option<DelayedFetchId>| {
        let watch = id.map(|id| (&mut watching, id));
        let reads = read_once(
            shard,
            partitions,
            fixed,
            limits,
            ReadAttempt::Repeated,
            watch,
        )
        .await;
        id.and(waits_until(&reads))
            .map_or(Next::Respond(reads), Next::WaitUntil)
    };
    let reads = read_until_enough(shard, request, Some(for_records.max(for_error)), read).await;
    if let Some(remote) = &shard.node.remote
        && has(&reads, |it| it == StoreWait::Downloading)
        && ring::timer::now() >= for_records
    {
        remote.counters.expired_fetches.add(1);
    }
    reads
}

fn has(reads: &[LogReadResult], is_wanted: fn(StoreWait) -> bool) -> bool {
    reads.iter().any(|it| it.store_wait.is_some_and(is_wanted))
}
