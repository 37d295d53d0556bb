//! Compares the leader epochs of batches with each other and with `leader-epoch-checkpoint`. Neither has a checksum.
//!
//! Pure. A single batch is wrong if it breaks the order, or has an epoch that the checkpoint does not know. In any other
//! conflict the checkpoint is.

use super::Batch;
use crate::directory::checkpoint::EpochStart;
use crate::leader_epochs::LeaderEpochCache;
use protocol::ids::{LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// Successive batches with the same epoch.
#[derive(Clone, Copy, Debug)]
struct Run {
    epoch: LeaderEpoch,
    /// The base offsets of the first and of the last batch.
    first: Offset,
    last: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Runs(Vec<Run>);

/// The epochs as they should be.
#[derive(Debug, Default)]
pub(crate) struct Epochs {
    /// The true epochs of the wrong batches, by base offset.
    pub(crate) corrected: BTreeMap<Offset, LeaderEpoch>,
    /// The checkpoint with the epochs that it does not have yet, unless it is wrong.
    pub(crate) checkpoint: Option<LeaderEpochCache>,
    /// The first offset of the last intact batch of each epoch.
    last_batches: BTreeMap<LeaderEpoch, Offset>,
}

impl Epochs {
    /// Each epoch with an offset that it has certainly reached in this log.
    pub(crate) fn ends(&self) -> Vec<(LeaderEpoch, Offset)> {
        let Some(checkpoint) = &self.checkpoint else {
            let batches = self.last_batches.iter();
            return batches.map(|(epoch, at)| (*epoch, at.next())).collect();
        };
        let entries = checkpoint.entries();
        let starts = entries.iter().skip(1).map(|it| it.start_offset);
        let ends = starts.chain([Offset(i64::MAX)]);
        entries.iter().map(|it| it.epoch).zip(ends).collect()
    }
}

impl Runs {
    #[inline]
    pub(super) fn add(&mut self, batch: &Batch) {
        let (epoch, offset) = (batch.header.leader_epoch, batch.header.base_offset);
        match self.0.last_mut() {
            // As in an append, an old format ends all epochs.
            _ if batch.is_legacy => self.0.clear(),
            Some(run) if run.epoch == epoch => run.last = offset,
            _ => self.0.push(Run {
                epoch,
                first: offset,
                last: offset,
            }),
        }
    }

    /// The checkpoint may lack new epochs from `unsynced` on.
    pub(super) fn compare(
        mut self,
        stored: &[EpochStart],
        start: Offset,
        unsynced: Offset,
    ) -> Epochs {
        let checkpoint = LeaderEpochCache::from_checkpoint(stored);
        let is_new = |run: &Run| run.last >= unsynced && Some(run.epoch) > checkpoint.latest();
        let mut corrected = BTreeMap::new();
        let mut low = LeaderEpoch::NONE;
        for at in 0..self.0.len() {
            let high = self
                .0
                .get(at + 1)
                .map(|it| it.epoch)
                .filter(|it| *it >= low)
                .unwrap_or(LeaderEpoch(i32::MAX));
            let run = &mut self.0[at];
            let listed = checkpoint.epoch_of(run.first);
            let is_known = is_new(run) || stored.iter().any(|it| it.epoch == run.epoch);
            if run.first == run.last
                && listed != Some(run.epoch)
                && !(is_known && (low..=high).contains(&run.epoch))
            {
                let epoch = listed
                    .filter(|it| (low..=high).contains(it))
                    .unwrap_or(run.epoch.clamp(low, high));
                if epoch != run.epoch {
                    corrected.insert(run.first, epoch);
                    run.epoch = epoch;
                }
            }
            low = run.epoch;
        }
        // Epochs begin again after a cluster's metadata was restored.
        let restart = self
            .0
            .windows(2)
            .rposition(|it| it[0].epoch > it[1].epoch)
            .map_or(0, |at| at + 1);
        let start = stored
            .first()
            .map_or(start, |it| it.start_offset.max(start));
        let mut listed = self.0[restart..]
            .iter()
            .filter(|it| it.last >= start && it.epoch.0 >= 0 && !is_new(it));
        let agrees = |run: &Run| {
            [run.first.max(start), run.last]
                .iter()
                .all(|at| checkpoint.epoch_of(*at) == Some(run.epoch))
        };
        let is_right = checkpoint.entries() == stored && listed.all(agrees);
        let mut completed = checkpoint.clone();
        for run in self.0[restart..].iter().filter(|it| is_new(it)) {
            completed.assign(run.epoch, run.first);
        }
        Epochs {
            corrected,
            checkpoint: is_right.then_some(completed),
            last_batches: self.0.iter().map(|it| (it.epoch, it.last)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_that_only_unflushed_batches_show_ends_the_listed_one() {
        let run = |epoch, first| Run {
            epoch: LeaderEpoch(epoch),
            first: Offset(first),
            last: Offset(first + 5),
        };
        let stored = EpochStart {
            epoch: LeaderEpoch(5),
            start_offset: Offset(0),
        };
        let epochs = Runs(vec![run(5, 0), run(6, 10)]).compare(&[stored], Offset(0), Offset(0));
        let ends = Vec::from_iter(epochs.ends().iter().map(|(epoch, end)| (epoch.0, end.0)));
        assert_eq!(ends, [(5, 10), (6, i64::MAX)]);
    }
}
