//! The routes of the API, and what each requires before its handler runs.

mod acls;
mod brokers;
mod changes;
mod configs;
mod group_changes;
mod group_progress;
mod groups;
mod health;
mod login;
mod monitoring_login;
mod partition_faults;
mod quorum;
mod reassignments;
mod records;
mod tiering;
mod topic_changes;
mod topics;
mod traffic;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use config::http::{WebConsoleRecordReadPolicy, WebConsoleSettings};
use controller::MetadataImage;
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use status::BrokerLifecycleState::{Recovery, Starting};
use status::WebConsoleKafkaListener;

use crate::cluster::WebConsoleClusterAccessContext;
use crate::error::{WebConsoleApiError, WebConsoleApiErrorKind, WebConsoleApiResult};
use crate::paging::{LIST_PARAMETERS, WebConsoleListPageQuery};
use crate::parameters::{WebConsoleApiParameters, parse_body};
use crate::request_origin::WebConsoleBrowserAddress;
use crate::sessions::{WebConsoleLoginSession, key_of, tokens_of};
use crate::{WebConsole, WebConsoleHttpRequest, WebConsoleHttpResponse, response};
use WebConsoleRouteAccessLevel::{Metadata, Records, Write};
use WebConsoleRouteHandler::{Json, RecordList};
pub use monitoring_login::check_monitoring_login;
use records::WebConsoleRecordListBody;

/// What the settings must allow for a route. The brokers check the ACLs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WebConsoleRouteAccessLevel {
    /// By GET.
    Metadata,
    /// By GET, or by POST with the parameters in the body, since a cursor can be long.
    Records,
    /// By POST.
    Write,
}

