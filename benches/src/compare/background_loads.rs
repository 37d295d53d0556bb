//! What competes with the appends of steady-mixed for disk and page cache: a consumer that reads old records again and
//! again, and a producer whose topic is compacted.

use std::thread;

use generator::Result;
use generator::admin_client::{BenchAdminClient, BenchOffsetSpec};
use generator::produce::ProduceBenchOptions;

use crate::broker::BenchBroker;
use crate::cleaner_impact::cleaner_seconds;
use crate::go_client::{GoClient, Load};
use crate::load_client::{offset_sum, prepare_topic};
use crate::topic_requests::TopicRequests;
use crate::workloads::{NamedMetrics, PARTITIONS};

/// The consumer and the producer have these parts of the measured load's rate.
const READ_RATE_DIVISOR: u64 = 2;
const COMPACTED_RATE_DIVISOR: u64 = 20;
const COMPACTED_KEYS: u64 = 60_000;

/// Calls `measure`, which sends `load`, beside both. Also returns how much work they have caused.
pub fn beside<T>(
    client: &GoClient,
    broker: &BenchBroker,
    load: &Load,
    old_records: u64,
    measure: impl FnOnce() -> Result<T>,
) -> Result<(T, NamedMetrics)> {
    let old = Load {
        topic: format!("{}-old", load.topic),
        rate: 0,
        records: old_records,
        ..load.clone()
    };
    let compacted = Load {
        topic: format!("{}-compacted", load.topic),
        rate: load.rate.div_ceil(COMPACTED_RATE_DIVISOR),
        linger_ms: 20,
        keyed: true,
        keys: COMPACTED_KEYS,
        ..load.clone()
    };
    create(&old, &[])?;
    create(
        &compacted,
        &["cleanup.policy=compact", "segment.bytes=16777216"],
    )?;
    client.run(&old, &[])?;
    broker.evict(&old.topic)?;
    let reader = Load {
        producers: 0,
        consumed: true,
        rate: load.rate.div_ceil(READ_RATE_DIVISOR),
        ..old
    };
    let cleaner_before = cleaner_seconds(broker.pid())?;
    let (measured, read) = thread::scope(|scope| -> Result<_> {
        let producer = scope.spawn(|| client.run(&compacted, &[]));
        let consumer = scope.spawn(|| -> Result<u64> {
            // The last pass ends after the measurement.
            let (mut read, mut last_pass) = (0, 0);
            while !producer.is_finished() {
                read += last_pass;
                last_pass = client.run(&reader, &[])?.0.records;
                broker.evict(&reader.topic)?;
            }
            producer.join().expect("it does not panic")?;
            Ok(read)
        });
        Ok((measure()?, consumer.join().expect("it does not panic")?))
    })?;
    let figures = vec![
        (
            "GB of old records read",
            (read * load.record_bytes) as f64 / 1e9,
        ),
        (
            "cleaner, seconds of CPU",
            cleaner_seconds(broker.pid())? - cleaner_before,
        ),
    ];
    for topic in [reader.topic, compacted.topic] {
        BenchAdminClient::connect_to(broker.address)?.delete_topic(&topic)?;
    }
    Ok((measured, figures))
}

fn create(load: &Load, config: &[&str]) -> Result<()> {
    let topic = prepare_topic(&ProduceBenchOptions {
        bootstrap_server: load.server.clone(),
        topic: load.topic.clone(),
        create_topic: true,
        partitions: PARTITIONS,
        topic_config: config.iter().map(ToString::to_string).collect(),
        ..ProduceBenchOptions::default()
    })?;
    offset_sum(&topic, BenchOffsetSpec::Latest).map(drop)
}
