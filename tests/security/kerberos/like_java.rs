//! Installations that MIT's library would read differently from Java. `long` shows that Kafka gives the same results.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use chiplog_tests::kerberos::{REALM, replace_in};
use chiplog_tests::state::{SOON, reach};
use rustix::process::Signal;

use super::site::{MODULE, Site};
use super::*;

macro_rules! all_sites {
    ($programs:ident) => {
        tests_of_sites! { $programs:
            canonicalize_returns_the_account
            disabled_referrals_keep_the_alias
            ticket_of_a_stronger_type
            rc4_ticket_with_aes_session_key
            session_key_that_is_not_permitted
            other_types_for_services
            key_tab_in_capital_letters
            shared_key_with_a_wrong_version
            key_tab_with_a_type
            key_tab_without_the_strongest_key
            list_of_default_key_tabs
            native_library_with_its_variables
            jaas_file_in_java_tool_options
            principal_in_an_option_of_the_jvm
            cache_in_capital_letters
            cache_in_javas_default_file
            malformed_values
            short_host_name_without_dns
            address_in_domain_realm
            first_kdc_without_an_address
            chained_path_between_realms
            referral_to_another_realm
        }
    };
}

mod with_chiplog {
    all_sites!(Chiplog);
    tests_of_sites!(Chiplog: key_tab_only_in_the_variable);
}

mod long {
    all_sites!(Both);
    tests_of_sites!(Both: first_kdc_is_silent);

    #[test]
    fn only_kafka_accepts_a_path_that_nobody_has_checked() {
        if super::site::enter(
            module_path!(),
            "only_kafka_accepts_a_path_that_nobody_has_checked",
        ) {
            let kdc = super::Kdc::start_with(super::REALM, "reject_bad_transit = false");
            let mut site = super::Site::of(kdc).with_user_in(&["A", "B"], "");
            site.tool_options = format!(
                "-Djava.security.krb5.conf={}",
                site.kdc.write(
                    "tool.conf",
                    &format!(
                        "{}[capaths]\nA = {{\n{} = B\n}}\n",
                        site.krb5_conf,
                        super::REALM
                    )
                )
            );
            site.check(super::site::Programs::Kafka);
            site.user = None;
            site.check(super::site::Programs::Chiplog);
        }
    }
}

pub fn with_keys_of(types: &str) -> Site {
    let types = Vec::from_iter(types.split(' ').map(|it| format!("{it}:normal")));
    let settings = format!("supported_enctypes = {}", types.join(" "));
    Site::of(Kdc::start_with(REALM, &settings))
}

/// As in Active Directory, both principals are names of accounts.
pub fn with_accounts(mut site: Site) -> Site {
    site.kdc.add("app/localhost");
    site.kdc.make_alias("app/localhost", "app-account-1");
    site.kdc.make_alias(BROKER, "kafka-account-1");
    (site.client, site.user) = (site.kdc.login("app/localhost"), Some("app-account-1"));
    site
}

fn canonicalize_returns_the_account() -> Site {
    with_accounts(Site::new()).with("canonicalize = true")
}

fn disabled_referrals_keep_the_alias() -> Site {
    let mut site = canonicalize_returns_the_account();
    site.options = "-Dsun.security.krb5.disableReferrals=true".to_owned();
    site.user = Some("app");
    site
}

fn ticket_of_a_stronger_type() -> Site {
    with_keys_of("aes256-sha2 aes256-cts")
        .with("permitted_enctypes = aes256-cts-hmac-sha1-96 rc4-hmac")
}

fn rc4_ticket_with_aes_session_key() -> Site {
    with_keys_of("rc4-hmac aes256-cts")
        .with("allow_weak_crypto = true\npermitted_enctypes = aes256-cts")
}

/// The longer list for tickets permits no further session key.
fn session_key_that_is_not_permitted() -> Site {
    let mut site =
        Site::new().with("permitted_enctypes = aes128-cts\ndefault_tgs_enctypes = aes256-cts");
    site.user = None;
    site
}

fn other_types_for_services() -> Site {
    Site::new().with("default_tkt_enctypes = aes256-cts\ndefault_tgs_enctypes = aes128-cts")
}

