//! Two brokers that share a ZooKeeper in memory.

use controller::MetadataImage;
use controller::acls::{AccessControlEntry, AclFilter, AclOperation, AclPermissionType};
use controller::zookeeper::ZkNotificationKind;
use ring::event::first_of;
use zookeeper::in_memory::InMemoryZooKeeper;

use super::*;

/// A name that ends in `-` is a prefix.
fn reading(user: &str, topic: &str) -> AclBinding {
    AclBinding {
        pattern: ResourcePattern {
            resource_type: ResourceType::Topic,
            name: topic.to_owned(),
            pattern_type: match topic.ends_with('-') {
                true => PatternType::Prefixed,
                false => PatternType::Literal,
            },
        },
        entry: AccessControlEntry {
            operation: AclOperation::Read,
            principal: format!("User:{user}"),
            host: WILDCARD.to_owned(),
            permission_type: AclPermissionType::Allow,
        },
    }
}

async fn change(
    store: &ZkAclStore,
    action: AclCreateOrDelete,
    acls: impl IntoIterator<Item = AclBinding>,
) -> RejectedPatterns {
    let bindings = acls.into_iter().map(Arc::new).collect();
    store
        .change(&AclCreateOrDeleteBatch { action, bindings })
        .await
        .unwrap()
}

fn known(store: &ZkAclStore) -> Vec<AclBinding> {
    let acls = store.live.newest().acls().matching(&AclFilter::default());
    acls.into_iter().map(Arc::unwrap_or_clone).collect()
}

/// Writes a znode without a notification.
async fn write_silently(zookeeper: &InMemoryZooKeeper, topic: &str, data: Vec<u8>) {
    let step = ZkWriteOp::put(ZnodePath::Acls(reading("", topic).pattern), data, None);
    zookeeper.write(vec![step]).await.unwrap();
}

fn with_two_brokers(test: impl AsyncFnOnce(&InMemoryZooKeeper, &ZkAclStore, &ZkAclStore)) {
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let zookeeper = InMemoryZooKeeper::new();
        let [first, second] = [(); 2].map(|()| {
            let live = LiveMetadataImage::new(MetadataImage::new("cluster"));
            ZkAclStore::new(Arc::new(zookeeper.clone()), Arc::new(live), 3)
        });
        first.load().await.unwrap();
        second.load().await.unwrap();
        test(&zookeeper, &first, &second).await;
    });
}

#[test]
fn a_change_keeps_what_another_broker_wrote_and_leaves_no_empty_znode() {
    with_two_brokers(async |zookeeper, first, second| {
        let both = [reading("a", "t"), reading("b", "t")];
        change(first, AclCreateOrDelete::Create, [both[0].clone()]).await;
        change(second, AclCreateOrDelete::Create, [both[1].clone()]).await;
        assert_eq!(known(second), both);
        let written = zookeeper.contents();
        change(first, AclCreateOrDelete::Create, [both[1].clone()]).await;
        assert_eq!(zookeeper.contents(), written);
        assert_eq!(
            written["/kafka-acl-changes/acl_changes_0000000001"],
            "TOPIC:t"
        );
        change(first, AclCreateOrDelete::Delete, both).await;
        assert!(!zookeeper.contents().contains_key("/kafka-acl/Topic/t"));
        second.refresh(BTreeSet::new()).await.unwrap();
        assert_eq!((known(first), known(second)), (vec![], vec![]));
    });
}

#[test]
fn a_write_whose_response_is_lost_succeeds_with_one_notification() {
    with_two_brokers(async |zookeeper, first, _| {
        zookeeper.lose_next_response();
        let rejected = change(first, AclCreateOrDelete::Create, [reading("a", "t-")]).await;
        assert_eq!(rejected, RejectedPatterns::new());
        assert_eq!(known(first), [reading("a", "t-")]);
        assert_eq!(zookeeper.contents().len(), 2);
    });
}

#[test]
fn a_follower_reads_changes_and_deletes_old_notifications() {
    with_two_brokers(async |zookeeper, first, second| {
        let acls: BTreeSet<_> = (0..600).map(|n| reading("a", &format!("{n}-"))).collect();
        let changing = async {
            change(first, AclCreateOrDelete::Create, acls.clone()).await;
            // Znodes in memory were created in 1970.
            while zookeeper.contents().len() > acls.len() {
                ring::yield_now().await;
            }
        };
        first_of(second.follow(PatternType::Prefixed, async || ()), changing).await;
        assert_eq!(known(second), Vec::from_iter(acls));
    });
}

