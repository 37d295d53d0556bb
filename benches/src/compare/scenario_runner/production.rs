//! The loads of production, sent by franz-go to one node, to three combined nodes, or to the bare broker.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use benches::floor::broker::{self as bare_broker, JournalKind};
use benches::floor::segments::MinimalBenchServerRetention;
use generator::admin_client::{BenchAdminClient, BenchOffsetSpec, BenchTopicWithLeaders};
use generator::produce::ProduceBenchOptions;
use generator::{BenchError, IoErrorContextExt, Result};
use rustix::process::Signal;

use super::BenchScenarioRunner;
use super::sustained::BROKER_SETTINGS;
use crate::background_loads;
use crate::broker::{BenchBroker, BenchBrokerExtraConfig, free_address};
use crate::cluster::ThreeBrokerBenchCluster;
use crate::disturbances;
use crate::floor_process::{self, MinimalBenchServerKind, MinimalBenchServerProcess};
use crate::go_client::{Cost, GoClient, Load, Report};
use crate::load_client::{offset_sum, prepare_topic};
use crate::options::BrokerComparisonBenchParticipant::Floor;
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::scenario::BenchScenario::{
    self, Bulk, ColdRead, Keyed, Keyed1000, KeyedDurable, KeyedLz4, KeyedReplicated, KeyedTls,
    KeyedZstd, OneInFlight, OneInFlightDurable, Paced, Steady, SteadyMixed, SteadyReplicated,
};
use crate::secured_server::{CIPHER_SUITE, create_certificate};
use crate::topic_requests::TopicRequests;
use crate::workloads::{CPU_PER_RECORD, NamedMetrics, PARTITIONS};

const KEYED_PARTITIONS: u32 = 48;
/// The sum of `segment.bytes` over the partitions of a topic with retention.
const ACTIVE_SEGMENTS_BYTES: u64 = PARTITIONS as u64 * (256 << 20);
/// Three brokers share the machine, so they get this part of a rate.
const REPLICATED_RATE_DIVISOR: u64 = 4;
/// Enough for franz-go's largest batch. With more, the bare broker would not read all records from its files.
const COLD_READ_MEMORY_MIB: u16 = 1;

/// The brokers that a scenario needs.
#[derive(Clone, Copy, PartialEq)]
enum Setup {
    OneNodeWithTls,
    OneNode,
    ThreeNodes,
}

/// The running brokers of a side.
struct Servers {
    side: BrokerComparisonBenchParticipant,
    /// Empty for the bare broker, which is started for each run.
    brokers: Vec<BenchBroker>,
    /// The listener for TLS, and the file with its certificate.
    tls: Option<(SocketAddr, PathBuf)>,
}

