//! Sends batches to their leaders. Retries after temporary errors, and sends batches again without
//! invalid records. Each partition has one batch in flight, which keeps the order and the sequence
//! numbers; a delayed partition does not delay others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use protocol::batch::sequence_after;
use protocol::error::ErrorCode;
use protocol::ids::{ProducerEpoch, ProducerId};
use protocol::messages::init_producer_id::InitProducerIdRequest;
use protocol::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData,
};
use protocol::wire::Records;

use super::ConsoleProducerSettings;
use super::accumulator::{
    ConsoleProducerQueuedRecord, ProducerBatch, ProducerBatchIdentity, RecordAccumulator,
};
use super::batch_errors::{ProducerBatchError, ProducerBatchErrorAction, split};
use super::parse_line::ProducerRecord;
use client::backoff::pause;
use client::note;
use client::partitioner::{StickyPartitioner, of_key};
use client::{ClientResult, ClientTopicMetadata, ToolClientError, ToolClusterClient};

/// The length to which keys are truncated in messages.
const KEY_SHOWN_CHARS: usize = 40;

/// The result of the batch of each partition.
type BatchResults = BTreeMap<i32, Result<(), ProducerBatchError>>;

/// A producer to one topic.
pub struct SingleTopicProducer {
    client: ToolClusterClient,
    sending: ConsoleProducerSettings,
    topic: Option<ClientTopicMetadata>,
    /// Whether the metadata of the topic must be refreshed.
    is_topic_stale: bool,
    producer: Option<(ProducerId, ProducerEpoch)>,
    sequences: BTreeMap<i32, i32>,
    queues: RecordAccumulator,
    sticky: StickyPartitioner,
    /// Whether a warning about delayed batches was printed.
    has_warned: bool,
    failed_count: u64,
    last_failure: Option<ToolClientError>,
}

impl SingleTopicProducer {
    /// Creates a producer, without connecting.
    pub fn new(client: ToolClusterClient, sending: ConsoleProducerSettings) -> SingleTopicProducer {
        SingleTopicProducer {
            client,
            topic: None,
            is_topic_stale: false,
            producer: None,
            sequences: BTreeMap::new(),
            queues: RecordAccumulator::new(sending.batch_bytes),
            sending,
            sticky: StickyPartitioner::default(),
            has_warned: false,
            failed_count: 0,
            last_failure: None,
        }
    }

    /// Queues the record of a line. Sends batches while `buffer.memory` is exceeded.
    pub fn add(&mut self, line: u64, record: ProducerRecord) -> ClientResult {
        if self.topic.is_none() {
            let name = &self.sending.topic;
            match self.client.retry(|client| client.topic_or_create(name)) {
                Err(error @ ToolClientError::Interrupted) => {
                    self.report_failed(&ConsoleProducerQueuedRecord::new(line, record), &error);
                    return Ok(());
                }
                found => self.topic = Some(found?),
            }
        }
        let queued = ConsoleProducerQueuedRecord::new(line, record);
        let (bytes, bytes_max) = (queued.bytes_max(), self.sending.record_bytes_max);
        if bytes > bytes_max {
            let text = format!("It takes {bytes} bytes, and max.request.size is {bytes_max}.");
            let error = ToolClientError::with_message(ErrorCode::MessageTooLarge, text);
            self.report_failed(&queued, &error);
            return Ok(());
        }
        let partition = self.partition_of(&queued);
        self.queues.push(partition, queued);
        while self.queues.bytes() > self.sending.buffer_bytes {
            self.send_next();
        }
        Ok(())
    }

