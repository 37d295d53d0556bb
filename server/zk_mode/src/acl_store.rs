//! The ACLs of a cluster in ZooKeeper. Any broker changes them, without the controller: it replaces the znode of a
//! pattern and adds a notification in one write. `follow` reads what the notifications name.
//!
//! Runs on the metadata shard. Invariant: a task holds `lock` from reading a znode until the image has its entries,
//! so that older entries never replace newer ones.

mod follow;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::task_lock::TaskLock;
use cluster::metadata::publish::publish;
use cluster::metadata::store::DECISIONS_MAX;
use controller::ApiError;
use controller::acls::{
    AclBinding, AclCreateOrDelete, AclCreateOrDeleteBatch, PatternType, ResourcePattern,
    ResourceType, WILDCARD,
};
use controller::zookeeper::{
    AclChangeNotification, ResourceAcls, ZnodeContent, ZnodePath, is_acl_znode_name,
};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::entropy::random_u64;
use protocol::error::ErrorCode;
use zookeeper::NotificationCursor;
use zookeeper::{
    VersionedZnode, WRITE_BYTES_MAX, ZkRejectionReason, ZkResult, ZkWriteOp, ZooKeeperClient,
    request_all,
};

use super::ZkModeBrokerComponents;
use super::live_image::LiveMetadataImage;
use super::metadata_store::with_retries;
use super::migration::write_fence::write_metadata;
pub(super) use follow::follow_acls;

/// The number of patterns that are changed or compared in one step. Notifications are followed in between.
const PATTERNS_TOGETHER_MAX: usize = 250;
/// The number of a request's ACLs that are changed in one step, unless they have the same pattern.
const ACLS_TOGETHER_MAX: usize = 10_000;
/// More ACLs than this fit into no znode: each has more than 50 bytes.
const ACLS_OF_PATTERN_MAX: usize = WRITE_BYTES_MAX / 50;
const TOO_LARGE: &str = "ZooKeeper cannot store the ACLs of this resource: they exceed 1 MB.";

/// The patterns whose ACLs were not changed, each with the reason.
pub type RejectedPatterns = BTreeMap<ResourcePattern, ApiError>;

/// A request to the metadata shard to bring the ACLs of all shards up to date, before filters are applied to them.
/// These patterns are read even without a notification.
pub struct RefreshAclsShardRequest(pub BTreeSet<ResourcePattern>);

/// A request to the metadata shard to write a change. The response is sent once all shards use it. After an error a
/// part may be written.
pub struct ChangeAclsShardRequest(pub AclCreateOrDeleteBatch);

impl ShardRequest for RefreshAclsShardRequest {
    type Response = Result<(), ApiError>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let result = ZkAclStore::of(&shard).refresh(self.0).await;
            publish(&shard).await;
            done.put(result);
        });
    }
}

impl ShardRequest for ChangeAclsShardRequest {
    type Response = Result<RejectedPatterns, ApiError>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let result = ZkAclStore::of(&shard).change(&self.0).await;
            publish(&shard).await;
            done.put(result);
        });
    }
}

/// Reads and writes the znodes of ACLs, and keeps the live image equal to them.
pub(super) struct ZkAclStore {
    zookeeper: Arc<dyn ZooKeeperClient>,
    live: Arc<LiveMetadataImage>,
    requests_max: usize,
    lock: TaskLock,
    /// The notifications up to which the image is up to date.
    seen: RefCell<BTreeMap<PatternType, NotificationCursor>>,
}

/// What ZooKeeper has for a pattern.
struct VersionedResourceAcls {
    pattern: ResourcePattern,
    entries: ResourceAcls,
    /// `None` if there is no znode.
    version: Option<i32>,
    /// Whether the znode cannot be understood, so that `entries` deny everything.
    is_damaged: bool,
}

impl ZkAclStore {
    pub fn new(
        zookeeper: Arc<dyn ZooKeeperClient>,
        live: Arc<LiveMetadataImage>,
        requests_max: usize,
    ) -> ZkAclStore {
        ZkAclStore {
            zookeeper,
            live,
            requests_max,
            lock: TaskLock::default(),
            seen: RefCell::default(),
        }
    }

    fn of(shard: &Shard) -> &ZkAclStore {
        &shard.metadata_service::<Rc<ZkModeBrokerComponents>>().acls
    }

    /// Creates the znodes that Kafka's authorizer expects, and reads all ACLs.
    pub async fn load(&self) -> ZkResult<()> {
        self.create_parents().await?;
        self.catch_up_with_all().await
    }