impl BenchScenarioRunner<'_> {
    /// Runs the selected scenarios, with the same brokers for all that have the same setup.
    pub(super) fn production(&mut self) -> Result<()> {
        let options = self.options;
        let all = [
            BenchScenario::OF_PRODUCTION,
            BenchScenario::OF_REPLICATED_PRODUCTION,
        ]
        .concat();
        for setup in [Setup::OneNodeWithTls, Setup::OneNode, Setup::ThreeNodes] {
            let mut scenarios = all.clone();
            scenarios.retain(|&it| options.wants(it) && Setup::of(it) == setup);
            if scenarios.is_empty() {
                continue;
            }
            let client = GoClient::build(&self.dir.join("go"))?;
            let start = |side| self.start_servers(side, setup);
            let sides: Vec<_> = options.sides().map(start).collect::<Result<_>>()?;
            for scenario in scenarios {
                // The bare broker has no TLS, no replication and no cleaner.
                let has_floor = setup == Setup::OneNode && scenario != SteadyMixed;
                let sides = sides.iter().filter(|it| has_floor || it.side != Floor);
                self.compare_sides(scenario, &client, &sides.collect::<Vec<_>>())?;
            }
            for mut broker in sides.into_iter().flat_map(|it| it.brokers) {
                // The controlled shutdown of the last voter would wait for its quorum.
                broker.process.signal(Signal::KILL);
                broker.remove()?;
            }
        }
        Ok(())
    }

    fn start_servers(
        &self,
        side: BrokerComparisonBenchParticipant,
        setup: Setup,
    ) -> Result<Servers> {
        let options = self.options;
        let mut servers = Servers {
            side,
            brokers: Vec::new(),
            tls: None,
        };
        let Some(make) = options.make(side)? else {
            return Ok(servers);
        };
        if setup == Setup::ThreeNodes {
            let started = ThreeBrokerBenchCluster::start_combined(
                side,
                options,
                &self.dir,
                BROKER_SETTINGS,
                Ok,
            );
            servers.brokers = std::mem::take(&mut started?.0.brokers);
            return Ok(servers);
        }
        let mut additions = BenchBrokerExtraConfig {
            settings: BROKER_SETTINGS.to_owned(),
            ..BenchBrokerExtraConfig::default()
        };
        if setup == Setup::OneNodeWithTls {
            let dir = self.dir.join(format!("{}-certificate", side.name()));
            fs::create_dir_all(&dir).context(format!("creating {}", dir.display()))?;
            let ((key_store, certificate), address) = (create_certificate(&dir)?, free_address()?);
            additions.listeners.push(("SSL", address));
            // A Go client cannot choose among the cipher suites of TLS 1.3.
            additions.settings += &format!(
                "ssl.keystore.type=PEM\nssl.keystore.location={}\nssl.cipher.suites={CIPHER_SUITE}\n",
                key_store.display()
            );
            servers.tls = Some((address, certificate));
        }
        let (dir, placement) = (self.dir.join(side.name()), options.server_placement());
        let broker = BenchBroker::start_with(&make, &additions, &dir, placement)?;
        servers.brokers.push(broker);
        Ok(servers)
    }

    fn compare_sides(
        &mut self,
        scenario: BenchScenario,
        client: &GoClient,
        sides: &[&Servers],
    ) -> Result<()> {
        let load = load(scenario, self.options);
        let named = |name: &str, seconds| Load {
            topic: format!("{}-{name}", scenario.name()),
            seconds,
            ..load.clone()
        };
        for servers in sides {
            self.warm_up_jvms(scenario, servers.side, &servers.pids(), |name| {
                let load = named(name, self.options.seconds);
                Ok(self.send(scenario, client, servers, load)?.0)
            })?;
        }
        let mut longest_ms = vec![Vec::new(); sides.len()];
        for run in 0..self.options.runs {
            // A side pays for some of what the one before has left to the disk, so the order alternates.
            let mut turns = Vec::from_iter(sides.iter().zip(&mut longest_ms));
            if run % 2 == 1 {
                turns.reverse();
            }
            for (servers, longest_ms) in turns {
                let load = named(&run.to_string(), load.seconds);
                let (figures, report) = self.send(scenario, client, servers, load)?;
                self.keep(scenario, servers.side, run, figures);
                longest_ms.extend(report.longest_ms_by_second);
            }
        }
        if matches!(scenario, Steady | SteadyMixed) && self.pauses.is_empty() {
            // The plot has all runs of a side, one after the other.
            for (servers, longest_ms) in sides.iter().zip(longest_ms) {
                self.pauses
                    .push((servers.side, (0..).map(f64::from).zip(longest_ms).collect()));
            }
        }
        Ok(())
    }

    fn send(
        &self,
        scenario: BenchScenario,
        client: &GoClient,
        servers: &Servers,
        load: Load,
    ) -> Result<(NamedMetrics, Report)> {
        let replicas = servers.brokers.len().max(1) as u64;
        let retained = (self.options.retained_gb * 1e9) as u64;
        let written = load.records.max(load.rate * load.seconds as u64) * load.record_bytes;
        self.settle((written * replicas * 3 / 2).min(2 * retained));
        let is_durable = BenchScenario::DURABLE.contains(&scenario);
        let partitions = match scenario {
            Keyed1000 => 1000,
            _ if load.keyed || is_durable => KEYED_PARTITIONS,
            _ => PARTITIONS,
        };
        let retention = MinimalBenchServerRetention {
            segment_bytes: ACTIVE_SEGMENTS_BYTES / u64::from(partitions),
            retention_bytes: retained / u64::from(partitions) / replicas,
        };
        let run = Run {
            scenario,
            client,
            partitions,
            retention: (is_durable || BenchScenario::STEADY.contains(&scenario))
                .then_some(retention),
            is_durable,
            load,
        };
        match servers.side {
            Floor => self.send_to_floor(run),
            _ => self.send_to_brokers(run, servers),
        }
    }

    /// Sends a load to a new topic, and deletes that.
    fn send_to_brokers(
        &self,
        mut run: Run<'_>,
        servers: &Servers,
    ) -> Result<(NamedMetrics, Report)> {
        let (first, pids) = (&servers.brokers[0], servers.pids());
        run.load.server = first.address.to_string();
        let topic_config = run.retention.iter().flat_map(|it| {
            [
                format!("segment.bytes={}", it.segment_bytes),
                format!("retention.bytes={}", it.retention_bytes),
            ]
        });
        let flush = run.is_durable.then(|| "flush.messages=1".to_owned());
        let topic = prepare_topic(&ProduceBenchOptions {
            bootstrap_server: run.load.server.clone(),
            topic: run.load.topic.clone(),
            create_topic: true,
            partitions: run.partitions,
            replication_factor: servers.brokers.len() as _,
            topic_config: topic_config.chain(flush).collect(),
            ..ProduceBenchOptions::default()
        })?;
        // Kafka names leaders before they have their logs, and after an error franz-go waits for up to 5 s.
        offset_sum(&topic, BenchOffsetSpec::Latest)?;
        if let Some((address, certificate)) = &servers.tls {
            run.load.server = address.to_string();
            run.load.certificate = certificate.display().to_string();
        }
        let measure = || run.measure(&topic, &pids, || first.evict(&topic.name));
        let old_records = (self.options.produce_gb * 1e6) as u64;
        let ((mut figures, report), of_background) = match run.scenario {
            SteadyMixed => {
                background_loads::beside(run.client, first, &run.load, old_records, measure)?
            }
            _ if self.options.disturb => disturbances::beside(&servers.brokers, measure)?,
            _ => (measure()?, Vec::new()),
        };
        figures.extend(of_background);
        BenchAdminClient::connect_to(first.address)?.delete_topic(&topic.name)?;
        for broker in &servers.brokers {
            broker.wait_for_removal(&topic.name)?;
        }
        Ok((figures, report))
    }

    /// Sends a load to a new bare broker, and deletes its files.
    fn send_to_floor(&self, mut run: Run<'_>) -> Result<(NamedMetrics, Report)> {
        let memory_mib = match run.scenario {
            ColdRead => COLD_READ_MEMORY_MIB,
            _ => floor_process::MEMORY_MIB,
        };
        let kind = MinimalBenchServerKind::Broker(bare_broker::Options {
            partitions: run.partitions as usize,
            memory_bytes: usize::from(memory_mib) << 20,
            retention: run.retention,
            journal: match run.is_durable {
                false if self.options.floor_without_journal => None,
                true => Some(JournalKind::Synced),
                false => run.load.keyed.then_some(JournalKind::Written),
            },
        });
        let (dir, placement) = (
            self.dir.join("floor-broker"),
            self.options.server_placement(),
        );
        let floor = MinimalBenchServerProcess::start(kind, &dir, placement)?;
        run.load.server = floor.address.to_string();
        let topic = BenchAdminClient::connect_to(floor.address)?.topic(&run.load.topic)?;
        let measured = run.measure(&topic, &[floor.pid()], || floor.evict())?;
        floor.remove()?;
        Ok(measured)
    }
}

