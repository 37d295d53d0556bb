//! What brokers send to their controller: AlterPartition, ControlledShutdown, and the responses to
//! LeaderAndIsr and ListOffsets.

use std::collections::BTreeSet;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId};

use super::{Consequences, Term};
use crate::cluster_control::answers::{Place, Ticket};
use crate::cluster_control::batch::{Batch, StoppedReplica};
use crate::cluster_control::event::{
    Action, AlterPartition, LogEnd, LogEndQuery, RequestId, TopicKey, TopicPartition,
};
use crate::cluster_control::partition::Proposed;
use crate::cluster_control::phases::{ReplicaPhase, ReplicaStep};

impl Term {
    pub(super) fn on_alter_partition(&mut self, request: AlterPartition, next: &mut Consequences) {
        let AlterPartition {
            request,
            broker: from,
            broker_epoch,
            partitions,
        } = request;
        if self.membership.epoch(from) != Some(broker_epoch) {
            let refused = Err(ErrorCode::StaleBrokerEpoch);
            next.actions
                .push(Action::AnswerAlterPartition(request, refused));
            return;
        }
        let answer = self.answers.begin_alteration(request, partitions.len());
        next.actions.extend(answer);
        for (position, (topic, index, proposal)) in partitions.into_iter().enumerate() {
            let ticket = Ticket {
                place: Place { request, position },
                is_by_name: matches!(topic, TopicKey::Name(_)),
            };
            let topic = match topic {
                TopicKey::Name(name) => Ok(name),
                TopicKey::Id(id) => {
                    let name = self.topic_names.get(&id).cloned();
                    name.ok_or(ErrorCode::UnknownTopicId)
                }
            };
            let name = topic.map(|topic| TopicPartition { topic, index });
            let partition = name.and_then(|name| {
                let partition = self.partitions.get_mut(&name);
                match partition.filter(|partition| !partition.is_deleted()) {
                    Some(partition) => Ok((name, partition)),
                    None => Err(ErrorCode::UnknownTopicOrPartition),
                }
            });
            match partition {
                Ok((name, partition)) => {
                    partition.on_proposal(Proposed {
                        ticket,
                        from,
                        proposal,
                    });
                    next.concerned.insert(name);
                }
                Err(code) => next.actions.extend(self.answers.record(ticket, Err(code))),
            }
        }
    }

    pub(super) fn on_controlled_shutdown(
        &mut self,
        request: RequestId,
        broker: BrokerId,
        broker_epoch: BrokerEpoch,
        next: &mut Consequences,
    ) {
        let refusal = match self.membership.epoch(broker) {
            None => Some(ErrorCode::BrokerNotAvailable),
            Some(known) if broker_epoch != BrokerEpoch::NONE && broker_epoch < known => {
                Some(ErrorCode::StaleBrokerEpoch)
            }
            Some(_) => None,
        };
        if let Some(code) = refusal {
            next.actions
                .push(Action::AnswerShutdown(request, Err(code)));
            return;
        }
        self.membership.begin_shutdown(broker);
        let mut busy = BTreeSet::new();
        for name in self.involving(broker) {
            let partition = &self.partitions[&name];
            if partition.can_move() {
                if partition.leader() != Some(broker) {
                    self.stop_replica(&name, broker, &mut next.batch);
                }
                busy.insert(name);
            }
        }
        next.concerned.extend(busy.iter().cloned());
        self.answers.begin_shutdown(request, broker, busy);
    }

    pub(super) fn on_roles_answered(
        &mut self,
        broker: BrokerId,
        results: Vec<(TopicPartition, ErrorCode)>,
        next: &mut Consequences,
    ) {
        for (name, code) in results {
            let Some(partition) = self.partitions.get_mut(&name) else {
                continue;
            };
            match code {
                // A replica that knows the epoch already has its log too.
                ErrorCode::None | ErrorCode::StaleControllerEpoch
                    if self.membership.restore_replica(broker, &name) =>
                {
                    // It was sent StopReplica, and fetches again only in a new epoch.
                    partition.begin_epoch();
                    partition.move_replica(broker, ReplicaPhase::Online);
                }
                ErrorCode::KafkaStorageError if self.membership.fail_replica(broker, &name) => {
                    self.stop_replica(&name, broker, &mut next.batch);
                }
                // Nothing changed, or the response to a newer request has arrived already.
                _ => continue,
            }
            next.concerned.insert(name);
        }
    }

    pub(super) fn on_log_ends(
        &mut self,
        query: LogEndQuery,
        ends: &[Option<LogEnd>],
        next: &mut Consequences,
    ) {
        if self.membership.epoch(query.broker) != Some(query.broker_epoch) {
            return;
        }
        for (position, (name, epoch)) in query.partitions.into_iter().enumerate() {
            let end = ends.get(position).copied().flatten();
            self.with_partition(name, next, |it| it.on_log_end(query.broker, epoch, end));
        }
    }

    /// Moves a replica of a registered broker to [`ReplicaPhase::Offline`].
    fn stop_replica(&mut self, name: &TopicPartition, broker: BrokerId, batch: &mut Batch) {
        let partition = self.partitions.get_mut(name).expect("it is known");
        if partition.move_replica(broker, ReplicaPhase::Offline) == Some(ReplicaStep::Stop) {
            let replica = StoppedReplica {
                partition: name.clone(),
                leader_epoch: partition.leader_epoch(),
                is_deleted: false,
            };
            batch.stop(broker, replica);
        }
    }
}
