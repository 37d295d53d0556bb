//! Starts the thread `kraft` of a broker in ZooKeeper mode that takes part in a migration (`zk_mode/migration`).
//!
//! The start does not wait for the quorum, which may not exist yet, or no longer.

use cluster::kraft::registration::KraftBrokerRegistration;
use config::ServerConfig;
use config::zookeeper::ZkMigrationSettings;
use controller::image::AdvertisedEndpoint;
use node::directories::{LogDirectories, MigrationMetadataLog};
use node::entropy::random_uuid;
use protocol::ids::BrokerEpoch;

use super::BrokerStartOrRunError;
use super::kraft_broker::{KraftThreadHandles, KraftThreadStartArgs, start_thread};

/// Registers the broker with these endpoints. It stays fenced until the shards run.
pub fn start(
    config: &ServerConfig,
    settings: &ZkMigrationSettings,
    interface: ring::KernelIoInterfaceKind,
    (cluster_id, directories): (&str, &LogDirectories),
    endpoints: Vec<AdvertisedEndpoint>,
) -> Result<KraftThreadHandles, BrokerStartOrRunError> {
    let MigrationMetadataLog {
        log,
        directory_id,
        own_directory,
    } = directories.create_migration_log(config, cluster_id)?;
    let args = KraftThreadStartArgs {
        cluster_id,
        log,
        directory_id,
        registration: KraftBrokerRegistration {
            incarnation: random_uuid(),
            endpoints,
            rack: config.rack.clone(),
            log_dirs: directories.usable_ids(),
            previous_epoch: BrokerEpoch::NONE,
            min_insync_replicas: 0,
            migrating_zk_level: Some(settings.level),
        },
    };
    let (thread, handles) = start_thread(config, &settings.quorum, interface, args)?;
    thread.spawn(async move || {
        let _locked = own_directory;
        std::future::pending::<()>().await;
    });
    Ok(handles)
}