impl Setup {
    fn of(scenario: BenchScenario) -> Self {
        match scenario {
            KeyedTls => Self::OneNodeWithTls,
            KeyedReplicated | SteadyReplicated => Self::ThreeNodes,
            _ => Self::OneNode,
        }
    }
}

impl Servers {
    fn pids(&self) -> Vec<u32> {
        self.brokers.iter().map(BenchBroker::pid).collect()
    }
}

/// One turn of a side: a load, and the topic that it needs.
struct Run<'a> {
    scenario: BenchScenario,
    client: &'a GoClient,
    load: Load,
    partitions: u32,
    retention: Option<MinimalBenchServerRetention>,
    is_durable: bool,
}

impl Run<'_> {
    /// Sends the load, and checks that all records are stored. `evict` drops the topic from the page cache.
    fn measure(
        &self,
        topic: &BenchTopicWithLeaders,
        pids: &[u32],
        evict: impl FnOnce() -> Result<()>,
    ) -> Result<(NamedMetrics, Report)> {
        let mut load = self.load.clone();
        let (mut report, mut cost) = self.client.run(&load, pids)?;
        let stored = offset_sum(topic, BenchOffsetSpec::Latest)?;
        let sent = report.records_ever;
        if stored != sent {
            return Err(BenchError::Unusable(format!(
                "{sent} records were acknowledged, and {stored} stored"
            )));
        }
        if self.scenario == ColdRead {
            evict()?;
            (load.producers, load.consumed) = (0, true);
            (report, cost) = self.client.run(&load, pids)?;
        }
        let mut figures = figures(&load, &report, &cost);
        if self.retention.is_some() {
            let deleted = offset_sum(topic, BenchOffsetSpec::Earliest)? as u64 * load.record_bytes;
            let [_, p99_9, max] = report.latencies_ms;
            let rate = ("records/s", report.records as f64 / report.seconds);
            // A load without a fixed rate has that figure already.
            figures.extend((load.rate > 0).then_some(rate));
            figures.extend(self.is_durable.then_some(("p50, ms", report.p50_ms)));
            figures.extend([
                ("p99.9, ms", p99_9),
                ("longest, ms", max),
                ("GB that retention deleted", deleted as f64 / 1e9),
            ]);
        }
        Ok((figures, report))
    }
}

