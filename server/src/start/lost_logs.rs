//! Says which replicas of a starting KRaft broker have lost their logs, and finds those that must not be elected.
//!
//! A log is also missing if the broker ended before it had created it. That replica has to lead without an operator,
//! so a log counts as lost only if its directory is gone, or if a checkpoint shows that it had records. If a
//! checkpoint is unreadable, the last in-sync replica of several is not elected either: another one can be.
//!
//! If only the log was deleted, its replica is assigned to a directory id that no broker has. The metadata then shows
//! the loss to later starts.

use std::collections::BTreeMap;

use controller::image::{MetadataImage, PartitionImage};
use controller::replica_directories::{self, directory_of};
use engine::TopicPartition;
use node::SharedNodeState;
use protocol::ids::{BrokerId, Uuid};

/// The number of partitions that a line of the log names.
pub(super) const NAMED_MAX: usize = 50;

/// What becomes of a replica that has an empty log in place of a missing one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MissingLogConsequence {
    CopiedFromLeader,
    NotElected,
    /// A checkpoint that would show whether there was a log is unreadable.
    NotElectedInDoubt,
    LeadsEmpty,
    /// Nothing shows whether there was a log.
    LeadsPerhapsNew,
}

/// What the log directories show of a missing log.
#[derive(Clone, Copy)]
enum FormerLog {
    /// Its directory is gone, or a checkpoint shows that it had records.
    Lost,
    /// A checkpoint is unreadable.
    InDoubt,
    /// It may never have been created.
    Unknown,
}

/// The replicas for which a start has created empty logs.
#[derive(Default)]
pub(super) struct ReplicasWithMissingLogs {
    /// By consequence, and by the id of the directory if that is gone.
    found: BTreeMap<(MissingLogConsequence, Option<[u8; 16]>), Vec<String>>,
}

impl ReplicasWithMissingLogs {
    /// Adds a replica whose log was missing.
    pub(super) fn add(
        &mut self,
        node: &SharedNodeState,
        image: &MetadataImage,
        partition: &TopicPartition,
        state: &PartitionImage,
    ) {
        use MissingLogConsequence::{NotElected, NotElectedInDoubt};
        if node.kraft_broker().is_none() {
            return;
        }
        let (me, directories) = (node.broker_id, &node.directories);
        let gone = directory_of(state, me)
            .filter(|id| !directories.ids().contains(id) && !directories.is_former_id(*id));
        let former = if gone.is_some() || directories.had_records(partition) {
            FormerLog::Lost
        } else if directories.has_unreadable_checkpoint() {
            FormerLog::InDoubt
        } else {
            FormerLog::Unknown
        };
        let Some(consequence) = consequence(me, image, state, former) else {
            return;
        };
        if matches!(consequence, NotElected | NotElectedInDoubt) && gone.is_none() {
            directories.deleted_logs().insert(partition.clone());
        }
        let names = self.found.entry((consequence, gone.map(|id| id.0)));
        names.or_default().push(partition.to_string());
    }

    /// Names all of them in the log.
    pub(super) fn report(self) {
        use MissingLogConsequence::{
            CopiedFromLeader, LeadsEmpty, LeadsPerhapsNew, NotElected, NotElectedInDoubt,
        };
        for ((consequence, gone), names) in self.found {
            let cause = match gone.map(Uuid) {
                Some(id) => {
                    format!("were in the log directory {id}, which this broker no longer has")
                }
                None => "have no log in any log directory".to_owned(),
            };
            for names in names.chunks(NAMED_MAX) {
                let what = format!("the replicas {} {cause}", names.join(", "));
                match consequence {
                    CopiedFromLeader => {
                        tracing::warn!("{what}. They are copied from their leaders")
                    }
                    NotElected => tracing::error!(
                        "{what}. They were the last in sync, so their partitions have no leader"
                    ),
                    NotElectedInDoubt => tracing::error!(
                        "{what}, and a checkpoint that would show whether they had records is unreadable. They were \
                         the last in sync, so their partitions have no leader"
                    ),
                    LeadsEmpty => tracing::error!(
                        "{what}. Their records are lost: they lead with empty logs. If the former logs still exist, \
                         stop the broker before clients write, and put them back"
                    ),
                    LeadsPerhapsNew => tracing::warn!(
                        "{what}, and lead with empty logs unless another replica has committed records. Their records \
                         are then lost, unless the partitions were created just before the broker ended"
                    ),
                }
            }
        }
    }
}

