//! Shows: the commands in docs/log_directories.md have the documented effect.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::chiplog_command;
use chiplog_tests::raw::{batch, produce_to, try_end_offset};
use chiplog_tests::state::{SOON, reach};

const METADATA_LOG: &str = "__cluster_metadata-0";

/// Two log directories.
struct Disks {
    place: tempfile::TempDir,
}

impl Disks {
    fn new() -> io::Result<Disks> {
        let place = tempfile::tempdir()?;
        Ok(Disks { place })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    fn setup(&self) -> Setup {
        let paths = ["disk1", "disk2"].map(|name| self.path(name).display().to_string());
        Setup::new().set("log.dirs", &paths.join(","))
    }

    /// Runs commands with the log directories instead of `/disk1` and `/disk2`. Returns their output.
    fn run(&self, commands: &str) -> io::Result<String> {
        let root = format!("{}/disk", self.place.path().display());
        let tools = chiplog_command();
        let tools = tools.parent().expect("the command is a file").display();
        let path = std::env::var("PATH").unwrap_or_default();
        let ran = Command::new("sh")
            .env("PATH", format!("{tools}:{path}"))
            .args(["-ec", &commands.replace("/disk", &root)])
            .output()?;
        let errors = String::from_utf8_lossy(&ran.stderr);
        assert!(
            ran.status.success() && errors.is_empty(),
            "{commands}{errors}"
        );
        Ok(String::from_utf8_lossy(&ran.stdout).into_owned())
    }
}

/// Returns the first commands in a section of the document.
fn commands(section: &str) -> io::Result<String> {
    let document = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/log_directories.md");
    let document = fs::read_to_string(document)?;
    let after = |text: &str, mark: &str| text.split_once(mark).map(|(_, after)| after.to_owned());
    let commands = after(&document, &format!("\n## {section}\n"))
        .and_then(|section| after(&section, "```sh\n"))
        .and_then(|commands| Some(commands.split_once("```")?.0.to_owned()));
    commands.ok_or_else(|| io::Error::other(format!("{section} has no commands")))
}

fn add(node: &Node, topic: &str, records: usize) -> io::Result<()> {
    let records = vec![&b"acknowledged"[..]; records];
    let (error, _) = produce_to(&mut node.connect(), topic, &batch(&records))?;
    assert_eq!(error, 0);
    Ok(())
}

fn end(node: &Node, topic: &str) -> i64 {
    let mut client = node.connect();
    reach("the partition is served", SOON, || {
        try_end_offset(&mut client, topic, 0).ok()
    })
}

fn copy_metadata_log(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}

#[test]
fn stray_logs_can_be_restored() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let disks = Disks::new()?;
    let metadata = disks.path("disk1").join(METADATA_LOG);
    let mut node = Node::start_with(disks.setup());
    node.stop();
    copy_metadata_log(&metadata, &disks.path("old"))?;
    node.start_again();
    for topic in ["a", "b", "c"] {
        node.create_topic(topic, 1);
        add(&node, topic, 3000)?;
    }
    node.stop();
    fs::rename(&metadata, disks.path("right"))?;

    fs::rename(disks.path("old"), &metadata)?;
    // The checkpoint has the length of the original log.
    fs::remove_file(disks.path("disk1").join("recovery-point-offset-checkpoint"))?;
    node.start_again();
    for topic in ["a", "b"] {
        node.create_topic(topic, 1);
        add(&node, topic, 1)?;
    }
    node.stop();
    fs::remove_dir_all(&metadata)?;
    fs::rename(disks.path("right"), &metadata)?;
    node.start_again();
    assert_eq!(end(&node, "a"), 0, "the newer log was set aside too");
    node.stop();

    for disk in ["cd /disk1", "cd /disk2"] {
        let commands = commands("Logs that were set aside")?.replace("cd /disk1", disk);
        disks.run(&commands)?;
    }
    node.start_again();
    for topic in ["a", "b", "c"] {
        assert_eq!(end(&node, topic), 3000, "{topic}");
    }
    Ok(())
}