fn key_tab_in_capital_letters() -> Site {
    let site = Site::new();
    replace_in(&site.kdc.key_tab(BROKER), b"localhost", b"LOCALHOST");
    replace_in(&site.kdc.key_tab(ALICE), b"Alice", b"ALICE");
    site
}

fn shared_key_with_a_wrong_version() -> Site {
    let site = Site::new();
    let file = site.kdc.key_tab(BROKER);
    let own = fs::read(&file).unwrap();
    replace_in(&file, b"kafka", b"other");
    // The entries follow two bytes with the format's version.
    fs::write(&file, [&fs::read(&file).unwrap(), &own[2..]].concat()).unwrap();
    site.kdc.admin(&format!("modprinc -kvno 9 {BROKER}"));
    site
}

fn key_tab_with_a_type() -> Site {
    let mut site = Site::new();
    site.server = site.server.replace("keyTab=\"", "keyTab=\"ANY:FILE:");
    site
}

/// Active Directory chooses AES-256 wherever a request lists it. MIT's KDC follows the order, so a relay changes that.
fn key_tab_without_the_strongest_key() -> Site {
    let mut site = Site::new();
    // A key's type and size. No type has the number 99.
    replace_in(&site.kdc.key_tab(ALICE), &[0, 18, 0, 32], &[0, 99, 0, 32]);
    let (relay, kdc) = (
        TcpListener::bind("127.0.0.1:0").unwrap(),
        site.kdc.address(),
    );
    site.krb5_conf = site
        .krb5_conf
        .replace(&kdc, &relay.local_addr().unwrap().to_string());
    let receive = |from: &mut TcpStream| {
        let mut size = [0; 4];
        from.read_exact(&mut size).unwrap();
        let mut message = vec![0; u32::from_be_bytes(size) as usize];
        from.read_exact(&mut message).unwrap();
        [&size, &message[..]].concat()
    };
    std::thread::spawn(move || {
        for mut client in relay.incoming().map(Result::unwrap) {
            let (mut request, mut kdc) = (receive(&mut client), TcpStream::connect(&kdc).unwrap());
            if let Some(at) = request.windows(6).position(|it| it == [2, 1, 17, 2, 1, 18]) {
                request.swap(at + 2, at + 5);
            }
            kdc.write_all(&request).unwrap();
            client.write_all(&receive(&mut kdc)).unwrap();
        }
    });
    site
}

/// Java does not read the library's variable, which is for another program here.
fn list_of_default_key_tabs() -> Site {
    let mut site = Site::new();
    let file = site.kdc.key_tab(BROKER);
    site.server = site.server.replace(&format!("keyTab=\"{file}\""), "");
    site.variables
        .push(("KRB5_KTNAME", site.kdc.key_tab(ALICE)));
    site.with(&format!("default_keytab_name = /missing FILE:{file}"))
}

/// Kafka reads this variable only with the native library.
fn key_tab_only_in_the_variable() -> Site {
    let mut site = Site::new();
    let file = site.kdc.key_tab(BROKER);
    site.server = site.server.replace(&format!("keyTab=\"{file}\""), "");
    site.variables.push(("KRB5_KTNAME", file));
    site
}

/// The module only names the principal, by the cache.
fn native_library_with_its_variables() -> Site {
    let mut site = Site::new();
    site.server = format!("{MODULE} useTicketCache=true;");
    site.client.clone_from(&site.server);
    site.user = Some("kafka");
    site.options =
        "-Dsun.security.jgss.native=true -Djavax.security.auth.useSubjectCredsOnly=false"
            .to_owned();
    site.variables.extend([
        ("KRB5_CONFIG", site.kdc.path("site.conf")),
        ("KRB5_KTNAME", site.kdc.key_tab(BROKER)),
        ("KRB5CCNAME", site.kdc.ticket_cache(BROKER)),
    ]);
    site
}

fn jaas_file_in_java_tool_options() -> Site {
    let mut site = Site::new();
    site.options_in = "JAVA_TOOL_OPTIONS";
    site
}

