//! Who may use the console: settings, origins, logins and ACLs.

use chiplog_tests::certificates::{self, key_store, trust_store};
use chiplog_tests::paths::free_port;
use chiplog_tests::secured_node::{SecuredNode, TOPIC, USER_PASSWORD};

use super::*;

const WRITE_ROUTES: [&str; 8] = [
    "topics/create",
    "topic/delete",
    "topic/add-partitions",
    "topic/alter-configs",
    "topic/produce",
    "group/reset-offsets",
    "group/commit-offsets",
    "group/delete",
];

pub(super) fn start_secured(settings: &[(&str, &str)]) -> (SecuredNode, WebConsoleApiTestClient) {
    let secured = SecuredNode::start(setup_with(settings));
    let api = WebConsoleApiTestClient::of(&secured.node);
    (secured, api)
}

pub(super) fn login_of(user: &str) -> Value {
    json!({ "username": user, "password": USER_PASSWORD })
}

#[test]
fn files_have_a_policy_and_are_revalidated() {
    let (_node, api) = start(&[]);
    let page = api.http.get("/");
    assert!(page.text_with_status(200).contains("<script"));
    for response in [&page, &api.try_get("cluster"), &api.try_get("nothing")] {
        let policy = response.header("content-security-policy").unwrap();
        assert!(policy.contains("script-src 'self';") && !policy.contains("unsafe"));
        assert_eq!(response.header("x-content-type-options"), Some("nosniff"));
    }
    assert_eq!(
        api.try_get("cluster").header("cache-control"),
        Some("no-store")
    );
    let known = [("If-None-Match", page.header("etag").unwrap())];
    assert_eq!(api.http.request("GET", "/", &known, b"").status, 304);
    assert_eq!(
        api.http
            .request("GET", "/assets/app.js", &known, b"")
            .status,
        200
    );
    for path in [
        "/assets/../Cargo.toml",
        "/assets/",
        "/assets/api-types.d.ts",
    ] {
        assert_eq!(api.http.get(path).status, 404, "{path}");
    }
}

#[test]
fn by_default_it_only_reads_and_shows_records_only_on_loopback() {
    let (node, api) = start(&[("chiplog.console.hosts", "proxy.test")]);
    node.create_topic("t", 1);
    let expected = json!({ "loginRequired": false, "canReadRecords": true, "canWrite": false });
    assert_has(&api.get("session"), expected);
    for route in WRITE_ROUTES {
        assert_refused(
            api.try_post(route, json!({})),
            403,
            "writes_disabled",
            WRITES.0,
        );
    }
    for remote in [
        api.with_header("Host", "proxy.test"),
        api.with_header("X-Forwarded-For", "192.0.2.1"),
    ] {
        assert_eq!(remote.get("session")["canReadRecords"], false);
        assert_eq!(remote.get("topic?topic=t")["can"]["read"], false);
        for route in ["records?topic=t", "record?topic=t&partition=0&offset=0"] {
            assert_refused(
                remote.try_get(route),
                403,
                "records_disabled",
                "records=all",
            );
        }
    }
    let rebound = api.with_header("Host", "other.test");
    assert_refused(
        rebound.try_get("topics"),
        421,
        "unknown_host",
        "chiplog.console.hosts",
    );
    node.wait_for_line(&["the console could not serve a request", "other.test"]);
    for (path, host, header, status) in [
        ("/metrics", "other.test", ("User-Agent", "Prometheus"), 200),
        ("/metrics", "other.test", ("User-Agent", "Mozilla/5.0"), 421),
        ("/metrics", "proxy.test", ("User-Agent", "Mozilla/5.0"), 200),
        ("/safe-to-stop", "other.test", ("Accept-Language", ""), 421),
        ("/livez", "other.test", ("Accept-Language", "en"), 200),
    ] {
        let headers = [("Host", host), header];
        let response = api.http.request("GET", path, &headers, b"");
        assert_eq!(response.status, status, "{path} {headers:?}");
    }
}

