//! The cost of a ShareFetch, on a standalone node that is its own share coordinator.

use controller::image::SHARE_VERSION;
use controller::record::FeatureLevelRecord;
use coordinator::share::state::{Key, Operation, Request};
use node::state::share_sessions::FINAL_EPOCH;
use protocol::messages::share_fetch::{self, ShareFetchRequest, ShareFetchResponse};

use super::*;
use crate::coordination::share_state;

const STATES: Uuid = Uuid([4; 16]);

/// The group `g` starts at offset 0 of all partitions.
async fn node_with_group() -> TestNode {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 16).unwrap();
    let mut image = image(&[(ONE, listener.local_addr().unwrap().port())], MANY);
    for record in [
        MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: SHARE_VERSION.into(),
            feature_level: 1,
        }),
        MetadataRecord::Topic(TopicRecord {
            name: SHARE_GROUP_STATE.into(),
            topic_id: STATES,
        }),
        MetadataRecord::Partition(PartitionRecord {
            partition_id: 0,
            topic_id: STATES,
            replicas: vec![ONE.0],
            isr: vec![ONE.0],
            leader: ONE.0,
            leader_epoch: 1,
            ..Default::default()
        }),
    ] {
        image.apply(&record).unwrap();
    }
    let node = TestNode::leading(listener, &image, &[("num.shards", "2")], MANY).await;
    let states = TopicIdPartition::new(STATES, PartitionIndex(0));
    let shard = &node.shards[node.shard.owner(&states).0];
    let partition = shard.partition(&states).unwrap();
    (shard.update_role(&partition, states.state_in(&image).unwrap())).await;
    let initialize = |index| Request {
        key: Key {
            group: "g".into(),
            topic: TOPIC,
            partition: PartitionIndex(index),
        },
        operation: Operation::Initialize {
            state_epoch: 0,
            start: Offset::ZERO,
        },
    };
    for result in share_state::call(&node.shard, (0..MANY).map(initialize).collect()).await {
        result.unwrap();
    }
    node
}

struct Member {
    client: Client,
    epoch: i32,
}

impl Member {
    /// Names the first partitions. Returns the cost, and the number of partitions with records.
    fn fetch(&mut self, named: i32, max_wait_ms: i32) -> (Cost, i32) {
        let partition = |partition_index| share_fetch::FetchPartition {
            partition_index,
            acknowledgement_batches: Vec::new(),
        };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("m".into()),
            share_session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 500,
            batch_size: 500,
            topics: vec![share_fetch::FetchTopic {
                topic_id: TOPIC,
                partitions: (0..named).map(partition).collect(),
            }],
            ..Default::default()
        };
        self.epoch += 1;
        let version = ShareFetchRequest::VERSION_MAX;
        let (cost, body) = self.client.call(ApiKey::ShareFetch, |encoder| {
            request.encode(encoder, version).unwrap()
        });
        let response = ShareFetchResponse::decode(&mut WireDecoder::new(&body), version).unwrap();
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        assert!(response.error_code == 0 && partitions.clone().all(|it| it.error_code == 0));
        let with_records = partitions.filter(|it| !it.acquired_records.is_empty());
        (cost, with_records.count() as i32)
    }

    /// Writes a record to each of the first partitions, and acquires them. Returns the cost of the last fetch.
    fn round(&mut self, mut partitions: i32, number: i32) -> Cost {
        self.client.produce(partitions, number);
        loop {
            let (cost, with_records) = self.fetch(0, 20_000);
            assert_ne!(with_records, 0);
            partitions -= with_records;
            if partitions == 0 {
                return cost;
            }
        }
    }
}

#[test]
fn an_unchanged_partition_of_a_share_session_costs_no_allocation_task_or_visit() {
    let costs_of = |partitions| {
        let client = Client::of(node_with_group());
        let mut member = Member { client, epoch: 0 };
        member.fetch(partitions, 0);
        member.round(partitions, 0);
        let busy = usual(|round| member.round(FEW, round + 1));
        let idle = usual(|_| member.fetch(0, 0).0);
        let sessions = &member.client.node.shard.node.share_sessions;
        let session = sessions.resume(["g", "m"], FINAL_EPOCH).unwrap();
        assert_eq!(session.marked().partitions, []);
        (busy, idle)
    };
    let (few, many) = (costs_of(FEW), costs_of(MANY));
    println!("{few:?} {many:?}");
    assert_eq!(few, many);
}
