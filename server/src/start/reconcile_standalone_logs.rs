//! Reconciles the logs of a broker with its cluster after it has run as a standalone node. Records that it
//! wrote meanwhile stay where the cluster has no newer ones (`zk_mode/standalone_records`), and are moved to
//! `-stray` directories elsewhere. None is deleted.
//!
//! A start that fails on the way repeats all of it, since the metadata log is renamed last.
//!
//! What stays gets a new leader epoch, since other replicas may have other records with the same offsets and epoch.

use std::io;
use std::iter::repeat;

use controller::MetadataImage;
use engine::TopicPartition;
use engine::log::Log;
use node::clock;
use node::directories::{LogDirectories, ZkBrokerStandaloneRunOffsets};
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use zk_mode::join_cluster::StartupZkSession;
use zk_mode::standalone_records::KeepOrDiscardStandaloneRecords;

use super::BrokerStartOrRunError;
use super::load_logs::LoadedLogs;

/// A broker that rejoins its cluster after running as a standalone node.
pub struct BrokerRejoiningAfterStandalone<'a> {
    pub me: BrokerId,
    /// Its connection to the cluster.
    pub joining: &'a StartupZkSession,
    pub directories: &'a LogDirectories,
    pub image: &'a MetadataImage,
    /// Whether each directory is an older copy.
    pub older_copies: &'a [bool],
}

impl BrokerRejoiningAfterStandalone<'_> {
    /// Changes the logs. Those that are shortened end before their checkpoints, and so are reported as incomplete.
    pub fn fit(
        &self,
        time: ZkBrokerStandaloneRunOffsets,
        found: &mut LoadedLogs,
    ) -> Result<(), BrokerStartOrRunError> {
        tracing::warn!(
            "this broker has run as a standalone node, and returns to its cluster. Topics and settings \
             that were changed meanwhile are those of the cluster again"
        );
        self.directories.require_all_logs()?;
        let (mut written, mut outdated) = (Vec::new(), Vec::new());
        for (partition, log) in &mut found.logs {
            let end = log.log_end_offset();
            let is_written = time.shared_below(partition) < end;
            let is_older = self.directories.is_in_older_copy(log, self.older_copies);
            if is_written && is_older && self.has_other_replicas(partition) {
                // It lacks committed records, even if the broker is in sync.
                outdated.push(partition.clone());
            } else if is_written {
                let latest = log.latest_epoch().unwrap_or(LeaderEpoch::NONE);
                written.push((partition.clone(), latest));
            } else {
                // The node has begun epochs that the cluster does not know.
                truncate(log, end).map_err(failed)?;
            }
        }
        let verdicts = self.joining.decide_on_return(self.me, written.clone())?;
        let decided = written.iter().map(|(partition, _)| partition).zip(verdicts);
        let discarded = outdated
            .iter()
            .zip(repeat(KeepOrDiscardStandaloneRecords::Discard));
        for (partition, verdict) in decided.chain(discarded) {
            let from = time.shared_below(partition);
            self.carry_out(found, partition, from, verdict)
                .map_err(failed)?;
        }
        self.write_checkpoints(found).map_err(failed)?;
        Ok(self.directories.end_standalone_period(time)?)
    }

    fn carry_out(
        &self,
        found: &mut LoadedLogs,
        partition: &TopicPartition,
        from: Offset,
        verdict: KeepOrDiscardStandaloneRecords,
    ) -> io::Result<()> {
        if let Some((copy, directory)) = found.copies.remove(partition) {
            copy.delete()?.run_blocking();
            self.directories.forget(directory);
        }
        let log = found.logs.get_mut(partition).expect("it was loaded");
        let end = log.log_end_offset();
        // Records that were written alone may have replaced older ones of their keys.
        let is_compacted = log.cleaned_to().is_some_and(|cleaned| cleaned > from);
        match verdict {
            KeepOrDiscardStandaloneRecords::Keep(epoch) => {
                if !self.is_only_replica(partition) {
                    log.set_epoch_of_end(from, epoch)?;
                }
                tracing::info!(
                    %partition, %from, %end,
                    "the records that this broker may have written as a standalone node stay in the log"
                );
            }
            // Like every log of an unknown topic, it stays without a role.
            KeepOrDiscardStandaloneRecords::Unknown
                if self.image.topic(&partition.topic).is_none() => {}
            KeepOrDiscardStandaloneRecords::Discard
                if from > log.log_start_offset() && !is_compacted =>
            {
                let copy = log.copy_end(from)?;
                truncate(log, from)?;
                tracing::warn!(
                    %partition, %from, %end, to = %copy.display(),
                    "records that this broker may have acknowledged as a standalone node are not in the \
                     cluster's log, and were moved; `chiplog dump-log` prints them"
                );
            }
            KeepOrDiscardStandaloneRecords::Discard | KeepOrDiscardStandaloneRecords::Unknown => {
                let log = found.logs.remove(partition).expect("it was loaded");
                self.directories.set_aside(log)?;
                tracing::warn!(
                    %partition, %end,
                    "records that this broker may have acknowledged as a standalone node are not in the \
                     cluster's log. Its whole log was renamed to -stray, and is copied from the leader again"
                );
            }
        }
        Ok(())
    }

    fn has_other_replicas(&self, partition: &TopicPartition) -> bool {
        self.image.topic(&partition.topic).is_some() && !self.is_only_replica(partition)
    }

    fn is_only_replica(&self, partition: &TopicPartition) -> bool {
        let topic = self.image.topic(&partition.topic);
        let state = topic.and_then(|topic| topic.partition(partition.partition));
        state.is_some_and(|state| state.replicas == [self.me])
    }

    /// Recovery points above the new ends would keep a start after a crash from checking what follows.
    fn write_checkpoints(&self, found: &LoadedLogs) -> io::Result<()> {
        let checkpoints = found.logs.values().map(|log| {
            let committed = self.directories.initial_high_watermark(log);
            let committed = committed.unwrap_or(Offset::ZERO).min(log.log_end_offset());
            self.directories.checkpoint_of(log, committed)
        });
        self.directories
            .write_checkpoints(&checkpoints.collect::<Vec<_>>())
    }
}

fn truncate(log: &mut Log, end: Offset) -> io::Result<()> {
    for removal in log.truncate_to(end, clock::now_ms())? {
        removal.run_blocking();
    }
    Ok(())
}

fn failed(source: io::Error) -> BrokerStartOrRunError {
    BrokerStartOrRunError::System {
        what: "could not prepare the logs for the return to the cluster",
        source,
    }
}
