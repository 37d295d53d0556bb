//! The scenarios of tiered storage: catching up from S3 and from a directory, and producers beside uploads.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use generator::admin_client::BenchOffsetSpec;
use generator::latency::LatencyPercentiles;
use generator::{BenchError, IoErrorContextExt, Result};
use launch::http_proxy::Fault;

use super::BenchScenarioRunner;
use super::probes::during_probes;
use crate::machine;
use crate::options::BrokerComparisonBenchParticipant::Chiplog;
use crate::scenario::BenchScenario::{
    OpenLoop, TieredConsumers, TieredDirectory, TieredProduce, TieredS3,
};
use crate::tiered::Store;
use crate::tiered::node::TieredNode;
use crate::tiered::s3::{Priority, S3};
use crate::tiered::topic::TieredTopic;
use crate::workloads::{self, NamedMetrics, RECORD_BYTES};

const AMPLIFICATION: &str = "read from the store / consumed";
const RESIDENT: &str = "resident at most, MiB";
const EVICTION_INTERVAL: Duration = Duration::from_millis(50);

/// The stores that are compared with none, and the names of their figures: p99, p99.9, its ratio, steal time, and the share copied.
const STORES: [(Store, [&str; 4], Option<&str>); 4] = [
    (
        Store::S3,
        [
            "p99 copying to S3, ms",
            "p99.9 copying to S3, ms",
            "p99.9 copying to S3 / without",
            "steal time copying to S3, s",
        ],
        Some("copied to S3 meanwhile, %"),
    ),
    (
        Store::Proxy,
        [
            "p99 copying to the proxy, ms",
            "p99.9 copying to the proxy, ms",
            "p99.9 copying to the proxy / without",
            "steal time copying to the proxy, s",
        ],
        Some("copied to the proxy meanwhile, %"),
    ),
    (
        Store::Directory,
        [
            "p99 copying to a directory, ms",
            "p99.9 copying to a directory, ms",
            "p99.9 copying to a directory / without",
            "steal time copying to a directory, s",
        ],
        Some("copied to the directory meanwhile, %"),
    ),
    (
        Store::Stalled,
        [
            "p99 while S3 stalls, ms",
            "p99.9 while S3 stalls, ms",
            "p99.9 while S3 stalls / without",
            "steal time while S3 stalls, s",
        ],
        None,
    ),
];

/// The result of one such turn.
struct Turn {
    latency: LatencyPercentiles,
    copied_percent: f64,
    steal_seconds: f64,
}

