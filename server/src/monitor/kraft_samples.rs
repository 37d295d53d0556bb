//! The samples of a node that has the metadata log of a KRaft quorum.

use controller::MetadataImage;
use controller::image::METADATA_VERSION;
use metrics::{MetricSamplesOfScrape, MetricSeries};
use node::clock;
use node::state::kraft_status::KraftBrokerStatus;

/// Kafka's value of an id or an offset that is not known.
const UNKNOWN: i64 = -1;

pub(super) fn add(
    samples: &mut MetricSamplesOfScrape,
    status: &KraftBrokerStatus,
    image: &MetadataImage,
) {
    let figures = status.observer_statistics.figures();
    let leader = status.active_controller().map(|it| i64::from(it.id.0));
    let state = figures
        .voter
        .map_or(leader.map_or("unattached", |_| "observer"), |it| it.state);
    let vote = figures.voter.and_then(|it| it.voted_for);
    samples.add(MetricSeries::RaftCurrentState, &[state.into()], 1);
    let leader = leader.unwrap_or(UNKNOWN);
    let high_watermark = figures.high_watermark.map_or(UNKNOWN, |it| it.0);
    let applied = status.installed_offset().0;
    for (series, value) in [
        (MetricSeries::RaftCurrentLeader, leader),
        (
            MetricSeries::RaftCurrentVote,
            vote.map_or(UNKNOWN, |it| it.0.into()),
        ),
        (
            MetricSeries::RaftCurrentEpoch,
            i64::from(figures.quorum_epoch.0),
        ),
        (MetricSeries::RaftHighWatermark, high_watermark),
        (MetricSeries::RaftLogEndOffset, figures.log_end.0),
        (
            MetricSeries::RaftLogEndEpoch,
            i64::from(figures.log_end_epoch.0),
        ),
        (MetricSeries::LastAppliedRecordOffset, applied),
        (MetricSeries::CurrentControllerId, leader),
    ] {
        samples.add(series, &[], value);
    }
    if let Some(at) = figures.last_applied_timestamp {
        let lag_ms = clock::now_ms().0.saturating_sub(at.0);
        samples.add(MetricSeries::LastAppliedRecordTimestamp, &[], at.0);
        samples.add(MetricSeries::LastAppliedRecordLag, &[], lag_ms);
    }
    // The image of a broker that is migrating from ZooKeeper has none.
    if let Some(level) = image.feature(METADATA_VERSION) {
        samples.add(MetricSeries::CurrentMetadataVersion, &[], i32::from(level));
    }
    let snapshot_age_ms = figures.snapshot_written_at.elapsed().as_millis() as u64;
    for (series, value) in [
        (
            MetricSeries::HandleLoadSnapshotCount,
            figures.snapshots_loaded,
        ),
        (
            MetricSeries::LatestSnapshotGeneratedBytes,
            figures.snapshot_written_bytes,
        ),
        (MetricSeries::LatestSnapshotGeneratedAge, snapshot_age_ms),
    ] {
        samples.add(series, &[], value);
    }
    let fetch_age = figures.leader_responded_at.elapsed();
    samples.add(MetricSeries::KraftLastFetchAge, &[], fetch_age);
    if let Some(voter) = figures.voter {
        let fenced = image
            .brokers()
            .filter(|it| it.fenced && voter.is_active_controller);
        samples.add(MetricSeries::FencedBrokerCount, &[], fenced.count());
        add_voter_lags(samples, status);
    }
}

fn add_voter_lags(samples: &mut MetricSamplesOfScrape, status: &KraftBrokerStatus) {
    for lag in status.observer_statistics.voter_lags() {
        let labels = [lag.id.0.into()];
        if let Some(records) = lag.records {
            samples.add(MetricSeries::KraftVoterLagRecords, &labels, records);
        }
        let time = lag.caught_up_at.map(|at| at.elapsed()).unwrap_or_default();
        samples.add(MetricSeries::KraftVoterLagSeconds, &labels, time);
    }
}
