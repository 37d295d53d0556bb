//! Builds a workload from its settings, and rejects values and combinations that cannot run.
//!
//! The driver checks its plan too, but cannot name a line.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use protocol::batch::Compression;

use super::payload_file;
use super::settings::{TOPIC_CONFIG, WorkloadFileSettings, WorkloadFileValue};
use super::units::{duration_text, size_text};
use super::{BenchWorkload, BenchWorkloadTopics};
use crate::clock::Nanos;
use crate::driver::{
    BATCH_BYTES_MAX, BenchGroupPlan, BenchGroupRead, BenchProducerRate, BenchProducersPlan,
    BenchRecordKeys, BenchRecordValues, BenchRunPlan, BenchTransactionsPlan, CLIENTS_MAX,
    GroupProtocol, IDEMPOTENT_IN_FLIGHT_MAX, RECORDS_PER_SECOND_MAX,
};
use crate::results::BenchWorkloadSetting;

/// Of all topics together.
const PARTITIONS_MAX: u64 = 200_000;
const CLIENTS: RangeInclusive<u64> = 1..=CLIENTS_MAX as u64;
const BATCH_BYTES: RangeInclusive<u64> = 0..=BATCH_BYTES_MAX as u64;
const FETCH_BYTES: RangeInclusive<u64> = 1..=256 << 20;
/// The limit on a number of records or keys, and on the bytes of a backlog.
pub(super) const AMOUNT_MAX: u64 = 1 << 50;
const MILLISECOND: Nanos = Nanos(1_000_000);
const MINUTE: Nanos = Nanos(60_000 * MILLISECOND.0);
const HOUR: Nanos = Nanos(60 * MINUTE.0);
const WEEK: Nanos = Nanos(7 * 24 * HOUR.0);
const RECORD_BYTES_DEFAULT: usize = 1000;
const KEY_COUNT_DEFAULT: u64 = 10_000;
/// `commit.interval.ms` of Kafka Streams with transactions.
const TRANSACTION_DURATION_DEFAULT: Nanos = Nanos(100 * MILLISECOND.0);

pub(super) fn workload(name: &str, file: &WorkloadFileSettings) -> Result<BenchWorkload, String> {
    let topics = topics(file)?;
    let producers = producers(file)?;
    let ends_by_itself = producers.records.is_some() || producers.rate == BenchProducerRate::Idle;
    let default = BenchRunPlan::default();
    let groups = file.groups().into_iter().map(|key| group(file, &key));
    let warm_up = file.duration("warmup", Nanos(0)..=WEEK)?;
    let duration = file.duration("duration", MILLISECOND..=WEEK)?;
    let drain_timeout = file.duration("drain_timeout", Nanos(0)..=WEEK)?;
    let interval = file.duration("interval", Nanos(10 * MILLISECOND.0)..=HOUR)?;
    let request_timeout = file.duration("request_timeout", MILLISECOND..=HOUR)?;
    let plan = BenchRunPlan {
        topics: (0..topics.count).map(|it| it.to_string()).collect(),
        values: values(file)?,
        keys: keys(file)?,
        producers,
        groups: groups.collect::<Result<_, _>>()?,
        backlog_bytes: file.size("backlog", 0..=AMOUNT_MAX)?.unwrap_or(0),
        warm_up: warm_up.unwrap_or(Nanos(0)),
        duration: duration.or((!ends_by_itself).then_some(MINUTE)),
        drain_timeout: drain_timeout.unwrap_or(default.drain_timeout),
        interval: interval.unwrap_or(default.interval),
        request_timeout: request_timeout.unwrap_or(default.request_timeout),
        ..default
    };
    check_phases(file, &plan)?;
    check_sizes(file, &plan)?;
    check_topic_config(file, &plan, &topics)?;
    let checked = plan.check();
    checked.map_err(|error| format!("{}: {error}", file.place(None)))?;
    let settings = file.values().filter(|it| it.key != "description");
    let settings = settings.map(|it| BenchWorkloadSetting {
        name: it.key.clone(),
        value: it.value.to_string(),
    });
    Ok(BenchWorkload {
        name: name.to_owned(),
        description: file.text("description")?.unwrap_or_default(),
        topics,
        plan,
        settings: settings.collect(),
        notes: Vec::new(),
    })
}

