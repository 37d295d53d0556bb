//! A broker's registration, heartbeats and controlled shutdown, as in the server's `kraft/lifecycle`.

use std::collections::BTreeMap;

use controller::MetadataImage;
use controller::fail_over::Probe;
use controller::features::SUPPORTED;
use controller::kraft_control::registration::incarnation;
use protocol::demotion::Demotion;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, Offset, Uuid};
use protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, ChiplogLogEnd};
use protocol::messages::broker_registration::{BrokerRegistrationRequest, Feature};
use raft::RaftReplica;
use replication::slow_followers::Comparison;

use super::active_controller::{KraftCaller, KraftRequest, KraftResponse, SESSION_MS};
use super::cluster::{KraftCluster, KraftCoverage, id_of};
use super::metadata::CLUSTER_ID;

const HEARTBEAT_INTERVAL_MS: u64 = 600;

pub struct KraftBrokerProcess {
    previous_epoch: BrokerEpoch,
    pub epoch: BrokerEpoch,
    /// The image that its replicas have; `None` until the logs are loaded.
    pub installed: Option<MetadataImage>,
    pub installed_end: Offset,
    /// It installs no image before this time.
    pub installs_from_ms: u64,
    pub is_leaving: bool,
    /// When it sends its next registration or heartbeat.
    pub request_due_ms: u64,
    /// The one of these that has no response yet.
    pub call: Option<u64>,
    /// Up to this time it sends no brief heartbeat, and probes have this outcome although it goes on serving.
    pub absence: (u64, Probe),
    /// Since when it probes each.
    pub suspects: BTreeMap<i32, u64>,
    pub has_acks_1: bool,
    pub comparison: Comparison,
    pub demotion: Option<Demotion>,
    /// Up to this time a copy of its machine asks to register.
    pub copied_until_ms: u64,
    /// Its second log directory has failed, and is repaired at this time.
    pub disk_repair_ms: Option<u64>,
}

impl KraftBrokerProcess {
    pub fn new(previous_epoch: BrokerEpoch) -> Self {
        Self {
            previous_epoch,
            epoch: BrokerEpoch::NONE,
            installed: None,
            installed_end: Offset::ZERO,
            installs_from_ms: 0,
            is_leaving: false,
            request_due_ms: 0,
            call: None,
            absence: (0, Probe::Responds),
            suspects: BTreeMap::new(),
            has_acks_1: false,
            comparison: Comparison::default(),
            demotion: None,
            copied_until_ms: 0,
            disk_repair_ms: None,
        }
    }
}

pub fn incarnation_of(run: u64) -> Uuid {
    incarnation(0, run)
}

/// Each broker has the log directories 0 and 1.
pub fn directory_of(node: usize, index: usize) -> Uuid {
    Uuid([(100 + 2 * node + index) as u8; 16])
}

impl KraftCluster {
    pub fn broker(&mut self, node: usize) -> &mut KraftBrokerProcess {
        self.process(node).broker.as_mut().expect("it has the role")
    }

    /// Sends the registration or a heartbeat, if it is time.
    pub fn keep_session(&mut self, node: usize) {
        let now_ms = self.quorum.now_ms;
        if self.broker(node).request_due_ms > now_ms
            || self.quorum.nodes[node].disk.state.leader.is_none()
        {
            return;
        }
        let number = self.quorum.next_number();
        let broker = self.broker(node);
        (broker.call, broker.request_due_ms) = (Some(number), now_ms + SESSION_MS / 2);
        let request = match broker.epoch {
            BrokerEpoch::NONE => KraftRequest::Register(Box::new(self.registration(node))),
            epoch => KraftRequest::Heartbeat(BrokerHeartbeatRequest {
                broker_id: id_of(node).0,
                broker_epoch: epoch.0,
                current_metadata_offset: broker.installed_end.0 - 1,
                want_fence: broker.installed.is_none(),
                want_shut_down: broker.is_leaving,
                offline_log_dirs: self.failed_directories(node),
                chiplog_min_insync_replicas: 1,
                chiplog_log_ends: self.awaited_log_ends(node),
                chiplog_early_fencing: self.early_fencing(node).code(),
                ..{
                    let others = self.report_of_followers(node);
                    self.report_of_disks(node, others)
                }
            }),
        };
        self.call_controller(node, number, request);
    }

