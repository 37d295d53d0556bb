//! Makes the controller's decisions as the server's `kraft/quorum_store` does: one at a time, each on the committed
//! image, and with the response after the commit.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use controller::config_source::BrokerConfigSources;
use controller::fail_over::EarlyFencing;
use controller::image::{
    ELR_VERSION, LeaderRecoveryState, METADATA_VERSION, TransactionalMetadataImageReplayer,
};
use controller::kraft_control::alter_partition::alter_partitions;
use controller::kraft_control::balancer::{self, Action, Balancer};
use controller::kraft_control::demotions::Change;
use controller::kraft_control::{
    self, KraftBrokerSessions, KraftDecisionContext, SessionSettings, activation, heartbeat,
    leaderless, leadership, registration,
};
use controller::record::{FeatureLevelRecord, NoOpRecord};
use controller::replica_directories::AssignedDirectory;
use controller::topics::CommitOrValidate;
use controller::topics::create::{NewTopic, NewTopicDefaults, create};
use controller::topics::delete::{TopicToDelete, delete};
use controller::zk_control::{LeaderIsrProposal, TopicNameOrId};
use controller::{
    ApiError, MetadataImage, MetadataRecord, MetadataRecordsAndResponse, elr, reassignments,
    record_codec,
};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, Uuid};
use protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use protocol::messages::broker_registration::BrokerRegistrationRequest;
use raft::RaftOffsetAndEpoch;
use replication::CommittedIsr;

use super::cluster::{KraftCluster, KraftCoverage, PARTITIONS, REPLICAS, TOPIC, id_of};
use super::network::KraftMessage;
use super::quorum::disk::build_batch;
use crate::leader::AlterPartitionRequest;

/// `broker.session.timeout.ms`.
pub const SESSION_MS: u64 = 3000;