fn principal_in_an_option_of_the_jvm() -> Site {
    let mut site = Site::new();
    site.client = site
        .client
        .replace("principal=\"Alice", "principal=\"nobody");
    site.tool_options = format!("-Dsun.security.krb5.principal={ALICE}");
    site
}

fn cache_in_capital_letters() -> Site {
    let mut site = Site::new();
    site.client = login_with_cache(&site.kdc.ticket_cache(ALICE)).replace(';', " principal=alice;");
    site
}

/// The tool runs as a user who has no other cache.
fn cache_in_javas_default_file() -> Site {
    let mut site = Site::new().with("default_ccache_name = FILE:/missing");
    site.client = format!("{MODULE} useTicketCache=true;");
    let (cache, user) = (
        site.kdc.ticket_cache(ALICE),
        1_000_000_000 + std::process::id(),
    );
    let script = format!(
        "trap 'rm /tmp/krb5cc_{user}' EXIT && cp {cache} /tmp/krb5cc_{user} && unshare --map-user={user} \"$@\""
    );
    site.tool_through = ["sh", "-c", &script, "sh"].map(String::from).into();
    site
}

fn malformed_values() -> Site {
    let mut site = Site::new();
    site.krb5_conf = site.krb5_conf.replace("limit = 1", "limit = tcp");
    site.with("allow_weak_crypto = never\nticket_lifetime = 10H")
}

/// The KDC also knows the name in DNS, with another key.
fn short_host_name_without_dns() -> Site {
    Site::new().on("kafka1.example.test").on("kafka1")
}

/// The default realm does not know the broker.
fn address_in_domain_realm() -> Site {
    let mut site = Site::new()
        .on("127.0.0.9")
        .with_user_in(&["USERS.TEST"], "");
    let default = format!("default_realm = {REALM}");
    site.krb5_conf = site
        .krb5_conf
        .replace(&default, "default_realm = USERS.TEST");
    site.with(&format!("[domain_realm]\n127.0.0.9 = {REALM}"))
}

/// The network has no name server.
fn first_kdc_without_an_address() -> Site {
    let mut site = Site::new();
    site.krb5_conf = site
        .krb5_conf
        .replace("\nkdc = ", "\nkdc = gone.example.test\nkdc = ");
    site
}

fn first_kdc_is_silent() -> Site {
    let (mut site, silent) = (Site::new(), Kdc::start(HOUR));
    silent.signal(Signal::STOP);
    let both = format!("\nkdc = {}\nkdc = ", silent.address());
    site.krb5_conf = site.krb5_conf.replace("\nkdc = ", &both);
    site.other_kdcs.push(silent);
    site.with("kdc_timeout = 2000\nmax_retries = 1")
}

/// Each KDC has the path in the library's syntax, and checks it.
fn chained_path_between_realms() -> Site {
    let paths = format!(
        "}}\n[capaths]\nA = {{\n{REALM} = B\n{REALM} = C\n{REALM} = D\nD = B\nD = C\nC = B\n}}\n[unused]\nunused = {{"
    );
    let settings = format!("max_renewable_life = 1d\n{paths}");
    (Site::of(Kdc::start_with(REALM, &settings)).with_user_in(&["A", "B", "C", "D"], &settings))
        .with(&format!("[capaths]\nA = {{\n{REALM} = C D\nC = B\n}}"))
}

/// Only the KDC of the user's realm knows the broker's realm.
fn referral_to_another_realm() -> Site {
    let settings = format!(
        "host_based_services = kafka\n}}\n[domain_realm]\n.example.test = {REALM}\n[unused]\nunused = {{"
    );
    let mut site = (Site::new().on("kafka1.example.test")).with_user_in(&["USERS.TEST"], &settings);
    let of_tool = site.krb5_conf.replace(
        &format!("default_realm = {REALM}"),
        "default_realm = USERS.TEST",
    );
    site.tool_options = format!(
        "-Djava.security.krb5.conf={}",
        site.kdc.write("tool.conf", &of_tool)
    );
    site
}

