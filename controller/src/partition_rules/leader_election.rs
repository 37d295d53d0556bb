//! Elects a partition's leader from its replicas, with one strategy for each reason of an election.

use protocol::ids::BrokerId;

/// The reason for an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionStrategy {
    /// The leader is not available. Any replica will do as a last resort if `unclean` is set;
    /// records may be lost then.
    Offline {
        /// Whether a replica outside the ISR may be elected.
        unclean: bool,
    },
    /// A reassignment removes the leader.
    Reassigned,
    /// The first replica is to lead.
    Preferred,
    /// The leader is shutting down.
    ControlledShutdown,
}

/// The replicas of a partition.
#[derive(Clone, Copy, Debug)]
pub struct ElectionCandidates<'a> {
    /// All replicas, in order of preference.
    pub replicas: &'a [BrokerId],
    /// Replicas that a reassignment removes.
    pub removing: &'a [BrokerId],
    /// The ISR before the election.
    pub isr: &'a [BrokerId],
    /// Replicas whose broker and log directory are available and not shutting down.
    pub online: &'a [BrokerId],
    /// Replicas whose broker is shutting down.
    pub shutting_down: &'a [BrokerId],
}

/// The result of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectedLeaderAndIsr {
    /// The elected replica.
    pub leader: BrokerId,
    /// The ISR after the election.
    pub isr: Vec<BrokerId>,
    /// Whether the leader was not in sync.
    pub is_unclean: bool,
    /// The replicas that are sent the result.
    pub recipients: Vec<BrokerId>,
}

/// Chooses a leader; `None` if no replica is eligible.
pub fn choose(
    election: ElectionStrategy,
    among: ElectionCandidates<'_>,
) -> Option<ElectedLeaderAndIsr> {
    let ElectionCandidates {
        replicas,
        removing,
        isr,
        online,
        shutting_down,
    } = among;
    let is_online = |id: &BrokerId| online.contains(id);
    let first_of = |ids: &[BrokerId]| {
        let mut ids = ids.iter().copied();
        ids.find(|id| isr.contains(id) && is_online(id))
    };
    let only = |ids: &[BrokerId], keep: &dyn Fn(&BrokerId) -> bool| -> Vec<BrokerId> {
        ids.iter().copied().filter(|id| keep(id)).collect()
    };
    let clean =
        |leader: BrokerId, isr: Vec<BrokerId>, recipients: Vec<BrokerId>| ElectedLeaderAndIsr {
            leader,
            isr,
            is_unclean: false,
            recipients,
        };
    match election {
        ElectionStrategy::Offline { unclean } => {
            let recipients = only(replicas, &is_online);
            if let Some(leader) = first_of(replicas) {
                return Some(clean(leader, only(isr, &is_online), recipients));
            }
            let leader = replicas.iter().copied().find(is_online);
            leader
                .filter(|_| unclean)
                .map(|leader| ElectedLeaderAndIsr {
                    leader,
                    isr: vec![leader],
                    is_unclean: true,
                    recipients,
                })
        }
        ElectionStrategy::Reassigned => {
            let targets = only(replicas, &|id| !removing.contains(id));
            let leader = first_of(&targets)?;
            Some(clean(leader, isr.to_vec(), targets))
        }
        ElectionStrategy::Preferred => {
            let leader = first_of(replicas.get(..1)?)?;
            Some(clean(leader, isr.to_vec(), replicas.to_vec()))
        }
        ElectionStrategy::ControlledShutdown => {
            let leader = first_of(replicas)?;
            let isr = only(isr, &|id| !shutting_down.contains(id));
            let recipients = only(replicas, &|id| {
                online.contains(id) || shutting_down.contains(id)
            });
            Some(clean(leader, isr, recipients))
        }
    }
}

/// The ISR without the replicas that leave. If all do, it stays as it is: no other replica has all records.
pub fn isr_without(isr: &[BrokerId], leaves: impl Fn(&BrokerId) -> bool) -> Vec<BrokerId> {
    let rest: Vec<_> = isr.iter().copied().filter(|id| !leaves(id)).collect();
    if rest.is_empty() { isr.to_vec() } else { rest }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(raw: &[i32]) -> Vec<BrokerId> {
        raw.iter().copied().map(BrokerId).collect()
    }

    /// The leader, the ISR and the recipients.
    type Expected<'a> = Option<(i32, &'a [i32], &'a [i32])>;

    /// The ISR, the replicas that are online, those that are shutting down, and the result.
    type Case<'a> = (&'a [i32], &'a [i32], &'a [i32], Expected<'a>);

    /// Elects among the replicas 1, 2 and 3, and 4, which is being removed.
    fn check(election: ElectionStrategy, cases: &[Case<'_>]) {
        for (isr, online, shutting_down, expected) in cases {
            let among = ElectionCandidates {
                replicas: &ids(&[1, 2, 3, 4]),
                removing: &ids(&[4]),
                isr: &ids(isr),
                online: &ids(online),
                shutting_down: &ids(shutting_down),
            };
            let elected = choose(election, among);
            let expected = expected.map(|(leader, new_isr, recipients)| ElectedLeaderAndIsr {
                leader: BrokerId(leader),
                isr: ids(new_isr),
                is_unclean: !isr.contains(&leader),
                recipients: ids(recipients),
            });
            assert_eq!(
                elected, expected,
                "{election:?}, ISR {isr:?}, online {online:?}"
            );
        }
    }

    #[test]
    fn an_offline_leader_is_replaced_from_the_isr() {
        let clean: [Case<'_>; 3] = [
            (&[3, 1, 2], &[2, 3], &[], Some((2, &[3, 2], &[2, 3]))),
            (&[3], &[2, 3, 4], &[], Some((3, &[3], &[2, 3, 4]))),
            (&[1, 2], &[2], &[1], Some((2, &[2], &[2]))),
        ];
        for unclean in [false, true] {
            check(ElectionStrategy::Offline { unclean }, &clean);
            check(
                ElectionStrategy::Offline { unclean },
                &[(&[1], &[], &[], None)],
            );
        }
    }

    #[test]
    fn only_an_unclean_election_leaves_the_isr() {
        let election = ElectionStrategy::Offline { unclean: false };
        check(election, &[(&[1], &[2, 3], &[], None)]);
        let election = ElectionStrategy::Offline { unclean: true };
        check(election, &[(&[1], &[2, 3], &[], Some((2, &[2], &[2, 3])))]);
    }

    #[test]
    fn a_reassignment_elects_a_replica_that_stays() {
        check(
            ElectionStrategy::Reassigned,
            &[
                (&[4, 3], &[1, 3, 4], &[], Some((3, &[4, 3], &[1, 2, 3]))),
                (&[4], &[1, 2, 3, 4], &[], None),
                (&[4, 2], &[1, 4], &[], None),
            ],
        );
    }

    #[test]
    fn the_preferred_leader_is_the_first_replica() {
        check(
            ElectionStrategy::Preferred,
            &[
                (&[2, 1], &[1, 2], &[], Some((1, &[2, 1], &[1, 2, 3, 4]))),
                (&[2, 1], &[2], &[], None),
                (&[2], &[1, 2], &[], None),
            ],
        );
    }

    #[test]
    fn a_controlled_shutdown_removes_stopping_replicas() {
        check(
            ElectionStrategy::ControlledShutdown,
            &[
                (&[1, 2, 3], &[3], &[1, 2], Some((3, &[3], &[1, 2, 3]))),
                (&[1, 2], &[2, 3], &[1], Some((2, &[2], &[1, 2, 3]))),
                (&[1], &[2, 3], &[1], None),
            ],
        );
    }
}
