//! Shows: after any change of `log.dirs`, existing data is never mistaken for a new cluster. The
//! node serves the data, or reports what it cannot use and does not change it. Undoing the change
//! restores all records and committed offsets.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, Connection, FIND_COORDINATOR, batch, produce_to, try_end_offset};
use chiplog_tests::state::{SOON, reach};

const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const RECORDS: i64 = 3;
const COMMITTED: i64 = 2;
/// The size of the first batch in the metadata log.
const FIRST_BATCH_BYTES: usize = 91;
/// The position of the length in a batch.
const LENGTH_AT: usize = 8;

/// The log directories `0`, `1` and so on of a node, in a temporary folder.
struct Place {
    folder: PathBuf,
    count: usize,
}

/// How the node ended before the change.
#[derive(Clone, Copy, Debug)]
enum End {
    Clean,
    Killed,
}

/// A change of a directory before the next start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Act {
    AddedFirst,
    AddedLast,
    Reversed,
    /// The directory is deleted and removed from `log.dirs`.
    TakenOut(usize),
    /// The directory is replaced by an empty one, like a missing mount.
    Emptied(usize),
    /// A byte in the second batch of the metadata log is changed.
    MetadataFlipped,
    /// The metadata log is truncated after its first batch.
    MetadataCut,
    /// The metadata log is overwritten with zeros.
    MetadataZeroed,
    /// `meta.properties` is missing, or has this content.
    Identity(usize, Option<&'static str>),
}

/// The expected result of the next start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// All data is served.
    Whole,
    /// The data in the other directories is served.
    Without(usize),
    /// A new cluster is created, because nothing is left of the old one.
    New,
    /// The start fails with this message.
    Rejected(&'static str),
}

const OTHER_NODE: &str = "version=1\nnode.id=7\ncluster.id=AAAAAAAAAAAAAAAAAAAAAQ\n";

/// The changes of `count` directories and their expected result.
fn table(count: usize) -> Vec<(Act, Outcome)> {
    let last = count - 1;
    let mut table = vec![
        (Act::AddedFirst, Outcome::Whole),
        (Act::AddedLast, Outcome::Whole),
        (Act::Identity(last, None), Outcome::Whole),
        (
            Act::Identity(last, Some("")),
            Outcome::Rejected("meta.properties"),
        ),
        (
            Act::Identity(last, Some(OTHER_NODE)),
            Outcome::Rejected("belongs to node 7"),
        ),
    ];
    if count == 1 {
        table.push((Act::Emptied(0), Outcome::New));
        return table;
    }
    let no_metadata = Outcome::Rejected("no log directory has the cluster's metadata log");
    table.extend([
        (Act::Reversed, Outcome::Whole),
        (Act::TakenOut(0), no_metadata),
        (Act::Emptied(0), no_metadata),
        (Act::TakenOut(last), Outcome::Without(last)),
        (Act::Emptied(last), Outcome::Without(last)),
    ]);
    table
}

/// Damages of the metadata log and their expected result.
const DAMAGES: [(Act, Outcome); 3] = [
    (
        Act::MetadataFlipped,
        Outcome::Rejected("metadata log is damaged"),
    ),
    (
        Act::MetadataCut,
        Outcome::Rejected("metadata log is damaged"),
    ),
    (Act::MetadataZeroed, Outcome::Rejected("metadata log")),
];

impl Place {
    fn directory(&self, n: usize) -> PathBuf {
        self.folder.join(n.to_string())
    }

    fn metadata_log(&self) -> PathBuf {
        let directory = self.directory(0).join("__cluster_metadata-0");
        directory.join("00000000000000000000.log")
    }

    fn away(&self) -> PathBuf {
        self.folder.join("away")
    }

    fn log_dirs(&self, act: Option<Act>) -> String {
        let mut directories: Vec<_> = (0..self.count).map(|n| self.directory(n)).collect();
        match act {
            Some(Act::AddedFirst) => directories.insert(0, self.folder.join("new")),
            Some(Act::AddedLast) => directories.push(self.folder.join("new")),
            Some(Act::Reversed) => directories.reverse(),
            Some(Act::TakenOut(n)) => drop(directories.remove(n)),
            _ => {}
        }
        let names = directories.iter().map(|path| path.display().to_string());
        names.collect::<Vec<_>>().join(",")
    }

    fn setup(&self, act: Option<Act>) -> Setup {
        Setup::new()
            .set("log.dirs", &self.log_dirs(act))
            .set("num.shards", "1")
            .set("replica.high.watermark.checkpoint.interval.ms", "50")
            .set("offsets.topic.num.partitions", "1")
    }