#[derive(Clone, Debug)]
pub enum KraftRequest {
    Register(Box<BrokerRegistrationRequest<'static>>),
    RegisterCopy(Box<BrokerRegistrationRequest<'static>>),
    Heartbeat(BrokerHeartbeatRequest),
    /// With the partition's position in `partitions`.
    AlterPartition(usize, AlterPartitionRequest),
    AssignDirectory((BrokerId, BrokerEpoch), AssignedDirectory),
    FenceFailed,
    ElectPreferred,
    MoveDemotedLeaders,
    Balance(Vec<Action>),
    DropOutdatedEligible,
    /// Sets `eligible.leader.replicas.version`.
    SetElr(i16),
    /// Writes the cluster's `min.insync.replicas`, which clears Kafka's lists.
    SetMinimumAgain,
    NoOp,
    CreateTopic,
    DeleteTopic,
    /// `None` cancels the reassignment of that partition.
    Reassign(i32, Option<Vec<BrokerId>>),
}

#[derive(Clone, Debug)]
pub enum KraftResponse {
    Registered(BrokerEpoch),
    Heartbeat(BrokerHeartbeatResponse),
    Altered(Result<CommittedIsr, ErrorCode>),
    Done,
}

/// Who gets a response: a node, and the number of its call.
#[derive(Clone, Copy, Debug)]
pub struct KraftCaller {
    pub node: usize,
    pub number: u64,
}

/// Records that wait for their commit.
pub struct KraftPendingDecision {
    epoch: LeaderEpoch,
    pub end: Offset,
    /// The result of the records before they were encoded.
    image: MetadataImage,
    /// For the first request of the queue; `None` during the activation.
    response: Option<KraftResponse>,
}

pub struct KraftControllerProcess {
    led: Option<LeaderEpoch>,
    activated: Option<LeaderEpoch>,
    sessions: KraftBrokerSessions,
    led_since_ms: u64,
    /// When each broker was last heard since then.
    heard_ms: BTreeMap<BrokerId, u64>,
    queue: VecDeque<(Option<KraftCaller>, KraftRequest)>,
    pub pending: Option<KraftPendingDecision>,
    pub balancer: Balancer,
    pub reviewed_at: Instant,
}

impl KraftControllerProcess {
    pub fn new(node: usize, now: Instant) -> Self {
        Self {
            led: None,
            activated: None,
            sessions: sessions_from(node, now),
            led_since_ms: 0,
            heard_ms: BTreeMap::new(),
            queue: VecDeque::new(),
            pending: None,
            balancer: Balancer::new(now),
            reviewed_at: now,
        }
    }

    pub fn sessions_while_leading(&self) -> Option<&KraftBrokerSessions> {
        self.led.map(|_| &self.sessions)
    }
}

fn sessions_from(node: usize, now: Instant) -> KraftBrokerSessions {
    let settings = SessionSettings {
        controller: id_of(node),
        timeout: Duration::from_millis(SESSION_MS),
        early_fencing: EarlyFencing::IfEndedOrSilent,
    };
    KraftBrokerSessions::new(settings, now)
}

type KraftDecision = Result<MetadataRecordsAndResponse<KraftResponse>, ApiError>;

impl KraftCluster {
    pub fn on_request(&mut self, node: usize, caller: Option<KraftCaller>, request: KraftRequest) {
        let (now, now_ms) = (self.quorum.now(), self.quorum.now_ms);
        let process = self.process(node);
        let controller = process.controller.as_mut().expect("it has led");
        if let KraftRequest::Heartbeat(body) = &request {
            let (id, epoch) = (BrokerId(body.broker_id), BrokerEpoch(body.broker_epoch));
            let (image, sessions) = (process.metadata.replayer.image(), &mut controller.sessions);
            let sender = kraft_control::registered(image, id, epoch);
            if let Ok(sender) = sender {
                sessions.on_contact(sender, now);
                controller.heard_ms.insert(id, now_ms);
                sessions.demotions.on_heartbeat(body, image, now);
                if !body.chiplog_is_brief {
                    sessions.load_reports.on_heartbeat(&mut body.clone(), now);
                }
            }
            let is_served = sender.is_ok() && controller.led.is_some();
            if is_served {
                let demotion = self.controller(node).sessions.demotions.present();
                self.send(node, id.0 as usize, KraftMessage::Demoted(demotion));
            }
            let process = self.process(node);
            let controller = process.controller.as_mut().expect("it has led");
            let (image, sessions) = (process.metadata.replayer.image(), &mut controller.sessions);
            if body.chiplog_is_brief {
                if is_served {
                    sessions.suspicions.on_probes(id, &body.chiplog_probes);
                    let suspects = sessions.suspicions.suspects_for(id, image, now);
                    self.send(node, id.0 as usize, KraftMessage::Suspects(suspects));
                    self.check_sessions(node);
                }
                return;
            }
        }
        self.controller(node).queue.push_back((caller, request));
    }

    pub fn review_demotions(&mut self, node: usize) {
        let controller = self.process(node).controller.as_ref();
        if controller.is_none_or(|it| it.led.is_none()) {
            return;
        }
        let image = self.process(node).metadata.replayer.image().clone();
        let (context, controller) = (self.context(node, &image), self.controller(node));
        let demotions = &mut controller.sessions.demotions;
        let change = demotions.review(&context);
        if demotions.present().is_some() {
            (controller.queue).push_back((None, KraftRequest::MoveDemotedLeaders));
        }
        if let Some(Change::Demoted(it)) = change {
            self.demotions.push(it.broker);
            self.note(KraftCoverage::Demoted);
        }
    }

    pub fn check_sessions(&mut self, node: usize) {
        let now = self.quorum.now();
        let process = self.process(node);
        if let Some(controller) = process.controller.as_mut().filter(|it| it.led.is_some()) {
            let (image, sessions) = (process.metadata.replayer.image(), &controller.sessions);
            if sessions.next_expiry(image).is_some_and(|at| at <= now)
                || !sessions.suspicions.evidence(image, now).is_empty()
            {
                controller
                    .queue
                    .push_back((None, KraftRequest::FenceFailed));
            }
        }
    }

    /// Does the next step of the node's controller. Returns false if it has to wait.
    pub fn advance_controller(&mut self, node: usize) -> bool {
        let Some(replica) = self.quorum.nodes[node].replica() else {
            return false;
        };
        let (led, epoch, committed) = (
            replica.established_epoch(),
            replica.epoch(),
            replica.committed(),
        );
        let skipped_timeout = replica.skipped_timeout();
        if self.controller(node).led != led {
            let sessions = sessions_from(node, self.quorum.now()).elected_early(skipped_timeout);
            let (now_ms, controller) = (self.quorum.now_ms, self.controller(node));
            (controller.led_since_ms, controller.heard_ms) = (now_ms, BTreeMap::new());
            (controller.led, controller.sessions) = (led, sessions);
        }
        let controller = self.controller(node);
        let is_committed = |it: &KraftPendingDecision| it.epoch == epoch && it.end <= committed;
        if let Some(pending) = controller
            .pending
            .take_if(|it| is_committed(it) || led != Some(it.epoch))
        {
            let outcome =
                is_committed(&pending).then(|| self.history.check(pending.end, &pending.image));
            let outcome = outcome.ok_or(ErrorCode::NotController);
            if let Some(response) = pending.response {
                self.seen
                    .extend(outcome.err().map(|_| KraftCoverage::DecisionInterrupted));
                self.respond(node, outcome.map(|()| response));
            }
        } else if controller.pending.is_some() {
            return false;
        } else if led.is_some() && led != controller.activated {
            self.activate(node);
        } else if controller.queue.is_empty() {
            return false;
        } else if led.is_none() {
            self.respond(node, Err(ErrorCode::NotController));
        } else {
            match self.decide(node) {
                Ok(it) if it.records.is_empty() => self.respond(node, Ok(it.outcome)),
                Ok(it) => self.append(node, &it.records, Some(it.outcome)),
                Err(error) => self.respond(node, Err(error.code)),
            }
        }
        true
    }

    fn controller(&mut self, node: usize) -> &mut KraftControllerProcess {
        self.process(node)
            .controller
            .as_mut()
            .expect("it has the role")
    }

    fn respond(&mut self, node: usize, response: Result<KraftResponse, ErrorCode>) {
        let (caller, request) = self.controller(node).queue.pop_front().expect("a request");
        if let Some(caller) = caller {
            self.send(
                node,
                caller.node,
                KraftMessage::Response(caller, request, response),
            );
        }
    }

    /// Writes the next of the first records of an epoch.
    fn activate(&mut self, node: usize) {
        let replayer = self.process(node).metadata.replayer.clone();
        let mut records = match replayer.in_transaction() {
            true => vec![activation::abort_transaction()],
            false => activation::first_records(replayer.image(), &self.bootstrap()),
        };
        self.seen.extend(
            replayer
                .in_transaction()
                .then_some(KraftCoverage::TransactionAborted),
        );
        if records.is_empty() {
            records = leadership::elect_missing_leaders(&self.context(node, replayer.image()));
            let controller = self.controller(node);
            controller.activated = controller.led;
        }
        if !records.is_empty() {
            self.append(node, &records, None);
        }
    }

    fn bootstrap(&self) -> Vec<MetadataRecord> {
        let levels = [
            level_record(METADATA_VERSION, 30),
            level_record(ELR_VERSION, 1),
        ];
        let levels = levels.into_iter().filter(|_| self.options.has_elr);
        elr::with_first_minimum(levels.collect(), 1)
    }

    fn context<'a>(&self, node: usize, image: &'a MetadataImage) -> KraftDecisionContext<'a> {
        KraftDecisionContext {
            image,
            next_offset: self.quorum.replica(node).log_end().offset,
            now: self.quorum.now(),
            allows_unclean_by_default: self.allows_unclean,
        }
    }