fn load(scenario: BenchScenario, options: &BrokerComparisonBenchOptions) -> Load {
    let paced = Load {
        producers: 1,
        rate: options.rate,
        seconds: options.seconds,
        record_bytes: 1000,
        linger_ms: 1,
        codec: "none",
        ..Load::default()
    };
    let steady = Load {
        rate: options.steady_rate,
        seconds: options.steady_seconds,
        ..paced.clone()
    };
    let keyed = Load {
        rate: 20_000,
        linger_ms: 5,
        keyed: true,
        consumed: true,
        ..paced.clone()
    };
    let replicated = |load: Load| Load {
        rate: load.rate.div_ceil(REPLICATED_RATE_DIVISOR),
        ends_on_time: options.disturb,
        ..load
    };
    match scenario {
        Steady | SteadyMixed => steady,
        SteadyReplicated => replicated(steady),
        Keyed | Keyed1000 | KeyedDurable | KeyedTls => keyed,
        KeyedReplicated => replicated(keyed),
        KeyedLz4 => Load {
            codec: "lz4",
            ..keyed
        },
        KeyedZstd => Load {
            codec: "zstd",
            ..keyed
        },
        Bulk | ColdRead => Load {
            rate: 0,
            records: (options.produce_gb * 1e6) as u64,
            linger_ms: 10,
            ..paced
        },
        OneInFlight | OneInFlightDurable => Load {
            producers: 64,
            rate: 0,
            record_bytes: 100,
            linger_ms: 0,
            ..paced
        },
        Paced => paced,
        other => unreachable!("franz-go does not send {other:?}"),
    }
}

fn figures(load: &Load, report: &Report, cost: &Cost) -> NamedMetrics {
    let per_second = report.records as f64 / report.seconds;
    let per_gb = ("broker CPU-s/GB", cost.total.cpu_seconds_per_gb);
    let mut figures = match load.rate {
        _ if load.producers > 1 => vec![("records/s", per_second)],
        0 => vec![
            per_gb,
            ("MB/s", per_second * load.record_bytes as f64 / 1e6),
        ],
        _ => vec![per_gb, ("p99, ms", report.latencies_ms[0])],
    };
    let (total, user) = (cost.total.cpu_us_per_record, cost.user_us_per_record);
    let per_record = CPU_PER_RECORD
        .into_iter()
        .zip([total, user, (total - user).max(0.0)]);
    // The first figure is the CPU time in the unit that suits the load.
    let at = if load.producers > 1 { 0 } else { figures.len() };
    figures.splice(at..at, per_record);
    figures
}
