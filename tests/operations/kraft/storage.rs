//! The same steps with kafka-storage and with `chiplog storage` leave the same output, exit codes and files.

use std::fs;
use std::path::Path;

use chiplog_tests::cluster::{BrokerKind, METADATA_LOG};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::{self, Tool, ToolOutput};
use tempfile::TempDir;

const FORMAT: &str = "format -t 4L6g3nShT-eMCtK--X86sw";
const VOTERS: &str =
    "2@localhost:9094:MvDxzVmcRsaTz33bUuRU6A,1@localhost:9093:JEXY6aqzQY-32P5TStzaFg";

const BROKER: &str = "process.roles=broker\nnode.id=7\ncontroller.quorum.voters=1@localhost:9093\n\
                      controller.listener.names=C\nlog.dirs=ROOT/a,ROOT/b\nmetadata.log.dir=ROOT/m\n";
const CONTROLLER: &str = "process.roles=controller\nnode.id=1\nlisteners=C://:9093\n\
                          controller.quorum.bootstrap.servers=localhost:9093\n\
                          controller.listener.names=C\nlog.dirs=ROOT/m\n";

/// Runs steps with the tool of one project.
struct StorageToolTranscript<'a> {
    root: &'a Path,
    tool: BrokerKind,
    steps: Vec<String>,
}

impl StorageToolTranscript<'_> {
    fn run(&mut self, properties: &str, arguments: &str, exit: i32) -> ToolOutput {
        let file = self.root.join("server.properties").display().to_string();
        let root = self.root.display().to_string();
        fs::write(&file, properties.replace("ROOT", &root)).unwrap();
        let mut words = Vec::from_iter(arguments.split(' '));
        words.extend(["-c", file.as_str()]);
        let ended = match self.tool {
            BrokerKind::Kafka => java::run(Tool::Storage, &words),
            BrokerKind::Chiplog => chiplog(&[&["storage"], &words[..]].concat()),
        };
        assert_eq!(ended.exit, exit, "{:?} {arguments}: {ended:?}", self.tool);
        let output = self.without_directory_ids(&ended.output);
        self.steps.push(format!("{arguments}\n{output}"));
        ended
    }

    /// Notes the records of the files in the metadata directory as Kafka reads them, and removes all directories.
    fn note_files_and_clear(&mut self) {
        let voters = format!("m/{METADATA_LOG}/00000000000000000000-0000000000.checkpoint");
        for name in ["m/bootstrap.checkpoint", &voters] {
            let path = self.root.join(name);
            if !path.exists() {
                self.steps.push(format!("no {name}"));
                continue;
            }
            let path = path.display().to_string();
            let dump = java::run(
                Tool::DumpLog,
                &["--cluster-metadata-decoder", "--files", &path],
            );
            let dump = self.without_directory_ids(&dump.succeeded());
            let records = dump
                .lines()
                .filter_map(|it| it.split_once("headerKeys: []"));
            // The header has the present time.
            let records =
                records.map(|(_, it)| it.split("lastContainedLogTimestamp").next().unwrap());
            let records = Vec::from_iter(records);
            assert!(records.len() >= 3, "{dump}");
            self.steps.push(format!("{name}\n{}", records.join("\n")));
        }
        for name in ["a", "b", "m"].map(|it| self.root.join(it)) {
            if name.exists() {
                fs::remove_dir_all(name).unwrap();
            }
        }
    }

    /// Replaces each random id by the name of its directory.
    fn without_directory_ids(&self, text: &str) -> String {
        ["a", "b", "m"].iter().fold(text.to_owned(), |text, name| {
            let file = fs::read_to_string(self.root.join(name).join("meta.properties"));
            let file = file.unwrap_or_default();
            match file.lines().find_map(|it| it.strip_prefix("directory.id=")) {
                Some(id) if !VOTERS.contains(id) => text.replace(id, &format!("<id of {name}>")),
                _ => text,
            }
        })
    }

    fn format_a_broker(&mut self) {
        self.run(BROKER, "info", 1);
        for rejected in [
            "-r 9.9",
            "-r 3.2",
            "-r 3.8 -f metadata.version=20",
            "-r 3.4 -S SCRAM-SHA-256=[name=a,password=b]",
            "-f kraft.version=1",
            "-f transaction.version=3",
            "-f unknown=1",
            "--standalone",
        ] {
            self.run(BROKER, &format!("{FORMAT} {rejected}"), 1);
        }
        assert!(!self.root.join("a").exists());
        self.run(BROKER, FORMAT, 0);
        self.run(BROKER, "info", 0);
        let again = self.run(BROKER, FORMAT, 1);
        assert!(again.errors.contains("already formatted"), "{again:?}");
        self.run(BROKER, &format!("{FORMAT} -g"), 0);

        fs::remove_dir_all(self.root.join("b")).unwrap();
        fs::create_dir(self.root.join("b")).unwrap();
        self.run(BROKER, "info", 1);
        let other = self.run(BROKER, "format -g -t another", 1);
        assert!(other.errors.contains("Invalid cluster.id"), "{other:?}");
        self.run(&BROKER.replace("id=7", "id=8"), &format!("{FORMAT} -g"), 1);
        self.run(BROKER, &format!("{FORMAT} -g"), 0);
        self.note_files_and_clear();
    }

    fn format_controllers(&mut self) {
        self.run(CONTROLLER, FORMAT, 1);
        self.run(CONTROLLER, &format!("{FORMAT} -s -r 3.8"), 1);
        let with_voters = format!("-I {VOTERS}");
        for (properties, options) in [
            (
                CONTROLLER,
                "-s -S SCRAM-SHA-512=[name=a,salt=\"N3E=\",password=b]",
            ),
            (CONTROLLER, with_voters.as_str()),
            (CONTROLLER, "-N -f kraft.version=1"),
            (BROKER, with_voters.as_str()),
            (BROKER, "-r 3.7"),
        ] {
            self.run(properties, &format!("{FORMAT} {options}"), 0);
            self.run(properties, "info", 0);
            self.note_files_and_clear();
        }
    }
}

#[test]
fn output_and_files_are_those_of_kafka_storage() {
    // The order of the output depends on the paths.
    let root = TempDir::new().unwrap();
    let [kafkas, ours] = [BrokerKind::Kafka, BrokerKind::Chiplog].map(|tool| {
        let mut transcript = StorageToolTranscript {
            root: root.path(),
            tool,
            steps: Vec::new(),
        };
        transcript.format_a_broker();
        transcript.format_controllers();
        transcript.steps
    });
    for (ours, kafkas) in ours.iter().zip(&kafkas) {
        assert_eq!(ours, kafkas);
    }
}

#[test]
fn random_ids_differ_and_are_no_options() {
    let [one, other] = [(); 2].map(|()| chiplog(&["storage", "random-uuid"]).succeeded());
    assert_ne!(one, other);
    assert!(one.trim_end().len() == 22 && !one.starts_with('-'), "{one}");
}
