//! Adds the shards' counters that the console plots.

use protocol::api::ApiKey;
use status::{NodeTrafficTotals, TopicTrafficTotals};

use super::ShardCountersSnapshot;
use super::requests::RequestTypeMetricLabel;
use super::topics::{TopicCounterKind, TopicCounterValues, sum_by_topic};

pub fn traffic_totals(shards: &[ShardCountersSnapshot]) -> NodeTrafficTotals {
    let mut totals = NodeTrafficTotals::default();
    for shard in shards {
        add(&mut totals.all_topics, &shard.all_topics);
        for (kind, requests) in &shard.requests {
            let [_, local, _, _, _, total] = &requests.times;
            match kind {
                RequestTypeMetricLabel::Api(ApiKey::Produce) => {
                    totals.produce_times.add(&total.since_start);
                }
                RequestTypeMetricLabel::FetchConsumer => totals.fetch_times.add(&local.since_start),
                _ => {}
            }
        }
        totals.shard_busy_times.push(shard.busy_since_start.busy);
        let by_software = shard.client_software.iter().map(|it| it.connections);
        totals.connections += by_software.sum::<u64>();
    }
    for (name, values) in sum_by_topic(shards.iter().flat_map(|shard| &shard.topics)) {
        let mut of_topic = TopicTrafficTotals::default();
        add(&mut of_topic, &values);
        if of_topic != TopicTrafficTotals::default() {
            totals.topics.insert(name.into(), of_topic);
        }
    }
    totals
}

fn add(totals: &mut TopicTrafficTotals, values: &TopicCounterValues) {
    totals.bytes_in += values[TopicCounterKind::BytesIn as usize];
    totals.bytes_out += values[TopicCounterKind::BytesOut as usize];
    totals.records_in += values[TopicCounterKind::MessagesIn as usize];
}
