//! The steps with which `start/zk_broker` joins a cluster: connect to ZooKeeper, check and read the
//! identity and the metadata, and after the logs are loaded register.
//!
//! These functions block, since no shard runs yet. The session lives on its own thread meanwhile.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::inter_broker::dedicated_thread::DedicatedNonShardThread;
use cluster::metadata::bootstrap_credentials::BootstrapScramCredentials;
use cluster::metadata::store::{DECISIONS_MAX, MetadataStore, MetadataWriteOutcome};
use config::{ServerConfig, ZooKeeperSettings};
use controller::MetadataImage;
use controller::zk_broker::{
    ControlRequestEpochFence, LastSeenZkClusterAndCounter, WrongOrStaleZooKeeperError,
};
use controller::zookeeper::{
    ControllerEpoch, ControllerZnodeContent, ZkBrokerRegistration, ZkRestoreDetectionCounter,
    ZnodePath, broker_record,
};
use node::SharedNodeState;
use protocol::ids::{BrokerEpoch, BrokerId};
use ring::event::{First, first_of};
use ring::signal::TerminationSignal;
use zookeeper::session::{ZkSession, ZkStartupConnectError};
use zookeeper::{
    ZkResult, ZkSessionId, ZooKeeperClient, ZooKeeperError, read_valid, retry_until_response,
};

use super::ZkModeBrokerComponents;
use super::acl_store::ZkAclStore;
use super::cluster_and_broker_id;
use super::control_requests::ControlRequestQueue;
use super::controller::ControllerThreadHandle;
use super::detect_wrong_zookeeper::{self, ADVICE, WrongOrStaleZkDetector};
use super::directory_change_count::{self, LogDirMetadataChangeCounter};
use super::live_image::LiveMetadataImage;
use super::metadata_reader::ZkMetadataReader;
use super::metadata_store::ZkMetadataStore;
use super::offline_recovery::{self, ZkMetadataRebuildError};
use super::registration::{self, BrokerRegistrationError};

