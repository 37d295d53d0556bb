//! What the data path needs from the parts of the server above it: the handler of each API, and the few
//! decisions of coordinators and of the quorum that a connection or Produce waits for.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use coordinator::transaction::TxnTopicPartition;
use node::SharedNodeState;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::share_sessions::ConnectionId;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::wire::WireDecoder;
use security::principal::KafkaPrincipal;

use crate::audit::{self, AuditRule};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;
use crate::shard::services::PerShardService;
use crate::transaction::{ProduceTransaction, Verification};

/// The server implements it, and gives it to each shard as a service.
pub trait Handlers {
    /// The row with which this node serves a request, or the reason for closing the connection.
    fn enabled_api(
        &self,
        node: &SharedNodeState,
        key: ApiKey,
        version: i16,
    ) -> Result<ApiRow, String>;

    /// The response to ApiVersions, which clients also get before they have authenticated.
    fn api_versions(
        &self,
        shard: &Shard,
        request: &ApiVersionsRequest<'_>,
        version: i16,
    ) -> ApiVersionsResponse<'static>;

    /// Has the KRaft controller serve a request. `error_response` responds if the controller does not.
    fn forward(
        &self,
        shard: Rc<Shard>,
        status: Arc<KraftBrokerStatus>,
        request: ApiRequest,
        error_response: ErrorResponseFn,
    ) -> RunningRequestHandler;

    /// Whether this is a KRaft controller that has not caught up since its start, so that its users may be old.
    fn is_stale(&self, shard: &Shard) -> bool;

    /// Checks that a KRaft controller knows enough ACLs to decide about a request. An error closes the connection.
    fn check_acls_are_loaded(
        &self,
        shard: &Shard,
        key: ApiKey,
        principal: &KafkaPrincipal,
    ) -> Result<(), &'static str>;

    /// Closes the share sessions of a connection that has ended.
    fn close_share_sessions(&self, shard: &Rc<Shard>, connection: ConnectionId);

    /// Asks the transaction coordinator whether the partitions are part of a transaction (KIP-890).
    fn verify_transaction<'a>(
        &self,
        shard: &'a Rc<Shard>,
        transaction: &'a ProduceTransaction,
        partitions: BTreeSet<TxnTopicPartition>,
    ) -> Pin<Box<dyn Future<Output = Verification> + 'a>>;
}

impl PerShardService for &'static dyn Handlers {}

/// The handlers of a shard.
pub fn of(shard: &Shard) -> &'static dyn Handlers {
    *shard.service::<&'static dyn Handlers>()
}

/// The function that serves the requests of one API.
pub type RequestHandler = fn(Rc<Shard>, ApiRequest) -> RunningRequestHandler;
pub type RunningRequestHandler = Pin<Box<dyn Future<Output = RequestOutcome>>>;

/// The properties of an API that clients may call.
#[derive(Clone, Copy)]
pub struct ApiRow {
    pub handler: RequestHandler,
    /// What serves its usual requests without a task, in place of the handler.
    pub pass: Option<Pass>,
    /// The earlier requests of the connection that it waits for.
    pub order: RequestOrdering,
    /// How its memory is estimated.
    pub weight: Weight,
    pub forwarding: Forwarding,
    /// How its changes are recorded.
    pub audit: Option<&'static dyn AuditRule>,
}

/// The parts of the data path that serve requests in one pass over lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    Produce,
    Fetch,
}

/// The basis for estimating the memory of a request.
#[derive(Clone, Copy)]
pub enum Weight {
    /// The number of its elements: its arrays stay in the frame and are read from there.
    Elements(fn(&mut WireDecoder<'_>, i16)),
    /// The size of its frame, since it is decoded completely.
    Bytes,
}

/// The order of a request relative to others of its connection. Kafka serves them one after
/// another. Here they overlap where the client cannot notice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestOrdering {
    /// It may overlap with all other requests.
    Free,
    /// It appends to logs, and may overlap with other appends.
    Appends,
    /// The same, but the next request waits until this one allows it. The transaction of a produce
    /// request may have to be verified first. If the producer's next request overtook it, its
    /// sequence numbers would be out of order, which the producer treats as a loss of records.
    AppendsAndHoldsNext,
    /// It changes what requests with [`RequestOrdering::Reads`] return.
    Changes,
    /// It waits until all earlier requests with changes are complete: a consumer that commits
    /// offsets and then fetches them gets its own commit.
    Reads,
    /// It also waits for earlier appends, since it reads logs.
    ReadsLogs,
    /// It waits like [`RequestOrdering::ReadsLogs`], and changes what such requests return.
    ChangesLogs,
}

impl ApiRow {
    /// Starts serving a request, here or at the KRaft controller.
    pub fn start(&self, shard: Rc<Shard>, request: ApiRequest) -> RunningRequestHandler {
        match self.audit.and_then(|it| it.begin(&shard, &request, None)) {
            None => self.serve(shard, request),
            recorder => Box::pin(audit::recorded(self.serve(shard, request), recorder)),
        }
    }

    fn serve(&self, shard: Rc<Shard>, request: ApiRequest) -> RunningRequestHandler {
        if let Forwarding::Whole(error_response) = self.forwarding
            && let Some(status) = shard.node.kraft_control().cloned()
        {
            return of(&shard).forward(shard, status, request, error_response);
        }
        (self.handler)(shard, request)
    }

    pub fn audited(mut self, rule: &'static dyn AuditRule) -> Self {
        self.audit = Some(rule);
        self
    }

    pub fn forwarded(mut self, error_response: ErrorResponseFn) -> Self {
        self.forwarding = Forwarding::Whole(error_response);
        self
    }

    pub fn forwarded_by_handler(mut self) -> Self {
        self.forwarding = Forwarding::ByHandler;
        self
    }
}

/// Responds to a whole request with one error.
pub type ErrorResponseFn = fn(&ApiRequest, ErrorCode) -> RequestOutcome;

/// What happens to the requests of an API under a KRaft controller.
#[derive(Clone, Copy)]
pub enum Forwarding {
    Never,
    /// They are forwarded in place of the handler and of its check of access.
    Whole(ErrorResponseFn),
    /// The handler forwards what is left after its own part.
    ByHandler,
}