    fn act(&self, act: Act) -> io::Result<()> {
        match act {
            Act::TakenOut(n) => fs::rename(self.directory(n), self.away()),
            Act::Emptied(n) => {
                fs::rename(self.directory(n), self.away())?;
                fs::create_dir_all(self.directory(n).join("lost+found"))
            }
            Act::MetadataFlipped | Act::MetadataCut | Act::MetadataZeroed => {
                let log = self.metadata_log();
                fs::copy(&log, self.away())?;
                let mut bytes = fs::read(&log)?;
                match act {
                    Act::MetadataZeroed => bytes.fill(0),
                    Act::MetadataCut => bytes.truncate(FIRST_BATCH_BYTES),
                    _ => bytes[FIRST_BATCH_BYTES + LENGTH_AT] ^= 0xff,
                }
                fs::write(log, bytes)
            }
            Act::Identity(n, content) => {
                let file = self.directory(n).join("meta.properties");
                fs::rename(&file, self.away())?;
                content.map_or(Ok(()), |content| fs::write(&file, content))
            }
            Act::AddedFirst | Act::AddedLast | Act::Reversed => Ok(()),
        }
    }

    fn undo(&self, act: Act) -> io::Result<()> {
        match act {
            Act::TakenOut(n) => fs::rename(self.away(), self.directory(n)),
            Act::Emptied(n) => {
                fs::remove_dir_all(self.directory(n))?;
                fs::rename(self.away(), self.directory(n))
            }
            Act::MetadataFlipped | Act::MetadataCut | Act::MetadataZeroed => {
                fs::rename(self.away(), self.metadata_log())
            }
            Act::Identity(n, _) => {
                fs::rename(self.away(), self.directory(n).join("meta.properties"))
            }
            Act::AddedFirst | Act::AddedLast | Act::Reversed => Ok(()),
        }
    }

    /// Creates two topics per directory.
    fn topics(&self) -> Vec<String> {
        (0..2 * self.count).map(|n| format!("t{n}")).collect()
    }

    /// Creates the topics and their records, and a committed offset.
    fn fill(&self) -> io::Result<Node> {
        let node = Node::start_with(self.setup(None));
        for topic in self.topics() {
            node.create_topic(&topic, 1);
            let records: [&[u8]; RECORDS as usize] = [b"acknowledged"; RECORDS as usize];
            let (error, _) = produce_to(&mut node.connect(), &topic, &batch(&records))?;
            assert_eq!(error, 0);
        }
        let mut client = node.connect();
        reach("the offset is committed", SOON, || {
            client.ask(FIND_COORDINATOR, 1, &Body::new().string("readers").i8(0));
            commit(&mut client).then_some(())
        });
        for n in 0..self.count {
            assert!(!self.logs_in(n).is_empty(), "directory {n} has logs");
        }
        Ok(node)
    }

    /// Returns the topics whose log is in a directory.
    fn logs_in(&self, n: usize) -> Vec<String> {
        let mut topics = self.topics();
        topics.retain(|topic| self.directory(n).join(format!("{topic}-0")).is_dir());
        topics
    }

    fn assert_whole(&self, node: &Node) {
        let mut client = node.connect();
        for topic in self.topics() {
            assert_eq!(
                try_end_offset(&mut client, &topic, 0),
                Ok(RECORDS),
                "{topic}"
            );
        }
        let committed = reach("the group is loaded", SOON, || committed(&mut client));
        assert_eq!(committed, COMMITTED);
    }

    fn walk(&self, act: Act, outcome: Outcome) -> io::Result<()> {
        let before = self.files()?;
        self.act(act)?;
        self.start_after(act, outcome)?;
        self.undo(act)?;
        if let Outcome::Rejected(_) = outcome {
            assert!(self.files()? == before, "a refusal changes nothing");
        } else {
            self.assert_whole(&Node::start_with(self.setup(None)));
        }
        Ok(())
    }

    /// Starts the node after a change, and checks the result.
    fn start_after(&self, act: Act, outcome: Outcome) -> io::Result<()> {
        let started = Node::try_start_with(self.setup(Some(act)));
        if let Outcome::Rejected(words) = outcome {
            let output = started.expect_err("it must not start").output;
            assert!(output.contains(words), "{words} is missing in:\n{output}");
            return Ok(());
        }
        let mut node = started.unwrap_or_else(|failed| panic!("it starts: {}", failed.output));
        match outcome {
            Outcome::Whole => self.assert_whole(&node),
            Outcome::Without(n) => self.assert_without(&node, act, n)?,
            Outcome::New | Outcome::Rejected(_) => {}
        }
        if let Act::Identity(_, None) = act {
            let output = node.output();
            assert!(
                output.contains("creating a missing meta.properties"),
                "{output}"
            );
        }
        node.stop();
        Ok(())
    }

