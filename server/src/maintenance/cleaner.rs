//! The log cleaner. Each of its `log.cleaner.threads` compacts the node's dirtiest log; if no log
//! is dirty enough, it checks again after `log.cleaner.backoff.ms`.
//!
//! The cleaner runs on the metadata shard and sends requests to the others, to list their dirty logs and to
//! compact one. Files are read and written on separate threads. When its settings change, a new cleaner
//! replaces it, and compactions under way continue with the old settings.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use config::ServerConfig;
use engine::compact::{
    CleanableRange, CompactionFailureRetryability, CompactionResources, CompactionStopSignal,
    CompactionThrottler, PlannedCompactionDirtyRangeCheck,
};
use node::directories::disk_stalls::STALL;
use node::{TopicIdPartition, clock};
use ring::LowPriorityThreadPool;

/// The limit of the key map of one thread, as in Kafka.
const KEY_MAP_BYTES_MAX: usize = i32::MAX as usize;

/// How often the settings are checked.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(1);

/// The state that all cleaner threads share.
struct LogCleaner {
    settings: LogCleanerSettings,
    helpers: Arc<LowPriorityThreadPool>,
    throttle: Arc<CompactionThrottler>,
    /// The partitions being compacted, also by earlier cleaners, and those that wait for a retry.
    busy: Rc<RefCell<HashSet<TopicIdPartition>>>,
    /// Whether another cleaner has taken over.
    is_replaced: Cell<bool>,
}

/// The settings of a cleaner. The I/O rate is not among them, since it can be changed in place.
#[derive(Clone, Copy, PartialEq)]
struct LogCleanerSettings {
    threads: usize,
    backoff: Duration,
    dedupe_buffer_bytes: usize,
    io_buffer_bytes: usize,
    load_factor: f64,
}

impl LogCleanerSettings {
    fn of(config: &ServerConfig) -> LogCleanerSettings {
        LogCleanerSettings {
            threads: config.log_cleaner_threads.max(1),
            backoff: config.log_cleaner_backoff,
            dedupe_buffer_bytes: config.log_cleaner_dedupe_buffer_size,
            io_buffer_bytes: config.log_cleaner_io_buffer_size,
            load_factor: config.log_cleaner_io_buffer_load_factor,
        }
    }
}

/// Requests from a shard the partitions that may need compaction. Their files have not been read yet.
struct ListDirtyPartitionsShardRequest;

impl ShardRequest for ListDirtyPartitionsShardRequest {
    type Response = Vec<(TopicIdPartition, PlannedCompactionDirtyRangeCheck)>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let partitions = shard.partitions_of_known_topics();
        // A compaction on a stalled disk would keep its thread from the logs of other disks.
        let now = ring::timer::now();
        let candidates = partitions
            .iter()
            .filter(|it| it.disk_stalled_for(now) < STALL)
            .filter_map(|it| Some((it.key, it.check_dirty()?)));
        done.put(candidates.collect());
    }
}

/// A request to a shard to compact a partition. The response is sent when the compaction has ended.
struct CompactPartitionShardRequest {
    key: TopicIdPartition,
    cleanable: CleanableRange,
    limits: CompactionResources,
    helpers: Arc<LowPriorityThreadPool>,
}

impl ShardRequest for CompactPartitionShardRequest {
    type Response = Result<(), CompactionFailureRetryability>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let partition = shard.partition(&self.key).filter(|_| !shard.is_stopping());
        ring::spawn(async move {
            let Some(partition) = partition else {
                return done.put(Ok(()));
            };
            let compaction = partition.compact(&self.helpers, self.cleanable, self.limits);
            done.put(compaction.await);
        });
    }
}

/// Starts the cleaner if `log.cleaner.enable` is set.
pub fn start(shard: &Rc<Shard>) {
    if shard.config.log_cleaner_enable {
        ring::spawn(supervise(shard.clone()));
    }
}

/// Runs a cleaner with the current settings.
async fn supervise(shard: Rc<Shard>) {
    let live = shard.live();
    let rate = live.log_cleaner_io_max_bytes_per_second;
    let throttle = Arc::new(CompactionThrottler::new(rate));
    let busy = Rc::default();
    let mut cleaner = LogCleaner::start(&shard, LogCleanerSettings::of(&live), &throttle, &busy);
    while !shard.is_stopping() {
        ring::timer::sleep(SETTINGS_INTERVAL).await;
        let live = shard.live();
        throttle.set_rate(live.log_cleaner_io_max_bytes_per_second);
        let settings = LogCleanerSettings::of(&live);
        if settings != cleaner.settings {
            cleaner.is_replaced.set(true);
            cleaner = LogCleaner::start(&shard, settings, &throttle, &busy);
        }
    }
}