    /// Changes of many partitions fill several batches. So does the first transaction, as Kafka may write it.
    fn append(&mut self, node: usize, records: &[MetadataRecord], response: Option<KraftResponse>) {
        self.quorum.trace(node, format_args!("decides {records:?}"));
        let mut replayer: TransactionalMetadataImageReplayer =
            self.process(node).metadata.replayer.clone();
        for record in records {
            replayer.apply(record).expect("a decided record applies");
        }
        let image = replayer.image().clone();
        let level = image.feature(METADATA_VERSION).unwrap_or(0);
        let changes = records
            .iter()
            .filter(|it| matches!(it, MetadataRecord::PartitionChange(_)));
        // After a part of these records, an election waits for all replicas.
        let clears = records
            .iter()
            .any(|it| matches!(it, MetadataRecord::ClearElr(_)));
        let is_split = (changes.count() > self.options.batch_records_max && !clears)
            || matches!(records[0], MetadataRecord::BeginTransaction(_));
        let records_max = if is_split {
            self.options.batch_records_max
        } else {
            records.len()
        };
        let replica = self.quorum.replica(node);
        let (epoch, mut end, mut batches) = (replica.epoch(), replica.log_end().offset, Vec::new());
        for records in records.chunks(records_max) {
            let values = Vec::from_iter(
                records
                    .iter()
                    .map(|it| record_codec::encode_at_level(it, level)),
            );
            let values = Vec::from_iter(values.iter().map(|it| (None, &it[..])));
            batches.extend(build_batch(
                RaftOffsetAndEpoch { offset: end, epoch },
                &values,
            ));
            end += records.len() as i64;
        }
        self.controller(node).pending = Some(KraftPendingDecision {
            epoch,
            end,
            image,
            response,
        });
        self.quorum
            .step(node, |it| assert_eq!(it.append(batches).ok(), Some(end)));
    }