fn topics(file: &WorkloadFileSettings) -> Result<BenchWorkloadTopics, String> {
    let config = file.values().filter_map(|it| {
        let key = it.key.strip_prefix(TOPIC_CONFIG)?;
        Some((key.to_owned(), it.value.to_string()))
    });
    let partitions = file.integer("topics.partitions", 1..=PARTITIONS_MAX)?;
    let replicas = file.integer("topics.replication_factor", 1..=i16::MAX as u64)?;
    let topics = BenchWorkloadTopics {
        count: file.integer("topics.count", CLIENTS)?.unwrap_or(1),
        partitions: partitions.unwrap_or(1),
        replication_factor: replicas.unwrap_or(1),
        config: config.collect(),
    };
    let all = topics.count as u64 * topics.partitions as u64;
    if all > PARTITIONS_MAX {
        let cause = format!("gives {all} partitions in all topics; the limit is {PARTITIONS_MAX}");
        return Err(file.error("topics.partitions", &cause));
    }
    Ok(topics)
}

fn values(file: &WorkloadFileSettings) -> Result<BenchRecordValues, String> {
    if let Some(values) = payload_file::values(file)? {
        let mut of_random_values = ["records.size", "records.random_ratio"].into_iter();
        return match of_random_values.find(|key| file.has(key)) {
            Some(key) => Err(file.error(key, "cannot be used with records.payload_file")),
            None => Ok(BenchRecordValues::Listed(values.into())),
        };
    }
    let random_ratio = file.read("records.random_ratio", |value| match *value {
        WorkloadFileValue::Float(ratio) if (0.0..=1.0).contains(&ratio) => Ok(ratio),
        WorkloadFileValue::Integer(ratio @ 0..=1) => Ok(ratio as f64),
        _ => Err(value.is_not("a number from 0 to 1")),
    })?;
    let bytes = file.size("records.size", BATCH_BYTES)?;
    Ok(BenchRecordValues::Random {
        bytes: bytes.unwrap_or(RECORD_BYTES_DEFAULT),
        random_ratio: random_ratio.unwrap_or(1.0),
    })
}

fn keys(file: &WorkloadFileSettings) -> Result<BenchRecordKeys, String> {
    let given = file.integer("records.key_count", 1..=AMOUNT_MAX)?;
    let count = given.unwrap_or(KEY_COUNT_DEFAULT);
    let choices = [
        ("none", BenchRecordKeys::None),
        ("round-robin", BenchRecordKeys::RoundRobin(count)),
        ("random", BenchRecordKeys::Random(count)),
    ];
    match file.choice("records.keys", &choices)? {
        None | Some(BenchRecordKeys::None) if given.is_some() => Err(file.error(
            "records.key_count",
            "needs records.keys = \"round-robin\" or \"random\"",
        )),
        keys => Ok(keys.unwrap_or(BenchRecordKeys::None)),
    }
}