/// Why the node cannot join the cluster.
#[derive(Clone, Debug, thiserror::Error)]
pub enum JoinClusterError {
    #[error(transparent)]
    Connect(#[from] ZkStartupConnectError),
    #[error("the cluster's metadata cannot be read: {0}")]
    Metadata(#[from] ZooKeeperError),
    /// ZooKeeper is not the one that the log directories have seen.
    #[error("{0}. Nothing was changed. {ADVICE}")]
    Mismatch(#[from] WrongOrStaleZooKeeperError),
    /// Topics may be missing until all brokers have reported their logs.
    #[error(
        "ZooKeeper is being recovered, and has the logs of the brokers {0:?} so far: run `chiplog recover-zookeeper` \
         for the others. Nothing was changed"
    )]
    Recovering(Vec<i32>),
    #[error(transparent)]
    Recovery(#[from] ZkMetadataRebuildError),
    #[error(transparent)]
    Registration(#[from] BrokerRegistrationError),
    #[error("--add-scram: the credentials cannot be written to ZooKeeper: {0}")]
    BootstrapScramCredentials(String),
    #[error("{}. Nothing was changed", super::migration::NOT_ENABLED)]
    Migrated,
    #[error("could not start the thread for ZooKeeper: {0}")]
    Thread(String),
    /// The process received a signal to stop.
    #[error("{0:?} at the start")]
    Ended(TerminationSignal),
}

/// The connection of a starting node to its cluster.
pub struct StartupZkSession {
    control: DedicatedNonShardThread,
    session: Arc<ZkSession>,
    settings: ZooKeeperSettings,
    /// `None` until the first broker of a cluster has created it.
    cluster_id: Option<String>,
    /// What the log directories have seen of ZooKeeper.
    last_seen: Option<LastSeenZkClusterAndCounter>,
}

/// A broker that has registered in ZooKeeper: what the metadata shard needs to keep it registered.
pub struct OwnZkSessionAndRegistration {
    pub session: Arc<ZkSession>,
    /// The session in which the node is registered.
    pub registered_in: ZkSessionId,
    pub registration: ZkBrokerRegistration,
    pub live: Arc<LiveMetadataImage>,
    /// The checks of later connections to ZooKeeper.
    pub verifier: Arc<WrongOrStaleZkDetector>,
    pub settings: ZooKeeperSettings,
    /// The thread that takes part in the controller's election.
    pub controller: Option<ControllerThreadHandle>,
    /// The epoch of the controller when the node was registered.
    controller_epoch: ControllerEpoch,
}

impl StartupZkSession {
    /// Connects to ZooKeeper, and reads the id of the cluster. Writes nothing.
    pub fn begin(
        settings: &ZooKeeperSettings,
        interface: ring::KernelIoInterfaceKind,
    ) -> Result<StartupZkSession, JoinClusterError> {
        let control = DedicatedNonShardThread::start("zookeeper", interface);
        let control = control.map_err(|error| JoinClusterError::Thread(error.to_string()))?;
        let of_session = settings.clone();
        let (session, cluster_id) = run(&control, async move || {
            let session = ZkSession::open(of_session).await?;
            let cluster_id = retry_until_response(async || {
                cluster_and_broker_id::read_cluster_id(&*session).await
            })
            .await?;
            Ok((session, cluster_id))
        })?;
        Ok(StartupZkSession {
            control,
            session,
            settings: settings.clone(),
            cluster_id,
            last_seen: None,
        })
    }

    /// The id of the cluster, if ZooKeeper has one.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Rejects a ZooKeeper that is being recovered, or that is older than what the log directories have seen.
    pub fn verify(
        &mut self,
        last_seen: Option<LastSeenZkClusterAndCounter>,
    ) -> Result<(), JoinClusterError> {
        self.last_seen.clone_from(&last_seen);
        self.with_session(async move |session| {
            let reported = async || offline_recovery::reported(session).await;
            if let Some(reported) = retry_until_response(reported).await? {
                let brokers = reported.iter().map(|id| id.0).collect();
                return Err(JoinClusterError::Recovering(brokers));
            }
            match last_seen {
                Some(seen) => check_last_seen(session, &seen).await,
                None => Ok(()),
            }
        })
    }

    /// Creates what is missing of the cluster's znodes. Returns the id of the cluster.
    pub fn create_znodes(&mut self) -> Result<String, JoinClusterError> {
        let known = self.cluster_id.clone();
        let cluster_id = self.with_session(async move |session| {
            let create = async || {
                // The connection may have moved to another ZooKeeper since the directories were checked.
                if known.is_some()
                    && cluster_and_broker_id::read_cluster_id(session).await? != known
                {
                    return Ok(None);
                }
                session.create_root().await?;
                cluster_and_broker_id::create_znodes(session).await?;
                cluster_and_broker_id::cluster_id(session).await.map(Some)
            };
            let created = retry_until_response(create).await?;
            let own = known.unwrap_or_default();
            Ok(created.ok_or(WrongOrStaleZooKeeperError::NoCluster { own })?)
        })?;
        self.cluster_id = Some(cluster_id.clone());
        Ok(cluster_id)
    }

    pub fn with_session<T: Send + 'static>(
        &self,
        step: impl AsyncFnOnce(&ZkSession) -> Result<T, JoinClusterError> + Send + 'static,
    ) -> Result<T, JoinClusterError> {
        let session = self.session.clone();
        run(&self.control, async move || step(&session).await)
    }

    /// Returns the id that this broker had before, or else a new one.
    pub fn broker_id(&self, found: Option<BrokerId>) -> Result<BrokerId, JoinClusterError> {
        let reserved_max = match (found, self.settings.generated_ids_above) {
            (Some(id), _) => return Ok(id),
            (None, reserved_max) => reserved_max.expect("the configuration was checked"),
        };
        let id = self.with_zookeeper(async move |zookeeper| {
            cluster_and_broker_id::generate_broker_id(zookeeper, reserved_max).await
        })?;
        tracing::info!(
            broker = id.0,
            "ZooKeeper has generated an id for this broker"
        );
        Ok(id)
    }

    /// The last change count that all log directories of a broker had on disk, if it is stored in ZooKeeper.
    pub fn stored_count(
        &self,
        broker: BrokerId,
    ) -> Result<Option<ZkRestoreDetectionCounter>, JoinClusterError> {
        self.with_zookeeper(async move |it| directory_change_count::read(it, broker).await)
    }

    pub fn read_metadata(&self) -> Result<Arc<LiveMetadataImage>, JoinClusterError> {
        let (cluster_id, requests_max) = (self.known_cluster_id(), self.settings.requests_max);
        let image = self.with_zookeeper(async move |zookeeper| {
            let live = LiveMetadataImage::new(MetadataImage::new(cluster_id.clone()));
            let reader = ZkMetadataReader::new(zookeeper, requests_max, &live);
            reader.read_all().await?;
            Ok(live.newest())
        })?;
        // From here on, new topics are those that the controller sends.
        Ok(Arc::new(LiveMetadataImage::new(MetadataImage::clone(
            &image,
        ))))
    }

    /// Stores the credentials of `--add-scram`, unless the cluster has others.
    pub fn add_bootstrap_credentials(
        &self,
        live: &Arc<LiveMetadataImage>,
        credentials: &BootstrapScramCredentials,
    ) -> Result<(), JoinClusterError> {
        let store = ZkMetadataStore::new(
            self.session.clone(),
            live.clone(),
            self.settings.requests_max,
        );
        let credentials = credentials.clone();
        run(&self.control, async move || {
            let fail = JoinClusterError::BootstrapScramCredentials;
            for _ in 0..DECISIONS_MAX {
                let records = credentials.records(&store.image());
                let written = match records.is_empty() {
                    true => Ok(MetadataWriteOutcome::Stored),
                    false => store.write(&records).await,
                };
                if written.map_err(|error| fail(error.code.message().to_owned()))?
                    == MetadataWriteOutcome::Stored
                {
                    credentials.report(&store.image());
                    return Ok(());
                }
            }
            Err(fail(
                "the users were changed concurrently in every attempt".to_owned(),
            ))
        })
    }

    /// Has every later connection checked, and checks the present one again.
    fn guard(
        &self,
        broker: BrokerId,
        live: Arc<LiveMetadataImage>,
    ) -> Result<Arc<WrongOrStaleZkDetector>, JoinClusterError> {
        let (cluster_id, last_seen) = (self.known_cluster_id(), self.last_seen.clone());
        self.with_session(async move |session| {
            let read = async || detect_wrong_zookeeper::read_count(session, broker).await;
            let count = retry_until_response(read).await?;
            let seen = LastSeenZkClusterAndCounter {
                cluster_id,
                broker,
                count,
            };
            let mut verifier = WrongOrStaleZkDetector::new(seen.clone(), live);
            verifier.compares_partition_epochs = !session.is_migrating();
            let verifier = Arc::new(verifier);
            session.set_guard(verifier.clone());
            let seen = last_seen.unwrap_or(seen);
            check_last_seen(session, &seen).await?;
            Ok(verifier)
        })
    }

    fn known_cluster_id(&self) -> String {
        let cluster_id = self.cluster_id.clone();
        cluster_id.expect("the znodes are created first")
    }

    /// Runs a step of the start that needs ZooKeeper, and repeats it until ZooKeeper responds.
    pub(super) fn with_zookeeper<T: Send + 'static>(
        &self,
        step: impl AsyncFn(&dyn ZooKeeperClient) -> ZkResult<T> + Send + 'static,
    ) -> Result<T, JoinClusterError> {
        self.with_session(async move |session| {
            Ok(retry_until_response(async || step(session).await).await?)
        })
    }

    /// Rejects now what [`StartupZkSession::register`] would reject, for a start that writes to ZooKeeper before that.
    pub fn check_registration(
        &self,
        id: BrokerId,
        mut registration: ZkBrokerRegistration,
    ) -> Result<(), JoinClusterError> {
        let listener = self.settings.inter_broker_listener.clone();
        let timeout = registration_timeout(&self.settings);
        self.with_session(async move |session| {
            registration::fit(session, id, &listener, &mut registration).await?;
            Ok(registration::wait_until_free(session, id, timeout).await?)
        })
    }

    /// Registers the broker, whose listeners must be bound and whose logs must be loaded. Waits for the
    /// registration of an earlier process to end. Returns the epoch, and the controller if there is one.
    pub fn register(
        self,
        config: &ServerConfig,
        mut registration: ZkBrokerRegistration,
        live: Arc<LiveMetadataImage>,
    ) -> Result<
        (
            OwnZkSessionAndRegistration,
            BrokerEpoch,
            Option<ControllerZnodeContent>,
        ),
        JoinClusterError,
    > {
        let id = config.node_id;
        let verifier = self.guard(id, live.clone())?;
        let of_acls = config
            .authorizer
            .as_ref()
            .map(|_| (self.session.clone(), live.clone()));
        let requests_max = self.settings.requests_max;
        let timeout = registration_timeout(&self.settings);
        let listener = self.settings.inter_broker_listener.clone();
        let (registration, epoch, registered_in, (controller, controller_epoch)) = self
            .with_session(async move |session| {
                let acls = of_acls.map(|(it, live)| ZkAclStore::new(it, live, requests_max));
                if let Some(acls) = &acls {
                    retry_until_response(async || acls.load().await).await?;
                }
                // All of it is repeated, since the session may have expired with the registration.
                let register = async || {
                    let fitted = registration::fit(session, id, &listener, &mut registration);
                    let epoch = match fitted.await {
                        Ok(()) => {
                            registration::register(session, id, &registration, None, timeout).await
                        }
                        Err(BrokerRegistrationError::ZooKeeper(error)) => return Err(error),
                        Err(rejected) => Err(rejected),
                    };
                    Ok((epoch, session.session(), read_controller(session).await?))
                };
                let (epoch, registered_in, controller) = retry_until_response(register).await?;
                let epoch = epoch?;
                // The registration may have waited for long, and the first requests are decided by these ACLs.
                if let Some(acls) = &acls {
                    retry_until_response(async || acls.catch_up_with_all().await).await?;
                }
                Ok((registration, epoch, registered_in, controller))
            })?;
        self.read_credentials_again(config, &live)?;
        let own = broker_record(id, epoch, registration.clone());
        let changed = live.change(|_| vec![own]);
        changed.expect("a broker can always register");
        tracing::info!(
            cluster = self.known_cluster_id(),
            broker = id.0,
            epoch = epoch.0,
            "registered in ZooKeeper"
        );
        let joined = OwnZkSessionAndRegistration {
            session: self.session,
            registered_in,
            registration,
            live,
            verifier,
            settings: self.settings,
            controller: None,
            controller_epoch,
        };
        Ok((joined, epoch, controller))
    }

    /// Loading the logs and registering may have taken minutes. A user or token that was revoked meanwhile must not
    /// log in before the broker follows the changes, since the session would last.
    fn read_credentials_again(
        &self,
        config: &ServerConfig,
        live: &Arc<LiveMetadataImage>,
    ) -> Result<(), JoinClusterError> {
        if !config.with_dynamic(&live.newest()).has_secured_listener() {
            return Ok(());
        }
        self.read_delegation_tokens(config, live)?;
        let (live, requests_max) = (live.clone(), self.settings.requests_max);
        self.with_zookeeper(async move |zookeeper| {
            ZkMetadataReader::new(zookeeper, requests_max, &live)
                .read_users()
                .await
        })
    }
}

impl OwnZkSessionAndRegistration {
    /// Takes part in the controller's election from now on, unless the settings forbid it.
    pub fn stand_for_election(
        &mut self,
        node: &Arc<SharedNodeState>,
        interface: ring::KernelIoInterfaceKind,
    ) -> Result<(), JoinClusterError> {
        if node.config.controller.is_enabled {
            let thread =
                ControllerThreadHandle::start(node.clone(), self.session.clone(), interface);
            self.controller =
                Some(thread.map_err(|error| JoinClusterError::Thread(error.to_string()))?);
        }
        Ok(())
    }