    async fn create_parents(&self) -> ZkResult<()> {
        for &pattern_type in PatternType::VALUES {
            for &resource_type in ResourceType::VALUES {
                let pattern = ResourcePattern {
                    resource_type,
                    name: WILDCARD.to_owned(),
                    pattern_type,
                };
                self.zookeeper
                    .create_parents(&ZnodePath::Acls(pattern))
                    .await?;
            }
            let notification =
                ZnodePath::Notification(AclChangeNotification::kind(pattern_type), 0);
            self.zookeeper.create_parents(&notification).await?;
        }
        Ok(())
    }

    async fn refresh(&self, mut patterns: BTreeSet<ResourcePattern>) -> Result<(), ApiError> {
        patterns.retain(|pattern| is_acl_znode_name(&pattern.name));
        let refresh = async || -> Result<(), ApiError> {
            self.catch_up_with_all().await?;
            let _lock = self.lock.lock().await;
            let stored = self.read(patterns.iter().cloned()).await?;
            self.apply(&stored).await;
            Ok(())
        };
        with_retries(&*self.zookeeper, refresh).await
    }

    async fn change(&self, change: &AclCreateOrDeleteBatch) -> Result<RejectedPatterns, ApiError> {
        let bindings: Vec<&AclBinding> = change.bindings.iter().map(|it| &**it).collect();
        let by_pattern: Vec<_> = bindings.chunk_by(|a, b| a.pattern == b.pattern).collect();
        let mut rejected = RejectedPatterns::new();
        let mut remaining = &by_pattern[..];
        while !remaining.is_empty() {
            let (patterns, later) = remaining.split_at(patterns_of_step(remaining));
            remaining = later;
            let write = async || self.write_until_first(change.action, patterns).await;
            rejected.extend(with_retries(&*self.zookeeper, write).await?);
        }
        Ok(rejected)
    }

    /// Repeats a write as long as other brokers change the same znodes first.
    async fn write_until_first(
        &self,
        action: AclCreateOrDelete,
        patterns: &[&[&AclBinding]],
    ) -> Result<RejectedPatterns, ApiError> {
        for _ in 0..DECISIONS_MAX {
            match self.write(action, patterns).await {
                Err(error) if error.rejected() == Some(&ZkRejectionReason::Missing) => {
                    self.create_parents().await?;
                }
                Err(error) if error.is_conflict() => {}
                result => return Ok(result?),
            }
        }
        tracing::error!(
            attempts = DECISIONS_MAX,
            "gave up a change of ACLs because of concurrent changes; the client may try again"
        );
        Err(ApiError::standard(ErrorCode::UnknownServerError))
    }

    /// Changes the znodes as they are now. Repeating it after a lost response changes nothing more.
    async fn write(
        &self,
        action: AclCreateOrDelete,
        patterns: &[&[&AclBinding]],
    ) -> ZkResult<RejectedPatterns> {
        let _lock = self.lock.lock().await;
        let changed = patterns.iter().map(|bindings| bindings[0].pattern.clone());
        let mut stored = self.read(changed).await?;
        let mut rejected = RejectedPatterns::new();
        let (mut write, mut write_bytes) = (Vec::new(), 0);
        for (stored, bindings) in stored.iter_mut().zip(patterns) {
            let steps = stored.change(action, bindings).unwrap_or_else(|rejection| {
                rejected.insert(stored.pattern.clone(), rejection);
                Vec::new()
            });
            let bytes = bytes_of(&steps);
            if write_bytes + bytes > WRITE_BYTES_MAX {
                write_metadata(&*self.zookeeper, std::mem::take(&mut write)).await?;
                write_bytes = 0;
            }
            write.extend(steps);
            write_bytes += bytes;
        }
        if !write.is_empty() {
            write_metadata(&*self.zookeeper, write).await?;
        }
        self.apply(&stored).await;
        Ok(rejected)
    }

    /// Returns what each of the patterns has, in their order.
    async fn read(
        &self,
        patterns: impl Iterator<Item = ResourcePattern>,
    ) -> ZkResult<Vec<VersionedResourceAcls>> {
        let znodes = patterns.map(ZnodePath::Acls).collect();
        let mut stored = Vec::new();
        let take = |znode, found| {
            if let ZnodePath::Acls(pattern) = znode {
                stored.push(VersionedResourceAcls::new(pattern, found));
            }
        };
        let read = |znode: &ZnodePath| self.zookeeper.read(znode);
        request_all(self.requests_max, znodes, read, take).await?;
        Ok(stored)
    }