fn producers(file: &WorkloadFileSettings) -> Result<BenchProducersPlan, String> {
    let default = BenchProducersPlan::default();
    let per_topic = file.integer("producers.per_topic", CLIENTS)?;
    let acks = [("all", -1), ("-1", -1), ("1", 1), ("0", 0)];
    let acks = file.choice("producers.acks", &acks)?;
    let batch_bytes = file.size("producers.batch_size", BATCH_BYTES)?;
    let request_bytes = file.size("producers.max_request_size", BATCH_BYTES)?;
    let buffer_bytes = file.size("producers.buffer_memory", 1..=16 << 30)?;
    let linger = file.duration("producers.linger", Nanos(0)..=MINUTE)?;
    let in_flight = file.integer("producers.in_flight", 1..=1000)?;
    let codecs = Compression::ALL.map(|codec| (codec.name(), codec));
    let compression = file.choice("producers.compression", &codecs)?;
    let delivery_timeout = file.duration("producers.delivery_timeout", MILLISECOND..=HOUR)?;
    let mut producers = BenchProducersPlan {
        per_topic: per_topic.unwrap_or(default.per_topic),
        rate: file.read("producers.rate", rate)?.unwrap_or(default.rate),
        records: file.integer("producers.records", 1..=AMOUNT_MAX)?,
        acks: acks.unwrap_or(default.acks),
        batch_bytes: batch_bytes.unwrap_or(default.batch_bytes),
        request_bytes: request_bytes.unwrap_or(default.request_bytes),
        buffer_bytes: buffer_bytes.unwrap_or(default.buffer_bytes),
        linger: linger.unwrap_or(default.linger),
        in_flight: in_flight.unwrap_or(default.in_flight),
        compression: compression.unwrap_or(default.compression),
        transactions: transactions(file)?,
        delivery_timeout: delivery_timeout.unwrap_or(default.delivery_timeout),
        ..default
    };
    producers.is_idempotent = is_idempotent(file, &producers)?;
    Ok(producers)
}

pub(super) fn rate(value: &WorkloadFileValue) -> Result<BenchProducerRate, String> {
    match (value.unsigned(), value.to_string().as_str()) {
        (Some(rate @ 1..=RECORDS_PER_SECOND_MAX), _) => Ok(BenchProducerRate::Fixed(rate)),
        (_, "highest") => Ok(BenchProducerRate::Highest),
        (_, "one-at-a-time") => Ok(BenchProducerRate::OneRecordInFlight),
        (_, "idle") => Ok(BenchProducerRate::Idle),
        _ => Err(value.is_not(&format!(
            "1 to {RECORDS_PER_SECOND_MAX} records per second, \"highest\", \"one-at-a-time\" or \"idle\""
        ))),
    }
}

/// As in Java's producer, settings that exclude idempotence turn it off unless it is asked for.
fn is_idempotent(file: &WorkloadFileSettings, plan: &BenchProducersPlan) -> Result<bool, String> {
    let given = file.boolean("producers.idempotence")?;
    let (key, allowed) = if plan.acks != -1 {
        ("producers.acks", "\"all\"".to_owned())
    } else if plan.in_flight > IDEMPOTENT_IN_FLIGHT_MAX {
        let allowed = format!("at most {IDEMPOTENT_IN_FLIGHT_MAX}");
        ("producers.in_flight", allowed)
    } else if given == Some(false) {
        ("producers.idempotence", "true".to_owned())
    } else {
        return Ok(true);
    };
    let needed_by = match (plan.transactions, given) {
        (Some(_), _) => "[transactions]",
        (None, Some(true)) => "producers.idempotence",
        (None, _) => return Ok(false),
    };
    Err(file.error(key, &format!("must be {allowed} with {needed_by}")))
}

fn transactions(file: &WorkloadFileSettings) -> Result<Option<BenchTransactionsPlan>, String> {
    let duration = file.duration("transactions.duration", Nanos(0)..=Nanos(MINUTE.0 / 2))?;
    let abort_every = file.integer("transactions.abort_every", 2..=1_000_000)?;
    Ok(file.has("transactions").then(|| BenchTransactionsPlan {
        duration: duration.unwrap_or(TRANSACTION_DURATION_DEFAULT),
        abort_every: abort_every.unwrap_or(0),
    }))
}