impl BenchScenarioRunner<'_> {
    pub(super) fn tiered(&mut self) -> Result<()> {
        if self.options.wants(TieredProduce) {
            self.produce_beside_stores()?;
        }
        if self.options.wants(TieredS3) || self.options.wants(TieredConsumers) {
            self.catch_up_from_s3()?;
        }
        if self.options.wants(TieredDirectory) {
            self.catch_up_from_directories()?;
        }
        Ok(())
    }

    fn catch_up_from_s3(&mut self) -> Result<()> {
        let (options, sizes) = (self.options, &self.options.tiered);
        let s3 = S3::start(sizes, &self.dir, Priority::Normal)?;
        s3.proxy
            .set_latency(Duration::from_millis(sizes.delay_ms.into()));
        let mut topic = TieredTopic::fill(
            TieredNode::start(Chiplog, options, &self.dir, s3.direct())?,
            sizes,
        )?;
        let mut catch_up = |runner: &Self, store, consumers| {
            runner.settle(u64::from(sizes.cache_mib) << 21);
            topic.node.store = store;
            topic.catch_up(consumers)
        };
        for run in (0..options.runs).filter(|_| options.wants(TieredS3)) {
            let direct_first = run
                .is_multiple_of(2)
                .then(|| catch_up(self, s3.direct(), 1));
            let delayed = catch_up(self, s3.proxied(), 1)?;
            let direct = direct_first.unwrap_or_else(|| catch_up(self, s3.direct(), 1))?;
            let figures = vec![
                ("MB/s directly", direct.mb_per_second),
                ("MB/s with the delay", delayed.mb_per_second),
                (
                    "with the delay / directly",
                    delayed.mb_per_second / direct.mb_per_second,
                ),
                ("broker CPU-s/GB", delayed.broker.cpu_seconds_per_gb),
                (AMPLIFICATION, delayed.amplification),
                (RESIDENT, delayed.broker.rss_peak_mib),
            ];
            self.keep(TieredS3, Chiplog, run, figures);
        }
        for run in (0..options.runs).filter(|_| options.wants(TieredConsumers)) {
            let all = catch_up(self, s3.proxied(), sizes.consumers as usize)?;
            let figures = vec![
                (RESIDENT, all.broker.rss_peak_mib),
                ("MB/s", all.mb_per_second),
                ("longest wait of a consumer, s", all.silence.seconds()),
                (AMPLIFICATION, all.amplification),
            ];
            self.keep(TieredConsumers, Chiplog, run, figures);
        }
        topic.node.broker.remove()
    }

    fn catch_up_from_directories(&mut self) -> Result<()> {
        let (options, mut topics) = (self.options, Vec::new());
        let round = |runner: &Self, topic: &RefCell<TieredTopic>| -> Result<NamedMetrics> {
            runner.settle(u64::from(options.tiered.cache_mib) << 21);
            let read = topic.borrow_mut().catch_up(1)?;
            Ok(vec![
                ("broker CPU-s/GB", read.broker.cpu_seconds_per_gb),
                ("MB/s", read.mb_per_second),
                (AMPLIFICATION, read.amplification),
            ])
        };
        for side in options.broker_sides() {
            let store = directory_store(&self.dir.join(side.name()))?;
            let node = TieredNode::start(side, options, &self.dir, store)?;
            let pid = node.broker.pid();
            let topic = RefCell::new(TieredTopic::fill(node, &options.tiered)?);
            // This loads the objects into the page cache.
            round(self, &topic)?;
            self.warm_up_jvms(TieredDirectory, side, &[pid], |_| round(self, &topic))?;
            topics.push((side, topic));
        }
        for run in 0..options.runs {
            for (side, topic) in &topics {
                let figures = round(self, topic)?;
                self.keep(TieredDirectory, *side, run, figures);
            }
        }
        topics
            .into_iter()
            .try_for_each(|(_, topic)| topic.into_inner().node.broker.remove())
    }

    fn produce_beside_stores(&mut self) -> Result<()> {
        let server = S3::start(
            &self.options.tiered,
            &self.dir,
            self.options.tiered.s3_priority,
        )?;
        let mut stores = STORES.to_vec();
        stores.retain(|it| self.options.tiered.stores.contains(&it.0));
        for run in 0..self.options.runs {
            let mut order = vec![Store::None];
            order.extend(stores.iter().map(|it| it.0));
            order.rotate_left(run % (stores.len() + 1));
            let mut turns = HashMap::new();
            for store in order {
                turns.insert(store, self.produce_beside(store, &server)?);
            }
            let none = &turns[&Store::None].latency;
            let mut figures = vec![
                ("p99 without tiering, ms", none.p99_ns.millis()),
                ("p99.9 without tiering, ms", none.p99_9_ns.millis()),
                (
                    "steal time without tiering, s",
                    turns[&Store::None].steal_seconds,
                ),
            ];
            for &(store, [p99, p99_9, ratio, steal], copied) in &stores {
                let Turn {
                    latency,
                    copied_percent,
                    steal_seconds,
                } = &turns[&store];
                figures.extend([
                    (p99, latency.p99_ns.millis()),
                    (p99_9, latency.p99_9_ns.millis()),
                    (ratio, latency.p99_9_ns.millis() / none.p99_9_ns.millis()),
                    (steal, *steal_seconds),
                ]);
                figures.extend(copied.map(|name| (name, *copied_percent)));
            }
            self.keep(TieredProduce, Chiplog, run, figures);
        }
        Ok(())
    }

    /// Sends open-loop to a new node, whose retention keeps one segment on the disk.
    fn produce_beside(&self, store: Store, s3: &S3) -> Result<Turn> {
        let (options, bytes) = (self.options, self.options.tiered.segment_bytes());
        let mut load = workloads::load(OpenLoop, options, options.seconds);
        load.topic_config = match store {
            Store::None => vec![format!("retention.bytes={bytes}")],
            _ => vec![
                "remote.storage.enable=true".to_owned(),
                format!("local.retention.bytes={bytes}"),
            ],
        };
        load.topic_config.push(format!("segment.bytes={bytes}"));
        let settings = match store {
            Store::None => String::new(),
            Store::S3 => s3.direct(),
            Store::Directory => directory_store(&self.dir.join(Chiplog.name()))?,
            Store::Proxy | Store::Stalled => s3.proxied(),
        };
        s3.proxy
            .fail(move |request| match (store, request.method.as_str()) {
                (Store::Proxy, "PUT" | "POST") => Some(Fault::Discard),
                (_, "PUT" | "POST") => Some(Fault::Stall),
                // A leader lists the store before its first upload.
                _ => None,
            });
        let node = TieredNode::start(Chiplog, options, &self.dir, settings)?;
        self.settle((options.rate as f64 * options.seconds) as u64 * 3 * RECORD_BYTES as u64);
        let stolen_before = machine::steal_seconds();
        let evict = |_| {
            let evicted = ring::set_idle_policy().and_then(|()| s3.evict());
            evicted.context("evicting the volumes of SeaweedFS")
        };
        let produced = match (store, options.tiered.s3_priority) {
            (Store::S3, Priority::Idle) => {
                during_probes(EVICTION_INTERVAL, evict, || node.produce(load))?.0
            }
            _ => node.produce(load)?,
        };
        let steal_seconds = machine::steal_seconds() - stolen_before;
        let copied: i64 = node
            .offsets(BenchOffsetSpec::LatestTiered)?
            .iter()
            .map(|last| last + 1)
            .sum();
        let records: i64 = node.offsets(BenchOffsetSpec::Latest)?.iter().sum();
        node.broker.remove()?;
        s3.proxy.discard_and_repair();
        let requests = s3.proxy.take_requests();
        let has_uploaded = match store {
            Store::None => true,
            Store::S3 | Store::Proxy | Store::Directory => copied > 0,
            Store::Stalled => requests.iter().any(|it| it.target.contains(".log")),
        };
        if !has_uploaded {
            let text = "no segment was uploaded during the run: raise --seconds, lower --tiered-segment-mib, or change --tiered-s3-priority";
            return Err(BenchError::Unusable(text.to_owned()));
        }
        Ok(Turn {
            latency: produced.latency_from_intended.expect("the load has a rate"),
            copied_percent: 100.0 * copied as f64 / records as f64,
            steal_seconds,
        })
    }
}

/// Creates a store that is removed with the broker in `dir`, and returns its settings.
fn directory_store(dir: &Path) -> Result<String> {
    let root = dir.join("store");
    fs::create_dir_all(&root).context(format!("creating {}", root.display()))?;
    Ok(launch::tiering::directory(&root))
}
