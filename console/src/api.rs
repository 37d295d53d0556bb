//! The routes of the API, and what each requires before its handler runs.

mod acls;
mod brokers;
mod changes;
mod configs;
mod groups;
mod login;
mod reassignments;
mod records;
mod topics;

use std::time::Instant;

use http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use server::config::http::{ConsoleRecordAccessSetting, WebConsoleSettings};
use server::monitor::ConsoleKafkaListener;

use crate::cluster::ConsoleClusterCall;
use crate::error::{ConsoleApiError, ConsoleApiErrorKind, ConsoleApiResult};
use crate::paging::{ConsoleListQuery, LIST_PARAMETERS};
use crate::parameters::{ConsoleApiParameters, parse_body};
use crate::request_origin::ConsoleRequestOrigin;
use crate::sessions::{ConsoleLoginSession, tokens_of};
use crate::{Console, ConsoleHttpRequest, ConsoleHttpResponse, response};
use ConsoleRouteAccess::{Metadata, Records, Write};

/// What the settings must allow for a route. The brokers check the ACLs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConsoleRouteAccess {
    /// By GET.
    Metadata,
    /// By GET, or by POST with the parameters in the body, since a cursor can be long.
    Records,
    /// By POST.
    Write,
}

type ConsoleRouteHandler = fn(&ConsoleApiCall<'_>) -> ConsoleApiResult<Value>;

/// The routes below `/api/`, except those of `login`.
const ROUTES: &[(&str, ConsoleRouteAccess, ConsoleRouteHandler)] = &[
    ("cluster", Metadata, brokers::cluster),
    ("brokers", Metadata, brokers::list),
    ("broker", Metadata, brokers::describe),
    ("broker/configs", Metadata, configs::of_broker),
    ("history", Metadata, history),
    ("topics", Metadata, topics::list),
    ("topic", Metadata, topics::describe),
    ("topic/partitions", Metadata, topics::partitions),
    ("topic/configs", Metadata, configs::of_topic),
    ("groups", Metadata, groups::list),
    ("group", Metadata, groups::describe),
    ("group/offsets", Metadata, groups::offsets),
    ("group/members", Metadata, groups::members),
    ("reassignments", Metadata, reassignments::list),
    ("acls", Metadata, acls::list_acls),
    ("quotas", Metadata, acls::list_quotas),
    ("records", Records, records::list),
    ("record", Records, records::describe),
    ("topics/create", Write, changes::create_topic),
    ("topic/delete", Write, changes::delete_topic),
    ("topic/add-partitions", Write, changes::add_partitions),
    ("topic/alter-configs", Write, changes::alter_configs),
    ("topic/produce", Write, changes::produce),
    ("group/reset-offsets", Write, changes::reset_offsets),
    ("group/delete", Write, changes::delete_group),
];

/// Who calls, and what the settings allow them.
struct ConsoleCaller<'a> {
    origin: ConsoleRequestOrigin,
    settings: &'a WebConsoleSettings,
    session: Option<ConsoleLoginSession>,
}

/// A call that may be served.
struct ConsoleApiCall<'a> {
    console: &'a Console,
    request: &'a ConsoleHttpRequest,
    caller: &'a ConsoleCaller<'a>,
    cluster: ConsoleClusterCall<'a>,
}

/// Serves `/api/` and `route`.
pub fn respond(
    console: &Console,
    route: &str,
    request: &ConsoleHttpRequest,
    origin: ConsoleRequestOrigin,
    settings: &WebConsoleSettings,
) -> ConsoleApiResult<ConsoleHttpResponse> {
    let (now, idle_max) = (Instant::now(), settings.session_timeout);
    let session =
        tokens_of(request, &origin).find_map(|it| console.sessions.find(it, now, idle_max));
    let caller = ConsoleCaller {
        origin,
        settings,
        session,
    };
    if let Some(response) = login::respond(console, route, request, &caller) {
        return response;
    }
    let found = ROUTES.iter().find(|row| row.0 == route);
    let unknown = || ConsoleApiErrorKind::NotFound.because("The API has no such route.");
    let (_, access, handler) = found.ok_or_else(unknown)?;
    check_method(request, *access)?;
    let listener = listener_of(console, settings)?;
    if let Some(session) = &caller.session
        && (console.sessions).end_unless_of_listener(session, &listener.name)
    {
        let text = "The node's listeners have changed. Log in again.";
        return Err(ConsoleApiErrorKind::LoginRequired.because(text));
    }
    let client = match (&caller.session, listener.mechanisms.is_empty()) {
        (_, true) => &console.anonymous,
        (Some(session), false) => &session.client,
        (None, false) => return Err(ConsoleApiErrorKind::LoginRequired.because("Log in first.")),
    };
    match access {
        Metadata => {}
        Records => caller.check_records()?,
        Write => caller.check_writes()?,
    }
    let call = ConsoleApiCall {
        console,
        request,
        caller: &caller,
        cluster: ConsoleClusterCall::new(&listener, &console.tls, client),
    };
    let result = handler(&call);
    if client.is_login_rejected() {
        let text = "The broker no longer accepts your login. Log in again.";
        return Err(ConsoleApiErrorKind::LoginRequired.because(text));
    }
    let mut body = result?;
    body["warnings"] = call.cluster.take_warnings().into();
    Ok(response::of_json(&body))
}

