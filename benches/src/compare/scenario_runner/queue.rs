//! The scenario queue: a share group of Java's client takes records that arrive at a fixed rate
//! (tests/java/QueueClient.java).

use std::cell::RefCell;

use generator::admin_client::{BenchOffsetSpec, BenchTopicWithLeaders};
use generator::{BenchError, Result};
use serde::Deserialize;
use serde_json::json;

use super::BenchScenarioRunner;
use super::coordinators::create_topic;
use crate::broker::BenchBrokerExtraConfig;
use crate::compared_server::BenchServerUnderTest;
use crate::java_client::{JavaBenchClientProcess, QUEUE_CLIENT};
use crate::kafka_process::KafkaMajorVersion;
use crate::load_client::offset_sum;
use crate::scenario::BenchScenario::Queue;
use crate::workloads::{NamedMetrics, PARTITIONS, RECORD_BYTES, client_figure};

const SETTINGS: &str = "share.coordinator.state.topic.replication.factor=1\n\
     share.coordinator.state.topic.min.isr=1\n";
/// The time at the start of a run that is not measured.
const LEAD_SECONDS: f64 = 0.5;

/// What the JVM reports. `records_ever` includes all earlier runs at the broker.
#[derive(Deserialize)]
struct Report {
    records: u64,
    records_ever: i64,
    seconds: f64,
    p50_ms: f64,
    p99_ms: f64,
}

struct Side {
    server: BenchServerUnderTest,
    topic: BenchTopicWithLeaders,
}

impl BenchScenarioRunner<'_> {
    pub(super) fn queue(&mut self) -> Result<()> {
        let options = self.options;
        let additions = BenchBrokerExtraConfig {
            settings: SETTINGS.to_owned(),
            ..BenchBrokerExtraConfig::default()
        };
        let mut sides = Vec::new();
        for side in options.broker_sides() {
            let server = BenchServerUnderTest::start_with(side, options, &self.dir, &additions)?;
            let topic = create_topic(&server, "queue".to_owned(), PARTITIONS)?;
            sides.push(Side { server, topic });
        }
        let jars = options.kafka_jars(KafkaMajorVersion::Four)?;
        let client =
            JavaBenchClientProcess::start(QUEUE_CLIENT, &jars, &self.dir.join("queue-client"))?;
        let (client_pid, client) = (client.pid(), RefCell::new(client));
        // All groups form before the warm-up, since that makes the client's JVM discard compiled code.
        for side in &sides {
            self.queue_round(&client, side, LEAD_SECONDS)?;
        }
        // Kafka is first, so that the client's rounds warm it up too.
        for side in sides.iter().rev() {
            let (name, pid) = (side.server.side, side.server.pid());
            self.warm_up_with_client(Queue, Some(client_pid), name, pid.as_slice(), |_| {
                self.queue_round(&client, side, options.seconds)
            })?;
        }
        for run in 0..options.runs {
            for side in &sides {
                let figures = self.queue_round(&client, side, options.seconds)?;
                self.keep(Queue, side.server.side, run, figures);
            }
        }
        drop(client);
        sides.into_iter().try_for_each(|it| it.server.remove())
    }

    fn queue_round(
        &self,
        client: &RefCell<JavaBenchClientProcess>,
        Side { server, topic }: &Side,
        seconds: f64,
    ) -> Result<NamedMetrics> {
        let records_in = |seconds: f64| ((self.options.queue_rate as f64 * seconds) as u64).max(1);
        let bytes = records_in(seconds) * RECORD_BYTES as u64;
        let load = json!({
            "bootstrap_server": server.plain().address.to_string(),
            "topic": topic.name,
            "consumers": self.options.share_consumers,
            "record_bytes": RECORD_BYTES,
            "rate": self.options.queue_rate,
            "lead_records": records_in(LEAD_SECONDS),
            "records": records_in(seconds),
        });
        self.settle(2 * bytes);
        let (report, usage) = client
            .borrow_mut()
            .run::<Report>(&load, server.pid().as_slice())?;
        let (accepted, stored) = (
            report.records_ever,
            offset_sum(topic, BenchOffsetSpec::Latest)?,
        );
        if accepted != stored {
            return Err(BenchError::Broken(format!(
                "{accepted} records were accepted, and {stored} stored"
            )));
        }
        let [broker, java] = usage.costs(report.seconds, report.records, bytes);
        Ok(vec![
            ("broker CPU-us/record", broker.cpu_us_per_record),
            ("p50 from intended send to delivery, ms", report.p50_ms),
            ("p99 from intended send to delivery, ms", report.p99_ms),
            ("records/s", report.records as f64 / report.seconds),
            client_figure(java),
        ])
    }
}