#[test]
fn everything_is_read_where_a_notification_may_have_been_missed() {
    with_two_brokers(async |zookeeper, first, _| {
        let data = ResourceAcls([reading("a", "").entry].into()).to_bytes();
        write_silently(zookeeper, "t", data.clone()).await;
        first.catch_up_with_all().await.unwrap();
        assert_eq!(known(first), []);
        zookeeper.begin_session();
        first.catch_up_with_all().await.unwrap();
        assert_eq!(known(first), [reading("a", "t")]);

        let steps = vec![
            ZkWriteOp::Delete(ZnodePath::Acls(reading("", "t").pattern)),
            ZkWriteOp::Notify(ZkNotificationKind::LiteralAclChanges, b"damaged".to_vec()),
        ];
        zookeeper.write(steps).await.unwrap();
        first.catch_up_with_all().await.unwrap();
        assert_eq!(known(first), []);

        write_silently(zookeeper, "named", data).await;
        let named = reading("a", "named");
        first.refresh([named.pattern.clone()].into()).await.unwrap();
        assert_eq!(known(first), [named]);
    });
}

#[test]
fn a_damaged_znode_denies_everything_until_it_is_removed() {
    with_two_brokers(async |zookeeper, first, _| {
        write_silently(zookeeper, "t", b"{".to_vec()).await;
        let rejected = change(first, AclCreateOrDelete::Create, [reading("a", "t")]).await;
        assert_eq!(rejected.len(), 1);
        assert_eq!(zookeeper.contents()["/kafka-acl/Topic/t"], "{");
        let entries = known(first).into_iter().map(|it| it.entry).collect();
        assert_eq!(ResourceAcls(entries), ResourceAcls::denying_all());
        change(first, AclCreateOrDelete::Delete, known(first)).await;
        change(first, AclCreateOrDelete::Create, [reading("a", "t")]).await;
        assert_eq!(known(first), [reading("a", "t")]);
    });
}

#[test]
fn writes_are_split_and_only_a_pattern_that_is_too_large_is_rejected() {
    with_two_brokers(async |zookeeper, first, _| {
        let user = |n: usize| format!("{n}{}", "u".repeat(30_000));
        let of_topics = [("a", 20), ("b", 40), ("c", 20)].into_iter();
        let acls = of_topics.flat_map(|(topic, count)| (0..count).map(move |n| (n, topic)));
        let acls = acls.map(|(n, topic)| reading(&user(n), topic));
        let rejected = change(first, AclCreateOrDelete::Create, acls).await;
        assert!(rejected.keys().map(|it| &it.name).eq(["b"]));
        assert_eq!((known(first).len(), zookeeper.largest_write()), (40, 2));
    });
}

#[test]
fn everything_is_read_if_a_notification_was_deleted_before_it_was_listed() {
    with_two_brokers(async |zookeeper, first, second| {
        let delete = async |number| {
            let notification =
                ZnodePath::Notification(ZkNotificationKind::LiteralAclChanges, number);
            let steps = vec![ZkWriteOp::Delete(notification)];
            zookeeper.write(steps).await.unwrap();
        };
        let acls = ["a", "b", "c", "d"].map(|topic| reading("a", topic));
        change(first, AclCreateOrDelete::Create, acls[..3].to_vec()).await;
        delete(1).await;
        second.catch_up_with_all().await.unwrap();
        assert_eq!(known(second), acls[..3]);

        // The deletion of those that were seen is no gap.
        delete(0).await;
        delete(2).await;
        second.catch_up_with_all().await.unwrap();
        let data = ResourceAcls([reading("a", "").entry].into()).to_bytes();
        write_silently(zookeeper, "unread", data).await;
        change(first, AclCreateOrDelete::Create, acls[3..].to_vec()).await;
        second.catch_up_with_all().await.unwrap();
        assert_eq!(known(second), acls);

        // No later notification shows that the last one is gone.
        change(first, AclCreateOrDelete::Delete, acls[..1].to_vec()).await;
        delete(4).await;
        second.catch_up_with_all().await.unwrap();
        assert_eq!(known(second)[..3], acls[1..]);
    });
}

#[test]
fn a_step_has_a_limited_number_of_acls() {
    let acl = reading("a", "t");
    let many = vec![&acl; ACLS_OF_PATTERN_MAX + 1];
    assert_eq!(patterns_of_step(&[&many[..1]; 300]), PATTERNS_TOGETHER_MAX);
    assert_eq!(patterns_of_step(&[&many[..4000]; 300]), 2);
    assert_eq!(patterns_of_step(&[&many[..]; 2]), 1);
    assert!(exceed_a_znode(&many) && !exceed_a_znode(&many[1..]));
}
