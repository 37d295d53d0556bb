//! Shows: read_committed consumers get exactly the committed records from any start offset, also
//! within a batch, across segments, after restarts and kills, with truncated indexes of aborted
//! transactions, and during compaction. read_uncommitted consumers get all records.

use std::collections::BTreeMap;
use std::{fs, io};

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::{Body, Connection, PRODUCE, end_offset, produce_to, try_end_offset};
use chiplog_tests::rng::Rng;
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::transactional::TransactionalProducer;

use crate::transactions::setup;

/// The kind of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Part {
    Plain,
    /// A record of the transaction with this number.
    Of(usize),
    Marker,
}

struct Writer {
    producer: TransactionalProducer,
    sequence: i32,
    /// The number of the open transaction.
    open: Option<usize>,
}

/// A topic with one partition, and the records written to it.
struct History {
    topic: &'static str,
    rng: Rng,
    writers: Vec<Writer>,
    /// The kind and the key of the record at each offset.
    log: Vec<(Part, u8)>,
    /// Whether each transaction was committed; `None` while it is open.
    ended: Vec<Option<bool>>,
    keys: usize,
    compressed: bool,
    /// The log start offset.
    start: i64,
}

impl History {
    fn begin(node: &Node, topic: &'static str, keys: usize, compressed: bool) -> History {
        let writer = |id: usize| Writer {
            producer: TransactionalProducer::initialise(node, &format!("{topic} {id}")),
            sequence: 0,
            open: None,
        };
        History {
            topic,
            rng: Rng::new(7),
            writers: (0..3).map(writer).collect(),
            log: Vec::new(),
            ended: Vec::new(),
            keys,
            compressed,
            start: 0,
        }
    }

    /// Deletes the records below an offset, also within batches and transactions.
    fn delete_below(&mut self, client: &mut Connection, offset: i64) {
        const DELETE_RECORDS: i16 = 21;
        let body = Body::new().i32(1).string(self.topic).i32(1);
        let body = body.i32(0).i64(offset).i32(30_000);
        let mut response = client.ask(DELETE_RECORDS, 1, &body);
        response.i32(); // throttle time
        assert_eq!(response.i32(), 1, "one topic");
        response.string();
        assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
        assert_eq!((response.i64(), response.i16()), (offset, 0));
        self.start = offset;
    }

    /// Waits until the partition is available after a start.
    fn find(&self, client: &mut Connection) {
        reach("the partition can be read", SOON, || {
            try_end_offset(client, self.topic, 0).ok()
        });
    }

    /// Writes random batches, and ends random transactions.
    fn write_random_history(&mut self, client: &mut Connection, steps: usize) -> io::Result<()> {
        self.find(client);
        for _ in 0..steps {
            match self.rng.below(10_usize) {
                0..=1 => self.write_plain(client)?,
                2..=6 => self.write_in_transaction(client)?,
                _ => self.end_one(client),
            }
        }
        Ok(())
    }

    /// Writes a batch of one to five records with random keys.
    fn records(&mut self, batch: Batch) -> (Vec<u8>, Vec<u8>) {
        let count = 1 + self.rng.below(5_usize);
        let keys = (0..count).map(|_| self.rng.below(self.keys) as u8);
        let keys: Vec<u8> = keys.collect();
        let value = [b'v'; 40];
        let records: Vec<_> = keys
            .iter()
            .map(|key| Record {
                key: Some(std::slice::from_ref(key)),
                ..Record::now(&value)
            })
            .collect();
        let compressed = self.compressed && self.rng.one_in(2);
        (
            Batch {
                compressed,
                ..batch
            }
            .of(&records),
            keys,
        )
    }

    fn write_plain(&mut self, client: &mut Connection) -> io::Result<()> {
        let (batch, keys) = self.records(Batch::PLAIN);
        let base = i64::try_from(self.log.len()).expect("small");
        assert_eq!(produce_to(client, self.topic, &batch)?, (0, base));
        self.log.extend(keys.iter().map(|key| (Part::Plain, *key)));
        Ok(())
    }

    fn write_in_transaction(&mut self, client: &mut Connection) -> io::Result<()> {
        let at = self.rng.below(self.writers.len());
        let writer = &mut self.writers[at];
        let transaction = *writer.open.get_or_insert_with(|| {
            writer.producer.add(client, self.topic, &[0]);
            self.ended.push(None);
            self.ended.len() - 1
        });
        let unwritten = writer.producer.uncompressed(writer.sequence);
        let (batch, keys) = self.records(unwritten);
        let writer = &mut self.writers[at];
        writer.sequence += keys.len() as i32;
        let body = writer.producer.produce(self.topic, &[(0, batch)]);
        let mut response = client.try_ask(PRODUCE, 7, &body)?;
        assert_eq!(response.i32(), 1, "one topic");
        response.string();
        assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
        let base = i64::try_from(self.log.len()).expect("small");
        assert_eq!((response.i16(), response.i64()), (0, base));
        let part = Part::Of(transaction);
        self.log.extend(keys.iter().map(|key| (part, *key)));
        Ok(())
    }

