//! Tests replicas that are stopped, deleted, or replaced by those of a new topic.

use super::*;

#[test]
fn replicas_stop_and_are_deleted() {
    with_broker(async |broker, directory| {
        let both = vec![state(0, ME, 3), state(1, OTHER, 3)];
        assert_eq!(broker.assign(TOPIC, both).await, [0, 0]);
        broker.observed();
        assert_eq!(broker.stop(1, 2, false).await, 74);
        assert_eq!(broker.stop(7, 2, true).await, 0, "unknown");
        assert!(broker.observed().is_empty());
        assert_eq!(broker.stop(1, 3, false).await, 0);
        assert_eq!(broker.stop(0, 3, false).await, 0);
        assert_eq!(
            broker.observed(),
            ["follows no more t-1"],
            "a leader goes on"
        );
        assert!(directory.join("t-1").exists());

        assert_eq!(broker.stop(1, 3, true).await, 0);
        assert!(broker.partition(1).is_none());
        assert!(!directory.join("t-1").exists());
        // The partition may return, with an empty log.
        assert_eq!(broker.assign(TOPIC, vec![state(1, ME, 2)]).await, [0]);
    });
}

#[test]
fn only_replicas_that_the_node_has_keep_a_shard() {
    with_broker(async |broker, _| {
        let is_placed = |topic_id, partition| {
            let key = TopicIdPartition::new(topic_id, PartitionIndex(partition));
            broker.shard.owns(&key)
        };
        assert_eq!(broker.assign(Uuid::ZERO, vec![state(0, ME, 3)]).await, [0]);
        let substitute = controller::zk_broker::substitute_id("t");
        assert!(is_placed(substitute, 0));
        let states = vec![
            state(0, ME, 4),
            state(1, ME, 4),
            state(1, ME, 4),
            state(2, ME, -1),
        ];
        assert_eq!(broker.assign(TOPIC, states).await, [0, 0, 11, 11]);
        assert!(!is_placed(substitute, 0));
        assert_eq!(
            [0, 1, 2].map(|it| is_placed(TOPIC, it)),
            [true, true, false]
        );
        assert_eq!(broker.assign(TOPIC, vec![state(0, ME, 4)]).await, [11]);
        assert_eq!(broker.stop(1, 4, false).await, 0);

        // The first entry of a partition counts, and it is refused.
        let entry = |leader_epoch| StopReplicaPartitionState {
            partition_index: 0,
            leader_epoch,
            delete_partition: true,
        };
        let request = StopReplicaRequest {
            controller_epoch: 1,
            topic_states: vec![StopReplicaTopicState {
                topic_name: "t".into(),
                partition_states: vec![entry(3), entry(4)],
            }],
            ..Default::default()
        };
        let stop = QueueStopReplicaShardRequest {
            epochs: ControlRequestEpochs::from(&request),
            partitions: stopped_partitions(&request).into(),
        };
        let results = broker.shard.send_request(METADATA_SHARD, stop).await;
        assert_eq!(
            results,
            Ok(vec![ErrorCode::FencedLeaderEpoch, ErrorCode::None])
        );
        assert_eq!([0, 1].map(|it| is_placed(TOPIC, it)), [true, true]);

        assert_eq!(broker.stop(0, 4, true).await, 0);
        assert_eq!([0, 1].map(|it| is_placed(TOPIC, it)), [false, true]);
    });
}

/// A log that no shard has is in no checkpoint, and is not closed when the node stops.
#[test]
fn logs_get_their_topic_id_one_at_a_time() {
    with_broker(async |broker, _| {
        let states = |epoch| (0..3).map(|it| state(it, ME, epoch)).collect::<Vec<_>>();
        assert_eq!(broker.assign(Uuid::ZERO, states(3)).await, [0; 3]);
        let (shard, fewest) = (broker.shard.clone(), Rc::new(std::cell::Cell::new(3)));
        let seen = fewest.clone();
        ring::spawn(async move {
            while !shard.is_stopping() {
                seen.set(seen.get().min(shard.partitions().len()));
                ring::yield_now().await;
            }
        });
        assert_eq!(broker.assign(TOPIC, states(4)).await, [0; 3]);
        broker.shard.stop();
        assert!(fewest.get() >= 2, "only {} logs were open", fewest.get());
    });
}

