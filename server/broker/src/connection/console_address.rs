//! Gives a connection of a node's console the address of its browser, for which ACLs then decide.
//!
//! The console presents a ticket, and this broker redeems it at the ticket's node, over the listener between brokers.
//! Invariant: the address of a connection changes only if a broker of the cluster has confirmed it.

use std::rc::Rc;
use std::time::Duration;

use logging::rate_limit::LineLimit;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use status::console_tickets::{PRESENT, REDEEM, node_and_address};

use crate::connection::ClientConnection;
use crate::peers::Peers;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

const FRAME_BYTES_MAX: usize = 512;
/// Less than the console waits for a response.
const REDEEM_TIMEOUT: Duration = Duration::from_secs(3);
const NOT_ISSUED: &str = "no node has issued the ticket";

/// Whether the request presents or redeems a ticket.
#[inline]
pub fn has_ticket(shard: &Shard, request: &ApiRequest) -> bool {
    request.api == ApiKey::ApiVersions
        && request.frame.len() <= FRAME_BYTES_MAX
        && request.api.spec().has_version(request.version())
        && !shard.node.is_kraft_controller()
        && (request.body(ApiVersionsRequest::decode))
            .is_ok_and(|it| [PRESENT, REDEEM].contains(&&*it.client_software_name))
}

pub async fn handle(
    shard: Rc<Shard>,
    connection: Rc<ClientConnection>,
    request: ApiRequest,
) -> RequestOutcome {
    static LINES: LineLimit = LineLimit::few();
    let body = request.body(ApiVersionsRequest::decode)?;
    let ticket = &*body.client_software_version;
    let is_presented = body.client_software_name == PRESENT;
    let tickets = &shard.node.console_tickets;
    let confirmed = match node_and_address(ticket) {
        Some((node, address)) if is_presented && node != shard.node.broker_id => {
            redeem_at(&shard, node, ticket).await.map(|()| address)
        }
        Some((_, address)) if tickets.redeem(ticket, &request.principal) => Ok(address),
        _ => Err(NOT_ISSUED.to_owned()),
    };
    let (mut response, peer) = (ApiVersionsResponse::default(), connection.peer);
    match confirmed {
        Ok(address) if is_presented => connection.client.set((address, peer.port()).into()),
        Ok(_) => {}
        Err(cause) => {
            response.error_code = ErrorCode::InvalidRequest.code();
            if let Some(more) = LINES.due(peer.ip()) {
                tracing::warn!(%peer, cause, "could not confirm the address of a console's user{more}");
            }
        }
    }
    request.respond(&response, ApiVersionsResponse::encode)
}

async fn redeem_at(shard: &Rc<Shard>, node: BrokerId, ticket: &str) -> Result<(), String> {
    let request = ApiVersionsRequest {
        client_software_name: REDEEM.into(),
        client_software_version: ticket.to_owned().into(),
        ..Default::default()
    };
    let encode = move |encoder: &mut _, version| request.encode(encoder, version);
    let sent = Peers::Common.send_request(shard, node, (ApiKey::ApiVersions, 3..=3), encode);
    let received = ring::timer::timeout(REDEEM_TIMEOUT, sent).await;
    let received = received.map_err(|_| format!("broker {node} does not respond"))?;
    let received = received.map_err(|error| format!("broker {node}: {error}"))?;
    match received.decode(ApiVersionsResponse::decode) {
        Ok(response) if response.error_code == ErrorCode::None.code() => Ok(()),
        _ => Err(NOT_ISSUED.to_owned()),
    }
}
