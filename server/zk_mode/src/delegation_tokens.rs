//! Keeps the delegation tokens of the live image equal to those in ZooKeeper, if the broker has a secret key and
//! a listener with TLS or SASL.
//!
//! All are read at the start and in each new session. In between, a notification names each token that a
//! broker has changed; if one is missing, all are read. A token whose znode cannot be read does not exist.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::shard::Shard;
use cluster::metadata::publish::publish;
use config::ServerConfig;
use controller::MetadataRecord;
use controller::delegation_tokens::{DelegationToken, removal};
use controller::zookeeper::{ZkNotificationKind, ZnodeContent, ZnodePath};
use logging::repeated;
use zookeeper::{VersionedZnode, ZkResult};

use super::PAUSE_AFTER_ERROR;
use super::join_cluster::{JoinClusterError, StartupZkSession};
use super::live_image::LiveMetadataImage;
use super::metadata_reader::ZkMetadataReader;
use super::notifications::{delete_old, read_since};

const CHANGES: ZkNotificationKind = ZkNotificationKind::TokenChanges;
/// The number of tokens that are applied to the image in one step.
const READ_TOGETHER_MAX: usize = 500;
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
    let (zookeeper, notifications) = (reader.zookeeper, ZnodePath::Notifications(CHANGES));
    let session = zookeeper.session();
    create_znodes(reader).await?;
    let (found, mut changed) = zookeeper.watch_notifications(&notifications).await?;
    let mut seen = found.position;
    read_all(reader).await?;
    publish(shard).await;
    while zookeeper.session() == session {
        changed.await;
        let (found, next) = zookeeper.watch_notifications(&notifications).await?;
        changed = next;
        let parse = |data: &[u8]| str::from_utf8(data).ok().map(str::to_owned);
        match read_since(&found, seen, zookeeper, reader.requests_max, parse).await? {
            Some(ids) => read(reader, &ids).await?,
            None => read_all(reader).await?,
        }
        seen = found.position;
        publish(shard).await;
        delete_old(found, zookeeper, reader.requests_max).await?;
    }
    Ok(())
}

async fn create_znodes(reader: &ZkMetadataReader<'_>) -> ZkResult<()> {
    for child in [
        ZnodePath::DelegationToken("id".into()),
        ZnodePath::Notification(CHANGES, 0),
    ] {
        reader.zookeeper.create_parents(&child).await?;
    }
    Ok(())
}

async fn read_all(reader: &ZkMetadataReader<'_>) -> ZkResult<()> {
    let children = reader
        .zookeeper
        .children(&ZnodePath::DelegationTokens)
        .await?;
    let image = reader.live.newest();
    let mut ids: Vec<_> = image
        .delegation_tokens()
        .map(|it| it.token_id.to_string())
        .collect();
    ids.extend(children.into_iter().filter_map(|znode| match znode {
        ZnodePath::DelegationToken(id) if image.delegation_token(&id).is_none() => Some(id),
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
pub(super) struct DelegationTokenZnode {
    /// `None` if it cannot be read.
    pub token: Option<DelegationToken>,
    pub version: i32,
}

/// Returns the znodes that exist, by id.
pub(super) async fn read_stored(
    reader: &ZkMetadataReader<'_>,
    ids: impl Iterator<Item = &str>,
) -> ZkResult<BTreeMap<String, DelegationTokenZnode>> {
    let znodes = ids.filter_map(|id| ZnodePath::DelegationTokens.child(id));
    let mut found = BTreeMap::new();
    let take = |znode: &ZnodePath, stored: VersionedZnode| {
        let ZnodePath::DelegationToken(id) = znode else {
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
        found.insert(id.clone(), DelegationTokenZnode { token, version });
    };
    reader.read_each(znodes.collect(), take).await?;
    Ok(found)
}