/// Returns `None` if nothing shows a loss and the replica is not the one to be elected.
fn consequence(
    me: BrokerId,
    image: &MetadataImage,
    state: &PartitionImage,
    former: FormerLog,
) -> Option<MissingLogConsequence> {
    use FormerLog::{InDoubt, Lost, Unknown};
    let can_wait = state.replicas.len() > 1 && replica_directories::are_recorded(image);
    // chiplog's controller compares the log of an eligible replica. Kafka's elects it.
    let is_compared = image.broker(me).is_some_and(|it| it.compares_logs);
    let is_elected_next = !is_compared && state.leader.is_none() && state.elr.contains(&me);
    Some(
        match (former, state.last_isr() == [me] || is_elected_next) {
            (InDoubt | Unknown, false) => return None,
            (InDoubt, true) if can_wait => MissingLogConsequence::NotElectedInDoubt,
            (InDoubt | Unknown, true) => MissingLogConsequence::LeadsPerhapsNew,
            (Lost, false) => MissingLogConsequence::CopiedFromLeader,
            (Lost, true) if can_wait => MissingLogConsequence::NotElected,
            (Lost, true) => MissingLogConsequence::LeadsEmpty,
        },
    )
}

#[cfg(test)]
mod tests {
    use controller::record::PartitionRecord;

    use super::super::test_images::ControllerKind::{self, Chiplog, Kafka, OlderKafka};
    use super::super::test_images::{ME, eligible, image, state, unreplicated, with_isr};
    use super::MissingLogConsequence::*;
    use super::*;

    type Consequences = [Option<MissingLogConsequence>; 3];

    const OF_FOLLOWER: Consequences = [Some(CopiedFromLeader), None, None];
    const WITHHELD: Consequences = [
        Some(NotElected),
        Some(NotElectedInDoubt),
        Some(LeadsPerhapsNew),
    ];
    const LEADS: Consequences = [
        Some(LeadsEmpty),
        Some(LeadsPerhapsNew),
        Some(LeadsPerhapsNew),
    ];

    /// For a log that is lost, in doubt and unknown.
    fn consequences(controller: ControllerKind, partition: PartitionRecord) -> Consequences {
        let image = image(controller, partition);
        [FormerLog::Lost, FormerLog::InDoubt, FormerLog::Unknown]
            .map(|former| consequence(ME, &image, state(&image), former))
    }

    #[test]
    fn the_last_in_sync_replica_leads_only_if_its_log_may_be_new() {
        assert_eq!(consequences(Chiplog, with_isr(&[1])), WITHHELD);
        assert_eq!(consequences(Kafka, with_isr(&[1])), WITHHELD);
    }

    #[test]
    fn the_last_leader_counts_as_in_sync_if_the_isr_is_empty() {
        let partition = PartitionRecord {
            last_known_elr: Some(vec![1]),
            ..with_isr(&[])
        };
        assert_eq!(consequences(Kafka, partition), WITHHELD);
    }

    #[test]
    fn a_follower_is_copied_from_its_leader() {
        assert_eq!(consequences(Kafka, with_isr(&[2])), OF_FOLLOWER);
        assert_eq!(consequences(Kafka, with_isr(&[1, 2])), OF_FOLLOWER);
    }

    #[test]
    fn the_only_replica_leads_with_an_empty_log() {
        assert_eq!(consequences(Chiplog, unreplicated()), LEADS);
    }

    #[test]
    fn no_replica_can_be_withheld_without_directories_in_the_metadata() {
        assert_eq!(consequences(OlderKafka, with_isr(&[1])), LEADS);
    }

    #[test]
    fn an_eligible_replica_is_withheld_only_if_kafkas_controller_would_elect_it() {
        assert_eq!(consequences(Kafka, eligible()), WITHHELD);
        assert_eq!(consequences(Chiplog, eligible()), OF_FOLLOWER);
        let led = PartitionRecord {
            leader: 2,
            isr: vec![2],
            ..eligible()
        };
        assert_eq!(consequences(Kafka, led), OF_FOLLOWER);
    }
}