#[test]
fn the_node_is_reached_at_its_socket_not_at_the_advertised_port() {
    let other_program = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let advertised = other_program.local_addr().unwrap();
    let plain = "PLAINTEXT://127.0.0.1:{port}";
    let (_node, api) = start(&[
        ("listeners", &format!("{plain},OWN://127.0.0.1:0")),
        (
            "advertised.listeners",
            &format!("{plain},OWN://{advertised}"),
        ),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,OWN:PLAINTEXT",
        ),
        ("chiplog.console.listener.name", "OWN"),
    ]);
    api.get("topics");
    other_program.set_nonblocking(true).unwrap();
    assert!(other_program.accept().is_err());
}

#[test]
fn settings_widen_and_narrow_the_access() {
    let form = json!({ "topic": "t" });
    let (_node, api) = start(&[WRITES, ("chiplog.console.records", "none")]);
    for (name, value, code) in [
        ("Origin", "http://other.test", "cross_site"),
        ("X-Chiplog-Console", "", "cross_site"),
        ("X-Forwarded-For", "192.0.2.1", "writes_disabled"),
    ] {
        let response = api
            .with_header(name, value)
            .try_post("topics/create", form.clone());
        assert_refused(response, 403, code, "");
    }
    api.with_header("Origin", &api.http.url(""))
        .post("topics/create", form.clone());
    assert_refused(
        api.try_get("records?topic=t"),
        403,
        "records_disabled",
        "none",
    );

    let (_node, api) = start(&[WRITES, ("chiplog.console.records", "all")]);
    let remote = api.with_header("X-Forwarded-For", "192.0.2.1");
    remote.post("topics/create", form);
    assert_eq!(remote.get("records?topic=t")["records"], json!([]));

    let (_node, api) = start(&[("chiplog.console.enable", "false")]);
    assert!(
        api.try_get("topics")
            .text_with_status(404)
            .contains("chiplog.console.enable")
    );
}

/// The node's listeners include PLAINTEXT, and the console must choose SASL_SSL.
#[test]
fn a_secured_node_asks_for_a_login_of_any_mechanism() {
    let (secured, api) = start_secured(&[]);
    let mechanisms = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
    let expected = json!({ "loginRequired": true, "user": null, "mechanisms": mechanisms, "canReadRecords": false });
    assert_has(&api.get("session"), expected);
    for route in [
        "cluster",
        "topics",
        "groups",
        "history",
        "traffic",
        "acls",
        "records?topic=alices",
    ] {
        assert_refused(api.try_get(route), 401, "login_required", "");
    }
    for mechanism in &mechanisms[..3] {
        let mut form = login_of("alice");
        form["mechanism"] = (*mechanism).into();
        assert_eq!(api.logged_in(form).column("topics", "name"), json!([TOPIC]));
    }
    let response = api.try_post("login", login_of("alice"));
    assert!(
        response
            .header("set-cookie")
            .unwrap()
            .ends_with("; HttpOnly; SameSite=Strict")
    );
    let alice = api.logged_in(login_of("alice"));
    let remote = alice.with_header("X-Forwarded-For", "192.0.2.1");
    let expected = json!({ "user": "alice", "canReadRecords": true, "passwordInClear": true });
    assert_has(&remote.get("session"), expected);
    let id = &alice.get("cluster")["nodeId"];
    let secret = &alice.get(&format!("broker/configs?id={id}&q=ssl.keystore.password"))["items"][0];
    assert_has(secret, json!({ "value": null, "isSensitive": true }));
    alice.post("logout", json!({}));
    assert_refused(alice.try_get("topics"), 401, "login_required", "");

    let wrong = json!({ "mechanism": "PLAIN", "username": "alice", "password": "a wrong guess" });
    for _ in 0..10 {
        assert_refused(
            api.try_post("login", wrong.clone()),
            401,
            "login_failed",
            "alice",
        );
    }
    assert_refused(
        api.try_post("login", login_of("alice")),
        429,
        "too_many_requests",
        "",
    );
    secured
        .node
        .wait_for_line(&["console", "has not accepted the credentials"]);
    let log = secured.node.output();
    assert!(!log.contains(USER_PASSWORD) && !log.contains("a wrong guess"));
}

