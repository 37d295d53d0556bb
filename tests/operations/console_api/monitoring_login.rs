//! Metrics and probes name topics and groups, so they need a login wherever the console does.

use chiplog_tests::certificates;
use chiplog_tests::secured_node::{SecuredNode, TOPIC, USER_PASSWORD};

use super::*;

fn get_as(http: HttpTestClient, path: &str, user: &str, password: &str) -> HttpTestResponse {
    let pair = data_encoding::BASE64.encode(format!("{user}:{password}").as_bytes());
    http.request(
        "GET",
        path,
        &[("Authorization", &format!("Basic {pair}"))],
        b"",
    )
}

#[test]
fn names_need_a_login_with_describe_on_the_cluster() {
    let secured = SecuredNode::start(setup_with(&[]));
    let http = WebConsoleApiTestClient::of(&secured.node).http;
    let refused = http.get("/metrics");
    assert!(
        refused
            .text_with_status(401)
            .contains("chiplog.metrics.public")
    );
    assert!(
        refused
            .header("www-authenticate")
            .unwrap()
            .starts_with("Basic")
    );
    let verdict = http.get("/safe-to-stop");
    assert!(verdict.text_with_status(200).starts_with("safe to stop\n"));
    assert!(!verdict.text().contains(TOPIC), "{}", verdict.text());
    assert_eq!(http.get("/readyz").text_with_status(200), "ready\n");

    let acl = "acls --add --allow-principal User:alice --operation Describe --cluster";
    run_tool(&secured.node, acl);
    reach_in_steps(STEP, "alice gets the metrics", SOON, || {
        (get_as(http, "/metrics", "alice", USER_PASSWORD).status == 200).then_some(())
    });
    for path in ["/metrics", "/safe-to-stop"] {
        assert!(
            get_as(http, path, "alice", USER_PASSWORD)
                .text()
                .contains(TOPIC)
        );
        for (user, password) in [("bob", USER_PASSWORD), ("alice", "wrong")] {
            assert!(!get_as(http, path, user, password).text().contains(TOPIC));
        }
    }
    assert_eq!(get_as(http, "/metrics", "bob", USER_PASSWORD).status, 403);
    assert_eq!(get_as(http, "/metrics", "alice", "wrong").status, 401);
}

#[test]
fn a_bearer_token_is_verified_like_a_password() {
    let secured = SecuredNode::start(setup_with(&[("chiplog.console.listener.name", "jwks")]));
    let http = WebConsoleApiTestClient::of(&secured.node).http;
    let get = |name: &str| {
        let value = format!(
            "Bearer {}",
            certificates::text(&format!("{name}.jwt")).trim()
        );
        http.request("GET", "/metrics", &[("Authorization", &value)], b"")
    };
    assert!(get("alice").text_with_status(200).contains(TOPIC));
    for name in ["forged", "expired"] {
        assert!(!get(name).text_with_status(401).contains(TOPIC));
    }
}

#[test]
fn a_node_that_cannot_check_a_login_serves_the_series_without_names() {
    let mut secured = SecuredNode::start(setup_with(&[]));
    let http = WebConsoleApiTestClient::of(&secured.node).http;
    secured.node.kill();
    // A start waits for the writer of a named pipe.
    let file = (secured.node.log_directory()).join(format!("{TOPIC}-0/partition.metadata"));
    let (content, pipe) = (
        std::fs::read(&file).unwrap(),
        file.with_file_name("../../pipe"),
    );
    let made = std::process::Command::new("mkfifo").arg(&pipe).status();
    assert!(made.unwrap().success());
    std::fs::remove_file(&file).unwrap();
    std::os::unix::fs::symlink(&pipe, &file).unwrap();
    let (anonymous, metrics) = std::thread::scope(|scope| {
        scope.spawn(|| secured.node.start_again());
        let mut writer = std::fs::File::options().write(true).open(&pipe).unwrap();
        let pages = (
            http.get("/metrics"),
            get_as(http, "/metrics", "alice", "any"),
        );
        std::fs::remove_file(&file).unwrap();
        std::fs::write(&file, &content).unwrap();
        std::io::Write::write_all(&mut writer, &content).unwrap();
        pages
    });
    assert_eq!(anonymous.status, 401);
    let text = metrics.text_with_status(200);
    assert!(
        text.contains("\nkafka_server_kafkaserver_brokerstate "),
        "{text}"
    );
    assert!(!text.contains(&format!("\"{TOPIC}\"")), "{text}");
}

#[test]
fn metrics_that_are_opened_on_purpose_need_no_login() {
    for setting in [
        ("chiplog.metrics.public", "true"),
        ("chiplog.console.enable", "false"),
    ] {
        let secured = SecuredNode::start(setup_with(&[setting]));
        let page = WebConsoleApiTestClient::of(&secured.node)
            .http
            .get("/metrics");
        assert!(page.text_with_status(200).contains(TOPIC));
    }
}