fn group(file: &WorkloadFileSettings, table: &str) -> Result<BenchGroupPlan, String> {
    let default = BenchGroupPlan::default();
    let key = |name: &str| format!("{table}.{name}");
    let members = file.integer(&key("members"), CLIENTS)?;
    let reads = [
        ("tail", BenchGroupRead::Tail),
        ("catch-up", BenchGroupRead::CatchUp),
    ];
    let protocol = protocol(file, table)?;
    let levels = [("read_uncommitted", false), ("read_committed", true)];
    let is_read_committed = file.choice(&key("isolation_level"), &levels)?;
    let fetch_min_bytes = file.size(&key("fetch_min_size"), FETCH_BYTES)?;
    let fetch_max_bytes = file.size(&key("fetch_max_size"), FETCH_BYTES)?;
    let partition_max_bytes = file.size(&key("partition_fetch_size"), FETCH_BYTES)?;
    let fetch_max_wait = file.duration(&key("fetch_max_wait"), Nanos(0)..=HOUR)?;
    let commit_interval = file.duration(&key("commit_interval"), MILLISECOND..=HOUR)?;
    let checks_crcs = file.boolean(&key("check_crcs"))?;
    let fetch_max_records = file.integer(&key("fetch_max_records"), 1..=1_000_000)?;
    let release_every = file.integer(&key("release_every"), 1..=1_000_000)?;
    let reject_every = file.integer(&key("reject_every"), 1..=1_000_000)?;
    let is_shared = protocol == GroupProtocol::Share;
    if is_shared && is_read_committed == Some(true) {
        let cause = "must be \"read_uncommitted\" with protocol = \"share\"";
        return Err(file.error(&key("isolation_level"), cause));
    }
    Ok(BenchGroupPlan {
        members: members.unwrap_or(default.members),
        read: file.choice(&key("read"), &reads)?.unwrap_or(default.read),
        protocol,
        is_read_committed: is_read_committed.unwrap_or(file.has("transactions") && !is_shared),
        fetch_min_bytes: fetch_min_bytes.unwrap_or(default.fetch_min_bytes),
        fetch_max_bytes: fetch_max_bytes.unwrap_or(default.fetch_max_bytes),
        partition_max_bytes: partition_max_bytes.unwrap_or(default.partition_max_bytes),
        fetch_max_wait: fetch_max_wait.unwrap_or(default.fetch_max_wait),
        commit_interval: commit_interval.unwrap_or(default.commit_interval),
        checks_crcs: checks_crcs.unwrap_or(default.checks_crcs),
        fetch_max_records: fetch_max_records.unwrap_or(default.fetch_max_records),
        release_every: release_every.and_then(NonZeroU32::new),
        reject_every: reject_every.and_then(NonZeroU32::new),
    })
}

/// Also rejects the keys that would have no effect with it.
fn protocol(file: &WorkloadFileSettings, table: &str) -> Result<GroupProtocol, String> {
    use GroupProtocol::{Classic, Consumer, Share};
    let choices = [
        ("classic", Classic),
        ("consumer", Consumer),
        ("share", Share),
    ];
    let protocol = file
        .choice(&format!("{table}.protocol"), &choices)?
        .unwrap_or(Classic);
    let (names, cause): (&[&str], _) = match protocol {
        Share => (
            &["partition_fetch_size", "commit_interval"],
            "cannot be used with protocol = \"share\"",
        ),
        Classic | Consumer => (
            &["fetch_max_records", "release_every", "reject_every"],
            "needs protocol = \"share\"",
        ),
    };
    let mut keys = names.iter().map(|name| format!("{table}.{name}"));
    keys.find(|key| file.has(key))
        .map_or(Ok(protocol), |key| Err(file.error(&key, cause)))
}