enum WebConsoleRouteHandler {
    Json(fn(&WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value>),
    RecordList(fn(&WebConsoleApiCall<'_>) -> WebConsoleApiResult<WebConsoleRecordListBody>),
}

/// The routes below `/api/`, except those of `login`.
const ROUTES: &[(&str, WebConsoleRouteAccessLevel, WebConsoleRouteHandler)] = &[
    ("health", Metadata, Json(health::describe)),
    ("cluster", Metadata, Json(brokers::cluster)),
    ("brokers", Metadata, Json(brokers::list)),
    ("broker", Metadata, Json(brokers::describe)),
    ("broker/configs", Metadata, Json(configs::of_broker)),
    ("quorum", Metadata, Json(quorum::describe)),
    ("history", Metadata, Json(traffic::history)),
    ("traffic", Metadata, Json(traffic::describe)),
    ("traffic/rows", Metadata, Json(traffic::list)),
    ("topics", Metadata, Json(topics::list)),
    ("topic", Metadata, Json(topics::describe)),
    ("topic/partitions", Metadata, Json(topics::partitions)),
    ("topic/tiering", Metadata, Json(tiering::partitions)),
    ("topic/configs", Metadata, Json(configs::of_topic)),
    ("groups", Metadata, Json(groups::list)),
    ("group", Metadata, Json(groups::describe)),
    ("group/offsets", Metadata, Json(groups::offsets)),
    ("group/members", Metadata, Json(groups::members)),
    ("reassignments", Metadata, Json(reassignments::list)),
    ("acls", Metadata, Json(acls::list_acls)),
    ("quotas", Metadata, Json(acls::list_quotas)),
    ("records", Records, RecordList(records::list)),
    ("record", Records, Json(records::describe)),
    ("topics/create", Write, Json(topic_changes::create_topic)),
    ("topic/delete", Write, Json(topic_changes::delete_topic)),
    (
        "topic/add-partitions",
        Write,
        Json(topic_changes::add_partitions),
    ),
    (
        "topic/alter-configs",
        Write,
        Json(topic_changes::alter_configs),
    ),
    ("topic/produce", Write, Json(topic_changes::produce)),
    (
        "group/reset-offsets",
        Write,
        Json(group_changes::reset_offsets),
    ),
    (
        "group/commit-offsets",
        Write,
        Json(group_changes::commit_offsets),
    ),
    ("group/delete", Write, Json(group_changes::delete_group)),
];

/// Who calls, and what the settings allow them.
struct WebConsoleCaller<'a> {
    origin: WebConsoleBrowserAddress,
    settings: &'a WebConsoleSettings,
    session: Option<WebConsoleLoginSession>,
}

/// A call that may be served.
struct WebConsoleApiCall<'a> {
    console: &'a WebConsole,
    request: &'a WebConsoleHttpRequest,
    caller: &'a WebConsoleCaller<'a>,
    cluster: WebConsoleClusterAccessContext<'a>,
}

/// Serves `/api/` and `route`.
pub fn respond(
    console: &WebConsole,
    route: &str,
    request: &WebConsoleHttpRequest,
    origin: WebConsoleBrowserAddress,
    settings: &WebConsoleSettings,
) -> WebConsoleApiResult<WebConsoleHttpResponse> {
    let (now, idle_max) = (Instant::now(), settings.session_timeout);
    let find = |token| console.sessions.find(token, key_of(request), now, idle_max);
    let session = tokens_of(request, &origin).find_map(find);
    let caller = WebConsoleCaller {
        origin,
        settings,
        session,
    };
    if let Some(response) = login::respond(console, route, request, &caller) {
        return response;
    }
    let found = ROUTES.iter().find(|row| row.0 == route);
    let unknown = || WebConsoleApiErrorKind::NotFound.because("The API has no such route.");
    let (_, access, handler) = found.ok_or_else(unknown)?;
    check_method(request, *access)?;
    let listener = listener_of(console, settings)?;
    if let Some(session) = &caller.session
        && (console.sessions).end_unless_of_listener(session, &listener.name)
    {
        let text = "The node's listeners have changed. Log in again.";
        return Err(WebConsoleApiErrorKind::LoginRequired.because(text));
    }
    let client = match (&caller.session, listener.mechanisms.is_empty()) {
        (_, true) => &console.anonymous,
        (Some(session), false) => &session.client,
        (None, false) => {
            let text = "Log in first. A request needs the login's cookie, and its sessionKey in X-Chiplog-Session-Key.";
            return Err(WebConsoleApiErrorKind::LoginRequired.because(text));
        }
    };
    match access {
        Metadata => {}
        Records => caller.check_records()?,
        Write => {
            caller.check_writes()?;
            console.recent_changes.admit(request)?;
        }
    }
    let call = WebConsoleApiCall {
        console,
        request,
        caller: &caller,
        cluster: WebConsoleClusterAccessContext::new(
            &listener,
            &console.tls,
            client,
            origin.address,
        ),
    };
    let add_warnings = |body: &mut Value| body["warnings"] = call.cluster.take_warnings().into();
    let result = match handler {
        Json(handler) => handler(&call).map(|mut body| {
            add_warnings(&mut body);
            response::of_json(&body)
        }),
        RecordList(handler) => handler(&call).map(|mut body| {
            add_warnings(&mut body.members);
            response::of_json(&body)
        }),
    };
    if client.is_login_rejected() {
        let text = "The broker no longer accepts your login. Log in again.";
        return Err(WebConsoleApiErrorKind::LoginRequired.because(text));
    }
    result
}

/// Whether the route below `/api/` reads records.
pub fn reads_records(route: &str) -> bool {
    ROUTES.iter().any(|row| row.0 == route && row.1 == Records)
}

fn check_method(
    request: &WebConsoleHttpRequest,
    access: WebConsoleRouteAccessLevel,
) -> WebConsoleApiResult<()> {
    let allowed = match access {
        Metadata => "GET, HEAD",
        Records => "GET, HEAD, POST",
        Write => "POST",
    };
    match allowed
        .split(", ")
        .any(|it| it == request.method().as_str())
    {
        true => Ok(()),
        false => Err(WebConsoleApiErrorKind::WrongMethod(allowed)
            .because(format!("The methods of this route are: {allowed}."))),
    }
}

fn listener_of(
    console: &WebConsole,
    settings: &WebConsoleSettings,
) -> WebConsoleApiResult<WebConsoleKafkaListener> {
    let monitor = &console.monitor;
    if let Err(reason) = monitor.readiness() {
        let text = format!("The node is not ready: {reason}");
        let kind = match monitor.state() {
            Starting | Recovery => WebConsoleApiErrorKind::Starting,
            _ => WebConsoleApiErrorKind::Unavailable,
        };
        return Err(kind.because(text));
    }
    let listener = monitor.console_listener(settings.listener_name.as_deref());
    listener.map_err(|error| WebConsoleApiErrorKind::Unavailable.because(error.to_string()))
}

impl WebConsoleCaller<'_> {
    fn check_records(&self) -> WebConsoleApiResult<()> {
        let text = match self.settings.records {
            WebConsoleRecordReadPolicy::None => {
                "Records are not shown, since chiplog.console.records is none."
            }
            _ if self.is_trusted() => return Ok(()),
            _ => {
                "Without logins, records are shown only to a browser on the node's machine that opens \
                 localhost. Use an SSH tunnel, or set chiplog.console.records=all."
            }
        };
        Err(WebConsoleApiErrorKind::RecordsDisabled.because(text))
    }

