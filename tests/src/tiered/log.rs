//! Writes to a tiered partition, remembers what was acknowledged, and compares that with what brokers return.

use std::ops::Range;

use super::{EARLIEST, EARLIEST_LOCAL, OFFSET_OUT_OF_RANGE, TOPIC, run, run_with_file};
use crate::batch::{Batch, FetchedBatch, Record};
use crate::cluster::{Cluster, POLL};
use crate::fetched::{FetchedPartition, Isolation, fetch_partition};
use crate::node::Node;
use crate::raw::{Body, Connection, LIST_OFFSETS, PRODUCE};
use crate::state::{SOON, reach_in_steps};
use crate::transactional::TransactionalProducer;

/// The records in each batch.
pub const BATCH_RECORDS: i64 = 5;
/// The batches that fit into a segment.
pub const SEGMENT_BATCHES: usize = 20;
/// The offsets in a segment without markers.
pub const SEGMENT_RECORDS: i64 = BATCH_RECORDS * SEGMENT_BATCHES as i64;

/// A value is its timestamp and a space, this number of times: 10,010 bytes.
const VALUE_REPEATS: usize = 715;
/// Brokers set a batch's offset and leader epoch, which come before.
const UNCHANGED_FROM: usize = 16;
/// UNKNOWN_TOPIC_OR_PARTITION and NOT_LEADER_OR_FOLLOWER, with which nothing was appended.
const NOT_LEADING: [i16; 2] = [3, 6];

/// What a partition must contain. The nodes that methods take are its leader.
#[derive(Clone, Debug)]
pub struct Log {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The acknowledged batches, in order.
    pub batches: Vec<WrittenBatch>,
    /// The timestamp of the next record: at first an hour ago. Each record adds 1.
    pub next_time_ms: i64,
}

/// An acknowledged batch.
#[derive(Clone, Debug)]
pub struct WrittenBatch {
    /// The offset of its first record.
    pub offset: i64,
    /// The timestamp of that record.
    pub time_ms: i64,
    /// The batch as it was sent.
    pub bytes: Vec<u8>,
    /// Whether its transaction was aborted.
    pub is_aborted: bool,
}

impl Log {
    /// An empty partition that exists already.
    pub fn new(topic: &str, partition: i32) -> Log {
        Log {
            topic: topic.into(),
            partition,
            batches: Vec::new(),
            next_time_ms: Record::now(&[]).timestamp_ms - 3_600_000,
        }
    }

    /// Creates a topic with one partition and the settings [`TOPIC`] on a single node.
    pub fn create(node: &Node, topic: &str) -> Log {
        node.create_topic_with(topic, 1, TOPIC);
        Log::new(topic, 0)
    }

    /// Creates such a topic on these brokers, of which the first leads.
    pub fn create_on(cluster: &Cluster, topic: &str, replicas: &[i32]) -> Log {
        let ids = Vec::from_iter(replicas.iter().map(i32::to_string)).join(":");
        let mut command = format!("topics --create --topic {topic} --replica-assignment {ids}");
        command.extend(
            TOPIC
                .iter()
                .map(|(key, value)| format!(" --config {key}={value}")),
        );
        run(&cluster[replicas[0]], &command).succeeded();
        cluster.wait_for_isr(replicas, topic, replicas[0], replicas);
        Log::new(topic, 0)
    }

    /// Writes batches with acks=all.
    pub fn write(&mut self, node: &Node, batches: usize) {
        let mut client = node.connect();
        for _ in 0..batches {
            self.write_batch(&mut client, Batch::PLAIN, None);
        }
    }

    /// Writes these segments and one more batch, which closes the last.
    pub fn write_segments(&mut self, node: &Node, segments: usize) {
        self.write(node, segments * SEGMENT_BATCHES + 1);
    }

    /// Like [`Log::write_segments`], followed by [`Log::wait_until_tiered`]. Returns the local start.
    pub fn tier(&mut self, node: &Node, segments: usize) -> i64 {
        self.write_segments(node, segments);
        self.wait_until_tiered(node)
    }