    /// Gives the image these entries, all at once.
    async fn apply(&self, stored: &[VersionedResourceAcls]) {
        let acls = self.live.newest().acls().clone();
        let mut records = Vec::new();
        for step in stored.chunks(PATTERNS_TOGETHER_MAX) {
            for it in step {
                records.extend(acls.replacement_records(
                    &it.pattern,
                    &it.entries.0,
                    &mut random_u64,
                ));
            }
            ring::yield_now().await;
        }
        let changed = self.live.change(|_| records);
        changed.expect("the records of ACLs apply to every image");
    }
}

impl VersionedResourceAcls {
    fn new(pattern: ResourcePattern, found: Option<VersionedZnode>) -> VersionedResourceAcls {
        static LINES: LineLimit = LineLimit::new(100, 1);
        let parsed = ResourceAcls::parse(found.as_ref().map_or(&[], |found| &found.data));
        if let Err(problem) = &parsed
            && let Some(more) = LINES.due(&pattern)
        {
            tracing::error!(
                znode = %Quoted(&ZnodePath::Acls(pattern.clone()).to_string()),
                problem = %Quoted(&problem.0),
                "ACLs in ZooKeeper cannot be read, so only super users may use their resources: remove all ACLs of \
                 this pattern, and add them again{more}"
            );
        }
        VersionedResourceAcls {
            pattern,
            version: found.map(|found| found.version),
            is_damaged: parsed.is_err(),
            entries: parsed.unwrap_or_else(|_| ResourceAcls::denying_all()),
        }
    }

    /// Changes the entries, and returns the steps that write them. After an error they are unchanged.
    fn change(
        &mut self,
        action: AclCreateOrDelete,
        bindings: &[&AclBinding],
    ) -> Result<Vec<ZkWriteOp>, ApiError> {
        let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidRequest, text));
        let mut entries = self.entries.clone();
        match action {
            AclCreateOrDelete::Create if self.is_damaged => {
                return invalid(
                    "The ACLs of this resource in ZooKeeper cannot be read. Remove all of them first.",
                );
            }
            // Before they are copied and encoded, which would hold the shard.
            AclCreateOrDelete::Create if exceed_a_znode(bindings) => return invalid(TOO_LARGE),
            AclCreateOrDelete::Create => {
                entries.0.extend(bindings.iter().map(|it| it.entry.clone()))
            }
            AclCreateOrDelete::Delete => {
                for binding in bindings {
                    entries.0.remove(&binding.entry);
                }
            }
        }
        if entries == self.entries {
            return Ok(Vec::new());
        }
        let znode = ZnodePath::Acls(self.pattern.clone());
        let mut steps = match self.version {
            Some(version) if entries.0.is_empty() => vec![
                ZkWriteOp::Check(znode.clone(), version),
                ZkWriteOp::Delete(znode),
            ],
            version => vec![ZkWriteOp::put(znode, entries.to_bytes(), version)],
        };
        let kind = AclChangeNotification::kind(self.pattern.pattern_type);
        let notification = AclChangeNotification(self.pattern.clone());
        steps.push(ZkWriteOp::Notify(kind, notification.to_bytes()));
        if bytes_of(&steps) > WRITE_BYTES_MAX {
            return invalid(TOO_LARGE);
        }
        self.entries = entries;
        Ok(steps)
    }
}

/// How many of the first patterns are changed together: at least one.
fn patterns_of_step(patterns: &[&[&AclBinding]]) -> usize {
    let mut acls = 0;
    let first = patterns.iter().take(PATTERNS_TOGETHER_MAX);
    let fitting = first.take_while(|bindings| {
        acls += bindings.len();
        acls <= ACLS_TOGETHER_MAX
    });
    fitting.count().max(1)
}

/// Whether these different ACLs of one pattern are certain to be too large.
fn exceed_a_znode(bindings: &[&AclBinding]) -> bool {
    let bytes = |it: &&AclBinding| it.entry.principal.len() + it.entry.host.len();
    bindings.len() > ACLS_OF_PATTERN_MAX
        || bindings.iter().map(bytes).sum::<usize>() > WRITE_BYTES_MAX
}

fn bytes_of(steps: &[ZkWriteOp]) -> usize {
    steps.iter().map(ZkWriteOp::bytes).sum()
}
