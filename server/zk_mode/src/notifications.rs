//! Finds out what the notifications of ACLs, settings and delegation tokens report as changed, and deletes old ones.
//!
//! ZooKeeper numbers the notifications of a parent consecutively, and a list shows how many were created. So a
//! notification that was deleted unread is detected, also if it was the last one. The caller then reads everything,
//! where Kafka keeps what is outdated.

use controller::zookeeper::ZnodePath;
use logging::repeated;
use node::clock;
use protocol::ids::TimestampMs;
use zookeeper::{
    NotificationCursor, NotificationList, VersionedZnode, ZkResult, ZkWriteOp, ZooKeeperClient,
    read_all,
};

/// The age at which brokers delete notifications, as in Kafka.
const AGE_MAX_MS: i64 = 15 * 60 * 1000;
/// The number of old notifications that one write deletes.
const DELETED_TOGETHER_MAX: usize = 250;

/// Reads the notifications that were created since `seen`. Returns `None` if anything may have changed: in another
/// session, or if one of them is gone or `parse` rejects it.
pub async fn read_since<T>(
    list: &NotificationList,
    seen: NotificationCursor,
    zookeeper: &dyn ZooKeeperClient,
    requests_max: usize,
    parse: impl Fn(&[u8]) -> Option<T>,
) -> ZkResult<Option<Vec<T>>> {
    if !seen.is_comparable(list.position) {
        return Ok(None);
    }
    let created = seen.next..list.position.next;
    let is_unseen = |znode: &&ZnodePath| number(znode).is_some_and(|it| created.contains(&it));
    let unseen = list.existing.iter().filter(is_unseen).cloned().collect();
    let mut changes = Vec::new();
    let take = |_: &ZnodePath, stored: VersionedZnode| changes.extend(parse(&stored.data));
    read_all(zookeeper, requests_max, unseen, take).await?;
    if changes.len() == created.len() {
        return Ok(Some(changes));
    }
    let parent = &list.parent;
    if let Some(more) = repeated::due(format!("notifications in {parent}")) {
        tracing::warn!(
            %parent,
            "a notification is gone or not valid; reading everything that it may concern{more}"
        );
    }
    Ok(None)
}

/// Deletes some of the oldest notifications if they have expired. That ends the caller's watch, so the others follow.
pub async fn delete_old(
    list: NotificationList,
    zookeeper: &dyn ZooKeeperClient,
    requests_max: usize,
) -> ZkResult<()> {
    let mut oldest = list.existing;
    oldest.sort_unstable_by_key(number);
    oldest.truncate(DELETED_TOGETHER_MAX);
    let now = clock::now_ms();
    let Some(first) = oldest.first() else {
        return Ok(());
    };
    let first = zookeeper.read(first).await?;
    if !first.is_some_and(|first| is_old(&first, now)) {
        return Ok(());
    }
    let mut steps = Vec::new();
    let take = |znode: &ZnodePath, stored: VersionedZnode| {
        if is_old(&stored, now) {
            steps.push(ZkWriteOp::Delete(znode.clone()));
        }
    };
    read_all(zookeeper, requests_max, oldest, take).await?;
    if !steps.is_empty() {
        // Another broker may have deleted them.
        let _ = zookeeper.write(steps).await;
    }
    Ok(())
}

fn is_old(notification: &VersionedZnode, now: TimestampMs) -> bool {
    now.0 - notification.created_at.0 > AGE_MAX_MS
}

fn number(notification: &ZnodePath) -> Option<i32> {
    match notification {
        ZnodePath::Notification(_, number) => Some(*number),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use controller::zookeeper::ZkNotificationKind;
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::*;

    const KIND: ZkNotificationKind = ZkNotificationKind::ConfigChanges;

    #[test]
    fn any_notification_that_cannot_be_read_is_detected() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            for (last, deleted, expected) in [
                ("c", &[][..], Some("bc")),
                ("c", &[0], Some("bc")),
                ("c", &[1], None),
                ("c", &[2], None),
                ("c", &[0, 1, 2], None),
                ("", &[], None),
            ] {
                let zookeeper = InMemoryZooKeeper::new();
                let parent = ZnodePath::Notifications(KIND);
                let notify = |text: &str| ZkWriteOp::Notify(KIND, text.into());
                zookeeper.write(vec![notify("a")]).await.unwrap();
                let before = zookeeper.notifications(&parent).await.unwrap();
                let delete =
                    |number: &i32| ZkWriteOp::Delete(ZnodePath::Notification(KIND, *number));
                let mut steps = vec![notify("b"), notify(last)];
                steps.extend(deleted.iter().map(delete));
                zookeeper.write(steps).await.unwrap();
                let after = zookeeper.notifications(&parent).await.unwrap();
                let read = async |list: &NotificationList, seen| {
                    let read = read_since(list, seen, &zookeeper, 2, |data| data.first().copied());
                    read.await.unwrap()
                };
                let found = read(&after, before.position).await;
                assert_eq!(found, expected.map(Vec::from), "{deleted:?}");

                assert_eq!(read(&before, after.position).await, Some(vec![]));
                assert_eq!(after.position.advanced_to(before.position), after.position);
                zookeeper.begin_session();
                let later = zookeeper.notifications(&parent).await.unwrap();
                assert_eq!(read(&later, after.position).await, None);
            }
        });
    }
}