    /// Writes a batch in a transaction, then `between` plain batches, and then aborts it.
    pub fn write_aborted(&mut self, node: &Node, coordinator: &Node, between: usize) {
        let index = self.batches.len();
        let producer = self.begin_transaction(node, coordinator);
        self.write(node, between);
        producer.end(&mut coordinator.connect(), false);
        producer.wait_until_complete(&mut coordinator.connect());
        self.batches[index].is_aborted = true;
    }

    /// Writes a batch of a new producer, whose transaction stays open.
    pub fn begin_transaction(&mut self, node: &Node, coordinator: &Node) -> TransactionalProducer {
        let id = format!("{}-{}-{}", self.topic, self.partition, self.end());
        let producer = TransactionalProducer::initialise(coordinator, &id);
        producer.add(&mut coordinator.connect(), &self.topic, &[self.partition]);
        self.write_batch(&mut node.connect(), producer.uncompressed(0), Some(&id));
        producer
    }

    /// Writes a batch with these properties.
    pub fn write_batch(
        &mut self,
        client: &mut Connection,
        batch: Batch,
        transactional_id: Option<&str>,
    ) {
        let time_ms = self.next_time_ms;
        self.next_time_ms += BATCH_RECORDS;
        let value = |time| format!("{time:013} ").repeat(VALUE_REPEATS);
        let values = Vec::from_iter((time_ms..self.next_time_ms).map(value));
        let records = values
            .iter()
            .zip(time_ms..)
            .map(|(value, timestamp_ms)| Record {
                key: None,
                value: Some(value.as_bytes()),
                timestamp_ms,
            });
        let bytes = batch.of(&Vec::from_iter(records));
        let offset = self.send(client, &bytes, transactional_id);
        assert!(offset >= self.end(), "offset {offset} is used again");
        self.batches.push(WrittenBatch {
            offset,
            time_ms,
            bytes,
            is_aborted: false,
        });
    }

    /// Sends a batch without remembering it, and returns its offset.
    pub fn send(
        &self,
        client: &mut Connection,
        batch: &[u8],
        transactional_id: Option<&str>,
    ) -> i64 {
        let head = transactional_id.map_or(Body::new().i16(-1), |id| Body::new().string(id));
        let body = head.i16(-1).i32(50_000).i32(1).string(&self.topic);
        let body = body.i32(1).i32(self.partition).bytes(batch);
        reach_in_steps(POLL, "the broker leads", SOON, || {
            let mut response = client.ask(PRODUCE, 7, &body);
            let _partition = (response.i32(), response.string(), response.i64());
            let error = response.i16();
            assert!(
                error == 0 || NOT_LEADING.contains(&error),
                "Produce: error {error}"
            );
            (error == 0).then(|| response.i64())
        })
    }

    /// The offset after the last batch.
    pub fn end(&self) -> i64 {
        self.batches
            .last()
            .map_or(0, |it| it.offset + BATCH_RECORDS)
    }

    /// Waits until at most one segment's batches are local, and returns the local start.
    pub fn wait_until_tiered(&self, node: &Node) -> i64 {
        let remote = self.batches.iter().nth_back(SEGMENT_BATCHES);
        let remote = remote.expect("a segment is closed").offset;
        self.wait_for_offset(node, EARLIEST_LOCAL, remote + BATCH_RECORDS)
    }

    /// Waits until ListOffsets returns at least `min` for `time`, and returns the offset.
    pub fn wait_for_offset(&self, node: &Node, time: i64, min: i64) -> i64 {
        let what = format!("the offset of {} for {time} is at least {min}", self.topic);
        reach_in_steps(POLL, &what, SOON, || {
            self.try_offset(node, time).ok().filter(|it| *it >= min)
        })
    }

    /// The result of ListOffsets, as soon as it has no error.
    pub fn offset(&self, node: &Node, time: i64) -> i64 {
        self.wait_for_offset(node, time, -1)
    }