/// KAFKA-9235: coordinators end with the leadership, also if no LeaderAndIsr ends it.
#[test]
fn kafka_9235_a_leader_that_is_reassigned_away_resigns() {
    with_broker(async |broker, _| {
        assert_eq!(broker.assign(TOPIC, vec![state(0, ME, 3)]).await, [0]);
        let key = broker.partition(0).unwrap().key;
        broker.publish(OTHER).await;
        broker.observed();
        assert_eq!(broker.stop(0, 4, true).await, 0);
        assert!(broker.observed().contains(&"leads no more t-0".to_owned()));
        let append = AppendShardRequest {
            params: AppendParams {
                stall_max: None,
                acks: Acks::Leader,
                deadline: ring::timer::now(),
            },
            partitions: vec![PartitionToAppend {
                key,
                batches: Bytes::new(),
                origin: AppendOrigin::Client,
            }],
        };
        let outcomes = broker.shard.send_request(METADATA_SHARD, append).await;
        assert_eq!(outcomes[0].error, ErrorCode::NotLeaderOrFollower);
    });
}

#[test]
fn a_deleted_topic_keeps_its_logs_until_they_are_stopped() {
    with_broker(async |broker, directory| {
        assert_eq!(broker.assign(TOPIC, vec![state(0, ME, 0)]).await, [0]);
        broker.publish(ME).await;
        assert_eq!(broker.shard.node.controller(), Some(BrokerId(OTHER)));
        assert_eq!(broker.shard.image().brokers().len(), 2);
        broker.observed();

        broker.publish(-2).await;
        assert!(broker.shard.image().topic("t").is_none());
        assert_eq!(broker.observed(), ["deleted t"]);
        assert!(broker.partition(0).unwrap().leader().is_ok());
        assert_eq!(broker.stop(0, -2, true).await, 0);
        assert!(!directory.join("t-0").exists());

        let again = Uuid([2; 16]);
        assert_eq!(broker.assign(again, vec![state(0, ME, 0)]).await, [0]);
    });
}

#[test]
fn a_partition_that_was_given_up_is_deleted_with_its_topic() {
    with_broker(async |broker, directory| {
        let mut both = state(0, ME, 3);
        both.isr = vec![ME, OTHER];
        assert_eq!(broker.assign(TOPIC, vec![both]).await, [0]);
        broker.publish(ME).await;
        let partition = broker.partition(0).unwrap();
        partition.fail_writes_for(Duration::from_secs(10));
        unwritable_partitions::give_up(&broker.shard, &partition);
        broker.publish(-2).await;
        assert_eq!(broker.stop(0, -2, true).await, 56);
        unwritable_partitions::follow_next_leaders(&broker.shard);
        assert_eq!(broker.stop(0, -2, true).await, 0);
        assert!(!directory.join("t-0").exists());
    });
}

#[test]
fn unassigned_logs_give_way_to_a_new_topic_of_their_name() {
    with_broker(async |broker, directory| {
        for partition in [0, 1] {
            broker.open_unassigned(partition);
        }
        let again = Uuid([2; 16]);
        assert_eq!(broker.assign(again, vec![state(0, ME, 0)]).await, [0]);
        assert!(broker.partition(0).is_none() && broker.partition(1).is_none());
        let names = std::fs::read_dir(directory).unwrap();
        let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut logs: Vec<_> = names.filter(|name| name.starts_with("t-")).collect();
        logs.sort();
        assert_eq!(logs.len(), 3, "{logs:?}");
        assert_eq!(logs[0], "t-0");
        for (log, start) in logs[1..].iter().zip(["t-0.", "t-1."]) {
            assert!(log.starts_with(start) && log.ends_with("-stray"), "{log}");
        }
    });
}
