//! The producers and consumer groups of an imagined shop, so that the console has something to show.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use chiplog_tests::cluster::Cluster;
use chiplog_tests::state::{SOON, reach_in_steps};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord};

/// Name, partitions, and the mean number of records in a second.
const TOPICS: [(&str, i32, f64); 7] = [
    ("page-views", 12, 1400.0),
    ("search-queries", 6, 520.0),
    ("orders", 6, 310.0),
    ("payments", 6, 240.0),
    ("inventory-changes", 3, 130.0),
    ("shipments", 3, 40.0),
    ("support-tickets", 3, 2.0),
];

/// Name, topics, and the most records that it reads in a second. The first one cannot keep up.
const GROUPS: [(&str, &[&str], f64); 5] = [
    ("warehouse-export", &["orders", "shipments"], 325.0),
    ("recommendations", &["page-views", "search-queries"], 1e4),
    ("fraud-detection", &["payments", "orders"], 1e4),
    ("billing", &["payments"], 1e4),
    ("stock-levels", &["inventory-changes"], 1e4),
];

const STEP: Duration = Duration::from_millis(50);

/// Ends the clients also when the test fails.
struct StopShopTrafficOnDrop<'a>(&'a AtomicBool);

impl Drop for StopShopTrafficOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Creates the shop's topics, and runs its clients while `during` runs.
pub fn with_shop_traffic(cluster: &Cluster, during: impl FnOnce()) {
    for (topic, partitions, _) in TOPICS {
        cluster.create_topic(topic, partitions);
    }
    let mut settings = ClientConfig::new();
    settings.set("bootstrap.servers", cluster.bootstrap());
    let (settings, is_stopped) = (&settings, &AtomicBool::new(false));
    thread::scope(|scope| {
        let _stop = StopShopTrafficOnDrop(is_stopped);
        scope.spawn(move || produce(settings, is_stopped));
        for group in GROUPS {
            scope.spawn(move || consume(settings, group, is_stopped));
        }
        during();
    });
}

fn produce(settings: &ClientConfig, is_stopped: &AtomicBool) {
    let producer: BaseProducer = settings.create().expect("valid settings");
    let (begin, mut last_seconds) = (Instant::now(), 0.0);
    let (mut due, mut number) = ([0.0; TOPICS.len()], 0_u64);
    while !is_stopped.load(Ordering::Relaxed) {
        let seconds = begin.elapsed().as_secs_f64();
        let wave = 1.0 + 0.25 * (seconds / 23.0).sin() + 0.12 * (seconds / 4.3).sin();
        for ((topic, _, rate), due) in TOPICS.iter().zip(&mut due) {
            *due += rate * wave * (seconds - last_seconds);
            while *due >= 1.0 {
                (*due, number) = (*due - 1.0, number + 1);
                send(&producer, topic, number);
            }
        }
        last_seconds = seconds;
        producer.poll(STEP);
    }
}

fn send(producer: &BaseProducer, topic: &str, number: u64) {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
    let pick = |choices: &[&'static str]| choices[mixed as usize % choices.len()];
    let key = format!("customer-{}", 10_000 + mixed % 90_000);
    let value = format!(
        r#"{{"id":{number},"country":"{}","channel":"{}","total":{}.{:02},"items":[{{"sku":"A-{:04}","quantity":{}}}],"gift":{}}}"#,
        pick(&["DE", "US", "JP", "BR", "FR", "IN", "SE"]),
        pick(&["web", "app", "store"]),
        mixed % 400,
        mixed % 97,
        mixed % 9973,
        1 + mixed % 4,
        mixed.is_multiple_of(11),
    );
    let trace = Header {
        key: "trace-id",
        value: Some(&format!("{mixed:012x}")),
    };
    let record = BaseRecord::to(topic).key(&key).payload(&value);
    // If the brokers fall behind and the queue is full, there is only less traffic.
    drop(producer.send(record.headers(OwnedHeaders::new().insert(trace))));
}

fn consume(settings: &ClientConfig, group: (&str, &[&str], f64), is_stopped: &AtomicBool) {
    let (name, topics, rate_max) = group;
    let consumer: BaseConsumer = settings
        .clone()
        .set("group.id", name)
        .set("client.id", format!("{name}-1"))
        .set("auto.offset.reset", "earliest")
        .set("auto.commit.interval.ms", "1000")
        .create()
        .expect("valid settings");
    consumer.subscribe(topics).expect("valid names");
    let (begin, mut read) = (Instant::now(), 0.0);
    while !is_stopped.load(Ordering::Relaxed) {
        reach_in_steps(STEP, "the group may read on", SOON, || {
            (read < rate_max * begin.elapsed().as_secs_f64()).then_some(())
        });
        read += f64::from(consumer.poll(STEP).is_some());
    }
}
