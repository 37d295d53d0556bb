//! The state of this broker in a KRaft cluster, which the shards and the thread `kraft` share: its
//! registration, the active controller, and what the next heartbeat reports.
//!
//! No lock is held during work. Any thread can wait for a change with [`KraftBrokerStatus::wait_until`].

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use controller::image::AdvertisedEndpoint;
use protocol::ids::{BrokerEpoch, BrokerId, Offset, Uuid};
use protocol::messages::api_versions::ApiVersion;
use protocol::messages::broker_heartbeat::ChiplogLogEnd;

use super::balance::BalanceStatus;
use super::demotion::DemotionStatus;
use super::fail_over::FailOver;
use super::kraft_statistics::KraftObserverStatistics;
use super::listener_security::ListenerSecurity;
use crate::state::waiters::Waiters;

/// The quorum's leader responds to each fetch within 500 ms. After this time without a response it counts as lost.
const QUORUM_SILENCE_MAX: Duration = Duration::from_secs(5);

/// The leader of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KraftActiveController {
    pub id: BrokerId,
    /// See [`KraftBrokerStatus::controller_endpoint`].
    pub endpoint: AdvertisedEndpoint,
}

/// The state of a broker under KRaft controllers.
pub struct KraftBrokerStatus {
    pub broker_id: BrokerId,
    pub cluster_id: String,
    pub observer_statistics: KraftObserverStatistics,
    pub fail_over: FailOver,
    pub demotion: DemotionStatus,
    pub balance: BalanceStatus,
    controller_security: Mutex<Arc<ListenerSecurity>>,
    controller: Mutex<Option<KraftActiveController>>,
    /// Why the observer has no leader.
    quorum_problem: Mutex<Option<String>>,
    controller_api_versions: Mutex<Option<Arc<[ApiVersion]>>>,
    epoch: AtomicI64,
    installed_offset: AtomicI64,
    failed_directories: Mutex<Vec<Uuid>>,
    cordoned_directories: Mutex<Option<Vec<Uuid>>>,
    log_ends: Mutex<Vec<ChiplogLogEnd>>,
    /// When the controller last accepted a heartbeat or the registration.
    last_heartbeat_at: Mutex<Option<Instant>>,
    heartbeat_requests: AtomicU64,
    is_registration_outdated: AtomicBool,
    is_ready_to_unfence: AtomicBool,
    is_fenced: AtomicBool,
    is_cut_off: AtomicBool,
    is_leaving: AtomicBool,
    may_shut_down: AtomicBool,
    fatal_error: Mutex<Option<String>>,
    waiters: Waiters,
}

impl KraftBrokerStatus {
    /// A broker that has not registered yet. `controller_security` is from
    /// [`ListenerSecurity::load_for_controllers`].
    pub fn new(
        broker_id: BrokerId,
        cluster_id: String,
        controller_security: ListenerSecurity,
    ) -> KraftBrokerStatus {
        KraftBrokerStatus {
            broker_id,
            cluster_id,
            observer_statistics: KraftObserverStatistics::default(),
            fail_over: FailOver::default(),
            demotion: DemotionStatus::default(),
            balance: BalanceStatus::default(),
            controller_security: Mutex::new(Arc::new(controller_security)),
            controller: Mutex::default(),
            quorum_problem: Mutex::default(),
            controller_api_versions: Mutex::default(),
            epoch: AtomicI64::new(BrokerEpoch::NONE.0),
            installed_offset: AtomicI64::new(-1),
            failed_directories: Mutex::default(),
            cordoned_directories: Mutex::default(),
            log_ends: Mutex::default(),
            last_heartbeat_at: Mutex::default(),
            heartbeat_requests: AtomicU64::new(0),
            is_registration_outdated: AtomicBool::new(false),
            is_ready_to_unfence: AtomicBool::new(false),
            is_fenced: AtomicBool::new(true),
            is_cut_off: AtomicBool::new(false),
            is_leaving: AtomicBool::new(false),
            may_shut_down: AtomicBool::new(false),
            fatal_error: Mutex::default(),
            waiters: Waiters::default(),
        }
    }

    /// Waits until `find` returns a value. It is called at once, and after each change of this status.
    pub async fn wait_until<T>(&self, mut find: impl FnMut(&Self) -> Option<T>) -> T {
        self.waiters.until(|| find(self)).await
    }

