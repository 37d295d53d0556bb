//! A node's files: `quorum-state`, the log and the newest snapshot, and what a loss of power leaves of them.

use std::rc::Rc;

use protocol::batch::control::ControlRecordType;
use protocol::batch::{BatchBuilder, BatchIter, BatchOptions, BatchView, NewRecord};
use protocol::ids::{BrokerId, Offset, TimestampMs};
use protocol::records::raft::{
    Endpoint, KRaftVersionFeature, KRaftVersionRecord, VotersRecord, VotersRecordVoter,
};
use protocol::wire::{WireDecoder, WireEncoder};
use raft::{
    RaftLogSummary, RaftOffsetAndEpoch, RaftQuorumState, RaftReplicaKey, RaftResponseContent,
    RaftResponseSource, RaftVoterEntry,
};

use super::lost_records::SimulatedVoterFile;

/// The result of applying a log up to `end`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SimulatedLogImage {
    pub end: RaftOffsetAndEpoch,
    /// Covers all batches from offset 0 on.
    pub hash: u64,
    /// The value of the last `VotersRecord`.
    voters: Option<Rc<[u8]>>,
}

impl SimulatedLogImage {
    /// The image of a directory that was formatted with these voters.
    pub fn of_voters(voters: &[RaftVoterEntry]) -> Self {
        let voter = |it: &RaftVoterEntry| VotersRecordVoter {
            voter_id: it.key.id.0,
            voter_directory_id: it.key.directory,
            endpoints: Vec::from_iter(it.listeners.iter().map(|it| Endpoint {
                name: it.name.clone().into(),
                host: it.endpoint.host.clone().into(),
                port: it.endpoint.port,
            })),
            kraft_version_feature: KRaftVersionFeature {
                min_supported_version: it.kraft_versions.0,
                max_supported_version: it.kraft_versions.1,
            },
        };
        let (voters, mut out) = (voters.iter().map(voter).collect(), WireEncoder::new());
        let record = VotersRecord { version: 0, voters };
        record.encode(&mut out, 0).unwrap();
        let voters = Some(out.finish().bytes.into());
        Self {
            voters,
            ..Self::default()
        }
    }

    /// `None` in a static quorum.
    pub fn voter_keys(&self) -> Option<Vec<RaftReplicaKey>> {
        let record = VotersRecord::decode(&mut WireDecoder::new(self.voters.as_ref()?), 0).unwrap();
        let keys = record.voters.iter().map(|it| RaftReplicaKey {
            id: BrokerId(it.voter_id),
            directory: it.voter_directory_id,
        });
        Some(keys.collect())
    }

    fn after(&self, batch: &BatchView<'_>) -> Self {
        let header = &batch.header;
        assert_eq!(header.base_offset, self.end.offset, "a gap in the log");
        let identity = u64::from(header.crc) << 32 | header.leader_epoch.0 as u64;
        Self {
            end: RaftOffsetAndEpoch {
                offset: header.next_offset(),
                epoch: header.leader_epoch,
            },
            hash: (self.hash.rotate_left(7) ^ identity).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            voters: voters_in(batch).or_else(|| self.voters.clone()),
        }
    }
}

/// Also checks that Kafka can read a control batch.
fn voters_in(batch: &BatchView<'_>) -> Option<Rc<[u8]>> {
    if !batch.header.attributes.is_control() {
        return None;
    }
    let (mut voters, mut timestamp) = (None, None);
    for record in batch.records().unwrap() {
        let mut record = record.unwrap();
        assert_eq!(*timestamp.get_or_insert(record.timestamp), record.timestamp);
        assert!(record.headers.next().is_none());
        let value = record.value.filter(|it| it.starts_with(&[0, 0]));
        let value = value.expect("a control record of version 0");
        match record.key.and_then(ControlRecordType::from_key) {
            Some(ControlRecordType::KraftVoters) => voters = Some(value.into()),
            Some(ControlRecordType::LeaderChange | ControlRecordType::KraftVersion) => {}
            other => panic!("a control record of the type {other:?}"),
        }
    }
    voters
}

/// A batch that begins at `at`. Its records are all control records, or none is.
pub fn build_batch(
    at: RaftOffsetAndEpoch,
    records: &[(Option<ControlRecordType>, &[u8])],
) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions {
        base_offset: at.offset,
        leader_epoch: at.epoch,
        control: records[0].0.is_some(),
        ..BatchOptions::default()
    });
    for (kind, value) in records {
        let key = kind.map(ControlRecordType::key);
        builder.append(&NewRecord {
            timestamp: TimestampMs(0),
            key: key.as_ref().map(|key| &key[..]),
            value: Some(value),
            headers: &[],
        });
    }
    builder.finish()
}

#[derive(Clone, Debug)]
pub struct SimulatedLogEntry {
    pub base_offset: Offset,
    pub image: SimulatedLogImage,
    pub bytes: Vec<u8>,
}

#[derive(Clone, Debug, Default)]
pub struct SimulatedQuorumDisk {
    pub state: RaftQuorumState,
    /// What the newest snapshot holds.
    pub snapshot: SimulatedLogImage,
    /// Its last batch has the hash, the writer, and then the values that it was written with.
    pub snapshot_bytes: Vec<u8>,
    pub log: Vec<SimulatedLogEntry>,
    /// The number of batches at the end of `log` that a loss of power may remove.
    pub unsynced: usize,
    pub download: Vec<u8>,
    /// An offset that the node knew to be committed, and up to which its log is synced.
    pub checkpoint: Offset,
    pub voter_file: SimulatedVoterFile,
}