    /// Decides on the first request of the queue.
    fn decide(&mut self, node: usize) -> KraftDecision {
        let image = &self.process(node).metadata.replayer.image().clone();
        let context = &self.context(node, image);
        let process = self.processes[node].as_mut().expect("it runs");
        let KraftControllerProcess {
            sessions,
            queue,
            led_since_ms,
            heard_ms,
            ..
        } = process.controller.as_mut().expect("it leads");
        let done = |records| {
            Ok(MetadataRecordsAndResponse {
                records,
                outcome: KraftResponse::Done,
            })
        };
        match &queue[0].1 {
            KraftRequest::Register(body) => with_response(
                registration::register_broker(context, sessions, body)?,
                KraftResponse::Registered,
            ),
            KraftRequest::RegisterCopy(body) => {
                let id = BrokerId(body.broker_id);
                let silence_ms = self.quorum.now_ms - *heard_ms.get(&id).unwrap_or(led_since_ms);
                let is_accepted = registration::register_broker(context, sessions, body).is_ok();
                self.check_copy(id, is_accepted, silence_ms);
                done(Vec::new())
            }
            KraftRequest::Heartbeat(body) => {
                let decision = heartbeat::heartbeat(context, sessions, body)?;
                if decision.outcome.should_shut_down {
                    self.shut_down_epochs.insert(body.broker_epoch);
                }
                with_response(decision, KraftResponse::Heartbeat)
            }
            KraftRequest::AlterPartition(at, request) => {
                let (key, sent) = (self.partitions[*at].key, &request.sent);
                let proposal = LeaderIsrProposal {
                    leader_epoch: sent.leader_epoch,
                    partition_epoch: sent.partition_epoch,
                    isr: sent.isr.clone(),
                    recovery: LeaderRecoveryState::Recovered,
                };
                let proposals = [(TopicNameOrId::Id(key.topic), key.index, proposal)];
                let decision =
                    alter_partitions(image, (request.from, request.broker_epoch), &proposals)?;
                with_response(decision, |mut altered| {
                    KraftResponse::Altered(altered.remove(0).map(|it| CommittedIsr {
                        leader_epoch: it.leader_epoch,
                        partition_epoch: it.partition_epoch,
                        isr: it.isr,
                    }))
                })
            }
            KraftRequest::AssignDirectory(sender, assigned) => {
                done(leadership::assign_directories(context, *sender, &[*assigned])?.records)
            }
            KraftRequest::FenceFailed => {
                let decision = heartbeat::fence_failed(context, sessions);
                self.check_fencing(image, &decision);
                done(decision.records)
            }
            KraftRequest::ElectPreferred => {
                let demoted = sessions.demotions.present().map(|it| it.broker);
                done(leadership::elect_preferred_leaders(image, demoted))
            }
            KraftRequest::MoveDemotedLeaders => done(sessions.demotions.move_leaderships(image)),
            KraftRequest::Balance(actions) => done(balancer::decide(image, actions).records),
            KraftRequest::DropOutdatedEligible => done(leaderless::drop_outdated_eligible(image)),
            KraftRequest::SetElr(level) => {
                let records = vec![level_record(ELR_VERSION, *level)];
                done(elr::with_feature_change(image, records, 1))
            }
            KraftRequest::SetMinimumAgain => {
                let mut records = elr::safety_records(&MetadataImage::new(""), 1);
                records.extend(elr::after_settings(image, &records));
                done(records)
            }
            KraftRequest::NoOp => done(vec![MetadataRecord::NoOp(NoOpRecord {})]),
            KraftRequest::CreateTopic => done(self.create_topic(image)?),
            KraftRequest::DeleteTopic => {
                let topic = TopicToDelete {
                    name: Some(TOPIC.into()),
                    id: Uuid::ZERO,
                };
                done(delete(image, &[topic]).records)
            }
            KraftRequest::Reassign(index, replicas) => {
                let topics = [(TOPIC.to_owned(), vec![(*index, replicas.clone())])];
                done(reassignments::reassign(image, &topics)?.records)
            }
        }
    }

