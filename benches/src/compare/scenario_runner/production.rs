//! The loads of production, sent by franz-go to one node or to three combined nodes.

use generator::admin_client::{BenchAdminClient, BenchOffsetSpec};
use generator::process_cost::BenchCpuAndMemoryCost;
use generator::produce::ProduceBenchOptions;
use generator::{BenchError, Result};
use rustix::process::Signal;

use super::BenchScenarioRunner;
use super::sustained::BROKER_SETTINGS;
use crate::background_loads;
use crate::broker::{BenchBroker, BenchBrokerExtraConfig};
use crate::cluster::ThreeBrokerBenchCluster;
use crate::go_client::{GoClient, Load, Report};
use crate::load_client::{offset_sum, prepare_topic};
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::scenario::BenchScenario::{
    self, Bulk, ColdRead, Keyed, KeyedLz4, KeyedReplicated, KeyedZstd, OneInFlight, Paced, Steady,
    SteadyMixed, SteadyReplicated,
};
use crate::topic_requests::TopicRequests;
use crate::workloads::{NamedMetrics, PARTITIONS};

const KEYED_PARTITIONS: u32 = 48;
const STEADY_SEGMENT_BYTES: u64 = 256 << 20;
/// Three brokers share the machine, so they get this part of a rate.
const REPLICATED_RATE_DIVISOR: u64 = 4;

