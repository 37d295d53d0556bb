//! Producers that commit transactions of one record at a fixed rate, by the rules of version 2 (KIP-890).
//!
//! Each has a thread and a connection to a single broker. A transaction is a Produce and an EndTxn request, whose
//! response has the epoch of the next one. The topic must gain a record and a marker for each.

use std::thread;

use client::{CoordinatorType, ToolClientRequest};
use protocol::api::ApiKey;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::{ProducerEpoch, ProducerId, TimestampMs};
use protocol::messages::end_txn::EndTxnRequest;
use protocol::messages::init_producer_id::InitProducerIdRequest;
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::wire::{DecodeError, EncodeError, Records, WireDecoder, WireEncoder};

use generator::admin_client::{BenchAdminClient, BenchOffsetSpec, BenchTopicWithLeaders, retry};
use generator::clock::{Nanos, unix_millis};
use generator::latency::{LatencyHistogram, LatencyPercentiles};
use generator::{BenchError, Result};

const VALUE: [u8; 100] = [b'v'; 100];
/// The default of `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// The default of `retry.backoff.ms`.
const RETRY_BACKOFF: Nanos = Nanos(100_000_000);
/// The timeout of a request with its retries, and of the last markers.
const TIMEOUT: Nanos = Nanos(30_000_000_000);
const MARKERS_POLL_INTERVAL: Nanos = Nanos(20_000_000);

/// Producers that have their ids, and write to one partition each.
pub struct TransactionalProducers {
    topic: BenchTopicWithLeaders,
    producers: Vec<Producer>,
}

/// The result of [`TransactionalProducers::run`].
pub struct TransactionsReport {
    /// From the intended begin of each transaction to the response to its EndTxn.
    pub latencies: LatencyPercentiles,
    /// The time until the last response.
    pub duration: Nanos,
    /// The number of requests that were repeated after CONCURRENT_TRANSACTIONS.
    pub retries: u64,
}

struct Producer {
    connection: BenchAdminClient,
    transactional_id: String,
    partition: usize,
    id: ProducerId,
    epoch: ProducerEpoch,
    committed: i64,
    retries: u64,
}

/// A request that is sent in exactly this version, which selects the rules of transactions.
struct InVersion<R, const VERSION: i16>(R);

impl TransactionalProducers {
    /// Initializes `count` producers for an empty topic.
    pub fn start(topic: BenchTopicWithLeaders, count: usize) -> Result<Self> {
        let start = |number| Producer::start(&topic, number);
        let producers = (0..count).map(start).collect::<Result<_>>()?;
        Ok(Self { topic, producers })
    }

    /// Commits `rate` transactions per second in all, evenly spaced, and waits for their markers.
    pub fn run(&mut self, rate: u64, seconds: f64) -> Result<TransactionsReport> {
        let (count, total) = (
            self.producers.len(),
            (rate as f64 * seconds).ceil() as usize,
        );
        let (topic, begun) = (self.topic.name.as_str(), Nanos::now());
        let mut latencies = LatencyHistogram::default();
        thread::scope(|scope| -> Result<()> {
            let mut threads = Vec::new();
            for (first, producer) in self.producers.iter_mut().enumerate() {
                threads.push(scope.spawn(move || -> Result<_> {
                    let mut own = LatencyHistogram::default();
                    for number in (first..total).step_by(count) {
                        let intended = begun.plus(Nanos::from_seconds(number as f64 / rate as f64));
                        intended.since(Nanos::now()).pause();
                        producer.produce(topic)?;
                        producer.commit()?;
                        own.record(intended.elapsed());
                    }
                    Ok(own)
                }));
            }
            for thread in threads {
                latencies.merge(&thread.join().expect("a producer's thread panicked")?);
            }
            Ok(())
        })?;
        let duration = begun.elapsed();
        self.wait_for_markers()?;
        let retries = self
            .producers
            .iter_mut()
            .map(|it| std::mem::take(&mut it.retries));
        Ok(TransactionsReport {
            latencies: latencies.summary(),
            duration,
            retries: retries.sum(),
        })
    }