#[test]
fn a_directory_can_be_added_while_another_is_missing() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let disks = Disks::new()?;
    let mut node = Node::start_with(disks.setup());
    for topic in ["a", "b"] {
        node.create_topic(topic, 1);
        add(&node, topic, 1)?;
    }
    node.stop();
    fs::rename(disks.path("disk2"), disks.path("away"))?;
    fs::create_dir(disks.path("disk2"))?;
    disks.run(&commands("Add a directory")?)?;
    node.start_again();
    node.create_topic("new", 1);
    add(&node, "new", 1)?;
    assert!(disks.path("disk2").join("new-0").is_dir());
    assert!(!disks.path("disk2").join("b-0").exists());
    Ok(())
}

#[test]
fn records_are_served_without_their_metadata_log() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let disks = Disks::new()?;
    let mut node = Node::start_with(disks.setup());
    for topic in ["a", "b"] {
        node.create_topic(topic, 1);
        add(&node, topic, 3)?;
    }
    node.stop();
    let kept = ["a", "b"].map(|topic| disks.path("disk2").join(format!("{topic}-0")).is_dir());
    assert_eq!(kept.iter().filter(|kept| **kept).count(), 1);
    fs::remove_dir_all(disks.path("disk1"))?;
    fs::create_dir(disks.path("disk1"))?;
    disks.run(&commands("The metadata log is lost")?)?;
    node.start_again();
    let topic = ["a", "b"][usize::from(kept[1])];
    assert_eq!(end(&node, topic), 3);
    add(&node, topic, 1)
}

#[test]
fn a_lost_directory_can_be_replaced() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let disks = Disks::new()?;
    let mut node = Node::start_with(disks.setup());
    for topic in ["a", "b"] {
        node.create_topic(topic, 1);
        add(&node, topic, 3)?;
    }
    node.stop();
    let lost = ["a", "b"].map(|topic| disks.path("disk2").join(format!("{topic}-0")).is_dir());
    fs::remove_dir_all(disks.path("disk2"))?;
    fs::create_dir(disks.path("disk2"))?;
    node.start_again();
    let output = node.output();
    let option = output
        .split_once("chiplog.lost.log.dirs=")
        .expect("it names the option")
        .1;
    let id: String = option
        .chars()
        .take_while(|letter| letter.is_ascii_alphanumeric() || "-_".contains(*letter))
        .collect();
    assert!(
        commands("Replace a directory whose records are lost")?.contains("chiplog.lost.log.dirs=")
    );
    node.stop();
    drop(node);

    let node = Node::start_with(disks.setup().set("chiplog.lost.log.dirs", &id));
    for (topic, lost) in ["a", "b"].into_iter().zip(lost) {
        assert_eq!(end(&node, topic), if lost { 0 } else { 3 }, "{topic}");
        add(&node, topic, 1)?;
    }
    Ok(())
}

#[test]
fn the_topics_of_two_metadata_logs_are_printed() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let disks = Disks::new()?;
    for (disk, topic) in [("disk1", "right"), ("disk2", "wrong")] {
        let directory = disks.path(disk).display().to_string();
        let mut node = Node::start_with(Setup::new().set("log.dirs", &directory));
        node.create_topic(topic, 1);
        node.stop();
    }
    let printed = disks.run(&commands("Two metadata logs")?)?;
    let lines: Vec<&str> = printed.lines().collect();
    let [first, right, second, wrong] = lines[..] else {
        panic!("two directories with one topic each: {printed}");
    };
    assert!(
        first.ends_with("disk1") && second.ends_with("disk2"),
        "{printed}"
    );
    assert!(
        right.contains("\"right\"") && wrong.contains("\"wrong\""),
        "{printed}"
    );
    Ok(())
}

#[test]
fn the_metadata_log_can_be_moved_out_of_the_log_directories() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let disks = Disks::new()?;
    let mut node = Node::start_with(disks.setup());
    node.create_topic("a", 1);
    add(&node, "a", 3)?;
    node.stop();
    let place = disks.path("metadata");
    fs::create_dir(&place)?;
    fs::rename(
        disks.path("disk1").join(METADATA_LOG),
        place.join(METADATA_LOG),
    )?;
    let setup = disks.setup();
    let node = Node::start_with(setup.set("metadata.log.dir", &place.display().to_string()));
    assert_eq!(end(&node, "a"), 3);
    assert!(!disks.path("disk1").join(METADATA_LOG).exists());
    Ok(())
}
