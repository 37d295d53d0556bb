//! Shows: `cluster init`, `install` and `add-user` give a secured cluster with a user that produces. A fourth node is added
//! and filled, and `retire` then replaces a voter by it.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command};

use chiplog_tests::command_line::{chiplog_with_input, chiplog_with_variables};
use chiplog_tests::java::ToolOutput;
use chiplog_tests::paths::{chiplog_command, free_ports};
use chiplog_tests::state::{SOON, reach_sparingly};
use serde_json::Value;
use tempfile::TempDir;

/// The files of a cluster on this machine, and its processes. In command lines `~` is its directory.
struct Site {
    directory: TempDir,
    ports: [u16; 4],
    nodes: [Option<Child>; 4],
}

impl Site {
    fn new() -> Site {
        Site {
            directory: TempDir::new().unwrap(),
            ports: [(); 4].map(|()| free_ports(&[0, 1, 312])),
            nodes: Default::default(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn words(&self, line: &str) -> Vec<String> {
        let directory = self.directory.path().to_str().unwrap();
        line.split(' ')
            .map(|it| it.replace('~', directory))
            .collect()
    }

    /// With the administrator's file in the environment.
    fn run(&self, line: &str) -> ToolOutput {
        let (words, admin) = (self.words(line), self.path("prod/admin.properties"));
        let variables = [("CHIPLOG_COMMAND_CONFIG", admin.to_str().unwrap())];
        chiplog_with_variables(
            &Vec::from_iter(words.iter().map(String::as_str)),
            &variables,
        )
    }

    fn run_with_input(&self, line: &str, input: &[u8]) -> ToolOutput {
        let words = self.words(line);
        chiplog_with_input(&Vec::from_iter(words.iter().map(String::as_str)), input)
    }

    #[track_caller]
    fn assert_refuses(&self, line: &str, cause: &str) {
        let refused = self.run(line);
        assert!(
            refused.exit == 1 && refused.errors.contains(cause),
            "{line}: {refused:?}"
        );
    }

    fn init_line(&self, nodes: usize) -> String {
        let nodes = (self.ports.iter().zip(["a", "b", "c", "a"]).take(nodes))
            .map(|(port, rack)| format!("localhost:{port}/{rack}"));
        format!(
            "cluster init --dir ~/prod --log-dirs ~/data{{id}} {}",
            Vec::from_iter(nodes).join(" ")
        )
    }

    fn file_of(&self, id: usize) -> String {
        format!("prod/nodes/localhost_{}.properties", self.ports[id - 1])
    }

    fn install(&self, id: usize) -> String {
        self.install_with(id, "")
    }

    fn install_with(&self, id: usize, option: &str) -> String {
        let file = fs::read(self.path(&self.file_of(id))).unwrap();
        let line = format!("cluster install{option} - --to ~/server{id}.properties");
        self.run_with_input(&line, &file).succeeded()
    }

    fn start(&mut self, id: usize) {
        let log = File::create(self.path(&format!("{id}.log"))).unwrap();
        let line = format!(
            "serve --config ~/server{id}.properties --override chiplog.balance.wait.ms=15000"
        );
        let mut command = Command::new(chiplog_command());
        command
            .args(self.words(&line))
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.nodes[id - 1] = Some(command.spawn().unwrap());
    }

    fn kill(&mut self, id: usize) {
        if let Some(mut node) = self.nodes[id - 1].take() {
            node.kill().unwrap();
            node.wait().unwrap();
        }
    }

    /// Waits until all partitions are in sync, and the brokers have these numbers of replicas.
    fn wait_for_replicas(&self, counts: &[u64]) {
        reach_sparingly(
            &format!("the brokers have {counts:?} replicas"),
            SOON,
            || {
                let report: Value =
                    serde_json::from_str(&self.run("cluster --output json").output).ok()?;
                let brokers = report["brokers"].as_array()?.iter();
                let running = brokers.filter(|it| !it["address"].is_null() && it["outOfSync"] == 0);
                running
                    .map(|it| it["replicas"].as_u64().unwrap())
                    .eq(counts.iter().copied())
                    .then_some(())
            },
        );
    }

    fn start_three(&mut self) {
        for id in 1..=3 {
            assert!(
                self.install_with(id, " --new-cluster")
                    .contains("Formatting dynamic metadata voter directory")
            );
        }
        (1..=3).for_each(|id| self.start(id));
        self.wait_for_replicas(&[0; 3]);
    }

    fn assert_has_the_record(&self) {
        let consume = "console-consumer --topic orders --partition 0 --offset 0 --max-messages 1";
        assert_eq!(self.run(consume).succeeded(), "hello\n");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for id in 1..=4 {
            self.kill(id);
            if std::thread::panicking() {
                let log = fs::read_to_string(self.path(&format!("{id}.log")));
                println!("---- node {id} ----\n{}", log.unwrap_or_default());
            }
        }
    }
}

#[test]
fn a_secured_cluster_is_set_up_and_replaces_a_voter() {
    let mut site = Site::new();
    site.run(&site.init_line(3)).succeeded();
    site.start_three();
    site.run("cluster add-user shop --write orders --file ~/shop.properties")
        .succeeded();
    let produce = |topic: &str| {
        let line = format!("console-producer --command-config ~/shop.properties --topic {topic}");
        site.run_with_input(&line, b"hello\n")
    };
    produce("orders").succeeded();
    assert!(produce("payments").errors.contains("uthoriz"));
    site.assert_refuses("cluster add-user shop --file ~/again.properties", "exists");
    let settings = site
        .run("configs --describe --all --topic orders")
        .succeeded();
    assert!(settings.contains(" min.insync.replicas=2 "), "{settings}");
    site.run("topics --create --topic more --partitions 5")
        .succeeded();
    site.assert_refuses("cluster retire 1", "only 2 broker(s) would remain");

    // It gets the log directories of the others.
    let line = site.init_line(4).replace(" --log-dirs ~/data{id}", "");
    let added = site.run(&line).succeeded();
    assert_eq!(added.matches("Wrote ").count(), 1, "{added}");
    site.install(4);
    site.start(4);
    // Only the two brokers of one rack can share replicas.
    site.wait_for_replicas(&[3, 6, 6, 3]);
    let dry_run = site.run("cluster retire 1 --dry-run").succeeded();
    assert!(
        dry_run.contains("DRY RUN of adding controller 4"),
        "{dry_run}"
    );
    let retired = site.run("cluster retire 1 --no-wait").succeeded();
    assert!(
        retired.contains("Added controller 4") && retired.contains("Stop it now"),
        "{retired}"
    );
    // A node that is being retired takes nothing back.
    site.assert_refuses("cluster retire 2 --dry-run", "No broker can take");
    site.kill(1);
    assert!(
        site.run("cluster retire 1")
            .succeeded()
            .contains("Node 1 is retired.")
    );
    assert!(
        site.run("cluster retire 1")
            .succeeded()
            .contains("has no node 1")
    );
    site.wait_for_replicas(&[6; 3]);
    site.kill(2);
    site.run("topics --create --topic later --replication-factor 2")
        .succeeded();
    site.assert_has_the_record();
    let log = fs::read_to_string(site.path("3.log")).unwrap();
    assert!(
        !log.contains("has no effect") && !log.contains("unknown"),
        "{log}"
    );
}

#[test]
fn nothing_is_overwritten_and_only_the_owner_reads_the_secrets() {
    let site = Site::new();
    site.assert_refuses(&site.init_line(2), "needs 3 nodes");
    site.assert_refuses(
        "cluster init --dir ~/prod a a:2000 b",
        "Put {id} into --log-dirs",
    );
    assert!(!site.path("prod").exists());
    site.run(&site.init_line(3)).succeeded();
    let names = [
        "prod/ca.key",
        "prod/admin.properties",
        "prod/common.properties",
        &site.file_of(1),
    ];
    let read = || names.map(|it| fs::read(site.path(it)).unwrap());
    let before = read();
    assert!(site.run(&site.init_line(3)).succeeded().contains("already"));
    site.assert_refuses("cluster init --dir ~/prod/nodes a b c", "is not empty");
    assert_eq!(read(), before);
    for name in names {
        assert_eq!(
            site.path(name).metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    let first = format!(
        "cluster install ~/{} --to ~/server1.properties",
        site.file_of(1)
    );
    site.assert_refuses(&first, "add --new-cluster");
    site.install_with(1, " --new-cluster");
    let other = format!(
        "cluster install ~/{} --to ~/server1.properties",
        site.file_of(2)
    );
    site.assert_refuses(&other, "has the data of another node");
    site.assert_refuses(
        "cluster install ~/prod/admin.properties --to ~/x",
        "is not the file of a node",
    );
    fs::remove_file(site.path(&site.file_of(1))).unwrap();
    (site.run(&site.init_line(1).replace("~/data", "~/other"))).succeeded();
    site.assert_refuses(&first, "the new file does not name it");
    // A new certificate.
    fs::remove_file(site.path(&site.file_of(1))).unwrap();
    site.run(&site.init_line(1)).succeeded();
    assert!(!site.install(1).contains("Formatting"));
    assert_eq!(
        fs::read(site.path("server1.properties.old")).unwrap(),
        before[3]
    );
    assert_ne!(
        fs::read(site.path("server1.properties")).unwrap(),
        before[3]
    );
}

#[test]
fn an_own_authority_signs_and_a_lost_machine_is_installed_again() {
    let mut site = Site::new();
    let request = "req -x509 -days 30 -nodes -newkey";
    for line in [
        format!(
            "{request} rsa:2048 -subj /CN=narrow -keyout ~/narrow.key -out ~/narrow.pem -addext nameConstraints=permitted;DNS:example.com"
        ),
        format!("{request} rsa:2048 -subj /CN=root -keyout ~/root.key -out ~/root.pem"),
        format!(
            "{request} rsa:2048 -subj /DC=com/DC=example/O=ü/CN=issuing -utf8 -keyout ~/own.key -out ~/own.pem -CA ~/root.pem -CAkey ~/root.key"
        ),
    ] {
        let ended = Command::new("openssl")
            .args(site.words(&line))
            .output()
            .unwrap();
        assert!(ended.status.success(), "{ended:?}");
    }
    let texts =
        ["own.key", "own.pem", "root.pem"].map(|it| fs::read_to_string(site.path(it)).unwrap());
    fs::write(site.path("all.pem"), texts.concat().replace('\n', "\r\n")).unwrap();
    let init = format!("{} --ca-certificate", site.init_line(3));
    site.assert_refuses(
        &format!("{init} ~/own.pem --ca-key ~/root.key"),
        "no certificate for the key",
    );
    site.assert_refuses(
        &format!("{init} ~/narrow.pem --ca-key ~/narrow.key"),
        "cannot certify localhost",
    );
    site.run(&format!("{init} ~/all.pem --ca-key ~/all.pem"))
        .succeeded();
    assert!(!site.path("prod/ca.key").exists());
    for name in ["prod/ca.pem", "prod/admin.properties"] {
        assert!(
            !fs::read_to_string(site.path(name))
                .unwrap()
                .contains("PRIVATE")
        );
    }
    site.assert_refuses(&site.init_line(4), "--ca-key");

    site.start_three();
    site.assert_refuses("cluster retire 3", "would survive no failure");
    let produce = "console-producer --command-config ~/prod/admin.properties --topic orders";
    site.run_with_input(produce, b"hello\n").succeeded();
    site.kill(1);
    fs::remove_dir_all(site.path("data1")).unwrap();
    let voters = || site.run("metadata-quorum describe --status").output;
    reach_sparingly("the others have a leader", SOON, || {
        voters().contains("CurrentVoters").then_some(())
    });
    assert!(!site.install(1).contains("voter directory"));
    site.start(1);
    let identity = fs::read_to_string(site.path("data1/meta.properties")).unwrap();
    let directory = (identity.lines()).find_map(|it| it.strip_prefix("directory.id="));
    reach_sparingly("the new directory votes", SOON, || {
        let status = site.run("metadata-quorum describe --status").output;
        let voters = status.lines().find(|it| it.starts_with("CurrentVoters"))?;
        voters.contains(directory.unwrap()).then_some(())
    });
    reach_sparingly("the record is copied", SOON, || {
        let segment = fs::read(site.path("data1/orders-0/00000000000000000000.log")).ok()?;
        (!segment.is_empty()).then_some(())
    });
    site.wait_for_replicas(&[1; 3]);
    site.kill(2);
    site.run("topics --create --topic later --replication-factor 2")
        .succeeded();
    site.assert_has_the_record();
}
