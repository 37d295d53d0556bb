//! Shows: the HTTP port, its probes, `chiplog health` and the notifications for systemd say what state a node is
//! in, also while it starts, stalls and stops, and whatever other HTTP clients do.

mod command;
mod limits;
mod log_directories;
mod port;
mod probes;
mod quorum;
mod rolling_restart;
mod systemd;
mod tls;

pub use systemd::SystemdNotifySocket;

use chiplog_tests::cluster::POLL;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::{Setup, Target};
use chiplog_tests::state::{SOON, reach_in_steps};

use crate::http::{HttpTestClient, with_http_port};

fn setup() -> Setup {
    with_http_port(Setup::new().of(Target::Chiplog))
}

/// Waits until a probe responds with `status` and a body that contains `text`, and returns the body.
fn wait_for_probe(port: HttpTestClient, path: &str, status: u16, text: &str) -> String {
    let what = format!("{path} returns {status} with '{text}'");
    reach_in_steps(POLL, &what, 2 * SOON, || {
        let response = port.try_request("GET", path, &[], b"").ok()?;
        let is_expected = response.status == status && response.text().contains(text);
        is_expected.then(|| response.text().to_owned())
    })
}

/// Runs `chiplog health`. Spaces separate its arguments.
fn health(arguments: &str) -> ToolOutput {
    let words = ["health"].into_iter().chain(arguments.split(' '));
    chiplog(&words.collect::<Vec<_>>())
}

/// Checks the exit code of `chiplog health`, and a part of what it prints.
#[track_caller]
fn assert_health(arguments: &str, exit: i32, text: &str) {
    let ended = health(arguments);
    let printed = ended.output + &ended.errors;
    assert_eq!(ended.exit, exit, "{arguments}: {printed}");
    assert!(printed.contains(text), "{arguments}: {printed}");
}
