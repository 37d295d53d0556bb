//! Kafka's controllers start from the directories that chiplog formats, and chiplog's tool changes their voters.

mod long {
    use std::fs;

    use chiplog_tests::cluster::POLL;
    use chiplog_tests::command_line::{assert_same, chiplog};
    use chiplog_tests::java::Tool;
    use chiplog_tests::node::{KafkaRelease, Node, Setup, Target};
    use chiplog_tests::paths::free_port;
    use chiplog_tests::state::{SOON, reach_in_steps};
    use serde_json::Value;
    use tempfile::TempDir;

    #[test]
    fn a_quorum_grows_and_shrinks() {
        let (root, ports) = (TempDir::new().unwrap(), [free_port(), free_port()]);
        let first = format!("127.0.0.1:{}", ports[0]);
        let start = |id: usize, option: &str| {
            let path = |name: &str| {
                root.path()
                    .join(format!("{name}-{id}"))
                    .display()
                    .to_string()
            };
            let (file, port) = (path("properties"), ports[id]);
            // Kafka 3.9.1's leader ends if a removed voter responds to a BeginQuorumEpoch, which it repeats after
            // half of the fetch time-out.
            let properties = format!(
                "process.roles=controller\nnode.id={id}\ncontroller.quorum.bootstrap.servers={first}\n\
                 controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://127.0.0.1:{port}\n\
                 controller.quorum.fetch.timeout.ms=3600000\nlog.dirs={}\n",
                path("data")
            );
            fs::write(&file, &properties).unwrap();
            let id = "4L6g3nShT-eMCtK--X86sw";
            chiplog(&["storage", "format", "-c", &file, "-t", id, option]).succeeded();
            let setup = Setup::new().of(Target::KafkaController(KafkaRelease::V3_9));
            (
                Node::start_with(setup.on_port(port).properties(&properties)),
                file,
            )
        };
        let _leader = start(0, "--standalone");
        let (_new, file) = start(1, "--no-initial-controllers");
        let connect = format!("--bootstrap-controller={first}");
        let run =
            |words: &[&str]| chiplog(&[&["metadata-quorum", connect.as_str()], words].concat());
        let dry_run = |words: &[&str]| {
            let words = [&[connect.as_str()], words, &["--dry-run"]].concat();
            assert_same(Tool::MetadataQuorum, "metadata-quorum", &words).succeeded()
        };
        let voters = || {
            let status = run(&["describe", "--status", "--output=json"]).succeeded();
            let status: Value = serde_json::from_str(&status).unwrap();
            status["currentVoters"].as_array().unwrap().clone()
        };

        let add = ["--command-config", &file, "add-controller"];
        let announced = dry_run(&add);
        assert_eq!(voters().len(), 1);
        // The leader refuses a controller that has not caught up yet.
        let added = reach_in_steps(POLL, "the controller is added", SOON, || {
            Some(run(&add)).filter(|it| it.exit == 0)
        });
        assert_eq!(
            added.output,
            announced.replace("DRY RUN of adding", "Added")
        );
        assert_eq!(added.errors, "");
        assert_eq!(run(&add).exit, 1);

        let both = voters();
        let second = both.iter().find(|it| it["id"] == 1).unwrap();
        let directory = second["directoryId"].as_str().unwrap();
        let remove = ["remove-controller", "-i", "1", "-d", directory];
        let announced = dry_run(&remove);
        let removed = run(&remove).succeeded();
        assert_eq!(removed, announced.replace("DRY RUN of removing", "Removed"));
        assert_eq!(voters().len(), 1);
    }
}
