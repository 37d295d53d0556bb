//! The tickets of the node and of the tools, with a KDC that is down or does not know them.

use std::fs;
use std::process::Stdio;
use std::time::UNIX_EPOCH;

use chiplog_tests::paths::chiplog_command;
use chiplog_tests::state::{SOON, reach};
use rustix::process::Signal;

use super::*;
use crate::sasl::assert_rejected;

const JAAS: &str = "listener.name.in.gssapi.sasl.jaas.config";

impl Realm {
    /// A combined node, which needs tickets of its own for other brokers.
    fn setup_with_own_login(&self) -> Setup {
        let (setup, controller) = (
            self.setup(Target::Chiplog),
            format!("127.0.0.1:{}", free_port()),
        );
        let listeners = format!(
            "{},CONTROLLER://{controller}",
            setup.value("listeners").unwrap()
        );
        (setup.formatted(&["--cluster-id", "AAAAAAAAAAAAAAAAAAAAAQ"]))
            .set("process.roles", "broker,controller")
            .set("node.id", "1")
            .set("listeners", &listeners)
            .set("controller.listener.names", "CONTROLLER")
            .set("controller.quorum.voters", &format!("1@{controller}"))
            .set("chiplog.standalone", "false")
            .set("inter.broker.listener.name", "IN")
    }
}

#[test]
fn a_login_that_cannot_succeed_stops_the_start() {
    let realm = Realm::new(HOUR);
    let kdc = &realm.kdc;
    for principal in ["deleted", "changed"] {
        kdc.add(principal);
    }
    kdc.run("kadmin.local", &["delprinc", "deleted"]);
    kdc.change_key("changed", &kdc.path("new.keytab"));
    let of_another = kdc
        .login(BROKER)
        .replace("kafka/localhost", "kafka/elsewhere");
    for (login, expected) in [
        (kdc.login("missing"), "missing.keytab"),
        (of_another, "has no key of kafka/elsewhere"),
        (kdc.login("deleted"), "not found in Kerberos database"),
        (kdc.login("changed"), "may have an old key"),
        (login_with_cache("/tickets"), "needs useKeyTab=true"),
    ] {
        let failed = Node::try_start_with(realm.setup_with_own_login().set(JAAS, &login));
        let failed = failed.map(drop).expect_err(expected);
        assert!(
            failed.output.contains(expected),
            "{expected}: {}",
            failed.output
        );
        // After that status the service does not offer the key again.
        assert!(expected != "may have an old key" || failed.status.code() == Some(2));
    }
}

#[test]
fn files_that_only_java_would_accept_serve_a_login() {
    let realm = Realm::new(HOUR);
    let kdc = &realm.kdc;
    let types = "permitted_enctypes = aes128-cts\nrdns = false ; no DNS\n";
    let included = (kdc.configuration() + types).replace("[realms]", "  [ realms ]");
    let text = format!(" include {} \n", kdc.write("included", &included));
    let file = kdc.write("java.conf", &text);
    let options = format!("-Djava.security.krb5.conf={file}");
    let _node = start(
        realm
            .setup(Target::selected())
            .variable("KAFKA_OPTS", &options),
    );

    // A principal that is created again has the same key version as before. Both keys go into Java's default key tab.
    for _ in 0..2 {
        kdc.run("kadmin.local", &["delprinc", ALICE]);
        kdc.add_to(ALICE, &kdc.path("krb5.keytab"));
    }
    let key_tab = format!("keyTab=\"{}\"", kdc.key_tab(ALICE));
    let modules = [kdc.login("missing"), kdc.login(ALICE).replace(&key_tab, "")];
    let entry = modules.concat().replace("required", "sufficient");
    let jaas = kdc.write("client.jaas", &format!("KafkaClient {{ {entry} }};"));
    let home = kdc.path("");
    let options = format!("{options} -Duser.home={home} -Djava.security.auth.login.config={jaas}");
    let listed = realm.list_topics_with(&options, "kafka", "");
    assert_eq!(listed.succeeded().trim(), TOPIC);
}

#[test]
fn a_client_with_a_ticket_needs_no_kdc() {
    let realm = Realm::new(HOUR);
    let (kdc, mut node) = (&realm.kdc, start(realm.setup_with_own_login()));
    let cache = kdc.ticket_cache(ALICE);
    let login = login_with_cache(&format!("file://{cache}"));
    realm.list_topics(&login).succeeded();

    kdc.signal(Signal::STOP);
    node.stop();
    node.start_again();
    assert!(kdc.issued("AS_REQ", BROKER) >= 1);
    assert_eq!(realm.list_topics(&login).succeeded().trim(), TOPIC);

    fs::remove_file(cache).unwrap();
    assert_rejected(&realm.list_topics(&login), "run kinit");
    let without_file =
        realm.list_topics_with("-Djava.security.krb5.conf=/missing", "kafka", &login);
    assert_rejected(&without_file, "/missing, which cannot be read");
}