async fn clean_forever(shard: Rc<Shard>, cleaner: Rc<LogCleaner>) {
    while !shard.is_stopping() && !cleaner.is_replaced.get() {
        match cleaner.dirtiest(&shard).await {
            Some((key, cleanable)) => cleaner.compact(&shard, key, cleanable).await,
            None => ring::timer::sleep(cleaner.settings.backoff).await,
        }
    }
}

impl LogCleaner {
    fn start(
        shard: &Rc<Shard>,
        settings: LogCleanerSettings,
        throttle: &Arc<CompactionThrottler>,
        busy: &Rc<RefCell<HashSet<TopicIdPartition>>>,
    ) -> Rc<LogCleaner> {
        let cleaner = Rc::new(LogCleaner {
            settings,
            helpers: Arc::new(LowPriorityThreadPool::start(
                "log-cleaner",
                settings.threads,
            )),
            throttle: throttle.clone(),
            busy: busy.clone(),
            is_replaced: Cell::new(false),
        });
        for _ in 0..settings.threads {
            ring::spawn(clean_forever(shard.clone(), cleaner.clone()));
        }
        cleaner
    }

    /// Returns the log with the highest ratio of dirty bytes among those that are due.
    async fn dirtiest(&self, shard: &Rc<Shard>) -> Option<(TopicIdPartition, CleanableRange)> {
        let of_shards = shard.broadcast(|| ListDirtyPartitionsShardRequest).await;
        let candidates: Vec<_> = of_shards.into_iter().flatten().collect();
        if candidates.is_empty() {
            shard.node.events.on_cleaner_success(clock::now_ms());
            return None;
        }
        let looked = self.helpers.run(move || {
            let now = clock::now_ms();
            let checks = candidates.into_iter();
            Vec::from_iter(checks.map(|(key, check)| (key, check.run_blocking(now))))
        });
        let mut dirtiest: Option<(TopicIdPartition, CleanableRange)> = None;
        let looked = looked.await;
        let is_clean = |found: &Option<CleanableRange>| found.is_none_or(|it| !it.is_due);
        if looked.iter().all(|(_, it)| it.as_ref().is_ok_and(is_clean)) {
            shard.node.events.on_cleaner_success(clock::now_ms());
        }
        for (key, looked) in looked {
            let cleanable = match looked {
                Ok(Some(cleanable)) if cleanable.is_due => cleanable,
                Ok(_) => continue,
                Err(error) => {
                    tracing::warn!(%error, "could not check whether a log needs compaction; retrying");
                    continue;
                }
            };
            let is_dirtier = dirtiest.is_none_or(|(_, best)| cleanable.ratio > best.ratio);
            if is_dirtier && !self.busy.borrow().contains(&key) {
                dirtiest = Some((key, cleanable));
            }
        }
        dirtiest
    }

    async fn compact(&self, shard: &Rc<Shard>, key: TopicIdPartition, cleanable: CleanableRange) {
        if !self.busy.borrow_mut().insert(key) {
            return;
        }
        let shard_request = CompactPartitionShardRequest {
            key,
            cleanable,
            limits: self.limits(),
            helpers: self.helpers.clone(),
        };
        let compacted = shard.send_request(shard.owner(&key), shard_request).await;
        if compacted.is_ok() {
            shard.node.events.on_cleaner_success(clock::now_ms());
        }
        if compacted == Err(CompactionFailureRetryability::Shortage) {
            // Other logs may need less. This one is compacted again after a pause.
            let (busy, pause) = (self.busy.clone(), self.settings.backoff);
            ring::spawn(async move {
                ring::timer::sleep(pause).await;
                busy.borrow_mut().remove(&key);
            });
            return;
        }
        self.busy.borrow_mut().remove(&key);
    }

    fn limits(&self) -> CompactionResources {
        let settings = &self.settings;
        let key_map_bytes = settings.dedupe_buffer_bytes / settings.threads;
        CompactionResources {
            key_map_bytes: key_map_bytes.min(KEY_MAP_BYTES_MAX),
            load_factor: settings.load_factor,
            io_buffer_bytes: settings.io_buffer_bytes / settings.threads,
            throttle: self.throttle.clone(),
            stop_signal: Arc::new(CompactionStopSignal::default()),
        }
    }
}
