//! Tests when the settings of topics, which are in ZooKeeper only, reach their logs.

use std::pin::pin;

use ring::event::first_of;

use super::*;

#[test]
fn settings_of_a_new_topic_hold_from_the_first_record_on() {
    with_broker(async |broker, _| {
        broker.store_setting("min.insync.replicas", "2").await;
        assert_eq!(broker.assign(TOPIC, vec![state(0, ME, 0)]).await, [0]);
        let in_sync = broker.partition(0).unwrap().require_in_sync();
        assert_eq!(in_sync, Err(ErrorCode::NotEnoughReplicas));
    });
}

#[test]
fn settings_are_read_for_a_topic_that_was_published_before_it_is_assigned() {
    with_broker(async |broker, _| {
        broker.store_setting("min.insync.replicas", "2").await;
        broker.publish(ME).await;
        assert_eq!(broker.assign(TOPIC, vec![state(0, ME, 0)]).await, [0]);
        let in_sync = broker.partition(0).unwrap().require_in_sync();
        assert_eq!(in_sync, Err(ErrorCode::NotEnoughReplicas));
    });
}

#[test]
fn settings_that_change_during_an_assignment_reach_its_new_logs() {
    with_broker(async |broker, _| {
        let (shard, queue) = (&broker.shard, ControlRequestQueue::of(&broker.shard));
        broker.publish(ME).await;
        let other_creation = shard.log_creation.lock().await;
        let mut assigned = pin!(broker.assign(TOPIC, vec![state(0, ME, 0)]));
        let has_begun = async {
            while !queue.image.newest().knows_settings(TOPIC) {
                ring::yield_now().await;
            }
        };
        first_of(&mut assigned, has_begun).await;

        broker.store_setting("min.insync.replicas", "2").await;
        reader(&broker).read_all_settings().await.unwrap();
        let mut published = pin!(publish(shard));
        first_of(&mut published, ring::yield_now()).await;
        drop(other_creation);
        published.await;
        assert_eq!(assigned.await, [0]);
        let in_sync = broker.partition(0).unwrap().require_in_sync();
        assert_eq!(in_sync, Err(ErrorCode::NotEnoughReplicas));
    });
}

#[test]
fn settings_of_a_new_topic_are_found_at_a_server_that_is_behind() {
    with_broker(async |broker, _| {
        broker.zookeeper.fall_behind();
        broker.store_setting("retention.ms", "-1").await;
        assert_eq!(broker.assign(TOPIC, vec![state(0, ME, 0)]).await, [0]);
        assert!(broker.shard.partitions_of_known_topics().is_empty());
        let reader = reader(&broker);
        reader.read_unread_settings().await.unwrap();
        assert_eq!(
            reader.live.newest().topic_overrides("t")["retention.ms"],
            "-1"
        );
    });
}

#[test]
fn a_forbidden_znode_leaves_only_its_own_settings_unread() {
    let entities = ["other", "t"].map(|name| ConfigEntity::Topic(name.into()));
    for (forbidden, is_read) in entities.iter().zip([true, false]) {
        with_broker(async |broker, _| {
            broker
                .zookeeper
                .forbid(ZnodePath::Config(forbidden.clone()));
            broker.publish(ME).await;
            let reader = reader(&broker);
            let error = reader.read_settings(entities.to_vec()).await.unwrap_err();
            assert!(error.rejected().is_some());
            assert_eq!(reader.live.newest().knows_settings(TOPIC), is_read);
        });
    }
}

#[test]
fn nothing_is_removed_from_a_log_until_the_settings_of_its_topic_are_read() {
    for has_znode in [true, false] {
        with_broker(async |broker, _| {
            let shard = &broker.shard;
            broker.open_unassigned(0);
            // The image does not get this one, so no settings reach it.
            broker.open_unassigned(1);
            if has_znode {
                broker.store_setting("retention.ms", "-1").await;
            }
            broker.publish(ME).await;
            assert!(shard.partitions_of_known_topics().is_empty());

            reader(&broker).read_all_settings().await.unwrap();
            assert!(shard.partitions_of_known_topics().is_empty());
            publish(shard).await;
            let wanted = shard.node.topic_settings(&shard.image(), "t").log;
            let known = shard.partitions_of_known_topics();
            assert_eq!(known.len(), 1);
            assert_eq!(*known[0].log().unwrap().config(), wanted);
        });
    }
}

#[test]
fn a_log_has_the_retention_of_its_topic_as_soon_as_it_has_the_id() {
    with_broker(async |broker, _| {
        assert_eq!(broker.assign(Uuid::ZERO, vec![state(0, ME, 0)]).await, [0]);
        broker.store_setting("retention.ms", "-1").await;

        // The first steps of an assignment. Retention can run before its last one, which publishes the image.
        let (shard, queue) = (&broker.shard, ControlRequestQueue::of(&broker.shard));
        let topics = assigned_topics(&broker.request(TOPIC, vec![state(0, ME, 1)]));
        queue.read_settings(&queue.image.newest(), &topics).await;
        queue.assign_topic_id(shard, &"t".into(), TOPIC).await;

        let wanted = shard.node.topic_settings(&queue.image.newest(), "t").log;
        assert_ne!(wanted, shard.node.topic_settings(&shard.image(), "t").log);
        let partition = broker.partition(0).unwrap();
        assert_eq!(*partition.log().unwrap().config(), wanted);
    });
}