/// Another web server of the same host gets the cookie.
#[test]
fn neither_the_cookie_nor_the_key_is_a_login_alone() {
    let (_secured, api) = start_secured(&[]);
    let [alice, other] = [(); 2].map(|()| api.logged_in(login_of("alice")));
    let key_of_other = &other.headers.last().unwrap().1;
    for partial in [
        alice.with_header(super::SESSION_KEY, ""),
        alice.with_header(super::SESSION_KEY, key_of_other),
        alice.with_header("Cookie", ""),
    ] {
        assert_refused(partial.try_get("topics"), 401, "login_required", "");
        assert_eq!(partial.get("session")["user"], json!(null));
        partial.post("logout", json!({}));
    }
    assert_has(&alice.get("session"), json!({ "user": "alice" }));
    assert!(alice.get("session").get("sessionKey").is_none());
}

#[test]
fn tokens_are_verified_by_the_named_listener() {
    let (_secured, api) = start_secured(&[("chiplog.console.listener.name", "jwks")]);
    let form = |name: &str| json!({ "token": certificates::text(&format!("{name}.jwt")) });
    let alice = api.logged_in(form("alice"));
    assert_eq!(alice.get("session")["user"], "alice");
    assert_eq!(alice.column("topics", "name"), json!([TOPIC]));
    for name in ["forged", "expired"] {
        assert_refused(api.try_post("login", form(name)), 401, "login_failed", "");
    }
    assert_refused(
        api.try_post("login", login_of("alice")),
        400,
        "bad_request",
        "OAUTHBEARER",
    );
    assert_refused(
        api.try_post("login", json!({ "token": "a\u{1}b" })),
        400,
        "bad_request",
        "token",
    );
}

#[test]
fn a_session_ends_with_its_password() {
    let (secured, api) = start_secured(&[("connections.max.reauth.ms", "1200")]);
    let mut form = login_of("alice");
    form["mechanism"] = "SCRAM-SHA-256".into();
    let alice = api.logged_in(form);
    alice.get("quotas");
    run_tool(
        &secured.node,
        "configs --alter --user alice --delete-config SCRAM-SHA-256",
    );
    reach_in_steps(STEP, "the session ends", SOON, || {
        (alice.try_get("quotas").status == 401).then_some(())
    });
    assert_eq!(alice.get("session")["user"], Value::Null);
}

