//! Runs the commands, variables and probes that the Helm chart renders, each pod in a network namespace. A hosts file stands
//! for the cluster's name server, and a folder for each volume. `cargo xtask kubernetes` runs the chart with an API server.

use std::fs;
use std::process::Command;

use chiplog_tests::cluster::{Host, Namespaces};
use chiplog_tests::state::{SOON, reach};
use serde_json::Value;

use super::helm_chart::Rendered;
use super::image::{ContainerTestImage, TestContainerProcess};
use super::overlay_root::output_of;
use crate::http::HttpTestClient;

const VOLUME: &str = "/var/lib/kafka/data";
const DOMAIN: &str = "chiplog-nodes.shop.svc";
/// Starts a tool with the settings that it has in a pod.
const TOOL: &str =
    "NODE_PASSWORD=of-nodes CHIPLOG_COMMAND_CONFIG=/mnt/shared/config/client.properties chiplog";

struct StatefulSet {
    image: ContainerTestImage,
    chart: Rendered,
    networks: Namespaces,
    /// The network of each pod that has an address.
    hosts: [Option<i32>; 4],
}

#[test]
fn pods_return_at_other_addresses_and_without_a_volume() {
    let test = "package::stateful_set::pods_return_at_other_addresses_and_without_a_volume";
    let Some(mut set) = StatefulSet::enter(test, "replicas=3") else {
        return;
    };
    let mut pods = set.start_all::<3>();
    let produce = format!("{TOOL} console-producer --topic t");
    set.image.shell(&format!("echo first | {produce}"));

    for index in [2, 1, 0] {
        set.stop(index, &mut pods[index]);
        if index == 1 {
            fs::remove_dir_all(set.image.root.path(&format!("{VOLUME}/1"))).unwrap();
        }
        let network = index as i32 + 4;
        pods[index] = set.restart(index, network);
        for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
            let request = &set.node()[probe]["httpGet"];
            let port = request["port"].as_u64().unwrap() as u16;
            let client = HttpTestClient {
                address: (Host::Broker(network).address(), port).into(),
                from: None,
            };
            let get = || client.try_request("GET", text(&request["path"]), &[], b"");
            reach(probe, SOON, || get().ok().filter(|it| it.status == 200));
        }
    }
    set.image.shell(&format!("echo second | {produce}"));
    let read = set.tool(
        "console-consumer --topic t --partition 0 --offset 0 --max-messages 2 --timeout-ms 60000",
    );
    assert!(read.contains("first\nsecond\n"), "{read}");
}

#[test]
fn hooks_store_users_and_retire_only_the_brokers_that_are_removed() {
    let test =
        "package::stateful_set::hooks_store_users_and_retire_only_the_brokers_that_are_removed";
    let secured = "tls.secretName=tls,users.secretName=users";
    let Some(mut set) = StatefulSet::enter(test, secured) else {
        return;
    };
    let [three, four] = [3, 4].map(|it| Rendered::with(&format!("{secured},replicas={it}")));
    set.mount_secrets();
    let mut pods = set.start_all::<4>();
    set.run_job(&four, "after-change");
    let as_admin = "chiplog topics --command-config /etc/chiplog/admin.properties";
    let create = format!("{as_admin} --create --topic t --replica-assignment 3:0:1 2>&1 || true");
    reach("admin creates a topic", SOON, || {
        set.image.shell(&create).contains("Created").then_some(())
    });
    let has_replica = |set: &StatefulSet| {
        let described = set.tool("topics --describe --topic t");
        let (_, replicas) = described.rsplit_once("Replicas: ").unwrap();
        replicas.split('\t').next().unwrap().contains('3')
    };
    set.run_job(&four, "before-change");
    assert!(has_replica(&set));

    set.run_job(&three, "before-change");
    reach("it is drained", SOON, || (!has_replica(&set)).then_some(()));
    set.stop(3, &mut pods[3]);
    set.run_job(&three, "after-change");
    reach("it is unregistered", SOON, || {
        let brokers = set.tool("cluster list-endpoints --include-fenced-brokers");
        (!brokers.contains("chiplog-3")).then_some(())
    });

    pods[3] = set.restart(3, 5);
    set.run_job(&four, "after-change");
    // The controller refuses this while the broker is cordoned.
    let create = create.replace("--topic t", "--topic u");
    reach("it takes replicas again", SOON, || {
        set.image.shell(&create).contains("Created").then_some(())
    });
}

impl StatefulSet {
    fn enter(test: &str, values: &str) -> Option<StatefulSet> {
        let (image, chart) = (ContainerTestImage::enter(test)?, Rendered::with(values));
        let files = chart.object("ConfigMap", "chiplog")["data"].as_object();
        for (name, content) in files.unwrap() {
            let path = format!("/mnt/shared/config/{name}");
            image.root.write(&path, text(content), 0o644);
        }
        let name_server = "nameserver 127.0.0.1\n";
        image.root.write("/etc/resolv.conf", name_server, 0o644);
        Some(StatefulSet {
            image,
            chart,
            networks: Namespaces::create(&[1, 2, 3, 4, 5, 6]),
            hosts: [None; 4],
        })
    }