    /// Returns when the next batch must be sent.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.queues.next_deadline(self.sending.linger)
    }

    /// Sends all queued records. Those that cannot be sent within `delivery.timeout.ms` fail.
    pub fn flush(&mut self) {
        while self.queues.bytes() > 0 {
            self.send_next();
        }
    }

    /// Returns the number of records that were not acknowledged.
    pub fn failed_count(&self) -> u64 {
        self.failed_count
    }

    /// Returns and clears the last error that affects later records too.
    pub fn take_failure(&mut self) -> ClientResult {
        self.last_failure.take().map_or(Ok(()), Err)
    }

    /// Sends the next batches without waiting for more records.
    fn send_next(&mut self) {
        if let Some(at) = self.queues.next_deadline(Duration::ZERO) {
            pause(at.saturating_duration_since(Instant::now()));
        }
        self.send_ready(Duration::ZERO);
    }

    /// Sends full batches, and those that have waited for `linger.ms`.
    pub fn send_due(&mut self) {
        self.send_ready(self.sending.linger);
    }

    fn send_ready(&mut self, linger: Duration) {
        let ready = self.queues.take_ready(linger);
        if ready.is_empty() {
            return;
        }
        if let Err(error) = self.prepare() {
            for batch in ready {
                self.retry_later(batch, error.clone());
            }
            return;
        }
        for (leader, mut batches) in self.requests(ready) {
            if let Err(error) = self.client.connect_to(leader) {
                for batch in batches {
                    self.retry_later(batch, error.clone());
                }
                continue;
            }
            let mut outcomes = self.send(leader, &mut batches);
            for batch in batches {
                let missing = || ToolClientError::of(ErrorCode::UnknownServerError);
                let outcome = outcomes.remove(&batch.partition);
                let outcome = outcome.unwrap_or_else(|| Err(ProducerBatchError::of(missing())));
                self.handle_outcome(batch, outcome);
            }
        }
    }

    /// Refreshes the leaders and requests a producer id, if necessary.
    fn prepare(&mut self) -> ClientResult {
        if self.is_topic_stale {
            self.topic = Some(self.client.topic_or_create(&self.sending.topic)?);
            self.is_topic_stale = false;
        }
        if self.producer.is_none() && self.sending.is_idempotent {
            let response = self.client.send_to_any(&InitProducerIdRequest {
                transactional_id: None,
                transaction_timeout_ms: i32::MAX,
                ..Default::default()
            })?;
            ToolClientError::check(response.error_code, None)?;
            let epoch = ProducerEpoch(response.producer_epoch);
            self.producer = Some((ProducerId(response.producer_id), epoch));
            self.sequences.clear();
        }
        Ok(())
    }

    /// Groups the batches by leader into requests of at most `max.request.size`, or with one larger
    /// batch.
    fn requests(&mut self, batches: Vec<ProducerBatch>) -> Vec<(i32, Vec<ProducerBatch>)> {
        let mut requests: Vec<(i32, Vec<ProducerBatch>)> = Vec::new();
        let mut open: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
        for batch in batches {
            let topic = self.topic.as_ref();
            let Some(leader) = topic.and_then(|it| it.partition(batch.partition)?.leader) else {
                self.retry_later(batch, ToolClientError::of(ErrorCode::LeaderNotAvailable));
                continue;
            };
            match open.get_mut(&leader) {
                Some((at, bytes)) if *bytes + batch.bytes() <= self.sending.request_bytes_max => {
                    *bytes += batch.bytes();
                    requests[*at].1.push(batch);
                }
                _ => {
                    open.insert(leader, (requests.len(), batch.bytes()));
                    requests.push((leader, vec![batch]));
                }
            }
        }
        requests
    }

    fn send(&mut self, leader: i32, batches: &mut [ProducerBatch]) -> BatchResults {
        let compression = self.sending.compression;
        let mut partition_data = Vec::new();
        for batch in batches.iter_mut() {
            // Retries keep these fields, so that the broker detects duplicates.
            let identity = *batch.sent_as.get_or_insert_with(|| match self.producer {
                Some((producer_id, producer_epoch)) => ProducerBatchIdentity {
                    producer_id,
                    producer_epoch,
                    sequence: *self.sequences.entry(batch.partition).or_insert(0),
                },
                None => ProducerBatchIdentity::NONE,
            });
            partition_data.push(PartitionProduceData {
                index: batch.partition,
                records: Some(Records::Bytes(batch.encode(compression, identity).into())),
            });
        }
        let request = ProduceRequest {
            transactional_id: None,
            acks: self.sending.acks,
            timeout_ms: self.sending.request_timeout.as_millis() as i32,
            topic_data: vec![TopicProduceData {
                name: self.sending.topic.as_str().into(),
                partition_data,
                ..Default::default()
            }],
        };
        match self.client.send_to_broker(leader, &request) {
            Ok(_) if self.sending.acks == 0 => {
                let partitions = batches.iter().map(|batch| batch.partition);
                partitions.map(|partition| (partition, Ok(()))).collect()
            }
            Ok(response) => {
                let topics = response.responses.into_iter();
                let responses = topics.flat_map(|topic| topic.partition_responses);
                let outcome = |response: PartitionProduceResponse<'_>| {
                    (response.index, ProducerBatchError::check(response))
                };
                responses.map(outcome).collect()
            }
            Err(error) => {
                let partitions = batches.iter().map(|batch| batch.partition);
                let rejected = |partition| (partition, Err(ProducerBatchError::of(error.clone())));
                partitions.map(rejected).collect()
            }
        }
    }

    fn handle_outcome(
        &mut self,
        mut batch: ProducerBatch,
        outcome: Result<(), ProducerBatchError>,
    ) {
        let Err(rejection) = outcome else {
            self.has_warned = false;
            self.count(&batch);
            return;
        };
        batch.may_be_stored |= !rejection.is_about_records();
        let is_late = batch.since.elapsed() >= self.sending.delivery_timeout;
        let may_retry = batch.retries < self.sending.retries && !is_late;
        match rejection.handling(batch.records.len(), may_retry) {
            handling @ (ProducerBatchErrorAction::Retry
            | ProducerBatchErrorAction::RetryAsNewProducer) => {
                if handling == ProducerBatchErrorAction::RetryAsNewProducer {
                    batch.sent_as = None;
                    self.producer = None;
                }
                self.is_topic_stale = true;
                let settings = self.client.settings();
                let backoff = settings.retry_backoff * (1 << batch.retries.min(16));
                let backoff = backoff.min(settings.retry_backoff_longest);
                batch.retries += 1;
                self.queues
                    .put_back(vec![batch], Some(Instant::now() + backoff));
            }
            ProducerBatchErrorAction::Split => {
                self.replace_producer(&batch);
                let records = std::mem::take(&mut batch.records);
                let (left, rejected) = split(records, &rejection.of_records);
                for (queued, error) in rejected {
                    self.report_failed(&queued, &error);
                }
                let left = left.into_iter().map(|records| batch.with(records));
                self.queues.put_back(left.collect(), None);
            }
            ProducerBatchErrorAction::Fail => self.fail(&batch, rejection),
        }
    }

    /// Queues a batch that cannot be sent at the moment, until `delivery.timeout.ms` has passed.
    fn retry_later(&mut self, batch: ProducerBatch, error: ToolClientError) {
        let after = self.sending.delivery_timeout;
        if !error.is_retriable() {
            return self.fail(&batch, ProducerBatchError::of(error));
        }
        if batch.since.elapsed() >= after {
            let last = Box::new(error);
            let error = ToolClientError::TimedOut { after, last };
            return self.fail(&batch, ProducerBatchError::of(error));
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            let (topic, partition) = (&self.sending.topic, batch.partition);
            let millis = after.as_millis();
            note!(
                "WARN Partition {topic}-{partition}: {error} Trying again for up to {millis} ms."
            );
        }
        self.is_topic_stale = true;
        let retry_at = Instant::now() + self.client.settings().retry_backoff;
        self.queues.put_back(vec![batch], Some(retry_at));
    }

    fn fail(&mut self, batch: &ProducerBatch, rejection: ProducerBatchError) {
        self.replace_producer(batch);
        for queued in &batch.records {
            self.report_failed(queued, &rejection.error);
        }
        if !rejection.is_about_records() {
            self.last_failure = Some(rejection.error);
        }
    }

    /// Gets a new producer id if the batch may be stored without an acknowledgement. The next batch
    /// could be taken for a duplicate or a gap otherwise.
    fn replace_producer(&mut self, batch: &ProducerBatch) {
        if batch.may_be_stored {
            self.producer = None;
        }
    }

    /// Advances the sequence number of the partition, if the batch has the current producer id.
    fn count(&mut self, batch: &ProducerBatch) {
        let current = self.producer.map(|(id, _)| id);
        if let Some(sent) = batch.sent_as.filter(|it| Some(it.producer_id) == current) {
            let next = sequence_after(sent.sequence, batch.records.len() as i32);
            self.sequences.insert(batch.partition, next);
        }
    }

    fn report_failed(&mut self, queued: &ConsoleProducerQueuedRecord, error: &ToolClientError) {
        self.failed_count += 1;
        let key = queued.record.key.as_deref().map(|key| {
            let key = String::from_utf8_lossy(key);
            let shown: String = key.chars().take(KEY_SHOWN_CHARS).collect();
            format!(", key {shown:?}")
        });
        note!(
            "ERROR Line {} was not stored in topic {} ({} bytes{}): {}: {error}",
            queued.line,
            self.sending.topic,
            queued.data_bytes(),
            key.unwrap_or_default(),
            error.java_class()
        );
    }

    /// Returns the partition of a record. Records without a key go to a partition with a leader, if
    /// there is one.
    fn partition_of(&mut self, queued: &ConsoleProducerQueuedRecord) -> i32 {
        let topic = self.topic.as_ref();
        let partitions = topic.map_or(&[][..], |topic| &topic.partitions);
        if let Some(key) = &queued.record.key {
            return of_key(key, partitions.len()) as i32;
        }
        let led = partitions.iter().filter(|it| it.leader.is_some());
        let mut choice: Vec<i32> = led.map(|partition| partition.index).collect();
        if choice.is_empty() {
            choice = partitions.iter().map(|partition| partition.index).collect();
        }
        self.sticky
            .next(queued.data_bytes(), self.sending.batch_bytes, &choice)
    }
}
