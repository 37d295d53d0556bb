//! Setting up a store: the fewest settings, sources of credentials, https, and uploads in parts.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use chiplog_tests::certificates::CertificateAuthority;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::tiered::{
    self, ACCESS_KEY, EARLIEST_LOCAL, Fault, Log, Request, SECRET_KEY, Store,
};

const KEY_ID: &str = "rsm.config.storage.aws.access.key.id";
const SECRET: &str = "rsm.config.storage.aws.secret.access.key";

fn assert_tiers(setup: Setup) -> Node {
    let node = Node::start_with(setup);
    let mut log = Log::create(&node, "t");
    log.tier(&node, 2);
    log.assert_complete(&node);
    node
}

#[test]
fn a_directory_is_created_once_and_left_empty() {
    let store = Store::directory();
    let (root, away) = (store.root(), store.root().with_extension("away"));
    std::fs::remove_dir(&root).unwrap();
    let optional = [
        "remote.log.storage.manager.class.name",
        "rsm.config.storage.backend.class",
        "rsm.config.chunk.size",
    ];
    let node = assert_tiers(
        optional
            .into_iter()
            .fold(tiered::setup(&store), Setup::without),
    );

    std::fs::rename(&root, &away).unwrap();
    let mut log = Log::create(&node, "later");
    log.write_segments(&node, 1);
    node.wait_for_line(&["later-0", "vanished"]);
    assert!(!root.exists());
    assert_eq!(log.offset(&node, EARLIEST_LOCAL), 0);
    std::fs::rename(&away, &root).unwrap();
    log.wait_until_tiered(&node);
    log.assert_complete(&node);

    tiered::delete(&node, "t");
    tiered::delete(&node, "later");
    store.wait_until("t", "no directory is left", |_| {
        root.read_dir().unwrap().next().is_none()
    });
}

