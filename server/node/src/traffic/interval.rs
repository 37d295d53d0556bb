//! Turns the counts of all shards into the rates of the broker.

use controller::MetadataImage;
use metrics::DurationHistogramSnapshot;
use status::traffic::{Row, Tables, Traffic};

use super::ShardInterval;
use crate::state::SharedNodeState;
use crate::state::integer_hash_map::TrustedKeyMap;
use crate::state::partition_key::TopicIdPartition;
use crate::state::traffic_history::BrokerPoint;

/// Makes these counts, which are in the order of the shards, the node's newest interval. Not for a shard's thread.
pub fn publish(node: &SharedNodeState, end_ms: i64, shards: &[ShardInterval]) {
    let broker = Some(node.broker_id.0);
    let mut tables = Tables::default();
    for (number, shard) in shards.iter().enumerate() {
        let of_connections = shard.clients.total().per_second(shard.seconds);
        tables.shards.push(Row {
            broker,
            shard: Some(number),
            busy: Some((shard.totals.busy.as_secs_f64() / shard.seconds).min(1.0)),
            rates: Traffic {
                requests: of_connections.requests,
                errors: of_connections.errors,
                throttle_ms: of_connections.throttle_ms,
                ..Traffic::default()
            },
            ..Row::default()
        });
        add_clients(&mut tables, shard);
    }
    add_partitions(&mut tables, node, &node.published.image(), shards);
    let mut of_broker = Row {
        broker,
        busy: (tables.shards.iter().filter_map(|it| it.busy)).reduce(f64::max),
        ..Row::default()
    };
    (tables.shards.iter()).for_each(|it| of_broker.rates += it.rates);
    let point = point(&of_broker, shards);
    tables.brokers.push(of_broker);
    Row::combine(&mut tables.topics);
    Row::combine(&mut tables.partitions);
    Row::combine(&mut tables.clients);
    Row::combine(&mut tables.users);
    node.traffic.add_interval(end_ms, tables, point);
}

fn add_clients(tables: &mut Tables, shard: &ShardInterval) {
    let unnamed = |counts: Traffic| Row {
        rates: counts.per_second(shard.seconds),
        ..Row::default()
    };
    let clients = shard.clients.rows().map(|(name, counts)| Row {
        user: Some(name.user.to_string()),
        client_id: Some(name.client_id.to_string()),
        ..unnamed(*counts)
    });
    let users = shard.users.rows().map(|(name, counts)| Row {
        user: Some(name.user.to_string()),
        ..unnamed(*counts)
    });
    let others = |counts: Traffic| (counts.requests > 0.0).then(|| unnamed(counts));
    (tables.clients).extend(clients.chain(others(shard.clients.others)));
    (tables.users).extend(users.chain(others(shard.users.others)));
}

/// Any shard may have counted a partition. Its bytes and records go to the row of its owner.
fn add_partitions(
    tables: &mut Tables,
    node: &SharedNodeState,
    image: &MetadataImage,
    shards: &[ShardInterval],
) {
    let mut partitions = TrustedKeyMap::<TopicIdPartition, Traffic>::default();
    for shard in shards {
        for (key, counts) in &shard.partitions {
            *partitions.entry(*key).or_default() += counts.per_second(shard.seconds);
        }
    }
    let owners = node.change_placement(|_| {});
    for (key, rates) in partitions {
        let owner = owners.shard_of(&key);
        // The replica may have been removed in the interval.
        tables.shards[owner.unwrap_or(0)].rates += Traffic {
            requests: 0.0,
            errors: 0.0,
            ..rates
        };
        let Some(topic) = image.topic_by_id(key.topic_id) else {
            continue;
        };
        let of_topic = Row {
            topic: Some(topic.name.to_string()),
            rates,
            ..Row::default()
        };
        tables.partitions.push(Row {
            partition: Some(key.partition.0),
            broker: Some(node.broker_id.0),
            shard: owner,
            ..of_topic.clone()
        });
        tables.topics.push(of_topic);
    }
}

fn point(broker: &Row, shards: &[ShardInterval]) -> BrokerPoint {
    let [mut produce, mut fetch]: [DurationHistogramSnapshot; 2] = Default::default();
    let (mut produce_requests, mut fetch_requests, mut connections) = (0.0, 0.0, 0.0);
    for ShardInterval {
        totals, seconds, ..
    } in shards
    {
        produce.add(&totals.produce_times);
        fetch.add(&totals.fetch_times);
        produce_requests += totals.produce_times.count() as f64 / seconds;
        fetch_requests += totals.fetch_times.count() as f64 / seconds;
        connections += totals.connections as f64;
    }
    let ms = |times: &DurationHistogramSnapshot, share| match times.count() {
        0 => f64::NAN,
        _ => times.quantile(share).as_secs_f64() * 1000.0,
    };
    let values = [
        broker.rates.bytes_in,
        broker.rates.bytes_out,
        broker.rates.records_in,
        produce_requests,
        fetch_requests,
        ms(&produce, 0.5),
        ms(&produce, 0.99),
        ms(&fetch, 0.5),
        ms(&fetch, 0.99),
        broker.busy.unwrap_or_default(),
        connections,
    ];
    values.map(|it| it as f32)
}