#[test]
fn the_file_of_the_jvm_is_read_before_that_of_the_system() {
    if site::enter(
        module_path!(),
        "the_file_of_the_jvm_is_read_before_that_of_the_system",
    ) {
        let mut site = Site::new();
        fs::create_dir_all(site.kdc.path("conf/security")).unwrap();
        site.kdc.write("conf/security/krb5.conf", &site.krb5_conf);
        site.variables.push(("JAVA_HOME", site.kdc.path("")));
        site.options = "-Djava.security.krb5.conf=".to_owned();
        site.check(site::Programs::Chiplog);
    }
}

/// The kernel tells the C library to hide the environment from such a program, unless root runs it.
#[test]
fn a_binary_with_a_capability_reads_the_given_files() {
    if !site::enter(
        module_path!(),
        "a_binary_with_a_capability_reads_the_given_files",
    ) {
        return;
    }
    let mut site = Site::new();
    // The file system of temporary files may ignore capabilities.
    let directory = tempfile::tempdir_in(chiplog_tests::paths::target_directory()).unwrap();
    let copy = directory.path().join("chiplog");
    fs::copy(&site.tool, &copy).unwrap();
    site.kdc.run(
        "setcap",
        &["cap_net_bind_service=ep", copy.to_str().unwrap()],
    );
    site.tool = copy;
    site.tool_through = ["unshare", "--map-user=1000"].map(String::from).into();
    site.client = format!("{MODULE} useTicketCache=true;");
    site.variables
        .push(("KRB5CCNAME", site.kdc.ticket_cache(ALICE)));
    site.check(site::Programs::Chiplog);
}

/// Each controller has a principal of its own, and the brokers have not connected to each other.
#[test]
fn restarted_followers_elect_a_leader_while_the_kdc_is_down() {
    if !site::enter(
        module_path!(),
        "restarted_followers_elect_a_leader_while_the_kdc_is_down",
    ) {
        return;
    }
    let kdc = Kdc::start(HOUR);
    let host = |id: usize| format!("node{}.example.test", id + 4);
    let voters = [0, 1, 2].map(|id| format!("{id}@{}:9093", host(id)));
    let setups = [0, 1, 2].map(|id| {
        let principal = format!("kafka/{}", host(id));
        kdc.add(&principal);
        let listeners = format!(
            "PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://{}:9093",
            host(id)
        );
        (Setup::new().of(Target::Chiplog))
            .formatted(&["--cluster-id", "AAAAAAAAAAAAAAAAAAAAAQ"])
            .set("process.roles", "broker,controller")
            .set("node.id", &id.to_string())
            .set("listeners", &listeners)
            .set(
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            )
            .set("controller.listener.names", "CONTROLLER")
            .set("controller.quorum.voters", &voters.join(","))
            .set(
                "listener.name.controller.gssapi.sasl.jaas.config",
                &kdc.login(&principal),
            )
            .set("sasl.kerberos.service.name", "kafka")
            .variable("KAFKA_OPTS", &kdc.option())
    });
    let mut nodes = std::thread::scope(|scope| {
        let starts = setups.map(|setup| scope.spawn(|| Node::start_with(setup)));
        starts.map(|it| it.join().unwrap())
    });
    let leader_at = |node: &Node| {
        let file = node
            .log_directory()
            .join("__cluster_metadata-0/quorum-state");
        let state: serde_json::Value = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
        Some(state["leaderId"].as_u64()? as usize)
    };
    let leader = reach("there is a leader", SOON, || leader_at(&nodes[0]));
    let followers = [1, 2].map(|it| (leader + it) % 3);
    for id in followers {
        nodes[id].stop();
        let tickets = || kdc.issued("TGS_REQ", &format!("kafka/{}@{REALM} for", host(id)));
        let before = tickets();
        nodes[id].start_again();
        reach("it has a ticket for each voter", SOON, || {
            (tickets() >= before + 3).then_some(())
        });
    }
    kdc.signal(Signal::STOP);
    nodes[leader].kill();
    reach("the followers elect one of them", SOON, || {
        let [first, second] = followers.map(|id| leader_at(&nodes[id]));
        first.filter(|it| *it != leader && second == first)
    });
}
