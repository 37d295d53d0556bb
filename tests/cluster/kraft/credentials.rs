//! Shows: delegation tokens are created, renewed and expired through a broker. The broker takes them, SCRAM users and
//! quotas from the metadata log, describes them, has them after a crash, and follows their removal. `kafka-acls` adds,
//! lists and removes an ACL through it.
//!
//! `secured_rolling` in the program `mixed` shows that changes of passwords and quotas apply at all brokers.

mod long {
    use std::fs;
    use std::time::Duration;

    use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions};
    use chiplog_tests::command_line::chiplog;
    use chiplog_tests::java::{self, Tool, ToolOutput};
    use chiplog_tests::node::Setup;
    use chiplog_tests::paths::free_port;
    use chiplog_tests::raw::{PRODUCE, batch, produce};
    use chiplog_tests::secured_node::{ClientLogin, SecuredClient, login_module};
    use chiplog_tests::state::{SOON, reach_in_steps};
    use serde_json::Value;
    use tempfile::NamedTempFile;

    use crate::ask;
    use crate::kraft::under;

    const BROKER: i32 = 1;
    const SECRET: &str = "the key of all tokens";
    const SCRAM: &str = "SCRAM-SHA-256";
    const ERIN: ClientLogin<'_> = ClientLogin::Password([SCRAM, "erin", "erins-password"]);
    /// The client id of raw requests.
    const RAW_CLIENT: &str = "--client chiplog-tests";
    const ERINS_ACL: &str = "--allow-principal User:erin --operation All --topic of-erin";
    /// Each look starts a process that logs in.
    const PAUSE: Duration = Duration::from_millis(200);

    /// The settings of both the broker and the controller.
    const SHARED_SETTINGS: &[(&str, &str)] = &[
        ("delegation.token.secret.key", SECRET),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:ANONYMOUS;User:admin"),
    ];

    struct ClusterWithLogins {
        cluster: Cluster,
        /// The address of the listener with SASL.
        address: String,
    }

    /// Adds a listener with SCRAM, and with PLAIN for the users of the Java client `DelegationTokens`.
    fn with_logins(setup: Setup, address: &str) -> Setup {
        let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},SASL_PLAINTEXT://{address}");
        let users = ["admin", "alice", "bob", "carol"].map(|it| format!(" user_{it}=\"{it}\""));
        let mut setup = setup
            .set("listeners", &listeners)
            .set("advertised.listeners", &listeners)
            .set(
                "sasl.enabled.mechanisms",
                "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            )
            // Only the controller removes expired tokens, so `DelegationTokens` still finds one.
            .set("delegation.token.expiry.check.interval.ms", "50");
        for (mechanism, options) in [
            ("PLAIN", users.concat().as_str()),
            ("SCRAM-SHA-256", ""),
            ("SCRAM-SHA-512", ""),
        ] {
            let name = mechanism.to_lowercase();
            setup = setup.set(
                &format!("listener.name.sasl_plaintext.{name}.sasl.jaas.config"),
                &format!("{} required{options};", login_module(mechanism)),
            );
        }
        setup
    }

    impl ClusterWithLogins {
        fn start() -> ClusterWithLogins {
            let address = format!("127.0.0.1:{}", free_port());
            let lines = SHARED_SETTINGS
                .iter()
                .map(|(key, value)| format!("{key}={value}"));
            let quorum = KraftQuorumOptions {
                properties: Vec::from_iter(lines).join("\n"),
                ..KraftQuorumOptions::default()
            };
            let cluster = Cluster::start(ClusterOptions {
                settings: SHARED_SETTINGS,
                adapt: &|_, setup| with_logins(setup, &address),
                ..under(quorum, BrokerKind::Chiplog.with_ids([BROKER]))
            });
            ClusterWithLogins { cluster, address }
        }

        fn administer(&self, command: &str) {
            self.cluster.run(BROKER, command).succeeded();
        }

        fn kafka_acls(&self, command: &str) -> String {
            let arguments = Vec::from_iter(command.split(' '));
            ask(Tool::Acls, &self.cluster[BROKER], &arguments)
        }

        fn run_as(&self, login: ClientLogin<'_>, command: &str) -> ToolOutput {
            let client = SecuredClient {
                login: Some(login),
                ..SecuredClient::of("SASL_PLAINTEXT")
            };
            let file = NamedTempFile::new().unwrap();
            fs::write(&file, client.java_properties()).unwrap();
            let (address, path) = (&self.address, file.path().display());
            let line = format!("{command} --bootstrap-server {address} --command-config {path}");
            chiplog(&Vec::from_iter(line.split(' ')))
        }

        fn erins_tokens(&self, action: &str) -> Value {
            let output = self.run_as(ERIN, &format!("delegation-tokens --output json {action}"));
            serde_json::from_str(&output.succeeded()).unwrap()
        }

        fn assert_login_fails(&self, login: ClientLogin<'_>) {
            let refused = self.run_as(login, "topics --list");
            assert!(
                refused.output.contains("failed authentication"),
                "{refused:?}"
            );
        }

        /// What Kafka's tool prints about users, clients and addresses.
        fn described(&self) -> String {
            let describe = |kind| {
                let arguments = ["--describe", "--entity-type", kind];
                ask(Tool::Configs, &self.cluster[BROKER], &arguments)
            };
            ["users", "clients", "ips"].map(describe).concat()
        }

        /// Writes more than ten seconds of the small quota. `None` while the broker does not lead.
        fn throttle_time_ms(&self) -> Option<i32> {
            let request = produce("of-erin", 1, &batch(&[&[0; 1500]]));
            let mut response = self.cluster[BROKER].connect().ask(PRODUCE, 3, &request);
            let _topic_and_partition = (response.i32(), response.string(), response.i64());
            let error = response.i16();
            let _offset_and_time = (response.i64(), response.i64());
            (error == 0).then(|| response.i32())
        }
    }

    #[test]
    fn tokens_users_and_quotas_are_forwarded_and_read_from_the_metadata_log() {
        let mut it = ClusterWithLogins::start();
        java::run_client("DelegationTokens", &[&it.address, "rights"]).succeeded();

        it.assert_login_fails(ERIN);
        for change in [
            &format!("--user erin --add-config {SCRAM}=[iterations=5000,password=erins-password]"),
            "--user erin --add-config consumer_byte_rate=70000",
            &format!("{RAW_CLIENT} --add-config producer_byte_rate=100"),
            "--ip-defaults --add-config connection_creation_rate=900",
        ] {
            it.administer(&format!("configs --alter {change}"));
        }
        it.kafka_acls(&format!("--add {ERINS_ACL}"));
        let acls = it.kafka_acls("--list --topic of-erin");
        let entry = "(principal=User:erin, host=*, operation=ALL, permissionType=ALLOW)";
        assert!(acls.contains(entry), "{acls}");
        let mut token = it.erins_tokens("--create --max-life-time-period -1");
        let [id, hmac] = ["tokenId", "hmac"].map(|key| token[key].as_str().unwrap().to_owned());
        let by_token = ClientLogin::DelegationToken([SCRAM, &id, &hmac]);
        // The controller authorizes the token's owner.
        it.run_as(by_token, "topics --create --topic of-erin")
            .succeeded();
        let denied = it.run_as(by_token, "topics --create --topic other");
        assert!(denied.output.contains("uthoriz"), "{denied:?}");
        let renew = format!("--renew --hmac {hmac} --renew-time-period 3600000");
        // The controller's cache of HMACs follows its log, as a broker's metadata does.
        reach_in_steps(PAUSE, "the controller finds the token", SOON, || {
            (it.run_as(ERIN, &format!("delegation-tokens {renew}")).exit == 0).then_some(())
        });
        let renewed = it.erins_tokens(&renew);
        assert!(renewed["expiryTimestamp"].as_i64() < token["expiryTimestamp"].as_i64());
        token["expiryTimestamp"] = renewed["expiryTimestamp"].clone();
        let tokens = Value::Array(vec![token]);
        assert_eq!(it.erins_tokens("--describe"), tokens);
        let described = it.described();
        for part in [
            "SCRAM-SHA-256=iterations=5000",
            "consumer_byte_rate=70000",
            "producer_byte_rate=100",
            "connection_creation_rate=900",
        ] {
            assert!(described.contains(part), "{part}: {described}");
        }
        let log = it.cluster[BROKER].output();
        assert!(!log.contains(SECRET) && !log.contains(&hmac), "{log}");

        it.cluster[BROKER].kill();
        it.cluster[BROKER].start_again();
        assert_eq!(it.erins_tokens("--describe"), tokens);
        assert_eq!(
            it.run_as(by_token, "topics --list").succeeded(),
            "of-erin\n"
        );
        assert_eq!(it.described(), described);
        let throttle_time_ms =
            reach_in_steps(PAUSE, "the broker leads", SOON, || it.throttle_time_ms());
        assert!(throttle_time_ms > 0);

        assert_eq!(it.kafka_acls("--list --topic of-erin"), acls);
        it.kafka_acls(&format!("--remove --force {ERINS_ACL}"));
        assert_eq!(it.kafka_acls("--list --topic of-erin").trim(), "");
        assert_eq!(it.run_as(ERIN, "topics --list").succeeded().trim(), "");

        it.erins_tokens(&format!("--expire --hmac {hmac} --expiry-time-period -1"));
        it.assert_login_fails(by_token);
        for change in [
            &format!("--user erin --delete-config {SCRAM}"),
            "--user erin --delete-config consumer_byte_rate",
            &format!("{RAW_CLIENT} --delete-config producer_byte_rate"),
            "--ip-defaults --delete-config connection_creation_rate",
        ] {
            it.administer(&format!("configs --alter {change}"));
        }
        it.assert_login_fails(ERIN);
        assert_eq!(it.described(), "");
        assert_eq!(it.throttle_time_ms(), Some(0));
    }
}
