//! Refuses a start with data that the node cannot serve: features beyond those that it claims, and replicas of
//! tiered topics without tiered storage. All modes apply [`check`], and differ in where they read the metadata.
//!
//! Invariant: nothing here creates or changes a file, so it comes before the directories are locked. What is assigned
//! to a running broker is refused in `shard/tiered_replicas`.

use std::path::PathBuf;

use broker::shard::tiered_replicas::WAY_OUT;
use cluster::kraft::preview::{LeaderSearch, MetadataPreview};
use cluster::kraft::registration::unsupported_features;
use cluster::metadata::kraft::bootstrap;
use config::{KraftBrokerSettings, ServerConfig};
use controller::image::METADATA_VERSION;
use controller::{MetadataImage, features, tiered};
use engine::MetaProperties;
use engine::directory::preview;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::listener_security::ListenerSecurity;
use protocol::ids::BrokerId;

use super::kraft_controller::new_runtime;
use super::lost_logs::NAMED_MAX;

/// The limit of the buffers for a controller's responses.
const BUFFER_BYTES_MAX: usize = 32 << 20;

/// What the node cannot serve.
#[derive(Debug, thiserror::Error)]
pub enum Unsupported {
    #[error(
        "the cluster has features that chiplog does not support: {}. Run Kafka on this node, and lower them there \
         with `kafka-features.sh disable --feature NAME` or `downgrade`. If Kafka refuses that, copy the topics to \
         a cluster that is formatted with lower levels. See docs/migrate-from-kafka.md",
        .0.join("; ")
    )]
    Features(Vec<String>),
    #[error(
        "tiered storage is not available, and this node has replicas of topics with remote.storage.enable=true: {} ({} \
         in all). {}",
        .0[..NAMED_MAX.min(.0.len())].join(", "), .0.len(), WAY_OUT
    )]
    Tiered(Vec<String>),
    #[error(
        "the log directories have tiered logs, such as one of {0}, but no metadata log with the settings of their \
         topics. Put __cluster_metadata-0 back. If it is lost, move the directories away, start with empty ones, and \
         restore the topics from the store: see docs/topics_from_bucket.md. Run Kafka on those of a ZooKeeper broker"
    )]
    TieredWithoutMetadata(String),
}

/// Checks the metadata for the node with this id. A node that is only a controller has no replicas.
pub fn check(
    config: &ServerConfig,
    image: &MetadataImage,
    me: BrokerId,
) -> Result<(), Unsupported> {
    check_features(image)?;
    check_replicas(config, image, me)
}

/// Checks the logs of a broker whose topics have their settings in a ZooKeeper that is not available. They would
/// be opened as logs that are not tiered.
pub fn check_logs(config: &ServerConfig) -> Result<(), Unsupported> {
    refuse_without_settings(config, preview::tiered_topics(&config.log_dirs))
}

fn refuse_without_settings(config: &ServerConfig, topics: Vec<String>) -> Result<(), Unsupported> {
    match topics.iter().min().filter(|_| config.tiering.is_some()) {
        Some(topic) => Err(Unsupported::TieredWithoutMetadata(topic.clone())),
        None => refuse_tiered(topics),
    }
}

/// Checks the features in the local metadata log alone.
pub fn check_local_features(config: &ServerConfig) -> Result<(), Unsupported> {
    read_local(config).map_or(Ok(()), |local| check_features(local.image()))
}

pub fn check_standalone(config: &ServerConfig) -> Result<(), Unsupported> {
    let Some(local) = read_local(config) else {
        return match config.tiering {
            Some(_) => {
                refuse_without_settings(config, preview::unmarked_tiered_topics(&config.log_dirs))
            }
            None => check_logs(config),
        };
    };
    match check_features(local.image()) {
        // An update must not lock a node out of the data that it has served.
        Err(reason) if local.has_ignored_features => tracing::warn!(
            "starting only because an earlier release of chiplog has used this directory: {reason}"
        ),
        checked => checked?,
    }
    check_replicas(config, local.image(), config.node_id)
}

/// The leader's metadata decides, since a cause may have come or gone while the node was stopped. Without a leader
/// the local log does.
pub fn check_kraft(
    config: &ServerConfig,
    settings: &KraftBrokerSettings,
    interface: ring::KernelIoInterfaceKind,
) -> Result<(), Unsupported> {
    // The features with which a broker was formatted have no effect.
    let local = read_local(config).filter(|it| !it.is_new() || settings.controller.is_some());
    let mut local = local.unwrap_or_else(MetadataPreview::empty);
    if settings.controller.is_some() && local.image().feature(METADATA_VERSION).is_none() {
        let log = directories(config)
            .take(1)
            .map(|it| preview::metadata_log(it));
        let records = log.flat_map(|it| bootstrap::records(&it)).flatten();
        records.for_each(|record| local.apply(&record));
    }
    let by_local = check(config, local.image(), config.node_id);
    let search = match by_local {
        Ok(()) => LeaderSearch::OneRound,
        Err(_) => LeaderSearch::UntilTimeout,
    };
    // The next steps of the start report what fails here.
    let fetch = || {
        let cluster =
            directories(config).find_map(|it| MetaProperties::read(it).ok()??.cluster_id)?;
        let security = ListenerSecurity::load_for_controllers(settings).ok()?;
        let status = KraftBrokerStatus::new(config.node_id, cluster, security);
        let mut runtime = new_runtime(interface, BUFFER_BYTES_MAX, None).ok()?;
        runtime.block_on(local.of_leader(&status, settings, search))
    };
    // The calling thread gets a runtime of its own later.
    match std::thread::scope(|scope| scope.spawn(fetch).join()).expect("the thread does not panic")
    {
        Some(newest) => check(config, newest.image(), config.node_id),
        None => by_local.inspect_err(|_| {
            tracing::warn!(
                "no leader of the quorum was found, so this node's own metadata decides"
            );
        }),
    }
}

fn check_features(image: &MetadataImage) -> Result<(), Unsupported> {
    let beyond = image
        .features()
        .filter(|(name, level)| *level > features::level_max(name));
    let beyond: Vec<_> = beyond
        .map(|(name, level)| (name.to_owned(), level))
        .collect();
    match beyond.is_empty() {
        true => Ok(()),
        false => Err(Unsupported::Features(unsupported_features(None, &beyond))),
    }
}

fn check_replicas(
    config: &ServerConfig,
    image: &MetadataImage,
    me: BrokerId,
) -> Result<(), Unsupported> {
    match config.tiering {
        Some(_) => Ok(()),
        None => refuse_tiered(tiered::topics_on(image, me)),
    }
}

fn refuse_tiered(mut topics: Vec<String>) -> Result<(), Unsupported> {
    topics.sort();
    topics.dedup();
    match topics.is_empty() {
        true => Ok(()),
        false => Err(Unsupported::Tiered(topics)),
    }
}

fn read_local(config: &ServerConfig) -> Option<MetadataPreview> {
    directories(config).find_map(|it| MetadataPreview::read(it))
}

/// The first is the one for a new metadata log.
fn directories(config: &ServerConfig) -> impl Iterator<Item = &PathBuf> {
    config.metadata_log_dir.iter().chain(&config.log_dirs)
}
