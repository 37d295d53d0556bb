//! The requests and responses of the group coordinator.

use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::describe_groups::DescribedGroup;
use protocol::messages::heartbeat::HeartbeatRequest;
use protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use protocol::messages::list_groups::ListedGroup;
use protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use protocol::messages::offset_fetch::{OffsetFetchRequestTopics, OffsetFetchResponseGroup};
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use protocol::messages::txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use crate::page::GroupOrTxnListingPage;

/// A request for one group, or for all groups of this partition. The caller has checked
/// [`GroupCoordinatorRequest::rejection`].
#[derive(Clone, PartialEq, Debug)]
pub enum GroupCoordinatorRequest {
    /// JoinGroup.
    Join(Box<JoinGroupRequestWithClient>),
    /// SyncGroup.
    Sync(Box<SyncGroupRequest<'static>>),
    /// Heartbeat.
    Heartbeat(Box<HeartbeatRequest<'static>>),
    /// LeaveGroup. In versions before 3, the member is also in `members`.
    Leave(Box<LeaveGroupRequest<'static>>),
    /// OffsetCommit for existing partitions.
    Commit(Box<OffsetCommitWithSizeLimit>),
    /// TxnOffsetCommit for existing partitions.
    TxnCommit(Box<TxnOffsetCommitWithSizeLimit>),
    /// OffsetFetch.
    Fetch(SingleGroupOffsetFetchRequest),
    /// ListGroups: one page, ordered by id, starting after this one.
    List(ListGroupsFilter, Option<String>),
    /// DescribeGroups for one group.
    Describe(String),
    /// DeleteGroups for one group.
    Delete(String),
    /// OffsetDelete.
    DeleteOffsets(Box<OffsetDeleteRequest<'static>>),
    /// Topics were deleted: removes their committed offsets.
    TopicsDeleted(Vec<String>),
}

impl GroupCoordinatorRequest {
    /// The error for requests that are invalid in any state, also while the partition is being
    /// loaded: an empty group id is allowed only for offsets, as old clients use it.
    #[must_use]
    pub fn rejection(&self) -> Option<ErrorCode> {
        let group = match self {
            GroupCoordinatorRequest::Join(join) => &join.request.group_id,
            GroupCoordinatorRequest::Sync(body) => &body.group_id,
            GroupCoordinatorRequest::Heartbeat(body) => &body.group_id,
            GroupCoordinatorRequest::Leave(body) => &body.group_id,
            GroupCoordinatorRequest::TxnCommit(body) => &body.request.group_id,
            GroupCoordinatorRequest::DeleteOffsets(body) => &body.group_id,
            GroupCoordinatorRequest::Commit(_)
            | GroupCoordinatorRequest::Fetch(_)
            | GroupCoordinatorRequest::List(..)
            | GroupCoordinatorRequest::Describe(_)
            | GroupCoordinatorRequest::Delete(_)
            | GroupCoordinatorRequest::TopicsDeleted(_) => return None,
        };
        group.is_empty().then_some(ErrorCode::InvalidGroupId)
    }
}

/// The response to the request of the same name.
#[derive(Clone, PartialEq, Debug)]
pub enum GroupCoordinatorResponse {
    /// The generation, or an error. Before version 7, a missing protocol name is sent as an empty
    /// one.
    Join(JoinGroupResponse<'static>),
    /// The assignment, or an error.
    Sync(SyncGroupResponse<'static>),
    /// NONE, or an error.
    Heartbeat(ErrorCode),
    /// An error code for each member.
    Leave(LeaveGroupResponse<'static>),
    /// An error code for each partition.
    Commit(OffsetCommitResponse<'static>),
    /// An error code for each partition.
    TxnCommit(TxnOffsetCommitResponse<'static>),
    /// The committed offsets.
    Fetch(OffsetFetchResponseGroup<'static>),
    /// One page of groups.
    List(GroupOrTxnListingPage<ListedGroup<'static>>),
    /// The group; in state `Dead` if it does not exist.
    Describe(DescribedGroup<'static>),
    /// NONE, or an error.
    Delete(ErrorCode),
    /// An error code for the group, or for each partition.
    DeleteOffsets(OffsetDeleteResponse<'static>),
    /// The removal has started.
    TopicsDeleted,
}

/// A JoinGroup request and its sender. In version 0, the rebalance timeout equals the session
/// timeout.
#[derive(Clone, PartialEq, Debug)]
pub struct JoinGroupRequestWithClient {
    /// As the client sent it.
    pub request: JoinGroupRequest<'static>,
    /// The client's `client.id`.
    pub client_id: String,
    /// The client's address, in Java's format.
    pub client_host: String,
    /// The random part of a new member id.
    pub random_id: Uuid,
    /// A client without a member id must rejoin with the id it gets (from version 4, KIP-394; not
    /// for static members).
    pub requires_known_id: bool,
    /// The client supports leaders that skip the assignment (from version 9, KIP-814).
    pub may_skip_assignment: bool,
}

/// An OffsetCommit request with the maximum size of its batch; the log would reject a larger one.
/// No limit if the log compresses batches.
#[derive(Clone, PartialEq, Debug)]
pub struct OffsetCommitWithSizeLimit {
    /// As the client sent it.
    pub request: OffsetCommitRequest<'static>,
    /// Maximum size of the batch, in bytes.
    pub batch_bytes_max: Option<usize>,
}

/// A TxnOffsetCommit, with the same limit as [`OffsetCommitWithSizeLimit`].
#[derive(Clone, PartialEq, Debug)]
pub struct TxnOffsetCommitWithSizeLimit {
    /// As the client sent it.
    pub request: TxnOffsetCommitRequest<'static>,
    /// Maximum size of the batch, in bytes.
    pub batch_bytes_max: Option<usize>,
}

/// One group's part of an OffsetFetch request.
#[derive(Clone, PartialEq, Debug)]
pub struct SingleGroupOffsetFetchRequest {
    /// Id of the group.
    pub group: String,
    /// The requested partitions; `None` for all with an offset.
    pub topics: Option<Vec<OffsetFetchRequestTopics<'static>>>,
    /// Return an error for offsets that an open transaction may replace (KIP-447).
    pub require_stable: bool,
}

/// Filters for ListGroups; an empty list matches all groups.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ListGroupsFilter {
    /// Names of states, case-insensitive (KIP-518).
    pub states: Arc<[String]>,
    /// Names of types, case-insensitive (KIP-848).
    pub types: Arc<[String]>,
}