    fn end_one(&mut self, client: &mut Connection) {
        let at = self.rng.below(self.writers.len());
        let commits = self.rng.one_in(2);
        let Some(transaction) = self.writers[at].open.take() else {
            return;
        };
        self.writers[at].producer.end(client, commits);
        self.ended[transaction] = Some(commits);
        self.log.push((Part::Marker, 0));
        let end = i64::try_from(self.log.len()).expect("small");
        self.writers[at].producer.wait_until_complete(client);
        assert_eq!(end_offset(client, self.topic), end, "one marker");
    }

    /// Returns the last stable offset: the start of the first open transaction, or the log end
    /// offset.
    fn last_stable(&self) -> i64 {
        let is_open = |part: &Part| matches!(part, Part::Of(n) if self.ended[*n].is_none());
        let open = self.log.iter().position(|(part, _)| is_open(part));
        let open = i64::try_from(open.unwrap_or(self.log.len())).expect("small");
        open.max(self.start)
    }

    /// Returns whether the record at an offset is visible, regardless of the last stable offset.
    fn is_visible(&self, offset: i64, isolation: Isolation) -> bool {
        match (
            self.log[usize::try_from(offset).expect("small")].0,
            isolation,
        ) {
            (Part::Marker, _) => false,
            (Part::Plain, _) | (Part::Of(_), Isolation::ReadUncommitted) => true,
            (Part::Of(transaction), Isolation::ReadCommitted) => {
                self.ended[transaction] == Some(true)
            }
        }
    }

    /// Returns the offsets of all records that a consumer gets which starts at `offset`.
    fn consume(&self, client: &mut Connection, offset: i64, isolation: Isolation) -> Vec<i64> {
        let end = match isolation {
            Isolation::ReadCommitted => self.last_stable(),
            Isolation::ReadUncommitted => i64::try_from(self.log.len()).expect("small"),
        };
        // Fetches one batch, several or all batches at a time.
        let bytes_max = [1, 700, 1 << 20][usize::try_from(offset % 3).expect("small")];
        let (mut next, mut all) = (offset, Vec::new());
        while next < end {
            let fetched = fetch(client, self.topic, next, isolation, bytes_max);
            assert_eq!(fetched.error, 0, "at {next}");
            assert_eq!(fetched.last_stable, self.last_stable(), "at {next}");
            let (offsets, then) = fetched.returned_records(next);
            assert!(then > next, "a consumer at {next} makes progress");
            all.extend(offsets);
            next = then;
        }
        assert_eq!(next, end, "nothing beyond the end is given");
        all
    }

    /// Starts a consumer at every eleventh offset, and in a full check at each.
    fn check(&self, client: &mut Connection, when: &str) {
        self.find(client);
        for isolation in [Isolation::ReadUncommitted, Isolation::ReadCommitted] {
            let end = match isolation {
                Isolation::ReadCommitted => self.last_stable(),
                Isolation::ReadUncommitted => i64::try_from(self.log.len()).expect("small"),
            };
            let step = if chiplog_tests::is_full_check() {
                1
            } else {
                11
            };
            for offset in (self.start..end).step_by(step) {
                let expected = (offset..end).filter(|at| self.is_visible(*at, isolation));
                assert_eq!(
                    self.consume(client, offset, isolation),
                    expected.collect::<Vec<_>>(),
                    "{when}: {isolation:?} from {offset}"
                );
            }
        }
    }
}

/// Truncates all indexes of aborted transactions, as may happen in a crash.
fn cut_indexes(node: &Node) -> usize {
    let indexes = node.files("txnindex");
    for index in &indexes {
        let length = fs::metadata(index).expect("it exists").len();
        let file = fs::File::options().write(true).open(index);
        file.and_then(|file| file.set_len(length / 2))
            .expect("it can be cut");
    }
    indexes.len()
}