fn check_method(request: &ConsoleHttpRequest, access: ConsoleRouteAccess) -> ConsoleApiResult<()> {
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
        false => Err(ConsoleApiErrorKind::WrongMethod(allowed)
            .because(format!("The methods of this route are: {allowed}."))),
    }
}

fn listener_of(
    console: &Console,
    settings: &WebConsoleSettings,
) -> ConsoleApiResult<ConsoleKafkaListener> {
    let monitor = &console.monitor;
    if let Err(reason) = monitor.readiness() {
        let text = format!("The node is not ready: {reason}");
        return Err(ConsoleApiErrorKind::Starting.because(text));
    }
    let listener = monitor.console_listener(settings.listener_name.as_deref());
    listener.map_err(|error| ConsoleApiErrorKind::Unavailable.because(error.to_string()))
}

fn history(call: &ConsoleApiCall<'_>) -> ConsoleApiResult<Value> {
    let given = call.parameters(&["topic", "since"])?;
    let since_ms = given.number("since", 0..=i64::MAX)?.unwrap_or(0);
    let history = &call.console.history;
    Ok(match given.text("topic") {
        Some(name) => history.of_topic(&call.cluster.topic(name)?.name, since_ms),
        None => history.of_node(since_ms),
    })
}

impl ConsoleCaller<'_> {
    fn check_records(&self) -> ConsoleApiResult<()> {
        let text = match self.settings.records {
            ConsoleRecordAccessSetting::None => {
                "Records are not shown, since chiplog.console.records is none."
            }
            _ if self.is_trusted() => return Ok(()),
            _ => {
                "Without logins, records are shown only to a browser on the node's machine that opens \
                 localhost. Use an SSH tunnel, or set chiplog.console.records=all."
            }
        };
        Err(ConsoleApiErrorKind::RecordsDisabled.because(text))
    }

    fn check_writes(&self) -> ConsoleApiResult<()> {
        let text = match self.settings.allows_writes {
            false => "The console only reads. chiplog.console.write.enable=true allows changes.",
            true if self.is_trusted() => return Ok(()),
            true => {
                "Without logins, only a browser on the node's machine that opens localhost can make \
                 changes. Use an SSH tunnel, or set chiplog.console.records=all."
            }
        };
        Err(ConsoleApiErrorKind::WritesDisabled.because(text))
    }

    /// The port may be open to a network only for Prometheus, so reaching it is not enough.
    fn is_trusted(&self) -> bool {
        self.session.is_some()
            || self.origin.is_loopback
            || self.settings.records == ConsoleRecordAccessSetting::All
    }

    fn user(&self) -> &str {
        self.session.as_ref().map_or("ANONYMOUS", |it| &it.user)
    }
}

impl ConsoleApiCall<'_> {
    /// The parameters, whose names must be among `known`.
    fn parameters(&self, known: &[&str]) -> ConsoleApiResult<ConsoleApiParameters> {
        let query = self.request.uri().query().unwrap_or_default();
        match self.request.method() == Method::POST {
            true => ConsoleApiParameters::of_body(self.request.body(), known),
            false => ConsoleApiParameters::of_query(query, known),
        }
    }

    /// The parameters of a list that can be sorted by `columns`, and has the parameters `more`.
    fn list_parameters(
        &self,
        more: &[&str],
        columns: &[&'static str],
    ) -> ConsoleApiResult<(ConsoleApiParameters, ConsoleListQuery)> {
        let given = self.parameters(&[more, &LIST_PARAMETERS].concat())?;
        let query = ConsoleListQuery::parse(&given, columns)?;
        Ok((given, query))
    }

    fn body<T: DeserializeOwned>(&self) -> ConsoleApiResult<T> {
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
fn needing(right: &'static str) -> impl Fn(client::ToolClientError) -> ConsoleApiError {
    move |error| match ConsoleApiError::from(error) {
        error if error.kind == ConsoleApiErrorKind::Forbidden => {
            (error.kind).because(format!("This needs an ACL that allows you {right}."))
        }
        error => error,
    }
}

/// The response to a change that has no result.
fn done() -> Value {
    json!({})
}