#[test]
fn acls_decide_what_each_user_sees_and_changes() {
    let (secured, api) = start_secured(&[WRITES]);
    let node = &secured.node;
    for topic in ["described", "empty"] {
        node.create_topic(topic, 1);
    }
    commit(&mut node.connect(), "private", "described", &[0]);
    commit(&mut node.connect(), "open", "described", &[0]);
    let (alice, bob) = (
        api.logged_in(login_of("alice")),
        api.logged_in(login_of("bob")),
    );
    for topic in [TOPIC, "described"] {
        alice.post(
            "topic/produce",
            json!({ "topic": topic, "value": text("a secret") }),
        );
    }
    alice.post(
        "group/reset-offsets",
        json!({ "group": "open", "topic": TOPIC, "to": "earliest" }),
    );
    let topics = "--topic described --topic empty";
    for acl in [
        format!("User:bob --operation Describe {topics}"),
        format!("User:alice --operation All {topics} --group private --cluster"),
    ] {
        run_tool(node, &format!("acls --add --allow-principal {acl}"));
    }
    let acls = alice.get_when("acls?q=alice", |page| page["total"] == 6);
    let expected = json!({ "resourceType": "TOPIC", "resourceName": TOPIC, "operation": "ALL", "permission": "ALLOW" });
    assert_has(&acls["items"][0], expected);

    // What alice has just been shown is not kept for bob.
    assert_eq!(
        alice.column("topics", "name"),
        json!([TOPIC, "described", "empty"])
    );
    assert_eq!(bob.column("topics", "name"), json!(["described", "empty"]));
    assert_eq!(
        alice.column("groups", "topics"),
        json!([[TOPIC, "described"], ["described"]])
    );
    assert_eq!(bob.column("groups", "topics"), json!([["described"]]));
    assert_eq!(
        alice.get("records?topic=described")["records"][0]["value"]["data"],
        "a secret"
    );
    let topic = bob.get("topic?topic=described");
    assert_has(
        &topic,
        json!({ "records": "1", "sizeBytes": null, "retentionMs": null, "warnings": [] }),
    );
    assert_has(
        &topic["can"],
        json!({ "read": false, "write": false, "delete": false }),
    );
    let id = &bob.get("cluster")["nodeId"];
    assert!(
        !bob.get(&format!("broker?id={id}"))
            .to_string()
            .contains(TOPIC)
    );
    for route in [
        "records?topic=described",
        "records?topic=empty",
        "records?topic=described&cursor=f_0.0",
        "record?topic=described&partition=0&offset=0",
        "records?topic=alices",
        "topic?topic=alices",
        "history?topic=alices",
        "topic/configs?topic=described",
        &format!("broker/configs?id={id}"),
        "acls",
        "quotas",
        "reassignments",
    ] {
        assert_refused(bob.try_get(route), 403, "forbidden", "ACL");
    }
    assert_refused(bob.try_get("group?group=private"), 404, "not_found", "");
    for (route, form) in [
        ("topic/produce", json!({ "topic": "described" })),
        ("topic/delete", json!({ "topic": "described" })),
        (
            "topic/add-partitions",
            json!({ "topic": "described", "partitions": 2 }),
        ),
        (
            "topic/alter-configs",
            json!({ "topic": "described", "configs": { "retention.ms": "1" } }),
        ),
        (
            "group/reset-offsets",
            json!({ "group": "open", "topic": "described", "to": "latest" }),
        ),
    ] {
        assert_refused(bob.try_post(route, form), 403, "forbidden", "ACL");
    }
}

#[test]
fn the_certificate_of_the_broker_is_never_used() {
    let start_with = |more: &[(&str, &str)]| {
        let listeners = format!(
            "PLAINTEXT://127.0.0.1:{{port}},SSL://127.0.0.1:{}",
            free_port()
        );
        let mut setup = setup_with(more).listeners(&listeners);
        for (key, value) in [key_store("broker.p12"), trust_store("trust.p12")].concat() {
            setup = setup.set(&key, &value);
        }
        let node = Node::start_with(setup.set("ssl.client.auth", "requested"));
        let api = WebConsoleApiTestClient::of(&node);
        (node, api)
    };
    let (_node, api) = start_with(&[]);
    assert!(api.get("session")["unavailableReason"].is_string());
    assert_refused(
        api.try_get("topics"),
        503,
        "unavailable",
        "chiplog.console.listener.name",
    );

    let (node, api) = start_with(&[
        ("chiplog.console.listener.name", "SSL"),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    node.create_topic("t", 1);
    api.get("records?topic=t");
    // Every principal that has a certificate may still read.
    run_tool(
        &node,
        "acls --add --allow-principal User:* --deny-principal User:ANONYMOUS --operation Read --topic t",
    );
    reach_in_steps(STEP, "the console is anonymous", SOON, || {
        (api.try_get("records?topic=t").status == 403).then_some(())
    });
    assert_eq!(api.get("topic?topic=t")["can"]["read"], false);
}
