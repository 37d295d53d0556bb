//! The console's JSON API, called as its pages call it.

mod access;
mod changes;
mod cluster;
mod decoding;
mod group_types;
mod hosts;
mod lists;
mod monitoring_login;
mod records;
mod traffic;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::{Body, Connection};
use chiplog_tests::state::{SOON, reach_in_steps};
use serde_json::{Value, json};

use crate::http::{HttpTestClient, HttpTestResponse, with_http_port};

const WRITES: (&str, &str) = ("chiplog.console.write.enable", "true");
const QUICK_ROUNDS: (&str, &str) = ("chiplog.metrics.consumer.lag.interval.ms", "100");
const SESSION_KEY: &str = "X-Chiplog-Session-Key";
const HOSTILE: &str = "<img src=x onerror=alert(1)>";

/// A browser with its cookie and its session key.
#[derive(Clone)]
struct WebConsoleApiTestClient {
    http: HttpTestClient,
    headers: Vec<(&'static str, String)>,
}

/// Starts a node with these settings, whose internal topics have one partition.
fn start(settings: &[(&str, &str)]) -> (Node, WebConsoleApiTestClient) {
    let node = Node::start_with(setup_with(settings));
    let api = WebConsoleApiTestClient::of(&node);
    (node, api)
}

fn setup_with(settings: &[(&str, &str)]) -> Setup {
    let setup = with_http_port(Setup::new())
        .set("offsets.topic.num.partitions", "1")
        .set("transaction.state.log.num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0");
    (settings.iter()).fold(setup, |setup, (key, value)| setup.set(key, value))
}

impl WebConsoleApiTestClient {
    /// Waits until the node is ready.
    fn of(node: &Node) -> WebConsoleApiTestClient {
        let http = HttpTestClient::of(node);
        reach_in_steps(STEP, "the node is ready", SOON, || {
            (http.get("/readyz").status == 200).then_some(())
        });
        let headers = vec![("X-Chiplog-Console", "1".to_owned())];
        WebConsoleApiTestClient { http, headers }
    }

    fn with_header(&self, name: &'static str, value: &str) -> WebConsoleApiTestClient {
        let mut client = self.clone();
        client.headers.retain(|it| it.0 != name);
        client.headers.push((name, value.to_owned()));
        client
    }

    /// Another browser, which has logged in.
    #[track_caller]
    fn logged_in(&self, form: Value) -> WebConsoleApiTestClient {
        let response = self.try_post("login", form);
        response.text_with_status(200);
        let cookie = response
            .header("set-cookie")
            .expect("a login sets a cookie");
        let key = response.json()["sessionKey"].take();
        self.with_header("Cookie", cookie.split(';').next().unwrap())
            .with_header(SESSION_KEY, key.as_str().unwrap_or_default())
    }

    fn send(&self, method: &str, route: &str, body: &[u8]) -> HttpTestResponse {
        let headers: Vec<_> = self.headers.iter().map(|it| (it.0, &*it.1)).collect();
        (self.http).request(method, &format!("/api/{route}"), &headers, body)
    }

    fn try_get(&self, route: &str) -> HttpTestResponse {
        self.send("GET", route, b"")
    }

    fn try_post(&self, route: &str, body: Value) -> HttpTestResponse {
        self.send("POST", route, body.to_string().as_bytes())
    }

    #[track_caller]
    fn get(&self, route: &str) -> Value {
        let response = self.try_get(route);
        assert_eq!(response.status, 200, "{route}: {}", response.text());
        response.json()
    }

    #[track_caller]
    fn post(&self, route: &str, body: Value) -> Value {
        let response = self.try_post(route, body);
        assert_eq!(response.status, 200, "{route}: {}", response.text());
        response.json()
    }

    /// Waits for a response, since lists are kept for a moment and clusters take time.
    fn get_when(&self, route: &str, holds: impl Fn(&Value) -> bool) -> Value {
        reach_in_steps(STEP, &format!("{route} is as expected"), SOON, || {
            let response = self.try_get(route);
            (response.status == 200)
                .then(|| response.json())
                .filter(&holds)
        })
    }

    /// One member of each row of a list.
    #[track_caller]
    fn column(&self, route: &str, name: &str) -> Value {
        column(&self.get(route)["items"], name)
    }
}

const STEP: std::time::Duration = std::time::Duration::from_millis(200);

/// `name` is a member of each row, or a path such as `value/data`.
fn column(rows: &Value, name: &str) -> Value {
    let rows = rows.as_array().expect("rows are an array").iter();
    let cell = |row: &Value| {
        row.pointer(&format!("/{name}"))
            .cloned()
            .unwrap_or_default()
    };
    rows.map(cell).collect()
}

/// Compares the members that `expected` has.
#[track_caller]
fn assert_has(actual: &Value, expected: Value) {
    for (name, value) in expected.as_object().expect("an object") {
        assert_eq!(actual.get(name), Some(value), "{name} of {actual}");
    }
}

#[track_caller]
fn assert_refused(response: HttpTestResponse, status: u16, code: &str, cause: &str) {
    response.text_with_status(status);
    let error = &response.json()["error"];
    assert_eq!(error["code"], code, "{error}");
    assert!(
        error["message"].as_str().unwrap().contains(cause),
        "{error}"
    );
}

fn text(data: &str) -> Value {
    json!({ "encoding": "text", "data": data })
}

/// Escapes a value of a query.
fn escaped(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

/// Runs a tool of chiplog. Spaces separate its arguments.
fn run_tool(node: &Node, command: &str) -> String {
    let bootstrap = node.bootstrap();
    let mut words: Vec<&str> = command.split(' ').collect();
    words.splice(1..1, ["--bootstrap-server", &bootstrap]);
    chiplog(&words).succeeded()
}

/// Commits an offset for each of the first partitions. The connection must be to the group's coordinator.
fn commit(client: &mut Connection, group: &str, topic: &str, offsets: &[i64]) {
    const OFFSET_COMMIT: i16 = 8;
    const FIND_COORDINATOR: i16 = 10;
    let mut body = Body::new().string(group).i32(-1).string("").i64(-1);
    body = body.i32(1).string(topic).i32(offsets.len() as i32);
    for (partition, offset) in (0..).zip(offsets) {
        body = body.i32(partition).i64(*offset).string("");
    }
    reach_in_steps(STEP, "the offsets are committed", SOON, || {
        // It creates the topic of the offsets.
        client.ask(FIND_COORDINATOR, 0, &Body::new().string(group));
        let mut response = client.ask(OFFSET_COMMIT, 2, &body);
        let _ = (
            response.i32(),
            response.string(),
            response.i32(),
            response.i32(),
        );
        (response.i16() == 0).then_some(())
    });
}
