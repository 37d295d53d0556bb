//! Follows the ACLs that other brokers and tools change, and deletes old notifications. Literal and prefixed
//! patterns have notifications of their own.
//!
//! Where a notification may have been missed, all patterns are read: in a new session, after an error, if a number is
//! missing, and if one is gone or cannot be read. Kafka keeps outdated ACLs then. While ZooKeeper is unavailable the
//! last ones apply.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::rc::Rc;

use controller::acls::{PatternType, ResourcePattern, ResourceType};
use controller::zookeeper::{AclChangeNotification, Znode, ZnodeContent};

use super::{PATTERNS_TOGETHER_MAX, ZkAclStore};
use crate::clock;
use crate::logging::repeated;
use crate::metadata::publish::publish;
use crate::shard::Shard;
use crate::zk::PAUSE_AFTER_ERROR;
use crate::zk::reregister_and_reload::{has_gap, is_old, newest, number};
use crate::zk::zookeeper::{VersionedZnode, ZkResult, ZkSessionId, ZkWriteOp, read_all};

/// The notifications that existed when the image was last brought up to date.
pub(super) struct SeenNotifications {
    session: ZkSessionId,
    numbers: BTreeSet<i32>,
    /// The highest number so far, whose notification may have been deleted since.
    newest: Option<i32>,
}

/// Follows the ACLs until the node stops, if it has an authorizer.
pub fn follow_acls(shard: &Rc<Shard>) {
    if shard.config.authorizer.is_none() {
        return;
    }
    for &pattern_type in PatternType::VALUES {
        let shard = shard.clone();
        ring::spawn(async move {
            let store = ZkAclStore::of(&shard);
            while !shard.is_stopping() {
                let Err(error) = store
                    .follow(pattern_type, async || publish(&shard).await)
                    .await;
                if !shard.is_stopping()
                    && let Some(more) = repeated::due(format!("ACLs: {error}"))
                {
                    tracing::warn!(
                        %error,
                        "could not follow the ACLs in ZooKeeper; retrying. Until then those that were read last \
                         apply{more}"
                    );
                }
                ring::timer::sleep(PAUSE_AFTER_ERROR).await;
            }
        });
    }
}

impl ZkAclStore {
    /// Reads all patterns of a type, and then those that are changed, until there is an error.
    pub(super) async fn follow(
        &self,
        pattern_type: PatternType,
        publish: impl AsyncFn(),
    ) -> ZkResult<Infallible> {
        let kind = AclChangeNotification::kind(pattern_type);
        self.zookeeper
            .create_parents(&Znode::Notification(kind, 0))
            .await?;
        self.seen.borrow_mut().remove(&pattern_type);
        loop {
            let session = self.zookeeper.session();
            let watched = self.zookeeper.watch_children(&Znode::Notifications(kind));
            let (notifications, changed) = watched.await?;
            self.catch_up(pattern_type, session, &notifications).await?;
            publish().await;
            self.delete_old(notifications).await?;
            changed.await;
        }
    }

    /// Reads what was changed before this call.
    pub async fn catch_up_with_all(&self) -> ZkResult<()> {
        for &pattern_type in PatternType::VALUES {
            let session = self.zookeeper.session();
            let parent = Znode::Notifications(AclChangeNotification::kind(pattern_type));
            let notifications = self.zookeeper.children(&parent).await?;
            self.catch_up(pattern_type, session, &notifications).await?;
        }
        Ok(())
    }

