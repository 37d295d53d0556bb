//! A broker with a store, and what it has read from that store.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use generator::admin_client::{BenchAdminClient, BenchOffsetSpec};
use generator::clock::Nanos;
use generator::process_cost::ProcessResourceUsage;
use generator::produce::{self, ProduceBenchOptions, ProduceBenchReport};
use generator::{BenchError, IoErrorContextExt, Result};

use super::fetch::FetchConnection;
use crate::broker::{BenchBroker, BenchBrokerExtraConfig, free_address};
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::scrape::scrape;
use crate::workloads::PARTITIONS;

/// The broker's only topic.
pub const TOPIC: &str = "tiered";

const SETTINGS: &str = "remote.log.manager.task.interval.ms=500\n\
    log.retention.check.interval.ms=1000\n\
    log.initial.task.delay.ms=1000\n\
    rlmm.config.remote.log.metadata.topic.num.partitions=1\n\
    rlmm.config.remote.log.metadata.topic.replication.factor=1\n\
    rlmm.config.remote.log.metadata.topic.min.isr=1\n";
/// Unused chunks expire, so that the cache can be emptied while the JVM stays warm.
const PLUGIN_CACHE: &str = "rsm.config.fetch.chunk.cache.class=io.aiven.kafka.tieredstorage.fetch.cache.MemoryChunkCache\n\
    rsm.config.fetch.chunk.cache.prefetch.max.size=16777216\n\
    rsm.config.fetch.chunk.cache.retention.ms=1000\n";
/// In the usual heap of 1 GiB each chunk would be a humongous object of G1.
const HEAP: &str = "-Xms4G -Xmx4G -XX:G1HeapRegionSize=16M -XX:+AlwaysPreTouch";
const CHUNKS_EXPIRED_AFTER: Nanos = Nanos(2_000_000_000);
const TIERED_WITHIN: Nanos = Nanos(600_000_000_000);
const POLL_INTERVAL: Nanos = Nanos(100_000_000);

/// A single broker of either kind.
pub struct TieredNode {
    pub broker: BenchBroker,
    /// The lines that name the store. A change applies to chiplog once its cache is emptied.
    pub store: String,
    /// chiplog's HTTP port; `None` for Kafka.
    http: Option<SocketAddr>,
}

impl TieredNode {
    /// With an empty `store`, tiering is off.
    pub fn start(
        side: BrokerComparisonBenchParticipant,
        options: &BrokerComparisonBenchOptions,
        dir: &Path,
        store: String,
    ) -> Result<Self> {
        let http = (!side.is_kafka()).then(free_address).transpose()?;
        let own = match http {
            Some(address) => format!("chiplog.http.listener={address}\n"),
            None => options.tiered.plugin()? + PLUGIN_CACHE,
        };
        let cache_bytes = u64::from(options.tiered.cache_mib) << 20;
        let additions = BenchBrokerExtraConfig {
            settings: format!(
                "{store}{own}{SETTINGS}rsm.config.fetch.chunk.cache.size={cache_bytes}\n"
            ),
            ..BenchBrokerExtraConfig::default()
        };
        let make = options.make(side)?.expect("the side has a broker");
        let prepared = make.prepare(&additions, &dir.join(side.name()))?;
        let mut broker = prepared
            .with_java_options(HEAP)
            .spawn(options.server_placement())?;
        broker.wait_for_response()?;
        Ok(Self {
            broker,
            store,
            http,
        })
    }

    /// Restarts chiplog, which also resets its peak of memory, or waits until Kafka's chunks have expired.
    pub fn empty_cache(&mut self) -> Result<()> {
        match self.http {
            Some(_) => self.broker.restart(&self.store)?,
            None => CHUNKS_EXPIRED_AFTER.pause(),
        }
        let ends = self.offsets(BenchOffsetSpec::Latest)?;
        let last: Vec<_> = ends.iter().map(|end| end - 1).collect();
        self.wait_for_offsets(BenchOffsetSpec::LatestTiered, &last)
    }

    /// Creates the topic, and sends a load to it.
    pub fn produce(&self, load: ProduceBenchOptions) -> Result<ProduceBenchReport> {
        produce::run(ProduceBenchOptions {
            bootstrap_server: self.broker.address.to_string(),
            topic: TOPIC.to_owned(),
            create_topic: true,
            partitions: PARTITIONS,
            verify_offsets: true,
            ..load
        })
    }

    pub fn admin(&self) -> Result<BenchAdminClient> {
        BenchAdminClient::connect_to(self.broker.address)
    }

    pub fn consumer(&self) -> Result<FetchConnection> {
        FetchConnection::open(self.broker.address)
    }

    pub fn offsets(&self, which: BenchOffsetSpec) -> Result<Vec<i64>> {
        BenchAdminClient::offsets(&self.admin()?.topic(TOPIC)?, which)
    }

    pub fn wait_for_offsets(&self, which: BenchOffsetSpec, expected: &[i64]) -> Result<()> {
        let begun = Nanos::now();
        while self.offsets(which)? != expected {
            if begun.elapsed() > TIERED_WITHIN {
                return Err(self.broker.process.failure("does not tier all segments"));
            }
            POLL_INTERVAL.pause();
        }
        Ok(())
    }

    pub fn usage(&self) -> Result<ProcessResourceUsage> {
        ProcessResourceUsage::of(self.broker.pid()).context("reading a broker's cost")
    }

    /// Since the start. For Kafka, whose store is a directory, these are the bytes of all its read calls.
    pub fn downloaded_bytes(&self) -> Result<u64> {
        let (text, name) = match self.http {
            Some(http) => (
                scrape(http, "identity")?,
                "chiplog_tiered_downloaded_bytes_total",
            ),
            None => (
                fs::read(format!("/proc/{}/io", self.broker.pid()))
                    .context("reading Kafka's I/O")?,
                "rchar:",
            ),
        };
        let text = String::from_utf8_lossy(&text);
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.ok_or_else(|| BenchError::Broken(format!("the broker does not report {name}")))
    }
}