    pub fn registration(&mut self, node: usize) -> BrokerRegistrationRequest<'static> {
        let features = SUPPORTED.map(|(name, min, max)| Feature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
        });
        BrokerRegistrationRequest {
            broker_id: id_of(node).0,
            cluster_id: CLUSTER_ID.into(),
            incarnation_id: incarnation_of(self.process(node).run),
            features: features.into(),
            log_dirs: vec![directory_of(node, 0), directory_of(node, 1)],
            previous_broker_epoch: self.broker(node).previous_epoch.0,
            chiplog_min_insync_replicas: 1,
            chiplog_compares_logs: true,
            chiplog_early_fencing: self.early_fencing(node).code(),
            ..BrokerRegistrationRequest::default()
        }
    }

    /// The ends of the broker's logs whose partitions wait for them to elect a leader, or whose leaders have shorter ones.
    fn awaited_log_ends(&self, node: usize) -> Vec<ChiplogLogEnd> {
        let broker = self.processes[node]
            .as_ref()
            .and_then(|it| it.broker.as_ref());
        let ends = self.partitions.iter().filter_map(|partition| {
            let state = partition.state_in(broker?.installed.as_ref()?)?;
            let replica = &partition.replicas[node];
            (state.awaits_log_ends() && replica.process.is_some()).then(|| ChiplogLogEnd {
                topic_id: partition.key.topic,
                partition_index: partition.key.index.0,
                leader_epoch: state.leader_epoch.0,
                last_epoch: replica.log.epoch_of_last_record().map_or(-1, |it| it.0),
                end_offset: replica.log.end().0,
            })
        });
        let kept = self.partitions.iter().filter_map(|it| it.kept.get(&node));
        ends.chain(kept.cloned()).collect()
    }

    pub fn on_session_response(
        &mut self,
        caller: KraftCaller,
        response: Result<KraftResponse, ErrorCode>,
    ) {
        let (node, now_ms) = (caller.node, self.quorum.now_ms);
        if let Ok(KraftResponse::Registered(epoch)) = response {
            let registered = self.committed().broker(id_of(node));
            assert!(
                registered.is_some_and(|it| it.epoch >= epoch),
                "a response before its commit"
            );
        }
        let broker = self.broker(node);
        if broker.call.take_if(|it| *it == caller.number).is_none() {
            return;
        }
        broker.request_due_ms = now_ms;
        match response {
            Ok(KraftResponse::Registered(epoch)) => broker.epoch = epoch,
            Ok(KraftResponse::Heartbeat(it)) if it.should_shut_down => self.stop_cleanly(node),
            Ok(KraftResponse::Heartbeat(it)) if !it.is_fenced && !broker.is_leaving => {
                broker.request_due_ms += HEARTBEAT_INTERVAL_MS
            }
            // A late registration of its former process has replaced its own.
            Err(ErrorCode::StaleBrokerEpoch) => {
                self.kill(node);
                self.start_after(node, 100);
            }
            Ok(_) | Err(ErrorCode::NotController | ErrorCode::DuplicateBrokerRegistration) => {}
            Err(error) => panic!("broker {node} is refused with {error:?}"),
        }
    }

    /// Begins the controlled shutdown of a broker that has loaded its logs. It starts again soon after its end.
    pub fn shut_down(&mut self, node: usize) {
        let broker = self.broker(node);
        if broker.installed.is_some() {
            (broker.is_leaving, broker.request_due_ms) = (true, 0);
        }
    }

    fn stop_cleanly(&mut self, node: usize) {
        let registered = self.committed().broker(id_of(node)).map(|it| it.epoch);
        let is_replaced = registered != Some(self.broker(node).epoch);
        let leads = self
            .present_partitions()
            .any(|it| it.committed.leader == Some(id_of(node)));
        assert!(
            !leads || is_replaced,
            "broker {node} may stop while it leads"
        );
        self.close(node);
        let delay_ms = self.quorum.rng.below(2000);
        self.start_after(node, delay_ms);
        self.note(KraftCoverage::ControlledShutdown);
    }

    /// Closes the logs and ends the process, also without the controller's consent.
    pub fn close(&mut self, node: usize) {
        self.partitions
            .iter_mut()
            .for_each(|it| it.replicas[node].flush());
        self.clean_epochs[node] = self.broker(node).epoch;
        if node < self.options.controllers {
            self.quorum.step(node, RaftReplica::begin_stop);
        }
        self.kill(node);
    }
}