fn check_phases(file: &WorkloadFileSettings, plan: &BenchRunPlan) -> Result<(), String> {
    let mut catches_up = false;
    for (table, group) in file.groups().iter().zip(&plan.groups) {
        catches_up |= group.read == BenchGroupRead::CatchUp;
        if catches_up && plan.backlog_bytes == 0 {
            let cause = "is \"catch-up\", which needs a backlog, such as backlog = \"1GiB\"";
            return Err(file.error(&format!("{table}.read"), cause));
        }
        if group.fetch_max_wait >= plan.request_timeout {
            let wait = duration_text(group.fetch_max_wait);
            let own = format!("{table}.fetch_max_wait");
            return Err(match file.has(&own) {
                true => file.error(&own, "must be shorter than request_timeout"),
                false => file.error("request_timeout", &format!("must be above {own}, {wait}")),
            });
        }
    }
    let (key, cause) = match (plan.producers.rate, plan.producers.records) {
        (BenchProducerRate::Idle, _) if !catches_up => (
            "producers.rate",
            "is \"idle\", which needs a backlog and a group with read = \"catch-up\"",
        ),
        (BenchProducerRate::Idle, Some(_)) => (
            "producers.records",
            "cannot be used with producers.rate = \"idle\"",
        ),
        (BenchProducerRate::Idle, _) if plan.warm_up > Nanos(0) => {
            ("warmup", "cannot be used with producers.rate = \"idle\"")
        }
        (BenchProducerRate::Fixed(rate), Some(records))
            if records as f64 <= rate as f64 * plan.warm_up.seconds() =>
        {
            (
                "producers.records",
                "are all sent during the warm-up, so nothing would be measured",
            )
        }
        _ => return Ok(()),
    };
    Err(file.error(key, cause))
}

fn check_sizes(file: &WorkloadFileSettings, plan: &BenchRunPlan) -> Result<(), String> {
    let clients = plan.clients();
    if clients > CLIENTS_MAX {
        let key = match (plan.topics.len(), plan.producers.per_topic) {
            (2.., _) => "topics.count",
            (_, per_topic) if per_topic > clients / 2 => "producers.per_topic",
            _ => "groups",
        };
        let cause = format!("gives {clients} producers and consumers; the limit is {CLIENTS_MAX}");
        return Err(file.error(key, &cause));
    }
    let (key, largest) = match &plan.values {
        BenchRecordValues::Random { bytes, .. } => ("records.size", *bytes),
        BenchRecordValues::Listed(values) => {
            let largest = values.iter().map(Vec::len).max();
            ("records.payload_file", largest.unwrap_or(0))
        }
    };
    if largest == 0 && plan.backlog_bytes > 0 && plan.keys == BenchRecordKeys::None {
        return Err(file.error(key, "is 0, and empty records cannot fill a backlog"));
    }
    let request_bytes = plan.producers.request_bytes as u64;
    for (limit_key, limit) in [
        ("producers.max_request_size", request_bytes),
        ("producers.buffer_memory", plan.producers.buffer_bytes),
    ] {
        if largest as u64 > limit {
            let (largest, limit) = (size_text(largest as u64), size_text(limit));
            return Err(match file.has(key) {
                true => {
                    let cause = format!("gives a value of {largest}, but {limit_key} is {limit}");
                    file.error(key, &cause)
                }
                false => file.error(limit_key, &format!("is less than a value of {largest}")),
            });
        }
    }
    Ok(())
}

fn check_topic_config(
    file: &WorkloadFileSettings,
    plan: &BenchRunPlan,
    topics: &BenchWorkloadTopics,
) -> Result<(), String> {
    for (name, value) in &topics.config {
        let is_above_replicas = || {
            let in_sync = value.trim().parse::<i16>();
            in_sync.is_ok_and(|it| it > topics.replication_factor)
        };
        let cause = match name.as_str() {
            "min.insync.replicas" if is_above_replicas() => "is above topics.replication_factor",
            "cleanup.policy" if !value.contains("compact") => continue,
            "cleanup.policy" if plan.keys == BenchRecordKeys::None => {
                "compacts the topic, which needs records.keys"
            }
            "cleanup.policy" if !plan.groups.is_empty() => {
                "compacts the topic, and groups would count the removed records as lost"
            }
            _ => continue,
        };
        return Err(file.error(&format!("{TOPIC_CONFIG}{name}"), cause));
    }
    Ok(())
}
