//! Gives the data path the table of APIs, the coordinators and the quorum.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use broker::handlers::{ApiRow, ErrorResponseFn, Handlers, RunningRequestHandler};
use broker::request::ApiRequest;
use broker::shard::Shard;
use broker::transaction::{ProduceTransaction, Verification};
use cluster::kraft::voter::KraftVoterHandle;
use coordinator::transaction::TxnTopicPartition;
use node::SharedNodeState;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::share_sessions::ConnectionId;
use protocol::api::ApiKey;
use protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use security::principal::KafkaPrincipal;

use crate::coordination::transactions;
use crate::handle::cluster::api_versions;
use crate::handle::{controller, enabled_apis, forward};

pub struct ServerHandlers;

impl Handlers for ServerHandlers {
    fn enabled_api(
        &self,
        node: &SharedNodeState,
        key: ApiKey,
        version: i16,
    ) -> Result<ApiRow, String> {
        enabled_apis::select(node, key, version)
    }

    fn api_versions(
        &self,
        shard: &Shard,
        request: &ApiVersionsRequest<'_>,
        version: i16,
    ) -> ApiVersionsResponse<'static> {
        api_versions::response(shard, request, version)
    }

    fn forward(
        &self,
        shard: Rc<Shard>,
        status: Arc<KraftBrokerStatus>,
        request: ApiRequest,
        error_response: ErrorResponseFn,
    ) -> RunningRequestHandler {
        Box::pin(async move { forward::whole(&shard, &status, &request, error_response).await })
    }

    fn is_stale(&self, shard: &Shard) -> bool {
        KraftVoterHandle::is_stale(shard)
    }

    fn check_acls_are_loaded(
        &self,
        shard: &Shard,
        key: ApiKey,
        principal: &KafkaPrincipal,
    ) -> Result<(), &'static str> {
        controller::check_acls_are_loaded(shard, key, principal)
    }

    fn close_share_sessions(&self, shard: &Rc<Shard>, connection: ConnectionId) {
        crate::share::close_sessions(shard, |_, of_session| of_session == Some(connection));
    }

    fn verify_transaction<'a>(
        &self,
        shard: &'a Rc<Shard>,
        transaction: &'a ProduceTransaction,
        partitions: BTreeSet<TxnTopicPartition>,
    ) -> Pin<Box<dyn Future<Output = Verification> + 'a>> {
        Box::pin(transactions::verify(shard, transaction, partitions))
    }
}