    /// The certificates and the login for new connections to controllers.
    pub fn controller_security(&self) -> Arc<ListenerSecurity> {
        locked(&self.controller_security).clone()
    }

    /// The stores for connections to controllers were loaded again.
    pub fn replace_controller_security(&self, security: ListenerSecurity) {
        *locked(&self.controller_security) = Arc::new(security);
    }

    /// Gets what a connection to a controller needs from DNS and from the KDC, so that an election needs neither.
    pub fn prefetch_controller(&self, host: &str) {
        ring::net::prefetch(host);
        if let Some(login) = &self.controller_security().sasl_client {
            login.prefetch(host);
        }
    }

    /// The address of a controller, with the name and the protocol of the controller listener.
    pub fn controller_endpoint(&self, host: &str, port: u16) -> AdvertisedEndpoint {
        let security = self.controller_security();
        AdvertisedEndpoint {
            name: security.name.clone(),
            host: host.to_owned(),
            port,
            security_protocol: security.settings.protocol.wire_id(),
        }
    }

    /// The leader of the quorum, if it and its address are known.
    pub fn active_controller(&self) -> Option<KraftActiveController> {
        locked(&self.controller).clone()
    }

    /// The same while it responds to fetches. A leader that has ended stays the active one until the next epoch.
    pub fn responding_controller(&self) -> Option<KraftActiveController> {
        let responded_at = self.observer_statistics.figures().leader_responded_at;
        self.active_controller()
            .filter(|_| responded_at.elapsed() <= QUORUM_SILENCE_MAX)
    }

    /// The observer has found the leader of the quorum, or has lost it.
    pub fn set_active_controller(&self, controller: Option<KraftActiveController>) {
        let before = std::mem::replace(&mut *locked(&self.controller), controller.clone());
        if before != controller {
            self.wake();
        }
    }

    /// The APIs of the last active controller that this broker has connected to.
    pub fn controller_api_versions(&self) -> Option<Arc<[ApiVersion]>> {
        locked(&self.controller_api_versions).clone()
    }

    /// A connection to the active controller was opened, which has these APIs.
    pub fn set_controller_api_versions(&self, versions: &[ApiVersion]) {
        *locked(&self.controller_api_versions) = Some(versions.into());
    }

    /// What has last kept the observer from a leader, unless one has served it since.
    pub fn quorum_problem(&self) -> Option<String> {
        locked(&self.quorum_problem).clone()
    }

    pub fn set_quorum_problem(&self, problem: Option<String>) {
        *locked(&self.quorum_problem) = problem;
    }

    /// The epoch of this process's registration; [`BrokerEpoch::NONE`] before it is accepted.
    pub fn epoch(&self) -> BrokerEpoch {
        BrokerEpoch(self.epoch.load(Ordering::Acquire))
    }

    /// The controller has accepted the registration.
    pub fn registered(&self, epoch: BrokerEpoch) {
        *locked(&self.last_heartbeat_at) = Some(Instant::now());
        self.epoch.store(epoch.0, Ordering::Release);
        self.wake();
    }

    /// The controller's registration lacks something: it is sent again after the next heartbeat.
    pub fn set_registration_outdated(&self) {
        self.is_registration_outdated.store(true, Ordering::Release);
    }

    /// Whether the registration is to be sent again. Resets that.
    pub fn take_registration_outdated(&self) -> bool {
        self.is_registration_outdated.swap(false, Ordering::AcqRel)
    }

    /// Has the next heartbeat sent without waiting for its interval.
    pub fn request_heartbeat(&self) {
        self.heartbeat_requests.fetch_add(1, Ordering::AcqRel);
        self.wake();
    }

    /// The number of calls of [`Self::request_heartbeat`].
    pub fn heartbeat_requests(&self) -> u64 {
        self.heartbeat_requests.load(Ordering::Acquire)
    }

    /// The time since the controller accepted a heartbeat or the registration; `None` before that.
    pub fn since_last_heartbeat(&self) -> Option<Duration> {
        locked(&self.last_heartbeat_at).map(|at| at.elapsed())
    }

    /// The offset of the last metadata record that all shards work with; -1 before the first image.
    pub fn installed_offset(&self) -> Offset {
        Offset(self.installed_offset.load(Ordering::Acquire))
    }

    /// All shards have installed the image whose last record has this offset. The controlled shutdown of other
    /// brokers waits for it.
    pub fn set_installed_offset(&self, offset: Offset) {
        self.installed_offset.store(offset.0, Ordering::Release);
        self.wake();
    }

