//! Tests logs that get a topic id.

use super::*;

#[test]
fn a_log_has_the_retention_of_its_topic_as_soon_as_it_has_the_id() {
    with_broker(async |broker, _| {
        assert_eq!(broker.assign(Uuid::ZERO, vec![state(0, ME, 0)]).await, [0]);
        let settings = EntityConfigs(vec![("retention.ms".into(), "-1".into())]);
        let created = broker.zookeeper.write(vec![ZkWriteOp::Create {
            znode: ZnodePath::Config(ConfigEntity::Topic("t".into())),
            data: settings.to_bytes(),
            lifetime: ZnodeCreateMode::Persistent,
        }]);
        created.await.unwrap();

        // The first steps of an assignment. Retention can run before its last one, which publishes the image.
        let (shard, queue) = (&broker.shard, ControlRequestQueue::of(&broker.shard));
        let topics = assigned_topics(&broker.request(TOPIC, vec![state(0, ME, 1)]));
        queue.read_settings(&queue.image.newest(), &topics).await;
        queue.assign_topic_id(shard, &"t".into(), TOPIC).await;

        let wanted = shard.node.topic_settings(&queue.image.newest(), "t").log;
        assert_ne!(wanted, shard.node.topic_settings(&shard.image(), "t").log);
        let partition = broker.partition(0).unwrap();
        assert_eq!(**partition.log().unwrap().config(), wanted);
    });
}