    /// Markers are written after the response to EndTxn.
    fn wait_for_markers(&self) -> Result<()> {
        let mut expected = vec![0; self.topic.leaders.len()];
        for producer in &self.producers {
            expected[producer.partition] += 2 * producer.committed;
        }
        let begun = Nanos::now();
        loop {
            MARKERS_POLL_INTERVAL.pause();
            let found = BenchAdminClient::offsets(&self.topic, BenchOffsetSpec::Latest)?;
            if found == expected {
                return Ok(());
            }
            if begun.elapsed() > TIMEOUT {
                return Err(BenchError::Broken(format!(
                    "the end offsets are {found:?}, but records and markers add up to {expected:?}"
                )));
            }
        }
    }
}

impl Producer {
    fn start(topic: &BenchTopicWithLeaders, number: usize) -> Result<Self> {
        let partition = number % topic.leaders.len();
        let mut connection = BenchAdminClient::connect_to(topic.leaders[partition].clone())?;
        let transactional_id = format!("{}-{number}", topic.name);
        connection.wait_for_coordinator(CoordinatorType::Transaction, &transactional_id)?;
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.as_str().into()),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        let response = retry(Nanos::now(), || {
            let response = connection.call(&request)?;
            BenchError::rejected(
                || "requesting a producer id".to_owned(),
                response.error_code,
            )?;
            Ok(response)
        })?;
        Ok(Self {
            connection,
            transactional_id,
            partition,
            id: ProducerId(response.producer_id),
            epoch: ProducerEpoch(response.producer_epoch),
            committed: 0,
            retries: 0,
        })
    }

    fn produce(&mut self, topic: &str) -> Result<()> {
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: 0,
            transactional: true,
            ..BatchOptions::default()
        });
        batch.append(&NewRecord {
            timestamp: TimestampMs(unix_millis() as i64),
            value: Some(&VALUE),
            ..NewRecord::default()
        });
        let request = InVersion::<_, 12>(ProduceRequest {
            transactional_id: Some(self.transactional_id.clone().into()),
            acks: -1,
            timeout_ms: TIMEOUT.millis() as i32,
            topic_data: vec![TopicProduceData {
                name: topic.into(),
                partition_data: vec![PartitionProduceData {
                    index: self.partition as i32,
                    records: Some(Records::Bytes(batch.finish().into())),
                }],
                ..Default::default()
            }],
        });
        let response = self.call(&request, |response| {
            let mut partitions = response
                .responses
                .iter()
                .flat_map(|it| &it.partition_responses);
            partitions
                .next()
                .map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code)
        });
        response.map(drop)
    }

    fn commit(&mut self) -> Result<()> {
        let request = InVersion::<_, 5>(EndTxnRequest {
            transactional_id: self.transactional_id.clone().into(),
            producer_id: self.id.0,
            producer_epoch: self.epoch.0,
            committed: true,
        });
        let response = self.call(&request, |it| it.error_code)?;
        let next = (
            ProducerId(response.producer_id),
            ProducerEpoch(response.producer_epoch),
        );
        if next == (self.id, self.epoch) {
            return Err(BenchError::Broken(
                "EndTxn has not raised the epoch".to_owned(),
            ));
        }
        (self.id, self.epoch) = next;
        self.committed += 1;
        Ok(())
    }

    /// Repeats a request while the former transaction is being completed. Any other error ends the run.
    fn call<R: ToolClientRequest>(
        &mut self,
        request: &R,
        error_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response> {
        let begun = Nanos::now();
        loop {
            let response = self.connection.call(request)?;
            let code = error_of(&response);
            if code != ErrorCode::ConcurrentTransactions.code() || begun.elapsed() > TIMEOUT {
                let doing = || format!("{:?} of {}", R::KEY, self.transactional_id);
                return BenchError::rejected(doing, code).map(|()| response);
            }
            self.retries += 1;
            RETRY_BACKOFF.pause();
        }
    }
}

impl<R: ToolClientRequest, const VERSION: i16> ToolClientRequest for InVersion<R, VERSION> {
    const KEY: ApiKey = R::KEY;
    const OLDEST: i16 = VERSION;
    const NEWEST: i16 = VERSION;
    type Response = R::Response;

    fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
        self.0.encode(encoder, version)
    }

    fn decode(decoder: &mut WireDecoder<'_>, version: i16) -> Result<R::Response, DecodeError> {
        R::decode(decoder, version)
    }
}