impl SimulatedQuorumDisk {
    pub fn end(&self) -> &SimulatedLogImage {
        self.log.last().map_or(&self.snapshot, |it| &it.image)
    }

    pub fn image_at(&self, end: Offset) -> Option<&SimulatedLogImage> {
        match self
            .log
            .binary_search_by_key(&end, |it| it.image.end.offset)
        {
            Ok(index) => Some(&self.log[index].image),
            Err(_) => Some(&self.snapshot).filter(|it| it.end.offset == end),
        }
    }

    /// Whether the records of a committed image survive a loss of power.
    pub fn holds(&self, image: &SimulatedLogImage) -> bool {
        let first_unsynced = self.log.get(self.log.len() - self.unsynced);
        self.snapshot.end.offset >= image.end.offset
            || (first_unsynced.is_none_or(|it| it.base_offset >= image.end.offset)
                && self.image_at(image.end.offset) == Some(image))
    }

    pub fn append(&mut self, batch: &BatchView<'_>) {
        self.log.push(SimulatedLogEntry {
            base_offset: batch.header.base_offset,
            image: self.end().after(batch),
            bytes: batch.bytes.to_vec(),
        });
        self.unsynced += 1;
    }

    pub fn truncate(&mut self, end: Offset) {
        self.log.retain(|it| it.base_offset < end);
        self.unsynced = 0;
        assert_eq!(
            self.end().end.offset,
            end,
            "a truncation within a batch or the snapshot"
        );
    }

    /// Replaces the snapshot. Its bytes differ between writers, as they do in Kafka.
    pub fn write_snapshot(&mut self, image: SimulatedLogImage, writer: usize, values: &[Vec<u8>]) {
        let (at, mut bytes) = (RaftOffsetAndEpoch::default(), Vec::new());
        if let Some(voters) = &image.voters {
            let mut out = WireEncoder::new();
            let version = KRaftVersionRecord {
                version: 0,
                kraft_version: 1,
            };
            version.encode(&mut out, 0).unwrap();
            let version = (
                Some(ControlRecordType::KraftVersion),
                &out.finish().bytes[..],
            );
            bytes = build_batch(
                at,
                &[version, (Some(ControlRecordType::KraftVoters), voters)],
            );
        }
        let (hash, writer) = (image.hash.to_be_bytes(), writer.to_be_bytes());
        let mut records = vec![(None, &hash[..]), (None, &writer[..])];
        records.extend(values.iter().map(|it| (None, &it[..])));
        bytes.extend(build_batch(at, &records));
        (self.snapshot, self.snapshot_bytes) = (image, bytes);
    }

    /// The first of the two steps that install a snapshot. The second is [`Self::drop_replaced_log`].
    pub fn rename_download(&mut self, end: RaftOffsetAndEpoch) {
        self.snapshot_bytes = std::mem::take(&mut self.download);
        self.snapshot = SimulatedLogImage {
            end,
            ..SimulatedLogImage::default()
        };
        for batch in BatchIter::new(&self.snapshot_bytes) {
            let batch = batch.unwrap();
            batch.validate_relaxed().expect("the chunks of one file");
            if let Some(voters) = voters_in(&batch) {
                self.snapshot.voters = Some(voters);
            } else {
                let value = batch.records().unwrap().next().unwrap().unwrap().value;
                self.snapshot.hash = u64::from_be_bytes(value.unwrap().try_into().unwrap());
            }
        }
    }

    /// Empties a log that the snapshot is ahead of, by Kafka's rule.
    pub fn drop_replaced_log(&mut self) {
        let (log, snapshot) = (self.end().end, self.snapshot.end);
        if (snapshot.epoch, snapshot.offset) > (log.epoch, log.offset) {
            (self.log, self.unsynced) = (Vec::new(), 0);
        }
    }

    pub fn summary(&self) -> RaftLogSummary {
        let mut summary = RaftLogSummary::after_snapshot(self.snapshot.end);
        for batch in BatchIter::new(&self.snapshot_bytes) {
            summary.read_snapshot_batch(&batch.unwrap()).unwrap();
        }
        for entry in &self.log {
            summary
                .append(&BatchView::first_of(&entry.bytes).unwrap())
                .unwrap();
        }
        summary.commit_to(self.checkpoint);
        summary
    }

    /// Reads up to `units_max` batches, or as many hundreds of a snapshot's bytes.
    pub fn read(
        &self,
        source: Option<RaftResponseSource>,
        units_max: usize,
    ) -> RaftResponseContent {
        let mut content = RaftResponseContent::default();
        match source {
            Some(RaftResponseSource::Log { from, to }) => {
                let first = self.log.binary_search_by_key(&from, |it| it.base_offset);
                let entries = self.log[first.expect("a batch of the log")..].iter();
                for entry in entries.take_while(|it| it.base_offset < to).take(units_max) {
                    content.bytes.extend_from_slice(&entry.bytes);
                }
            }
            Some(RaftResponseSource::Snapshot { id, position }) if id == self.snapshot.end => {
                let rest = self
                    .snapshot_bytes
                    .get(position as usize..)
                    .unwrap_or_default();
                content.bytes = rest[..rest.len().min(100 * units_max)].to_vec();
                content.snapshot_size = Some(self.snapshot_bytes.len() as u64);
            }
            _ => {}
        }
        content
    }
}
