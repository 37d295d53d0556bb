//! The files of a whole installation, with which a node starts and a tool logs in: those of chiplog, or those of Kafka 4.4.
//!
//! Each runs in a network of its own, so that names in its files reach nothing else.

use std::fs;

use chiplog_tests::java::client_command_of_kafka_4;
use chiplog_tests::kerberos::REALM;
use chiplog_tests::node::KafkaRelease;
use chiplog_tests::own_network;
use chiplog_tests::paths::chiplog_command;

use super::*;

/// Brokers have addresses of their own, so that each address has one name.
const HOSTS: &str = "127.0.0.1 localhost kdc kdc1 kdc2\n127.0.0.2 kafka1.example.test kafka1\n\
                     127.0.0.3 kerberized_kafka1\n127.0.0.4 node4.example.test\n\
                     127.0.0.5 node5.example.test\n127.0.0.6 node6.example.test\n";
pub const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";

/// Makes a test of each function that returns a [`Site`], which runs it with one of these programs.
macro_rules! tests_of_sites {
    ($programs:ident: $($site:ident)*) => {$(
        #[test]
        fn $site() {
            if crate::kerberos::site::enter(module_path!(), stringify!($site)) {
                super::$site().check(crate::kerberos::site::Programs::$programs);
            }
        }
    )*};
}

/// What runs with the files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Programs {
    Chiplog,
    Kafka,
    /// The tools of Kafka and of chiplog, at the nodes of both.
    Both,
}