    /// The replicas of partition `n` begin at the `n`th broker.
    fn create_topic(&mut self, image: &MetadataImage) -> Result<Vec<MetadataRecord>, ApiError> {
        let brokers = self.options.brokers.clone().map(id_of).cycle();
        let replicas = |index| brokers.clone().skip(index).take(REPLICAS).collect();
        let min_insync_replicas = self.options.min_insync_replicas.to_string();
        let topic = NewTopic {
            assignments: (0..PARTITIONS)
                .map(|it| (it as i32, replicas(it)))
                .collect(),
            configs: vec![("min.insync.replicas".into(), Some(min_insync_replicas))],
            ..NewTopic::with_defaults(TOPIC)
        };
        let none = &BTreeMap::new();
        let defaults = NewTopicDefaults {
            partitions: 1,
            replication_factor: 1,
            sources: BrokerConfigSources {
                dynamic_broker: none,
                dynamic_default: none,
                fixed: none,
                default: &|_| None,
            },
        };
        let draw = &mut || self.quorum.rng.bits();
        Ok(create(image, &defaults, &[topic], CommitOrValidate::Commit, draw)?.records)
    }
}

fn level_record(name: &'static str, feature_level: i16) -> MetadataRecord {
    let name = name.into();
    MetadataRecord::FeatureLevel(FeatureLevelRecord {
        name,
        feature_level,
    })
}

fn with_response<T>(
    decision: MetadataRecordsAndResponse<T>,
    response: impl FnOnce(T) -> KraftResponse,
) -> KraftDecision {
    Ok(MetadataRecordsAndResponse {
        records: decision.records,
        outcome: response(decision.outcome),
    })
}