    /// Checks that the topics in directory `missing` are offline, and that no second log is created
    /// for them.
    fn assert_without(&self, node: &Node, act: Act, missing: usize) -> io::Result<()> {
        let mut client = node.connect();
        for topic in self.topics() {
            let log = format!("{topic}-0");
            let end = try_end_offset(&mut client, &topic, 0);
            if self.away().join(&log).exists() {
                end.expect_err("its records are not there");
                assert!((0..self.count).all(|n| !self.directory(n).join(&log).exists()));
            } else {
                assert_eq!(end, Ok(RECORDS), "{topic}");
            }
        }
        let output = node.output();
        assert!(output.contains("a log directory is missing"), "{output}");
        assert!(output.contains("chiplog.lost.log.dirs="), "{output}");
        if matches!(act, Act::Emptied(_)) {
            let there: Vec<_> = fs::read_dir(self.directory(missing))?.collect();
            assert_eq!(
                there.len(),
                1,
                "nothing is written below a mount point: {there:?}"
            );
        }
        Ok(())
    }

    /// Returns all files except locks, with their content.
    fn files(&self) -> io::Result<BTreeMap<PathBuf, Vec<u8>>> {
        let mut files = BTreeMap::new();
        let mut folders = vec![self.folder.clone()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if path.is_dir() {
                    folders.push(path);
                } else if !path.ends_with(".lock") {
                    files.insert(path.clone(), fs::read(path)?);
                }
            }
        }
        Ok(files)
    }
}

fn commit(client: &mut Connection) -> bool {
    let body = Body::new().string("readers").i32(-1).string("").i16(-1);
    let body = body.i32(1).string("t0").i32(1).i32(0);
    let body = body.i64(COMMITTED).i32(-1).string("");
    let mut response = client.ask(OFFSET_COMMIT, 7, &body);
    let _ = (
        response.i32(),
        response.i32(),
        response.string(),
        response.i32(),
        response.i32(),
    );
    response.i16() == 0
}

/// Returns the committed offset of the group; `None` while its coordinator loads it.
fn committed(client: &mut Connection) -> Option<i64> {
    let body = Body::new()
        .string("readers")
        .i32(1)
        .string("t0")
        .i32(1)
        .i32(0);
    let mut response = client.ask(OFFSET_FETCH, 5, &body);
    response.i32(); // throttle time
    if response.i32() == 0 {
        return None;
    }
    let _ = (response.string(), response.i32(), response.i32());
    let offset = response.i64();
    let _ = (response.i32(), response.string());
    (response.i16() == 0).then_some(offset)
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        match entry.path().is_dir() {
            true => copy_tree(&entry.path(), &to)?,
            false => drop(fs::copy(entry.path(), to)?),
        }
    }
    Ok(())
}

/// Makes each change to a copy of the same data, starts the node, and undoes the change.
fn walk(end: End, count: usize, rows: &[(Act, Outcome)]) -> io::Result<()> {
    let places = tempfile::tempdir()?;
    let filled = Place {
        folder: places.path().join("filled"),
        count,
    };
    fs::create_dir(&filled.folder)?;
    let mut node = filled.fill()?;
    if rows == DAMAGES {
        let checkpoint = filled.directory(0).join("recovery-point-offset-checkpoint");
        reach("the metadata log's end is written down", SOON, || {
            let text = fs::read_to_string(&checkpoint).ok()?;
            text.contains("__cluster_metadata 0 ").then_some(())
        });
    }
    match end {
        End::Clean => drop(node.stop()),
        End::Killed => node.kill(),
    }
    let mut failed = Vec::new();
    for (number, (act, outcome)) in rows.iter().enumerate() {
        let row = format!("{end:?}, {count} directories, {act:?}: {outcome:?}");
        eprintln!("{row}");
        let place = Place {
            folder: places.path().join(number.to_string()),
            count,
        };
        copy_tree(&filled.folder, &place.folder)?;
        let walked = thread::scope(|scope| scope.spawn(|| place.walk(*act, *outcome)).join());
        if !matches!(walked, Ok(Ok(()))) {
            failed.push(row);
        }
        fs::remove_dir_all(&place.folder)?;
    }
    assert!(failed.is_empty(), "{failed:#?}");
    Ok(())
}

fn walk_all(rows: impl Fn(usize) -> Vec<(Act, Outcome)> + Sync) {
    if Target::selected() == Target::Kafka {
        return; // Kafka refuses some of these changes, or ends when its first directory fails.
    }
    let rows = &rows;
    thread::scope(|scope| {
        for end in [End::Clean, End::Killed] {
            for count in 1..=3 {
                scope.spawn(move || walk(end, count, &rows(count)).expect("files can be copied"));
            }
        }
    });
}

#[test]
fn changes_of_log_dirs_lose_no_data() {
    walk_all(table);
}

#[test]
fn damaged_metadata_logs_are_refused() {
    walk_all(|_| DAMAGES.into());
}