    /// Creates the queue for the controller's requests.
    pub fn control_queue(&self) -> ControlRequestQueue {
        let session = self.session.clone();
        let fence = ControlRequestEpochFence::new(self.controller_epoch);
        ControlRequestQueue::new(
            self.live.clone(),
            session,
            self.settings.requests_max,
            fence,
            self.verifier.clone(),
        )
    }

    /// The state for the metadata shard.
    pub fn broker_state(&self) -> Rc<ZkModeBrokerComponents> {
        Rc::new(ZkModeBrokerComponents {
            session: self.session.clone(),
            verifier: self.verifier.clone(),
            stored_count: LogDirMetadataChangeCounter::new(
                self.session.clone(),
                self.verifier.clone(),
            ),
            acls: ZkAclStore::new(
                self.session.clone(),
                self.live.clone(),
                self.settings.requests_max,
            ),
            controller: self.controller.clone(),
        })
    }

    /// The store for changes of the cluster's metadata.
    pub fn store(&self) -> ZkMetadataStore {
        let session = self.session.clone();
        ZkMetadataStore::new(session, self.live.clone(), self.settings.requests_max)
    }
}

async fn check_last_seen(
    session: &ZkSession,
    seen: &LastSeenZkClusterAndCounter,
) -> Result<(), JoinClusterError> {
    let check = async || detect_wrong_zookeeper::check(session, seen).await;
    Ok(retry_until_response(check).await??)
}

/// The controller, if there is one, and the epoch of the last election.
async fn read_controller(
    session: &ZkSession,
) -> ZkResult<(Option<ControllerZnodeContent>, ControllerEpoch)> {
    let active = read_valid::<ControllerZnodeContent>(session, &ZnodePath::Controller).await?;
    let epoch = read_valid(session, &ZnodePath::ControllerEpoch).await?;
    Ok((active, epoch.unwrap_or_default()))
}

/// How long the registration of an earlier process is waited for. ZooKeeper ends a session up to one
/// tick after its time-out, and gives all sessions their full time again when its leader changes.
pub fn registration_timeout(settings: &ZooKeeperSettings) -> Duration {
    settings.session_timeout * 3
}

/// Runs a step on the control thread, unless the process receives a signal to stop first.
fn run<T: Send + 'static>(
    control: &DedicatedNonShardThread,
    step: impl AsyncFnOnce() -> Result<T, JoinClusterError> + Send + 'static,
) -> Result<T, JoinClusterError> {
    control.block_on(move || async move {
        match first_of(step(), ring::signal::terminated()).await {
            First::A(result) => result,
            First::B(Ok(signal)) => Err(JoinClusterError::Ended(signal)),
            First::B(Err(error)) => Err(JoinClusterError::Thread(error.to_string())),
        }
    })
}
