//! Decides which observers `grow` makes voters, and whether it may begin. It sends no requests.

use std::collections::BTreeSet;

use client::MetadataQuorumDescription;
use protocol::messages::describe_quorum::ReplicaState;

/// A node counts as caught up for this time after it had the leader's whole log. It is the default of
/// `controller.quorum.fetch.timeout.ms`, which the leader uses for the same check.
const CAUGHT_UP_AGE_MS_MAX: i64 = 2000;

/// Why `grow` changes nothing.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumGrowthRefusal {
    #[error(
        "The quorum would have 2 voters. Both must run then, and if one is lost for good, the other cannot remove it. \
         Start a third controller and repeat the command, or use --force."
    )]
    TwoVoters,
    #[error(
        "The quorum would have {0} voters, which tolerate no more failures than one voter less. Start another \
         controller and repeat the command, or use --force."
    )]
    EvenVoters(usize),
    #[error(
        "Controller {0} does not fetch the metadata log. Start it, and check its cluster id and its \
         controller.quorum.bootstrap.servers."
    )]
    NotAnObserver(i32),
}

/// Returns the observers that are not voters under any directory id, in the order of their ids. Of several entries of
/// a node that was formatted again, the one that fetched last counts.
pub fn candidates(quorum: &MetadataQuorumDescription) -> Vec<&ReplicaState> {
    let is_candidate = |it: &&ReplicaState| {
        !it.replica_directory_id.is_zero() && voter(quorum, it.replica_id).is_none()
    };
    let mut all: Vec<_> = quorum.observers.iter().filter(is_candidate).collect();
    all.sort_by_key(|it| (it.replica_id, std::cmp::Reverse(it.last_fetch_timestamp)));
    all.dedup_by_key(|it| it.replica_id);
    all
}

/// Returns the observers among `ids`. Each of the others must be a voter already.
pub fn named<'a>(
    quorum: &'a MetadataQuorumDescription,
    ids: &BTreeSet<i32>,
) -> Result<Vec<&'a ReplicaState>, QuorumGrowthRefusal> {
    let candidates = candidates(quorum);
    let observer = |id: &i32| {
        let found = candidates.iter().copied().find(|it| it.replica_id == *id);
        found.ok_or(QuorumGrowthRefusal::NotAnObserver(*id))
    };
    let new = ids.iter().filter(|id| voter(quorum, **id).is_none());
    new.map(observer).collect()
}

/// Returns the voters whose node now fetches with another directory id, as after the replacement of a disk.
pub fn replaced_voters(quorum: &MetadataQuorumDescription) -> impl Iterator<Item = &ReplicaState> {
    quorum.voters.iter().filter(|voter| {
        quorum.observers.iter().any(|it| {
            it.replica_id == voter.replica_id
                && !it.replica_directory_id.is_zero()
                && it.replica_directory_id != voter.replica_directory_id
                && it.last_fetch_timestamp > voter.last_fetch_timestamp
        })
    })
}

pub fn check_voter_count(count: usize) -> Result<(), QuorumGrowthRefusal> {
    match count {
        2 => Err(QuorumGrowthRefusal::TwoVoters),
        _ if count.is_multiple_of(2) => Err(QuorumGrowthRefusal::EvenVoters(count)),
        _ => Ok(()),
    }
}

/// The time of a description, by the leader's clock.
pub fn leader_time_ms(quorum: &MetadataQuorumDescription) -> i64 {
    voter(quorum, quorum.leader_id).map_or(0, |it| it.last_caught_up_timestamp)
}

/// Returns the ids of those `new` voters that are not caught up. The leader lists an observer for minutes after it has
/// stopped, so only a fetch after `since_ms` shows that it runs.
pub fn lagging(
    quorum: &MetadataQuorumDescription,
    new: &[&ReplicaState],
    since_ms: i64,
) -> Vec<i32> {
    let oldest_ms = since_ms.max(leader_time_ms(quorum).saturating_sub(CAUGHT_UP_AGE_MS_MAX));
    let key = |it: &ReplicaState| (it.replica_id, it.replica_directory_id);
    let is_caught_up = |new: &ReplicaState| {
        let mut all = quorum.observers.iter().chain(&quorum.voters);
        all.any(|it| key(it) == key(new) && it.last_caught_up_timestamp > oldest_ms)
    };
    let lagging = new.iter().filter(|it| !is_caught_up(it));
    lagging.map(|it| it.replica_id).collect()
}

fn voter(quorum: &MetadataQuorumDescription, id: i32) -> Option<&ReplicaState> {
    quorum.voters.iter().find(|it| it.replica_id == id)
}

#[cfg(test)]
mod tests {
    use protocol::ids::Uuid;

    use super::*;

    fn replica(replica_id: i32, directory: char, at_ms: i64) -> ReplicaState {
        let directory: Uuid = format!("{directory}{}", "A".repeat(21)).parse().unwrap();
        ReplicaState {
            replica_id,
            replica_directory_id: directory,
            log_end_offset: 0,
            last_fetch_timestamp: at_ms,
            last_caught_up_timestamp: at_ms,
        }
    }

    /// Node 1 leads, and its time is 10,000.
    fn quorum(followers: &[ReplicaState], observers: &[ReplicaState]) -> MetadataQuorumDescription {
        MetadataQuorumDescription {
            leader_id: 1,
            leader_epoch: 1,
            high_watermark: 0,
            voters: [&[replica(1, 'B', 10_000)], followers].concat(),
            observers: observers.to_vec(),
            nodes: Vec::new(),
        }
    }

    #[test]
    fn a_node_is_a_candidate_with_its_newest_directory_unless_it_is_a_voter() {
        let (old, new) = (replica(3, 'C', 5000), replica(3, 'D', 9000));
        let (replaced, without_directory) = (replica(2, 'F', 9000), replica(4, 'A', 9000));
        let observers = [old, new.clone(), replaced, without_directory];
        let quorum = quorum(&[replica(2, 'E', 1000)], &observers);
        assert_eq!(candidates(&quorum), [&new]);
        assert!(replaced_voters(&quorum).eq([&quorum.voters[1]]));
        assert_eq!(named(&quorum, &[2, 3].into()), Ok(vec![&new]));
        let missing = Err(QuorumGrowthRefusal::NotAnObserver(5));
        assert_eq!(named(&quorum, &[3, 5].into()), missing);
    }

    #[test]
    fn an_even_number_of_voters_is_refused() {
        assert_eq!([1, 3, 5].map(check_voter_count), [Ok(()), Ok(()), Ok(())]);
        assert_eq!(check_voter_count(2), Err(QuorumGrowthRefusal::TwoVoters));
        let even = Err(QuorumGrowthRefusal::EvenVoters(4));
        assert_eq!(check_voter_count(4), even);
    }

    #[test]
    fn a_new_voter_must_have_caught_up_recently_and_since_the_start() {
        let observers = [(2, 9900), (3, 9000), (4, 7000), (5, -1)];
        let quorum = quorum(&[], &observers.map(|(id, at_ms)| replica(id, 'C', at_ms)));
        let new = candidates(&quorum);
        assert_eq!(lagging(&quorum, &new, 1000), [4, 5]);
        assert_eq!(lagging(&quorum, &new, 9500), [3, 4, 5]);
    }
}