fn check_every_offset(compressed: bool) -> io::Result<()> {
    // After the checkpoint, the segments are flushed, and a crash cannot truncate their indexes.
    let checkpoints = "replica.high.watermark.checkpoint.interval.ms";
    let mut node = Node::start_with(setup().set(checkpoints, "3600000"));
    // Some segments have several transactions, and some transactions have several segments.
    node.create_topic_with("isolated", 1, &[("segment.bytes", "1500")]);
    let mut history = History::begin(&node, "isolated", 5, compressed);
    history.write_random_history(&mut node.connect(), 90)?;
    history.check(&mut node.connect(), "as written");
    node.kill();
    assert!(
        cut_indexes(&node) > 2,
        "there are several segments with aborted transactions"
    );
    node.start_again();
    history.check(&mut node.connect(), "after a kill and a cut");
    history.write_random_history(&mut node.connect(), 60)?;
    node.stop();
    node.start_again();
    history.write_random_history(&mut node.connect(), 30)?;
    history.check(&mut node.connect(), "after a stop");
    let aborted = history.ended.iter().filter(|ended| **ended == Some(false));
    assert!(aborted.count() > 5, "the history has aborted transactions");
    Ok(())
}

#[test]
fn read_committed_from_any_offset() -> io::Result<()> {
    check_every_offset(false)
}

#[test]
fn read_committed_from_any_offset_of_compressed_batches() -> io::Result<()> {
    check_every_offset(true)
}

#[test]
fn read_committed_after_deleted_records() -> io::Result<()> {
    let mut node = Node::start_with(
        setup()
            .set("log.retention.check.interval.ms", "100")
            .set("log.initial.task.delay.ms", "100"),
    );
    node.create_topic_with("shortened", 1, &[("segment.bytes", "1500")]);
    let mut history = History::begin(&node, "shortened", 5, false);
    for _ in 0..3 {
        history.write_random_history(&mut node.connect(), 30)?;
        // Within transactions, some of which are open, and within a batch.
        let middle = (history.start + history.log.len() as i64) / 2;
        history.delete_below(&mut node.connect(), middle);
        history.check(&mut node.connect(), "after a deletion");
        node.kill();
        node.start_again();
        history.check(&mut node.connect(), "after a deletion and a kill");
    }
    node.stop();
    node.start_again();
    history.check(&mut node.connect(), "after a deletion and a stop");
    reach("segments are gone", SOON, || {
        let first = node.files("log").into_iter().find(|path| {
            let path = path.to_string_lossy();
            path.contains("/shortened-0/") && path.ends_with("/00000000000000000000.log")
        });
        first.is_none().then_some(())
    });
    history.check(&mut node.connect(), "without the segments");
    Ok(())
}

#[test]
fn read_committed_during_and_after_compaction() -> io::Result<()> {
    let cleaner = |setup: Setup| {
        setup
            .set("log.cleaner.backoff.ms", "50")
            .set("log.cleaner.dedupe.buffer.size", "2000000")
            .set("log.segment.delete.delay.ms", "100")
    };
    let mut node = Node::start_with(cleaner(setup()));
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "1500"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", "0"),
    ];
    node.create_topic_with("compacted", 1, &settings);
    let mut history = History::begin(&node, "compacted", 8, false);
    for round in 0..4 {
        history.write_random_history(&mut node.connect(), 60)?;
        assert_only_committed(&history, &mut node.connect());
        if round == 2 {
            node.kill();
            node.start_again();
        }
    }
    let left = reach("the log is compacted", 2 * SOON, || {
        let left = assert_only_committed(&history, &mut node.connect());
        (left < history.log.len() / 4).then_some(left)
    });
    node.kill();
    node.start_again();
    assert!(assert_only_committed(&history, &mut node.connect()) <= left);
    node.stop();
    node.start_again();
    assert!(assert_only_committed(&history, &mut node.connect()) <= left);
    Ok(())
}

/// Starts consumers at every seventh offset, and checks that they get only committed records,
/// including the newest one of each key. Returns the number of records from the beginning.
fn assert_only_committed(history: &History, client: &mut Connection) -> usize {
    history.find(client);
    let isolation = Isolation::ReadCommitted;
    let end = history.last_stable();
    let mut newest = BTreeMap::new();
    for offset in 0..end {
        if history.is_visible(offset, isolation) {
            newest.insert(
                history.log[usize::try_from(offset).expect("small")].1,
                offset,
            );
        }
    }
    let mut count = None;
    for offset in (0..end).step_by(7) {
        let seen = history.consume(client, offset, isolation);
        let aborted = seen.iter().find(|at| !history.is_visible(**at, isolation));
        assert_eq!(aborted, None, "seen from {offset} on");
        for at in newest.values().filter(|at| **at >= offset) {
            assert!(seen.contains(at), "{at} is the newest of its key, and lost");
        }
        count.get_or_insert(seen.len());
    }
    count.unwrap_or(0)
}
