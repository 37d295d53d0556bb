//! A topic whose records are only in the store, and consumers that compare each batch with the local log's.

use std::ops::Range;
use std::thread;

use generator::admin_client::BenchOffsetSpec;
use generator::clock::Nanos;
use generator::process_cost::BenchCpuAndMemoryCost;
use generator::produce::ProduceBenchOptions;
use generator::{BenchError, Result};
use protocol::batch::BatchView;

use super::TieredOptions;
use super::fetch::FetchConnection;
use super::node::{TOPIC, TieredNode};
use crate::topic_requests::TopicRequests;
use crate::workloads::RECORD_BYTES;

/// A consumer fails after this time without a record.
const SILENCE_MAX: Nanos = Nanos(120_000_000_000);

/// The topic with its broker.
pub struct TieredTopic {
    pub node: TieredNode,
    /// The offsets and the CRC of each partition's batches.
    batches: Vec<Vec<(Range<i64>, u32)>>,
    bytes: u64,
}

/// The result of reading all records once.
pub struct CatchUp {
    pub mb_per_second: f64,
    pub broker: BenchCpuAndMemoryCost,
    /// What the broker has read from the store for each byte of the topic.
    pub amplification: f64,
    /// The longest time for which a consumer got no record.
    pub silence: Nanos,
}

impl TieredTopic {
    /// Fills the topic, reads it from the local log, and waits until that is empty.
    pub fn fill(node: TieredNode, options: &TieredOptions) -> Result<Self> {
        node.produce(ProduceBenchOptions {
            records: Some(u64::from(options.mb) * 1_000_000 / RECORD_BYTES as u64),
            topic_config: vec![
                "remote.storage.enable=true".to_owned(),
                format!("segment.bytes={}", options.segment_bytes()),
            ],
            ..ProduceBenchOptions::default()
        })?;
        let ends = node.offsets(BenchOffsetSpec::Latest)?;
        let (mut batches, mut bytes) = (vec![Vec::new(); ends.len()], 0);
        consume(
            node.consumer()?,
            ends.iter().map(|end| 0..*end).collect(),
            |partition, batch| {
                batches[partition].push(identity(batch));
                bytes += batch.bytes.len() as u64;
                true
            },
        )?;
        node.admin()?
            .set_topic_config(TOPIC, "local.retention.ms", "1")?;
        node.wait_for_offsets(BenchOffsetSpec::EarliestLocal, &ends)?;
        Ok(Self {
            node,
            batches,
            bytes,
        })
    }

    /// Empties the broker's cache. Then each consumer reads its own part of every partition.
    pub fn catch_up(&mut self, consumers: usize) -> Result<CatchUp> {
        self.node.empty_cache()?;
        let clients = (0..consumers).map(|_| self.node.consumer());
        let clients = clients.collect::<Result<Vec<_>>>()?;
        let (downloaded, before, begun) = (
            self.node.downloaded_bytes()?,
            self.node.usage()?,
            Nanos::now(),
        );
        let batches = &self.batches;
        let read = |(number, client)| {
            let parts = batches.iter().map(|all| {
                &all[all.len() * number / consumers..all.len() * (number + 1) / consumers]
            });
            let ranges = parts.clone().map(|it| {
                it.first()
                    .zip(it.last())
                    .map_or(0..0, |(first, last)| first.0.start..last.0.end)
            });
            let mut expected: Vec<_> = parts.map(|it| it.iter()).collect();
            consume(client, ranges.collect(), |partition, batch| {
                expected[partition].next() == Some(&identity(batch))
            })
        };
        let silences = thread::scope(|scope| {
            let threads = clients
                .into_iter()
                .enumerate()
                .map(|it| scope.spawn(move || read(it)));
            let results = Vec::from_iter(threads)
                .into_iter()
                .map(|it| it.join().expect("a consumer does not panic"));
            results.collect::<Result<Vec<_>>>()
        })?;
        let (seconds, after, bytes) = (begun.elapsed().seconds(), self.node.usage()?, self.bytes);
        let downloaded = self.node.downloaded_bytes()? - downloaded;
        if downloaded < bytes {
            return Err(BenchError::Broken(format!(
                "only {downloaded} of {bytes} bytes came from the store"
            )));
        }
        let records = batches
            .iter()
            .filter_map(|it| it.last())
            .map(|it| it.0.end as u64);
        Ok(CatchUp {
            mb_per_second: bytes as f64 / 1e6 / seconds,
            broker: BenchCpuAndMemoryCost::between(before, after, seconds, records.sum(), bytes),
            amplification: downloaded as f64 / bytes as f64,
            silence: silences.into_iter().max().unwrap_or(Nanos(0)),
        })
    }
}

fn identity(batch: &BatchView<'_>) -> (Range<i64>, u32) {
    let header = &batch.header;
    (header.base_offset.0..header.next_offset().0, header.crc)
}

/// Reads the offsets `unread` of each partition, and returns the longest time without a record.
fn consume(
    mut client: FetchConnection,
    mut unread: Vec<Range<i64>>,
    mut is_expected: impl FnMut(usize, &BatchView<'_>) -> bool,
) -> Result<Nanos> {
    let (mut last_at, mut silence) = (Nanos::now(), Nanos(0));
    while unread.iter().any(|it| !it.is_empty()) {
        let open = unread.iter().enumerate().filter(|(_, it)| !it.is_empty());
        let positions: Vec<_> = open.map(|(partition, it)| (partition, it.start)).collect();
        client.fetch(TOPIC, &positions, |partition, batch| {
            let Some(range) = unread.get_mut(partition).filter(|it| it.start < it.end) else {
                return Ok(());
            };
            let (offsets, crc) = identity(batch);
            if offsets.start != range.start
                || crc != batch.computed_crc()
                || !is_expected(partition, batch)
            {
                return Err(BenchError::Broken(format!(
                    "{TOPIC}-{partition} has a wrong batch at offset {}",
                    range.start
                )));
            }
            range.start = offsets.end;
            (silence, last_at) = (silence.max(last_at.elapsed()), Nanos::now());
            Ok(())
        })?;
        if last_at.elapsed() > SILENCE_MAX {
            return Err(BenchError::timed_out(
                "waiting for tiered records",
                SILENCE_MAX,
            ));
        }
    }
    Ok(silence)
}
