//! The timer that follows the groups of this node. A round copies their commits, gets the high watermarks of their topics
//! (`leader_offsets`), and publishes their progress (`group_progress`).

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use broker::shard::Shard;
use config::metrics_collection::ConsumerLagDetailLevel;
use controller::MetadataImage;
use coordinator::group::summary::GroupMemberCountAndOffsets;
use ring::timer::{now, sleep_until};

use super::NodeHealthAndMetricsSource;
use super::group_progress::{ProgressTracker, TopicEnds};
use super::leader_offsets::{self, PeerHighWatermarksByTopic};
use super::shard_snapshot::ShardStateMetricsSnapshot;

/// The groups with their commits, each with whether it is a share group.
type Groups = Vec<(GroupMemberCountAndOffsets, bool)>;

/// Runs on the metadata shard.
pub(super) async fn run_forever(shard: Rc<Shard>, monitor: Arc<NodeHealthAndMetricsSource>) {
    let settings = &shard.config.http.metrics;
    let interval = settings.lag_refresh_interval;
    let has_progress = settings.consumer_lag != ConsumerLagDetailLevel::None;
    if !has_progress && !settings.kafka_exporter_names {
        return;
    }
    let (began, connections) = (now(), Rc::default());
    let mut tracker = ProgressTracker::default();
    while !shard.is_stopping() {
        let next_round = now() + interval;
        let shards = shard.on_all(async |there| ShardStateMetricsSnapshot::of_groups(&there).await);
        let (shards, image, monitor) = (shards.await, shard.image(), monitor.clone());
        let (groups, watched) =
            ring::offload_concurrent(move || watch(shards, &image, &monitor)).await;
        let asked_at = now();
        leader_offsets::refresh(&shard, &connections, &watched).await;
        let node = shard.node.clone();
        tracker = ring::offload_concurrent(move || {
            let topics: TopicEnds<'_> = watched.all(asked_at, interval).collect();
            let groups = groups.iter().filter(|_| has_progress);
            let groups = groups.map(|(group, is_share)| (group, *is_share));
            let progress = tracker.on_round((asked_at - began).as_secs_f64(), groups, &topics);
            node.traffic.set_groups(progress);
            tracker
        })
        .await;
        sleep_until(next_round).await;
    }
}

/// Lists the groups of all shards, and makes their topics the watched ones.
fn watch(
    shards: Vec<ShardStateMetricsSnapshot>,
    image: &MetadataImage,
    monitor: &NodeHealthAndMetricsSource,
) -> (Groups, Arc<PeerHighWatermarksByTopic>) {
    let shared = super::share_lag::as_commits(shards.iter().map(|it| &it.share_progress), image);
    let others = shards.into_iter().flat_map(|it| it.groups.groups);
    let mut groups: Groups = others.map(|it| (it, false)).collect();
    groups.extend(shared.into_iter().map(|it| (it, true)));
    groups.sort_by(|a, b| a.0.id.cmp(&b.0.id));
    groups.dedup_by(|a, b| a.0.id == b.0.id);
    let commits = groups.iter().flat_map(|it| &it.0.topics);
    let names: BTreeSet<&str> = commits.map(|it| &*it.topic).collect();
    let topics = names.into_iter().filter_map(|it| image.topic(it));
    let watched = (monitor.remote_offsets).watch(topics.map(|it| &**it), std::time::Instant::now());
    (groups, watched)
}
