//! Tells `node::audit` what the clients of connections do, and leaves out the traffic between nodes.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use node::audit::minute::{self, Direction, Transfer};
use node::audit::{self, Activity, Client, Event, Outcome, Resource};
use protocol::api::ApiKey;
use protocol::ids::Uuid;
use protocol::topic_name::REMOTE_LOG_METADATA;
use ring::net::Piece;
use security::principal::KafkaPrincipal;

use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer, client_id_in};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

/// How the changes of an API are recorded: a column of the table of APIs.
pub trait AuditRule: Sync {
    /// The message of its lines, such as `delete a topic`.
    fn action(&self) -> &'static str;

    /// Called before the handler. `None` if this request gets no line.
    fn begin(
        &'static self,
        shard: &Shard,
        request: &ApiRequest,
        forwarded_by: Option<IpAddr>,
    ) -> Option<Recorder>;
}

/// Gets the frame of the response with its size prefix, or `None` if the request has closed its connection.
pub type Recorder = Box<dyn FnOnce(Option<&[u8]>) + Send>;

/// A successful login. It is written with the client id of the next frame, or without one when it is dropped.
pub(crate) struct Login {
    event: Option<Event>,
    principal: KafkaPrincipal,
    address: SocketAddr,
    listener: usize,
}

/// Runs a handler, and records its outcome on a computing thread before the client gets it.
pub async fn recorded(
    handler: impl Future<Output = RequestOutcome>,
    recorder: Option<Recorder>,
) -> RequestOutcome {
    let outcome = handler.await;
    if let Some(recorder) = recorder {
        let frame = match outcome.as_ref().map(|it| &it.pieces[..]) {
            Ok([Piece::Bytes(frame)]) => Some(frame.clone()),
            _ => None,
        };
        ring::compute(move || recorder(frame.as_deref())).await;
    }
    outcome
}

/// The author of a request.
pub fn client_of(request: &ApiRequest) -> Client {
    let id = Some(request.client_id());
    Client {
        correlation_id: Some(request.correlation_id),
        ..Client::new(request.principal.as_str(), request.peer, id.as_deref())
    }
}

/// Returns the function that records the topics which a request of another API than CreateTopics has created.
pub fn creator(request: &ApiRequest) -> impl Fn(&mut dyn Iterator<Item = &str>) + use<> {
    let (client, operation) = (Arc::new(client_of(request)), request.api.spec().name);
    move |topics| {
        let created = topics.map(|name| Event {
            client: Some(client.clone()),
            operation,
            resource: Some(Resource::new("Topic", name)),
            ..Event::new(Activity::Create, "create a topic").with_details("automatically")
        });
        audit::record_changes(created.collect());
    }
}

/// Counts batches that a consumer gets, or that were accepted from a producer.
#[inline]
pub fn count(shard: &Shard, request: &ApiRequest, topic: &str, direction: Direction, bytes: u64) {
    if shard.config.audit.is_none() || bytes == 0 {
        return;
    }
    if topic != REMOTE_LOG_METADATA || !is_from_node(shard, request) {
        minute::count(&Transfer {
            direction,
            user: request.principal.as_str(),
            address: request.peer,
            client_id: client_id_in(&request.frame).unwrap_or_default(),
            topic,
            bytes,
        });
    }
}

/// The same for a topic of which the request may have only the id.
#[inline]
pub fn count_by_id(
    shard: &Shard,
    request: &ApiRequest,
    (name, id): (&str, Uuid),
    direction: Direction,
    bytes: u64,
) {
    if shard.config.audit.is_none() || id.is_zero() {
        return count(shard, request, name, direction, bytes);
    }
    match shard.route_by_id(id) {
        Some(route) => count(shard, request, &route.name, direction, bytes),
        // It was deleted meanwhile.
        None => count(shard, request, &id.to_string(), direction, bytes),
    }
}

/// Whether a broker or a controller of this cluster has sent the request.
pub fn is_from_node(shard: &Shard, request: &ApiRequest) -> bool {
    let client = (&request.principal, request.peer);
    is_node(shard, client, request.listener, &request.frame)
}

/// Any client can choose its id, so it must also have the listener and the right of nodes.
fn is_node(
    shard: &Shard,
    (principal, address): (&KafkaPrincipal, SocketAddr),
    listener: usize,
    frame: &[u8],
) -> bool {
    let between_nodes = [
        &shard.config.replication.inter_broker_listener,
        &shard.config.controller.listener,
    ];
    let is_listener_of_nodes = || {
        let name = shard.node.listener_names.name(listener);
        between_nodes
            .iter()
            .any(|it| it.eq_ignore_ascii_case(&name))
    };
    shard.node.metadata_mode.has_other_brokers()
        && client_id_in(frame).is_some_and(is_id_of_node)
        && (shard.node.is_kraft_controller() || is_listener_of_nodes())
        && RequestAuthorizer::of_client(shard, principal, address.ip(), ApiKey::SaslAuthenticate)
            .allows_silently(AclOperation::ClusterAction, AclResource::Cluster)
}

/// Nodes of chiplog and of Kafka have client ids such as `1`, `broker-1-fetcher-0` and `raft-client-1`.
fn is_id_of_node(id: &[u8]) -> bool {
    let named = (id.strip_prefix(b"broker-")).or_else(|| id.strip_prefix(b"raft-client-"));
    let number = named.and_then(|it| it.split(|byte| *byte == b'-').next());
    let number = number.unwrap_or(id);
    !number.is_empty() && number.iter().all(u8::is_ascii_digit)
}

/// `user` is the name that the client gave.
pub(crate) fn login_failed(
    address: SocketAddr,
    mechanism: &'static str,
    user: Option<&str>,
    cause: &str,
) {
    if audit::is_on() {
        minute::record_refusal((address.ip(), mechanism, user, cause), || Event {
            client: Some(Client::new(user.unwrap_or_default(), address, None).into()),
            operation: mechanism,
            outcome: Outcome::Failure("AUTHENTICATION_FAILED"),
            ..Event::new(Activity::Login, "log in").with_details(cause)
        });
    }
}

impl Login {
    /// `None` without an audit log.
    pub fn new(
        principal: &KafkaPrincipal,
        mechanism: &'static str,
        address: SocketAddr,
        listener: usize,
    ) -> Option<Box<Login>> {
        audit::is_on().then(|| {
            let details = match principal.is_token_authenticated() {
                true => "with a delegation token",
                false => "",
            };
            Box::new(Login {
                event: Some(Event {
                    operation: mechanism,
                    ..Event::new(Activity::Login, "log in").with_details(details)
                }),
                principal: principal.clone(),
                address,
                listener,
            })
        })
    }

    /// Takes the first request after the login.
    pub fn on_request(&mut self, shard: &Shard, frame: &[u8]) {
        match is_node(shard, (&self.principal, self.address), self.listener, frame) {
            true => self.event = None,
            false => self.write(client_id_in(frame).map(String::from_utf8_lossy).as_deref()),
        }
    }

    fn write(&mut self, client_id: Option<&str>) {
        if let Some(mut event) = self.event.take() {
            let client = Client::new(self.principal.as_str(), self.address, client_id);
            event.client = Some(client.into());
            audit::record_access(vec![event]);
        }
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        self.write(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_ids_of_nodes_are_recognized() {
        for id in ["1", "broker-12-fetcher-0", "raft-client-3"] {
            assert!(is_id_of_node(id.as_bytes()), "{id}");
        }
        for id in ["", "1-app", "broker-", "broker-tool", "adminclient-1"] {
            assert!(!is_id_of_node(id.as_bytes()), "{id}");
        }
    }
}