#[test]
fn a_stale_key_tab_does_not_lock_the_principal() {
    let realm = Realm::new(HOUR);
    let kdc = &realm.kdc;
    kdc.admin("addpol -maxfailure 2 strict");
    kdc.admin(&format!("modprinc -policy strict {BROKER}"));
    let setup = (realm.setup_with_own_login())
        .set("sasl.kerberos.ticket.renew.window.factor", "0")
        .set("sasl.kerberos.ticket.renew.jitter", "0")
        .set("sasl.kerberos.min.time.before.relogin", "0");
    let node = start(setup);
    kdc.change_key(BROKER, &kdc.path("new.keytab"));
    node.wait_for_line(&["cannot get new Kerberos tickets", "may have an old key"]);

    // Each attempt begins with a read of the key tab, and the third would find the principal locked.
    for _ in 0..2 {
        let file = fs::File::open(kdc.key_tab(BROKER)).unwrap();
        file.set_times(fs::FileTimes::new().set_accessed(UNIX_EPOCH))
            .unwrap();
        reach("the node reads its key tab again", SOON, || {
            (file.metadata().unwrap().accessed().unwrap() > UNIX_EPOCH).then_some(())
        });
    }
    assert_eq!(kdc.logged(&["PREAUTH_FAILED"]), 1);
    fs::rename(kdc.path("new.keytab"), kdc.key_tab(BROKER)).unwrap();
    node.wait_for_line(&["has Kerberos tickets again"]);
}

#[test]
fn restarts_with_a_stale_key_tab_do_not_lock_the_principal() {
    let realm = Realm::new(HOUR);
    let kdc = &realm.kdc;
    kdc.admin("addpol -maxfailure 2 strict");
    kdc.admin(&format!("modprinc -policy strict {BROKER}"));
    let mut node = start(realm.setup_with_own_login());
    node.kill();
    kdc.change_key(BROKER, &kdc.path("new.keytab"));
    for _ in 0..3 {
        let failed = node.try_start_again().expect_err("the key is stale");
        assert_eq!(kdc.logged(&["PREAUTH_FAILED"]), 1);
        assert!(
            failed.output.contains("chiplog.kerberos and restart"),
            "{}",
            failed.output
        );
        assert_eq!(failed.status.code(), Some(2));
    }
    fs::rename(kdc.path("new.keytab"), kdc.key_tab(BROKER)).unwrap();
    node.start_again();
    assert!(!node.log_directory().join("chiplog.kerberos").exists());
}

#[test]
fn listeners_with_the_same_entry_share_their_tickets() {
    let realm = Realm::new(HOUR);
    let options = realm.kdc.options_with_logins(&[("KafkaServer", BROKER)]);
    let protocols = "PLAINTEXT:PLAINTEXT,IN:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
    let setup = (realm.setup_with_own_login())
        .set("listener.security.protocol.map", protocols)
        .set("super.users", "User:kafka;User:ANONYMOUS")
        .variable("KAFKA_OPTS", &options);
    let node = start(setup);
    // Each set of tickets has a thread.
    let threads = fs::read_dir(format!("/proc/{}/task", node.process_id())).unwrap();
    let names = threads.filter_map(|it| fs::read_to_string(it.ok()?.path().join("comm")).ok());
    assert_eq!(names.filter(|it| it.trim() == "kerberos-login").count(), 1);
}

#[test]
fn a_change_of_krb5_conf_applies_unless_it_has_a_mistake() {
    let realm = Realm::new(HOUR);
    let kdc = &realm.kdc;
    let clean = fs::read_to_string(kdc.path("krb5.conf")).unwrap();
    let write = |line: &str| kdc.write("node.conf", &format!("  {clean}{line}\n"));
    let options = format!("-Djava.security.krb5.conf={}", write(""));
    let node = start(
        realm
            .setup(Target::Chiplog)
            .variable("KAFKA_OPTS", &options),
    );
    write("mistake");
    realm.list_topics(&kdc.login(ALICE)).succeeded();
    node.wait_for_line(&["keeps its former settings", "node.conf, line 13"]);

    write("permitted_enctypes = aes128-cts");
    assert_rejected(&realm.list_topics(&kdc.login(ALICE)), "invalid credentials");
    node.wait_for_line(&["the session key has the encryption type aes256-cts"]);
}

#[test]
fn a_tool_renews_the_ticket_in_its_cache() {
    let realm = Realm::new(20);
    let (kdc, _node) = (&realm.kdc, start(realm.setup(Target::Chiplog)));
    let file = realm.properties("kafka", &login_with_cache(&kdc.ticket_cache(ALICE)));
    let mut consumer = Command::new(chiplog_command());
    consumer.args(["console-consumer", "--topic", TOPIC, "--partition", "0"]);
    consumer.args([
        "--bootstrap-server",
        &realm.address(),
        "--consumer.config",
        &file,
    ]);
    consumer.args([
        "--consumer-property",
        "sasl.kerberos.ticket.renew.window.factor=0.1",
    ]);
    consumer
        .env("KAFKA_OPTS", kdc.option())
        .stdout(Stdio::null());
    let mut consumer = consumer.spawn().unwrap();
    reach("the ticket is renewed twice", SOON, || {
        (kdc.issued("TGS_REQ", "for krbtgt/") >= 2).then_some(())
    });
    consumer.kill().unwrap();
    consumer.wait().unwrap();
}