    fn start_all<const COUNT: usize>(&mut self) -> [TestContainerProcess; COUNT] {
        let mut pods = std::array::from_fn(|index| {
            self.publish(index, Some(index as i32 + 1));
            self.start(index, index as i32 + 1)
        });
        pods.iter_mut()
            .for_each(TestContainerProcess::wait_until_ready);
        pods
    }

    /// A voter gets its name only after it has started.
    fn restart(&mut self, index: usize, network: i32) -> TestContainerProcess {
        self.publish(index, None);
        let mut pod = self.start(index, network);
        if index < 3 {
            pod.wait_for_line("the controller listens");
        }
        self.publish(index, Some(network));
        pod.wait_until_ready();
        pod
    }

    fn start(&mut self, index: usize, network: i32) -> TestContainerProcess {
        self.image.network = Some(self.networks.namespace(network));
        self.image
            .shell(&format!("mkdir -p {VOLUME}/{index}/lost+found"));
        let line = command_line(self.node(), index, &self.node()["command"]);
        self.image.start_with(
            &[("KAFKA_LOG_DIRS", &format!("{VOLUME}/{index}"))],
            &Vec::from_iter(line.iter().map(String::as_str)),
        )
    }

    fn stop(&mut self, index: usize, pod: &mut TestContainerProcess) {
        self.image.network = self.hosts[index].map(|it| self.networks.namespace(it));
        let hook = &self.node()["lifecycle"]["preStop"]["exec"]["command"];
        self.execute(&command_line(self.node(), index, hook));
        assert_eq!(pod.stop(), Some(0));
    }

    fn publish(&mut self, index: usize, network: Option<i32>) {
        self.hosts[index] = network;
        let lines = self
            .hosts
            .iter()
            .enumerate()
            .filter_map(|(index, network)| {
                let address = Host::Broker((*network)?).address();
                Some(format!("{address} chiplog-{index}.{DOMAIN}\n"))
            });
        let lines = lines.collect::<String>();
        self.image.root.write("/etc/hosts", lines, 0o644);
    }

    fn mount_secrets(&self) {
        let mut openssl = Command::new("openssl");
        let request = "req -x509 -newkey ed25519 -noenc -keyout - -subj /CN=chiplog -addext";
        openssl.args(request.split(' '));
        let both = output_of(openssl.arg(format!("subjectAltName=DNS:*.{DOMAIN}")));
        let certificate = &both[both.find("-----BEGIN CERTIFICATE").unwrap()..];
        let admin = format!(
            r#"bootstrap.servers=chiplog-0.{DOMAIN}:9092
            security.protocol=SASL_SSL
            ssl.truststore.type=PEM
            ssl.truststore.location=/etc/chiplog/tls/ca.crt
            sasl.mechanism=SCRAM-SHA-512
            sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="a\\\\b, [c]=$d";"#
        );
        for (name, content) in [
            ("tls/tls-combined.pem", &*both),
            ("tls/ca.crt", certificate),
            ("users/chiplog-node", "of-nodes"),
            ("users/admin", r"a\b, [c]=$d"),
            ("admin.properties", &admin),
        ] {
            let path = format!("/etc/chiplog/{name}");
            self.image.root.write(&path, content, 0o644);
        }
    }

    fn run_job(&self, chart: &Rendered, name: &str) {
        let container = chart.container("Job", &format!("chiplog-{name}"));
        self.execute(&command_line(container, 0, &container["command"]));
    }

    fn execute(&self, line: &[String]) {
        let words = line.iter().map(String::as_str);
        self.image
            .execute(&Vec::from_iter(["timeout", "120"].into_iter().chain(words)));
    }

    fn tool(&self, arguments: &str) -> String {
        self.image.shell(&format!("{TOOL} {arguments}"))
    }

    fn node(&self) -> &Value {
        self.chart.container("StatefulSet", "chiplog")
    }
}

/// `command` with the variables that the kubelet gives to `container`.
fn command_line(container: &Value, index: usize, command: &Value) -> Vec<String> {
    let variables = container["env"].as_array().unwrap().iter().map(|it| {
        let source = &it["valueFrom"];
        let value = match it["value"].as_str() {
            Some(value) => value.to_owned(),
            None if source["fieldRef"]["fieldPath"] == "metadata.name" => {
                format!("chiplog-{index}")
            }
            None if source["resourceFieldRef"]["resource"] == "requests.cpu" => {
                container["resources"]["requests"]["cpu"].to_string()
            }
            None if source["secretKeyRef"]["key"] == "chiplog-node" => "of-nodes".to_owned(),
            None => panic!("{source} is not supported by this test"),
        };
        format!("{}={value}", text(&it["name"]))
    });
    let words = command
        .as_array()
        .unwrap()
        .iter()
        .map(|it| text(it).to_owned());
    ["env".to_owned()]
        .into_iter()
        .chain(variables)
        .chain(words)
        .collect()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}