/// An installation. Its node is a broker with an own login, and a controller.
pub struct Site {
    pub kdc: Kdc,
    pub other_kdcs: Vec<Kdc>,
    pub krb5_conf: String,
    /// The JAAS sections `KafkaServer` and `KafkaClient`.
    pub server: String,
    pub client: String,
    pub host: &'static str,
    /// The only user who sees the topic; `None` if the login must fail.
    pub user: Option<&'static str>,
    /// What chiplog's tool must say about a login that fails.
    pub refusal: String,
    pub settings: Vec<(&'static str, String)>,
    /// For node and tool.
    pub variables: Vec<(&'static str, String)>,
    /// The variable with the JVM's options, and the options beside those that name the files.
    pub options_in: &'static str,
    pub options: String,
    pub tool_options: String,
    /// The tool's command line begins with these words, and for chiplog continues with this program.
    pub tool_through: Vec<String>,
    pub tool: std::path::PathBuf,
}

/// Returns true in the test's own network.
pub fn enter(module: &str, test: &str) -> bool {
    let (_, module) = module.split_once("::").unwrap();
    own_network::enter(&format!("{module}::{test}"), "localhost", HOSTS)
}

impl Site {
    pub fn new() -> Site {
        Site::of(Kdc::start_with(REALM, ""))
    }

    /// A broker and the user Alice with their key tabs.
    pub fn of(kdc: Kdc) -> Site {
        kdc.add(ALICE);
        Site {
            krb5_conf: fs::read_to_string(kdc.path("krb5.conf")).unwrap(),
            server: kdc.login(BROKER),
            client: kdc.login(ALICE),
            host: "localhost",
            user: Some(ALICE),
            refusal: String::new(),
            settings: vec![("sasl.kerberos.service.name", "kafka".to_owned())],
            variables: vec![("KRB5RCACHEDIR", kdc.path(""))],
            options_in: "KAFKA_OPTS",
            options: String::new(),
            tool_options: String::new(),
            tool_through: Vec::new(),
            tool: chiplog_command(),
            other_kdcs: Vec::new(),
            kdc,
        }
    }

    /// Adds lines to `libdefaults`, or further sections.
    pub fn with(mut self, lines: &str) -> Site {
        self.krb5_conf += &format!("{lines}\n");
        self
    }

    /// Gives the broker another host, with its principal.
    pub fn on(mut self, host: &'static str) -> Site {
        self.kdc.add(&format!("kafka/{host}"));
        (self.host, self.server) = (host, self.kdc.login(&format!("kafka/{host}")));
        self
    }

    /// Makes Alice a user of another realm, which the broker's realm trusts through these.
    pub fn with_user_in(mut self, realms: &[&str], settings: &str) -> Site {
        let kdcs = Vec::from_iter(realms.iter().map(|it| Kdc::start_with(it, settings)));
        for (kdc, next) in kdcs.iter().zip(kdcs[1..].iter().chain([&self.kdc])) {
            kdc.be_trusted_by(next);
            let (realm, address) = (kdc.realm(), kdc.address());
            self.krb5_conf += &format!("[realms]\n{realm} = {{\nkdc = {address}\n}}\n");
        }
        kdcs[0].add(ALICE);
        self.client = kdcs[0].login(ALICE);
        let rules = format!("RULE:[1:$1@$0](.*@{})s/@.*//,DEFAULT", realms[0]);
        self.settings
            .push(("sasl.kerberos.principal.to.local.rules", rules));
        self.other_kdcs = kdcs;
        self
    }

    pub fn check(&self, programs: Programs) {
        let kafka = Target::KafkaController(KafkaRelease::V4_4);
        let targets = match programs {
            Programs::Chiplog => vec![Target::Chiplog],
            Programs::Kafka => vec![kafka],
            Programs::Both => vec![kafka, Target::Chiplog],
        };
        let jaas = format!(
            "KafkaServer {{ {} }};\nKafkaClient {{ {} }};\n",
            self.server, self.client
        );
        let options = format!(
            "-Djava.security.krb5.conf={} -Djava.security.auth.login.config={} {}",
            self.kdc.write("site.conf", &self.krb5_conf),
            self.kdc.write("site.jaas", &jaas),
            self.options
        );
        for node in &targets {
            let address = format!("{}:{}", self.host, free_port());
            println!("the node is {node:?}");
            let _node = start(self.setup(*node, &address, &options));
            for tool in &targets {
                let ended = self.tool(*tool, &address, &options).output().unwrap();
                let has_topic = String::from_utf8_lossy(&ended.stdout)
                    .lines()
                    .any(|it| it == TOPIC);
                let expected = self.user.is_some();
                let found = (ended.status.success(), has_topic);
                assert_eq!(
                    found,
                    (expected, expected),
                    "the tool of {tool:?} at {node:?}: {ended:?}"
                );
                let said = [&ended.stdout, &ended.stderr].map(|it| String::from_utf8_lossy(it));
                let has_cause = said.iter().any(|it| it.contains(&self.refusal));
                assert!(has_cause || *tool != Target::Chiplog, "{ended:?}");
            }
        }
    }

    fn setup(&self, target: Target, address: &str, options: &str) -> Setup {
        let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},SASL_PLAINTEXT://{address}");
        let controller = format!("127.0.0.1:{}", free_port());
        let protocols = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
        let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let users = format!("User:{};User:ANONYMOUS", self.user.unwrap_or(ALICE));
        let mut setup = (Setup::new().of(target))
            .formatted(&["--cluster-id", "AAAAAAAAAAAAAAAAAAAAAQ"])
            .set("process.roles", "broker,controller")
            .set("node.id", "1")
            .set(
                "listeners",
                &format!("{listeners},CONTROLLER://{controller}"),
            )
            .set("advertised.listeners", &listeners)
            .set("listener.security.protocol.map", protocols)
            .set("controller.listener.names", "CONTROLLER")
            .set("controller.quorum.voters", &format!("1@{controller}"))
            .set("chiplog.standalone", "false")
            .set("inter.broker.listener.name", "SASL_PLAINTEXT")
            .set("authorizer.class.name", authorizer)
            .set("super.users", &users)
            .variable(self.options_in, options);
        for (key, value) in &self.settings {
            setup = setup.set(key, value);
        }
        (self.variables.iter()).fold(setup, |setup, (name, value)| setup.variable(name, value))
    }

    fn tool(&self, target: Target, address: &str, options: &str) -> Command {
        let mut command = Command::new("env");
        command
            .args(&self.tool_through)
            .envs(self.variables.clone());
        let mut variable = self.options_in;
        if target == Target::Chiplog {
            command.arg(&self.tool).arg("topics");
        } else {
            let java = client_command_of_kafka_4("org.apache.kafka.tools.TopicCommand");
            command.arg(java.get_program()).args(java.get_args());
            // Kafka's script is not used, which would put KAFKA_OPTS on the command line.
            variable = "JAVA_TOOL_OPTIONS";
        }
        let mut properties = "security.protocol=SASL_PLAINTEXT\n".to_owned();
        if !self.client.contains("serviceName") {
            properties += "sasl.kerberos.service.name=kafka\n";
        }
        command.env(variable, format!("{options} {}", self.tool_options));
        command.args(["--list", "--bootstrap-server", address, "--command-config"]);
        command.arg(self.kdc.write("site.properties", &properties));
        command
    }
}