impl BenchScenarioRunner<'_> {
    /// Runs the selected scenarios, with the same brokers for all that have the same number of them.
    pub(super) fn production(&mut self) -> Result<()> {
        let options = self.options;
        for (nodes, all) in [
            (1, BenchScenario::OF_PRODUCTION),
            (3, BenchScenario::OF_REPLICATED_PRODUCTION),
        ] {
            if !options.wants_any(|it| all.contains(&it)) {
                continue;
            }
            let client = GoClient::build(&self.dir.join("go"))?;
            let start = |side| Ok((side, self.start_nodes(side, nodes)?));
            let sides: Vec<_> = options.broker_sides().map(start).collect::<Result<_>>()?;
            for &scenario in all.iter().filter(|it| options.wants(**it)) {
                self.compare_sides(scenario, &client, &sides)?;
            }
            for mut broker in sides.into_iter().flat_map(|(_, brokers)| brokers) {
                // The controlled shutdown of the last voter would wait for its quorum.
                broker.process.signal(Signal::KILL);
                broker.remove()?;
            }
        }
        Ok(())
    }

    fn start_nodes(
        &self,
        side: BrokerComparisonBenchParticipant,
        nodes: usize,
    ) -> Result<Vec<BenchBroker>> {
        let options = self.options;
        if nodes > 1 {
            let started = ThreeBrokerBenchCluster::start_combined(
                side,
                options,
                &self.dir,
                BROKER_SETTINGS,
                Ok,
            );
            return Ok(std::mem::take(&mut started?.0.brokers));
        }
        let additions = BenchBrokerExtraConfig {
            settings: BROKER_SETTINGS.to_owned(),
            ..BenchBrokerExtraConfig::default()
        };
        let (make, dir) = (
            options.make(side)?.expect("a side with brokers"),
            self.dir.join(side.name()),
        );
        Ok(vec![BenchBroker::start_with(
            &make,
            &additions,
            &dir,
            options.server_placement(),
        )?])
    }

    fn compare_sides(
        &mut self,
        scenario: BenchScenario,
        client: &GoClient,
        sides: &[(BrokerComparisonBenchParticipant, Vec<BenchBroker>)],
    ) -> Result<()> {
        let load = load(scenario, self.options);
        let named = |name: &str, seconds| Load {
            topic: format!("{}-{name}", scenario.name()),
            seconds,
            ..load.clone()
        };
        for (side, brokers) in sides {
            self.warm_up_jvms(scenario, *side, &pids(brokers), |name| {
                Ok(self
                    .send(scenario, client, brokers, named(name, self.options.seconds))?
                    .0)
            })?;
        }
        let mut longest_ms = vec![Vec::new(); sides.len()];
        for run in 0..self.options.runs {
            for ((side, brokers), longest_ms) in sides.iter().zip(&mut longest_ms) {
                let (figures, report) = self.send(
                    scenario,
                    client,
                    brokers,
                    named(&run.to_string(), load.seconds),
                )?;
                self.keep(scenario, *side, run, figures);
                longest_ms.extend(report.longest_ms_by_second);
            }
        }
        if matches!(scenario, Steady | SteadyMixed) && self.pauses.is_empty() {
            // The plot has all runs of a side, one after the other.
            for ((side, _), longest_ms) in sides.iter().zip(longest_ms) {
                self.pauses
                    .push((*side, (0..).map(f64::from).zip(longest_ms).collect()));
            }
        }
        Ok(())
    }

    /// Sends a load to a new topic, and deletes that.
    fn send(
        &self,
        scenario: BenchScenario,
        client: &GoClient,
        brokers: &[BenchBroker],
        mut load: Load,
    ) -> Result<(NamedMetrics, Report)> {
        load.server = brokers[0].address.to_string();
        let is_steady = BenchScenario::STEADY.contains(&scenario);
        let replicas = brokers.len() as u64;
        let retained = (self.options.retained_gb * 1e9) as u64;
        let retention = vec![
            format!("segment.bytes={STEADY_SEGMENT_BYTES}"),
            format!(
                "retention.bytes={}",
                retained / u64::from(PARTITIONS) / replicas
            ),
        ];
        let written = load.records.max(load.rate * load.seconds as u64) * load.record_bytes;
        self.settle((written * replicas * 3 / 2).min(2 * retained));
        let topic = prepare_topic(&ProduceBenchOptions {
            bootstrap_server: load.server.clone(),
            topic: load.topic.clone(),
            create_topic: true,
            partitions: if load.keyed {
                KEYED_PARTITIONS
            } else {
                PARTITIONS
            },
            replication_factor: replicas as _,
            topic_config: if is_steady { retention } else { Vec::new() },
            ..ProduceBenchOptions::default()
        })?;
        // Kafka names leaders before they have their logs, and after an error franz-go waits for up to 5 s.
        offset_sum(&topic, BenchOffsetSpec::Latest)?;
        let measure = || client.run(&load, &pids(brokers));
        let old_records = (self.options.produce_gb * 1e6) as u64;
        let ((mut report, mut cost), of_background) = match scenario {
            SteadyMixed => {
                background_loads::beside(client, &brokers[0], &load, old_records, measure)?
            }
            _ => (measure()?, Vec::new()),
        };
        let (stored, sent) = (
            offset_sum(&topic, BenchOffsetSpec::Latest)?,
            report.records_ever,
        );
        if stored != sent {
            return Err(BenchError::Unusable(format!(
                "{sent} records were acknowledged, and {stored} stored"
            )));
        }
        if scenario == ColdRead {
            brokers[0].evict(&load.topic)?;
            (load.producers, load.consumed) = (0, true);
            (report, cost) = client.run(&load, &pids(brokers))?;
        }
        let mut figures = figures(&load, &report, &cost);
        if is_steady {
            let deleted = offset_sum(&topic, BenchOffsetSpec::Earliest)? as u64 * load.record_bytes;
            let [_, p99_9, max] = report.latencies_ms;
            figures.extend([
                ("records/s", report.records as f64 / report.seconds),
                ("p99.9, ms", p99_9),
                ("longest, ms", max),
                ("GB that retention deleted", deleted as f64 / 1e9),
            ]);
        }
        figures.extend(of_background);
        BenchAdminClient::connect_to(brokers[0].address)?.delete_topic(&load.topic)?;
        brokers
            .iter()
            .try_for_each(|it| it.wait_for_removal(&load.topic))?;
        Ok((figures, report))
    }
}

fn pids(brokers: &[BenchBroker]) -> Vec<u32> {
    brokers.iter().map(BenchBroker::pid).collect()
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
        ..load
    };
    match scenario {
        Steady | SteadyMixed => steady,
        SteadyReplicated => replicated(steady),
        Keyed => keyed,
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
        OneInFlight => Load {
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

fn figures(load: &Load, report: &Report, cost: &BenchCpuAndMemoryCost) -> NamedMetrics {
    let per_second = report.records as f64 / report.seconds;
    let per_gb = ("broker CPU-s/GB", cost.cpu_seconds_per_gb);
    match load.rate {
        _ if load.producers > 1 => vec![
            ("broker CPU-us/record", cost.cpu_us_per_record),
            ("records/s", per_second),
        ],
        0 => vec![
            per_gb,
            ("MB/s", per_second * load.record_bytes as f64 / 1e6),
        ],
        _ => vec![per_gb, ("p99, ms", report.latencies_ms[0])],
    }
}
