//! Keeps the delegation tokens of the live image equal to those in ZooKeeper, if the broker has a secret key and
//! a listener with TLS or SASL.
//!
//! All are read at the start and in each new session. In between, a notification names each token that a
//! broker has changed; if one is missing, all are read. A token whose znode cannot be read does not exist.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use controller::MetadataRecord;
use controller::delegation_tokens::{DelegationToken, removal};
use controller::zookeeper::{NotificationKind, Znode, ZnodeContent};

use super::PAUSE_AFTER_ERROR;
use super::join_cluster::{JoinClusterError, StartupZkSession};
use super::live_image::LiveMetadataImage;
use super::metadata_reader::ZkMetadataReader;
use super::reregister_and_reload::{has_gap, is_old, newest, number};
use super::zookeeper::{VersionedZnode, ZkResult, ZkWriteOp};
use crate::clock;
use crate::config::ServerConfig;
use crate::logging::repeated;
use crate::metadata::publish::publish;
use crate::shard::Shard;

const CHANGES: NotificationKind = NotificationKind::TokenChanges;
/// The number of tokens that are applied to the image in one step.
const READ_TOGETHER_MAX: usize = 500;
/// The number of old notifications that are deleted after each change.
const DELETED_TOGETHER_MAX: usize = 100;
/// How often a broker with only PLAINTEXT listeners checks whether it has got another one.
const CHECK_LISTENERS_EVERY: Duration = Duration::from_secs(1);

impl StartupZkSession {
    /// Reads the tokens, so that their logins succeed as soon as the broker serves.
    pub fn read_delegation_tokens(
        &self,
        config: &ServerConfig,
        live: &Arc<LiveMetadataImage>,
    ) -> Result<(), JoinClusterError> {
        let (Some(_), Some(settings)) = (&config.delegation_tokens, &config.zookeeper) else {
            return Ok(());
        };
        if !config.with_dynamic(&live.newest()).has_secured_listener() {
            return Ok(());
        }
        let (live, requests_max) = (live.clone(), settings.requests_max);
        self.with_zookeeper(async move |zookeeper| {
            let reader = ZkMetadataReader::new(zookeeper, requests_max, &live);
            create_znodes(&reader).await?;
            read_all(&reader).await
        })
    }
}

/// Runs on the metadata shard until the node stops.
pub(super) async fn follow_forever(shard: &Rc<Shard>, reader: ZkMetadataReader<'_>) {
    while shard.config.delegation_tokens.is_some() && !shard.is_stopping() {
        if !shard.live().has_secured_listener() {
            // One may be added at run time.
            ring::timer::sleep(CHECK_LISTENERS_EVERY).await;
        } else if let Err(error) = follow(shard, &reader).await
            && !shard.is_stopping()
        {
            if let Some(more) = repeated::due(format!("delegation tokens: {error}")) {
                tracing::warn!(%error, "could not read the delegation tokens; retrying{more}");
            }
            ring::timer::sleep(PAUSE_AFTER_ERROR).await;
        }
    }
}

/// Follows the changes until the session changes.
async fn follow(shard: &Rc<Shard>, reader: &ZkMetadataReader<'_>) -> ZkResult<()> {
    let (zookeeper, notifications) = (reader.zookeeper, Znode::Notifications(CHANGES));
    let session = zookeeper.session();
    create_znodes(reader).await?;
    let (found, mut changed) = zookeeper.watch_children(&notifications).await?;
    let mut seen = newest(&found);
    read_all(reader).await?;
    while zookeeper.session() == session {
        publish(shard).await;
        changed.await;
        let (mut found, next) = zookeeper.watch_children(&notifications).await?;
        changed = next;
        found.sort_by_key(number);
        read_notified(reader, seen, &found).await?;
        seen = seen.max(newest(&found));
        publish(shard).await;
        delete_old(reader, &found).await?;
    }
    Ok(())
}

/// Reads the tokens that the notifications after the number `seen` name, or all if one of those is gone.
async fn read_notified(
    reader: &ZkMetadataReader<'_>,
    seen: Option<i32>,
    notifications: &[Znode],
) -> ZkResult<()> {
    let unseen = notifications.iter().filter(|it| number(it) > seen);
    let unseen: Vec<Znode> = unseen.cloned().collect();
    let (count, mut ids) = (unseen.len(), Vec::new());
    let take = |_: &Znode, stored: VersionedZnode| ids.extend(String::from_utf8(stored.data));
    reader.read_each(unseen, take).await?;
    match ids.len() < count || has_gap(seen, notifications) {
        true => read_all(reader).await,
        false => read(reader, &ids).await,
    }
}

