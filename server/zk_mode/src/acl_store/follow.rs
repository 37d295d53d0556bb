//! Follows the ACLs that other brokers and tools change, and deletes old notifications. Literal and prefixed
//! patterns have notifications of their own.
//!
//! Where a notification may have been missed, all patterns are read: in a new session, after an error, and if one is
//! gone or cannot be read. While ZooKeeper is unavailable the last ACLs apply.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::rc::Rc;

use broker::shard::Shard;
use cluster::metadata::publish::publish;
use controller::acls::{PatternType, ResourcePattern, ResourceType};
use controller::zookeeper::{AclChangeNotification, ZnodeContent, ZnodePath};
use logging::repeated;
use zookeeper::NotificationList;
use zookeeper::ZkResult;

use super::ZkAclStore;
use crate::PAUSE_AFTER_ERROR;
use crate::notifications::{delete_old, read_since};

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
            .create_parents(&ZnodePath::Notification(kind, 0))
            .await?;
        self.seen.borrow_mut().remove(&pattern_type);
        loop {
            let watched = self
                .zookeeper
                .watch_notifications(&ZnodePath::Notifications(kind));
            let (notifications, changed) = watched.await?;
            self.catch_up(pattern_type, &notifications).await?;
            publish().await;
            delete_old(notifications, &*self.zookeeper, self.requests_max).await?;
            changed.await;
        }
    }

    /// Reads what was changed before this call.
    pub async fn catch_up_with_all(&self) -> ZkResult<()> {
        for &pattern_type in PatternType::VALUES {
            let parent = ZnodePath::Notifications(AclChangeNotification::kind(pattern_type));
            let notifications = self.zookeeper.notifications(&parent).await?;
            self.catch_up(pattern_type, &notifications).await?;
        }
        Ok(())
    }

    /// Reads what the new ones of these notifications name.
    async fn catch_up(
        &self,
        pattern_type: PatternType,
        notifications: &NotificationList,
    ) -> ZkResult<()> {
        let _lock = self.lock.lock().await;
        let seen = self.seen.borrow().get(&pattern_type).copied();
        let parse = |data: &[u8]| Some(AclChangeNotification::parse(data).ok()?.0);
        let notified = match seen {
            Some(seen) => {
                read_since(
                    notifications,
                    seen,
                    &*self.zookeeper,
                    self.requests_max,
                    parse,
                )
                .await?
            }
            None => None,
        };
        let patterns = match notified {
            Some(patterns) => patterns.into_iter().collect(),
            None => self.all_patterns(pattern_type).await?,
        };
        let stored = self.read(patterns.into_iter()).await?;
        self.apply(&stored).await;
        let listed = notifications.position;
        let seen = seen.map_or(listed, |seen| seen.advanced_to(listed));
        self.seen.borrow_mut().insert(pattern_type, seen);
        Ok(())
    }

    /// The patterns that have ACLs in ZooKeeper or in the image.
    async fn all_patterns(&self, pattern_type: PatternType) -> ZkResult<BTreeSet<ResourcePattern>> {
        let mut patterns = BTreeSet::new();
        for &resource_type in ResourceType::VALUES {
            let parent = ZnodePath::AclPatterns(pattern_type, resource_type);
            for child in self.zookeeper.children(&parent).await? {
                if let ZnodePath::Acls(pattern) = child {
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
}