    /// The registered log directories that have failed.
    pub fn failed_directories(&self) -> Vec<Uuid> {
        locked(&self.failed_directories).clone()
    }

    /// Has all further heartbeats report this directory as failed.
    pub fn add_failed_directory(&self, directory: Uuid) {
        let mut failed = locked(&self.failed_directories);
        if !failed.contains(&directory) {
            failed.push(directory);
            drop(failed);
            self.wake();
        }
    }

    /// `None` until the logs are loaded, and while the metadata.version has no cordoned directories.
    pub fn cordoned_directories(&self) -> Option<Vec<Uuid>> {
        locked(&self.cordoned_directories).clone()
    }

    /// Has all further heartbeats report these directories as cordoned.
    pub fn set_cordoned_directories(&self, directories: Vec<Uuid>) {
        let before = locked(&self.cordoned_directories).replace(directories.clone());
        if before != Some(directories) {
            self.wake();
        }
    }

    /// The ends of the logs that the controller compares to elect their leaders.
    pub fn log_ends(&self) -> Vec<ChiplogLogEnd> {
        locked(&self.log_ends).clone()
    }

    /// Has all further heartbeats report these ends, and the next one sent at once if they are new.
    pub fn set_log_ends(&self, ends: Vec<ChiplogLogEnd>) {
        let is_new = !ends.is_empty() && *locked(&self.log_ends) != ends;
        *locked(&self.log_ends) = ends;
        if is_new {
            self.request_heartbeat();
        }
    }

    /// Whether the broker can serve its replicas.
    pub fn is_ready_to_unfence(&self) -> bool {
        self.is_ready_to_unfence.load(Ordering::Acquire)
    }

    /// The broker can serve its replicas: heartbeats no longer ask to stay fenced.
    pub fn set_ready_to_unfence(&self) {
        self.set(&self.is_ready_to_unfence, true);
    }

    /// Whether the last response to a heartbeat called the broker fenced, or there was none yet.
    pub fn is_fenced(&self) -> bool {
        self.is_fenced.load(Ordering::Acquire)
    }

    /// The controller has accepted a heartbeat, and responded with this `IsFenced`.
    pub fn on_heartbeat_accepted(&self, is_fenced: bool) {
        *locked(&self.last_heartbeat_at) = Some(Instant::now());
        self.set_cut_off(false);
        self.set(&self.is_fenced, is_fenced);
    }

    /// Whether other brokers have probably taken over, which the image cannot show (`kraft/isolation`).
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Acquire)
    }

    pub fn set_cut_off(&self, is_cut_off: bool) {
        self.set(&self.is_cut_off, is_cut_off);
    }

    /// Whether the broker is about to stop.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }

    /// The broker hands its leaderships over, and stops afterwards: heartbeats ask for the shutdown.
    pub fn begin_leaving(&self) {
        self.set(&self.is_leaving, true);
    }

    /// Whether the session has ended, by a controlled shutdown or otherwise.
    pub fn may_shut_down(&self) -> bool {
        self.may_shut_down.load(Ordering::Acquire)
    }

    /// Ends the session: no further heartbeat is sent.
    pub fn allow_shutdown(&self) {
        self.set(&self.may_shut_down, true);
    }

    /// Why the broker cannot stay in its cluster, if it cannot.
    pub fn fatal_error(&self) -> Option<String> {
        locked(&self.fatal_error).clone()
    }

    /// Has the broker close its logs and end with this error. The first error counts.
    pub fn fail(&self, reason: String) {
        locked(&self.fatal_error).get_or_insert(reason);
        self.wake();
    }

    /// Like [`Self::fail`], for an error that is the cause of an earlier one.
    pub fn fail_with_precedence(&self, reason: String) {
        *locked(&self.fatal_error) = Some(reason);
        self.wake();
    }

    fn set(&self, flag: &AtomicBool, value: bool) {
        if flag.swap(value, Ordering::AcqRel) != value {
            self.wake();
        }
    }

    /// Has all that wait look again.
    pub(super) fn wake(&self) {
        self.waiters.wake();
    }
}

impl fmt::Debug for KraftBrokerStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KraftBrokerStatus")
            .field("epoch", &self.epoch())
            .field("controller", &self.active_controller())
            .finish_non_exhaustive()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("lock poisoned")
}
