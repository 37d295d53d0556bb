//! The lines of the logger `kafka.authorizer.logger`. Monitoring systems parse them, so each of Kafka's
//! authorizers keeps its own wording.
//!
//! A denial is logged at INFO, a granted request at DEBUG, and a check that only filters at TRACE.

use std::fmt;

use controller::acls::{
    AclDecision, AclOperation, KraftOrZkAuthorizerKind, ResourceType, host_text,
};
use logging::levels::AUTHORIZER;
use logging::rate_limit::LineLimit;
use node::audit::{self, Activity, Client, Event, Outcome, Resource};
use node::metrics::scalars::ShardCounterKind;
use tracing::Level;

use super::AuthorizationContext;

/// Ids of groups and transactions may have 32 KiB.
const NAME_BYTES_MAX: usize = 1000;

/// Any client can cause denials. One principal cannot use up the lines of all.
static DENIALS: LineLimit = LineLimit::new(1000, 200);

/// The results of a check that are logged above TRACE.
#[derive(Clone, Copy)]
pub(super) enum Audited {
    Both,
    Allowed,
    Neither,
}

/// A check and its result.
pub(super) struct AuditedCheck<'a> {
    pub context: &'a AuthorizationContext,
    pub operation: AclOperation,
    pub resource_type: ResourceType,
    pub pattern_type: &'static str,
    pub name: &'a str,
    /// How often the request refers to the resource.
    pub references: usize,
    pub is_allowed: bool,
    /// `None` for a super user. Only the lines of `StandardAuthorizer` show it.
    pub decision: Option<AclDecision<'a>>,
}

/// Whether a check that is allowed may get a line.
pub(super) fn logs_allowed() -> bool {
    tracing::enabled!(target: AUTHORIZER, Level::DEBUG)
}

/// Logs a check, and counts it unless it only filters a list: such a denial is no event for an operator.
pub(super) fn log(line: &AuditedCheck<'_>, audited: Audited) {
    match (line.is_allowed, audited) {
        (false, Audited::Both) => {
            ShardCounterKind::AuthorizationsDenied.add(1);
            if audit::is_on() {
                record_denial(line);
            }
            if tracing::enabled!(target: AUTHORIZER, Level::INFO)
                && let Some(more) = DENIALS.due(line.context.principal.as_str())
            {
                tracing::info!(target: AUTHORIZER, "{line}{more}");
            }
        }
        (true, Audited::Both | Audited::Allowed) => {
            ShardCounterKind::AuthorizationsAllowed.add(1);
            tracing::debug!(target: AUTHORIZER, "{line}");
        }
        (false, Audited::Allowed) | (_, Audited::Neither) => {
            tracing::trace!(target: AUTHORIZER, "{line}");
        }
    }
}

/// The beginning of a client id. It is a copy, so that a request allocates nothing and may free its frame.
#[derive(Clone)]
pub(super) struct ClientId {
    bytes: [u8; ClientId::BYTES_MAX],
    length: u8,
}

impl ClientId {
    const BYTES_MAX: usize = 63;

    pub fn new(id: &[u8]) -> ClientId {
        let (mut bytes, length) = ([0; _], id.len().min(ClientId::BYTES_MAX));
        bytes[..length].copy_from_slice(&id[..length]);
        let length = length as u8;
        ClientId { bytes, length }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes[..self.length.into()]).into_owned()
    }
}

fn record_denial(action: &AuditedCheck<'_>) {
    let context = action.context;
    let (user, api) = (context.principal.as_str(), context.api.spec().name);
    let (operation, kind) = (action.operation, action.resource_type.name());
    let activity = match operation {
        AclOperation::Create
        | AclOperation::Write
        | AclOperation::IdempotentWrite
        | AclOperation::CreateTokens => Activity::Create,
        AclOperation::Read
        | AclOperation::Describe
        | AclOperation::DescribeConfigs
        | AclOperation::DescribeTokens => Activity::Read,
        AclOperation::Delete => Activity::Delete,
        AclOperation::All
        | AclOperation::Alter
        | AclOperation::AlterConfigs
        | AclOperation::ClusterAction => Activity::Update,
    };
    let key = (user, context.address, api, operation, kind, action.name);
    audit::minute::record_refusal(key, || {
        let (address, id) = ((context.address, 0).into(), context.client_id.text());
        Event {
            client: Some(Client::new(user, address, Some(&id)).into()),
            operation: api,
            resource: Some(Resource::new(kind, action.name)),
            outcome: Outcome::Failure("DENIED"),
            ..Event::new(activity, "denied by the ACLs").with_details(operation.name())
        }
    });
}

/// Logs the search for a topic that the client may write to, as `AclAuthorizer` does.
pub(super) fn log_any_topic(context: &AuthorizationContext, is_allowed: bool) {
    let action = AuditedCheck {
        context,
        operation: AclOperation::Write,
        resource_type: ResourceType::Topic,
        pattern_type: "UNKNOWN",
        name: "NONE",
        references: 0,
        is_allowed,
        decision: None,
    };
    log(&action, Audited::Both);
}

impl fmt::Display for AuditedCheck<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let context = self.context;
        let result = if self.is_allowed { "Allowed" } else { "Denied" };
        write!(f, "Principal = {} is {result} ", context.principal)?;
        match context.kind {
            KraftOrZkAuthorizerKind::Standard => {
                write!(f, "operation = {}", self.operation.constant_name())?
            }
            KraftOrZkAuthorizerKind::ZooKeeper => {
                write!(f, "Operation = {}", self.operation.name())?
            }
        }
        let (name, rest) = self
            .name
            .split_at(self.name.floor_char_boundary(NAME_BYTES_MAX));
        write!(
            f,
            " from host = {} on resource = {}:{}:{name}{} for request = {} with resourceRefCount = {}",
            host_text(context.address),
            self.resource_type.name(),
            self.pattern_type,
            if rest.is_empty() { "" } else { "..." },
            context.api.spec().name,
            self.references
        )?;
        match (context.kind, self.decision) {
            (KraftOrZkAuthorizerKind::ZooKeeper, _) => Ok(()),
            (KraftOrZkAuthorizerKind::Standard, None) => f.write_str(" based on rule SuperUser"),
            (KraftOrZkAuthorizerKind::Standard, Some(decision)) => {
                write!(
                    f,
                    " based on rule {}",
                    decision.rule(context.default_result)
                )
            }
        }
    }
}