#[test]
fn keys_come_from_settings_a_file_or_the_environment_and_stay_hidden() {
    let store = Store::s3();
    let without_keys = || tiered::setup(&store).without(KEY_ID).without(SECRET);
    for setup in [
        tiered::setup(&store),
        without_keys().with(
            "rsm.config.storage.aws.credentials.file",
            &store.properties_file(),
        ),
        without_keys()
            .variable("AWS_ACCESS_KEY_ID", ACCESS_KEY)
            .variable("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
    ] {
        let node = assert_tiers(setup);
        let described = format!(
            "{:?}",
            tiered::run(&node, "configs --describe --all --entity-type brokers")
        );
        assert!(
            described.contains("rsm.config.storage.s3.bucket.name"),
            "{described}"
        );
        assert!(!(described + &node.output()).contains(SECRET_KEY));
    }
}

#[test]
fn a_failed_upload_in_parts_is_aborted_and_repeated() {
    let store = Store::s3();
    let part_size = "rsm.config.storage.s3.multipart.upload.part.size";
    let node = Node::start_with(tiered::setup(&store).with(part_size, "5242880"));
    let mut log = Log::create(&node, "t");
    tiered::alter(
        &node,
        "t",
        "segment.bytes=12000000,local.retention.bytes=-2",
    );
    let mut is_aborted = false;
    store.proxy().fail(move |request| {
        is_aborted |= request.method == "DELETE" && request.target.contains("uploadId");
        (!is_aborted && request.target.contains("partNumber=3")).then_some(Fault::Unavailable)
    });
    log.write_segments(&node, 12);
    tiered::alter(&node, "t", "local.retention.bytes=1");
    log.wait_for_offset(&node, EARLIEST_LOCAL, 1);
    assert!(store.proxy().faults() > 0);
    log.assert_complete(&node);
}

#[test]
fn uploads_have_a_checksum_only_for_a_bucket_that_asks_for_one() {
    let store = Store::s3();
    let part_size = "rsm.config.storage.s3.multipart.upload.part.size";
    let node = assert_tiers(tiered::setup(&store).with(part_size, "5242880"));
    let requests = store.proxy().take_requests();
    assert!(requests.iter().all(|it| !it.has_checksum));

    // The refusal of a large part may be lost, since the service closes the connection.
    store.proxy().fail(|it| {
        let is_part = it.target.contains("partNumber=");
        let fault = [Fault::NeedsChecksum, Fault::CutBody][usize::from(is_part)];
        (it.method == "PUT" && !it.has_checksum).then_some(fault)
    });
    let mut log = Log::create(&node, "locked");
    tiered::alter(&node, "locked", "segment.bytes=5500000");
    log.write_segments(&node, 6);
    log.wait_for_offset(&node, EARLIEST_LOCAL, 1);
    log.assert_complete(&node);
    let faults = store.proxy().faults();
    Log::create(&node, "later").tier(&node, 1);
    assert_eq!(store.proxy().faults(), faults);
}

#[test]
fn uploads_wait_for_a_low_quota_between_whole_parts_and_say_so() {
    let store = Store::s3();
    let part_size = "rsm.config.storage.s3.multipart.upload.part.size";
    let quota = "remote.log.manager.copy.max.bytes.per.second";
    let setup = tiered::setup(&store).with(part_size, "5242880");
    let node = Node::start_with(setup.with(quota, "1000"));
    let is_part = |it: &Request| it.target.contains("partNumber=");
    store
        .proxy()
        .fail(move |it| is_part(it).then_some(Fault::StallResponse));
    let logs = ["a", "b"].map(|topic| {
        let mut log = Log::create(&node, topic);
        tiered::alter(&node, topic, "segment.bytes=12050000");
        log.write_segments(&node, 12);
        log
    });
    store.wait_until_stalled();
    store.proxy().repair();
    node.wait_for_line(&["at the quota of 1000 bytes/s", quota]);
    let requests = store.proxy().take_requests();
    let mut parts = Vec::from_iter(requests.into_iter().filter(is_part).map(|it| it.target));
    parts.dedup();
    assert_eq!(parts.len(), 1, "{parts:?}");

    let command = format!("configs --alter --broker-defaults --add-config {quota}=100000000");
    tiered::run(&node, &command).succeeded();
    for log in &logs {
        log.wait_until_tiered(&node);
        log.assert_complete(&node);
    }
}

#[test]
fn https_needs_a_trusted_certificate() {
    let (store, authority) = (Store::s3(), CertificateAuthority::new());
    authority.certify("store");
    let mut forwarder = Command::new("python3")
        .args(["-c", include_str!("tls_forwarder.py")])
        .arg(authority.path("store.pem"))
        .arg(store.proxy().port().to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let port = BufReader::new(forwarder.stdout.take().unwrap())
        .lines()
        .next();
    let endpoint = format!("https://127.0.0.1:{}", port.unwrap().unwrap());
    let setup = || tiered::setup(&store).with("rsm.config.storage.s3.endpoint.url", &endpoint);

    println!(
        "{}",
        Node::start_with(setup()).wait_for_line(&[&endpoint, "certificate"])
    );
    assert!(store.proxy().take_requests().is_empty());
    assert_tiers(setup().variable("SSL_CERT_FILE", authority.path("ca.pem").to_str().unwrap()));
    forwarder.wait().unwrap();
}

#[test]
fn the_number_of_uploads_changes_without_a_restart() {
    let store = Store::s3();
    let node = tiered::node(&store);
    let set = |count| {
        let command = format!(
            "configs --alter --broker-defaults --add-config remote.log.manager.copier.thread.pool.size={count},\
             remote.log.manager.expiration.thread.pool.size=8,remote.log.reader.threads=12"
        );
        tiered::run(&node, &command).succeeded();
    };
    set(1);
    store
        .proxy()
        .fail(|it| it.uploads(".log").then_some(Fault::Stall));
    node.create_topic_with("t", 6, tiered::TOPIC);
    let mut logs: Vec<_> = (0..6).map(|it| Log::new("t", it)).collect();
    for log in &mut logs {
        log.write_segments(&node, 2);
    }
    store.wait_until_stalled();
    assert_eq!(store.proxy().stalled(), 1);
    set(6);
    store.wait_for_faults(6);
    set(2);
    store.proxy().repair();
    for log in &logs {
        log.wait_until_tiered(&node);
    }
}