async fn create_znodes(reader: &ZkMetadataReader<'_>) -> ZkResult<()> {
    for child in [
        Znode::DelegationToken("id".into()),
        Znode::Notification(CHANGES, 0),
    ] {
        reader.zookeeper.create_parents(&child).await?;
    }
    Ok(())
}

/// `notifications` begins with the oldest.
async fn delete_old(reader: &ZkMetadataReader<'_>, notifications: &[Znode]) -> ZkResult<()> {
    for znode in notifications.iter().take(DELETED_TOGETHER_MAX) {
        match reader.zookeeper.read(znode).await? {
            Some(stored) if !is_old(stored.created_at, clock::now_ms()) => break,
            // Another broker may be first.
            Some(_) => drop(
                reader
                    .zookeeper
                    .write(vec![ZkWriteOp::Delete(znode.clone())])
                    .await,
            ),
            None => {}
        }
    }
    Ok(())
}

async fn read_all(reader: &ZkMetadataReader<'_>) -> ZkResult<()> {
    let children = reader.zookeeper.children(&Znode::DelegationTokens).await?;
    let image = reader.live.newest();
    let mut ids: Vec<_> = image
        .delegation_tokens()
        .map(|it| it.token_id.to_string())
        .collect();
    ids.extend(children.into_iter().filter_map(|znode| match znode {
        Znode::DelegationToken(id) if image.delegation_token(&id).is_none() => Some(id),
        _ => None,
    }));
    read(reader, &ids).await
}

/// Brings these tokens of the live image up to date.
pub(super) async fn read(reader: &ZkMetadataReader<'_>, ids: &[String]) -> ZkResult<()> {
    for ids in ids.chunks(READ_TOGETHER_MAX) {
        let stored = read_stored(reader, ids.iter().map(String::as_str)).await?;
        let changed = reader.live.change(|image| {
            let records = ids.iter().filter_map(|id| {
                let token = stored.get(id).and_then(|stored| stored.token.as_ref());
                let record =
                    |token: &DelegationToken| MetadataRecord::DelegationToken(token.clone());
                (token != image.delegation_token(id))
                    .then(|| token.map_or_else(|| removal(id), record))
            });
            records.collect()
        });
        changed.expect("the records of tokens always apply");
    }
    Ok(())
}

/// The znode of a token.
pub(super) struct StoredToken {
    /// `None` if it cannot be read.
    pub token: Option<DelegationToken>,
    pub version: i32,
}

/// Returns the znodes that exist, by id.
pub(super) async fn read_stored(
    reader: &ZkMetadataReader<'_>,
    ids: impl Iterator<Item = &str>,
) -> ZkResult<BTreeMap<String, StoredToken>> {
    let znodes = ids.filter_map(|id| Znode::DelegationTokens.child(id));
    let mut found = BTreeMap::new();
    let take = |znode: &Znode, stored: VersionedZnode| {
        let Znode::DelegationToken(id) = znode else {
            return;
        };
        let parsed = DelegationToken::parse(&stored.data).map_err(|problem| problem.0);
        let token = parsed.and_then(|token| match token.token_id == **id {
            true => Ok(token),
            false => Err("it has the id of another token".to_owned()),
        });
        if let Err(problem) = &token {
            tracing::error!(%znode, problem, "ignoring a delegation token that cannot be read");
        }
        let (token, version) = (token.ok(), stored.version);
        found.insert(id.clone(), StoredToken { token, version });
    };
    reader.read_each(znodes.collect(), take).await?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use controller::MetadataImage;

    use super::*;
    use crate::zk::zookeeper::ZooKeeper;
    use crate::zk::zookeeper::in_memory::InMemoryZooKeeper;

    #[test]
    fn all_tokens_are_read_if_a_notification_is_missing() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let zookeeper = InMemoryZooKeeper::new();
            for id in ["a", "b"] {
                let token = DelegationToken {
                    owner: "User:a".into(),
                    requester: "User:a".into(),
                    token_id: id.into(),
                    ..Default::default()
                };
                let steps = vec![
                    ZkWriteOp::put(Znode::DelegationToken(id.into()), token.to_bytes(), None),
                    ZkWriteOp::Notify(CHANGES, id.into()),
                ];
                zookeeper.write(steps).await.unwrap();
            }
            for (seen, listed, tokens) in [(Some(0), 1, 1), (None, 1, 2), (Some(1), 2, 2)] {
                let live = LiveMetadataImage::new(MetadataImage::new("cluster"));
                let reader = ZkMetadataReader::new(&zookeeper, 10, &live);
                let listed = [Znode::Notification(CHANGES, listed)];
                read_notified(&reader, seen, &listed).await.unwrap();
                assert_eq!(live.newest().delegation_tokens().len(), tokens, "{seen:?}");
            }
        });
    }
}