    /// The offset or the error code of one ListOffsets request.
    pub fn try_offset(&self, node: &Node, time: i64) -> Result<i64, i16> {
        let body = Body::new().i32(-1).i8(0).count(1).compact(&self.topic);
        let body = body.count(1).i32(self.partition).i32(-1).i64(time);
        let response = node
            .connect()
            .ask_flexible(LIST_OFFSETS, 9, &body.tags().tags());
        let mut response = response.expect("the node responds");
        response.i32(); // throttle time
        let _topic = (response.count(), response.compact_string());
        let _partition = (response.count(), response.i32());
        match (response.i16(), response.i64(), response.i64()) {
            (0, _, offset) => Ok(offset),
            (error, ..) => Err(error),
        }
    }

    /// Sends one Fetch with `read_committed`, for about a third of a segment.
    pub fn fetch(&self, client: &mut Connection, offset: i64) -> FetchedPartition {
        fetch_partition(
            client,
            (&self.topic, self.partition),
            offset,
            Isolation::ReadCommitted,
            380_000,
        )
    }

    /// Raises the log start with DeleteRecords.
    pub fn delete_records(&self, node: &Node, offset: i64) {
        let Log {
            topic, partition, ..
        } = self;
        let plan = format!(
            r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":{partition},"offset":{offset}}}]}}"#
        );
        let output = run_with_file(node, "delete-records --offset-json-file", &plan).succeeded();
        assert!(output.contains("low_watermark"), "{output}");
    }

    /// Asserts that the log starts at 0 and has all batches.
    pub fn assert_complete(&self, node: &Node) {
        self.assert_starts_at(node, 0);
    }

    /// Asserts that the log starts at `start`, and has all batches from there.
    pub fn assert_starts_at(&self, node: &Node, start: i64) {
        self.assert_readable(node, start..self.end());
        assert_eq!(self.offset(node, EARLIEST), start, "the log start");
        if start > 0 {
            let below = self.fetch(&mut node.connect(), start - 1);
            assert_eq!(below.error, OFFSET_OUT_OF_RANGE, "below the log start");
        }
    }

    /// Asserts that these offsets have exactly the written batches, and that `read_committed` hides the aborted
    /// ones. Like a consumer it fetches again after an error, except after OFFSET_OUT_OF_RANGE.
    pub fn assert_readable(&self, node: &Node, offsets: Range<i64>) {
        let (mut client, mut next) = (node.connect(), offsets.start);
        let all = self.batches.iter();
        let mut expected =
            all.filter(|it| it.offset + BATCH_RECORDS > offsets.start && it.offset < offsets.end);
        while next < offsets.end {
            let what = format!("offset {next} of {} is readable", self.topic);
            let fetched = reach_in_steps(POLL, &what, SOON, || {
                let fetched = self.fetch(&mut client, next);
                assert_ne!(fetched.error, OFFSET_OUT_OF_RANGE, "{what}");
                (!fetched.records.is_empty()).then_some(fetched)
            });
            let (visible, after) = fetched.returned_records(next);
            assert!(after > next, "{what}");
            let batches = FetchedBatch::all(&fetched.records);
            for batch in batches.filter(|it| !it.is_control() && it.base_offset() < offsets.end) {
                let (offset, written) = (batch.base_offset(), expected.next());
                let written = written.unwrap_or_else(|| panic!("{offset} was not written"));
                assert_eq!(offset, written.offset, "the next batch");
                let is_same = batch.bytes()[UNCHANGED_FROM..] == written.bytes[UNCHANGED_FROM..];
                assert!(is_same, "the batch at {offset} is the written one");
                let is_hidden = !visible.contains(&batch.last_offset());
                assert_eq!(is_hidden, written.is_aborted, "{offset} is aborted");
            }
            next = after;
        }
        assert_eq!(expected.next().map(|it| it.offset), None, "a missing batch");
    }

    /// Asserts that records are found by their times. Markers have the broker's time, so only the records before the
    /// first marker are looked up.
    pub fn assert_found_by_time(&self, node: &Node) {
        let numbered = self.batches.iter().zip(0..);
        let before_markers = numbered.take_while(|(it, index)| it.offset == index * BATCH_RECORDS);
        for (batch, _) in before_markers.step_by(9) {
            assert_eq!(self.offset(node, batch.time_ms + 2), batch.offset + 2);
        }
    }
}