    /// Reads what the new ones of these notifications name. They were listed in `session` or a later one.
    async fn catch_up(
        &self,
        pattern_type: PatternType,
        session: ZkSessionId,
        notifications: &[Znode],
    ) -> ZkResult<()> {
        let _lock = self.lock.lock().await;
        let notified = match self.unseen(pattern_type, notifications) {
            Some(unseen) => self.notified_patterns(unseen).await?,
            None => None,
        };
        let patterns = match notified {
            Some(patterns) => patterns,
            None => self.all_patterns(pattern_type).await?,
        };
        let stored = self.read(patterns.into_iter()).await?;
        self.apply(&stored).await;
        let numbers = notifications.iter().filter_map(number).collect();
        let mut all_seen = self.seen.borrow_mut();
        let before = all_seen.get(&pattern_type);
        let before = before.filter(|it| it.session == session);
        let seen = SeenNotifications {
            session,
            numbers,
            newest: newest(notifications).max(before.and_then(|it| it.newest)),
        };
        all_seen.insert(pattern_type, seen);
        Ok(())
    }

    /// `None` if nothing was seen in the current session, or if a notification is missing.
    fn unseen(&self, pattern_type: PatternType, notifications: &[Znode]) -> Option<Vec<Znode>> {
        let seen = self.seen.borrow();
        let seen = seen.get(&pattern_type)?;
        let is_new = |znode: &&Znode| number(znode).is_some_and(|it| !seen.numbers.contains(&it));
        let unseen = notifications.iter().filter(is_new).cloned();
        let is_complete =
            seen.session == self.zookeeper.session() && !has_gap(seen.newest, notifications);
        is_complete.then(|| unseen.collect())
    }

    /// `None` if one of the notifications is gone or cannot be read.
    async fn notified_patterns(
        &self,
        notifications: Vec<Znode>,
    ) -> ZkResult<Option<BTreeSet<ResourcePattern>>> {
        let (mut patterns, mut missing) = (BTreeSet::new(), notifications.len());
        let take = |_: &Znode, stored: VersionedZnode| {
            if let Ok(AclChangeNotification(pattern)) = AclChangeNotification::parse(&stored.data) {
                patterns.insert(pattern);
                missing -= 1;
            }
        };
        read_all(&*self.zookeeper, self.requests_max, notifications, take).await?;
        if missing > 0
            && let Some(more) = repeated::due("notifications of ACLs".to_owned())
        {
            tracing::warn!(
                "a notification of changed ACLs is gone or not valid; reading all ACLs{more}"
            );
        }
        Ok((missing == 0).then_some(patterns))
    }

    /// The patterns that have ACLs in ZooKeeper or in the image.
    async fn all_patterns(&self, pattern_type: PatternType) -> ZkResult<BTreeSet<ResourcePattern>> {
        let mut patterns = BTreeSet::new();
        for &resource_type in ResourceType::VALUES {
            let parent = Znode::AclPatterns(pattern_type, resource_type);
            for child in self.zookeeper.children(&parent).await? {
                if let Znode::Acls(pattern) = child {
                    patterns.insert(pattern);
                }
            }
        }
        let image = self.live.newest();
        for (_, binding) in image.acls().iter() {
            let pattern = &binding.pattern;
            if pattern.pattern_type == pattern_type && !patterns.contains(pattern) {
                patterns.insert(pattern.clone());
            }
        }
        Ok(patterns)
    }

    /// Deletes some of the oldest notifications if they have expired. That ends the watch, so the others follow.
    async fn delete_old(&self, mut notifications: Vec<Znode>) -> ZkResult<()> {
        notifications.sort_unstable_by_key(number);
        notifications.truncate(PATTERNS_TOGETHER_MAX);
        let now = clock::now_ms();
        let Some(oldest) = notifications.first() else {
            return Ok(());
        };
        let oldest = self.zookeeper.read(oldest).await?;
        if !oldest.is_some_and(|oldest| is_old(oldest.created_at, now)) {
            return Ok(());
        }
        let mut steps = Vec::new();
        let take = |znode: &Znode, stored: VersionedZnode| {
            if is_old(stored.created_at, now) {
                steps.push(ZkWriteOp::Delete(znode.clone()));
            }
        };
        read_all(&*self.zookeeper, self.requests_max, notifications, take).await?;
        if !steps.is_empty() {
            // Another broker may have deleted them.
            let _ = self.zookeeper.write(steps).await;
        }
        Ok(())
    }
}