    fn check_writes(&self) -> WebConsoleApiResult<()> {
        let text = match self.settings.allows_writes {
            false => "The console only reads. chiplog.console.write.enable=true allows changes.",
            true if self.is_trusted() => return Ok(()),
            true => {
                "Without logins, only a browser on the node's machine that opens localhost can make \
                 changes. Use an SSH tunnel, or set chiplog.console.records=all."
            }
        };
        Err(WebConsoleApiErrorKind::WritesDisabled.because(text))
    }

    /// The port may be open to a network only for Prometheus, so reaching it is not enough.
    fn is_trusted(&self) -> bool {
        self.session.is_some()
            || self.origin.is_loopback
            || self.settings.records == WebConsoleRecordReadPolicy::All
    }

    fn user(&self) -> &str {
        self.session.as_ref().map_or("ANONYMOUS", |it| &it.user)
    }
}

impl WebConsoleApiCall<'_> {
    /// The parameters, whose names must be among `known`.
    fn parameters(&self, known: &[&str]) -> WebConsoleApiResult<WebConsoleApiParameters> {
        let query = self.request.uri().query().unwrap_or_default();
        match self.request.method() == Method::POST {
            true => WebConsoleApiParameters::of_body(self.request.body(), known),
            false => WebConsoleApiParameters::of_query(query, known),
        }
    }

    /// The parameters of a list that can be sorted by `columns`, and has the parameters `more`.
    fn list_parameters(
        &self,
        more: &[&str],
        columns: &[&'static str],
    ) -> WebConsoleApiResult<(WebConsoleApiParameters, WebConsoleListPageQuery)> {
        let given = self.parameters(&[more, &LIST_PARAMETERS].concat())?;
        let query = WebConsoleListPageQuery::parse(&given, columns)?;
        Ok((given, query))
    }

    /// The node's own metadata, with all topics.
    fn image(&self) -> WebConsoleApiResult<Arc<MetadataImage>> {
        let missing = || WebConsoleApiErrorKind::Starting.because("The node has no metadata yet.");
        self.console.monitor.image().ok_or_else(missing)
    }

    /// The ids of the list of brokers, which has those that are down too.
    fn known_brokers(&self) -> WebConsoleApiResult<BTreeSet<i32>> {
        let image = self.image()?;
        let mut ids = self.console.watch.brokers_down(&*self.console.monitor);
        ids.insert(self.cluster.listener.node_id);
        ids.extend(image.brokers().map(|it| it.id.0));
        for (_, partition) in image.topics().flat_map(|it| it.partitions.iter()) {
            ids.extend(partition.replicas.iter().map(|id| id.0));
        }
        Ok(ids)
    }

    fn body<T: DeserializeOwned>(&self) -> WebConsoleApiResult<T> {
        parse_body(self.request.body())
    }
}

/// Adds the members of the object `more` to the object `base`.
fn merged(mut base: Value, more: Value) -> Value {
    if let (Value::Object(base), Value::Object(more)) = (&mut base, more) {
        base.extend(more);
    }
    base
}

/// Replaces a broker's refusal, which does not name the ACL that is missing.
fn needing(right: &'static str) -> impl Fn(client::ToolClientError) -> WebConsoleApiError {
    move |error| match WebConsoleApiError::from(error) {
        error if error.kind == WebConsoleApiErrorKind::Forbidden => {
            (error.kind).because(format!("This needs an ACL that allows you {right}."))
        }
        error => error,
    }
}

/// The response to a change that has no result.
fn done() -> Value {
    json!({})
}
