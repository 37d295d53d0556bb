//! Brokers that come back without some of their records (KIP-903, KIP-966).

use super::*;

impl Cluster {
    /// Partition 0 is on all brokers, with `min.insync.replicas` 2.
    fn durable() -> Self {
        let mut cluster = Self::new(&[]);
        cluster.on(Event::Topic(FoundTopic {
            min_insync_replicas: Some(2),
            ..topic(&[&[1, 2, 3]])
        }));
        cluster
    }

    fn start_uncleanly(&mut self, id: i32, log_end: i64) {
        self.unclean.push(BrokerEpoch(self.znodes.zxid + 1));
        self.log_ends.insert(BrokerId(id), Offset(log_end));
        self.change_brokers(&[], &[id]);
    }

    fn eligible(&self) -> Vec<BrokerId> {
        self.znodes.read(&name(0)).unwrap().state.eligible
    }
}

#[test]
fn a_death_outside_the_isr_begins_a_leader_epoch() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.propose(&[1], |_| ()).unwrap();
    cluster.change_brokers(&[2], &[]);
    assert_eq!(cluster.state(0), (1, 1, vec![1]));
    assert_eq!(cluster.roles(), [(1, 1, false)]);
    cluster.change_brokers(&[], &[2]);
    assert!(cluster.propose(&[1, 2], |_| ()).is_ok());
}

#[test]
fn a_proposal_that_may_mean_an_earlier_process_is_fenced() {
    let restart: fn(&mut Cluster) = |cluster| {
        cluster.shut_down(2);
        cluster.change_brokers(&[2], &[2]);
    };
    for disturb in [restart, Cluster::fail_over] {
        let mut cluster = Cluster::new(&[&[1, 2]]);
        cluster.propose(&[1], |_| ()).unwrap();
        disturb(&mut cluster);
        assert_eq!(cluster.state(0), (1, 0, vec![1]));
        assert_eq!(
            cluster.propose(&[1, 2], |_| ()),
            Err(ErrorCode::FencedLeaderEpoch)
        );
        assert_eq!(cluster.state(0), (1, 1, vec![1]));
        assert!(cluster.propose(&[1, 2], |_| ()).is_ok());
    }
}

#[test]
fn replicas_are_eligible_while_the_isr_is_too_small() {
    let mut cluster = Cluster::durable();
    for (isr, eligible) in [
        (&[1, 2][..], &[][..]),
        (&[1], &[2]),
        (&[1, 3], &[]),
        (&[1], &[3]),
    ] {
        cluster.propose(isr, |_| ()).unwrap();
        assert_eq!(cluster.eligible(), ids(eligible));
    }
    cluster.on(Event::TopicMinInsyncReplicas("t".into(), None));
    assert_eq!(cluster.eligible(), []);
}

#[test]
fn the_longest_log_leads_after_an_unclean_start() {
    for (own_end, leader, eligible) in [(60, 2, 1), (100, 1, 2), (110, 1, 2)] {
        let mut cluster = Cluster::durable();
        cluster.change_brokers(&[3], &[3]);
        cluster.change_brokers(&[2], &[]);
        cluster.start_uncleanly(1, own_end);
        // Neither a clean restart nor another controller forgets the unclean start.
        cluster.change_brokers(&[1], &[1]);
        cluster.fail_over();
        assert_eq!(cluster.state(0).0, -1);
        cluster.start_uncleanly(2, 100);
        assert_eq!(cluster.state(0), (leader, 4, vec![leader]));
        assert_eq!(cluster.eligible(), ids(&[eligible]));
    }
}

#[test]
fn a_cluster_that_was_killed_needs_min_insync_replicas_brokers() {
    let mut cluster = Cluster::durable();
    cluster.writes_left = 0;
    cluster.brokers.clear();
    cluster.start_uncleanly(1, 0);
    cluster.fail_over();
    assert_eq!(cluster.state(0), (-1, 1, vec![1, 2, 3]));
    cluster.start_uncleanly(3, 100);
    assert_eq!((cluster.state(0).0, cluster.eligible()), (3, ids(&[1, 2])));
}

#[test]
fn nothing_waits_where_one_replica_commits() {
    let mut cluster = Cluster::new(&[&[1, 2], &[1]]);
    cluster.change_brokers(&[1, 2], &[]);
    cluster.start_uncleanly(1, 0);
    assert_eq!(cluster.state(0), (1, 2, vec![1]));
    cluster.on(Event::MinInsyncReplicas(2));
    cluster.start_uncleanly(1, 0);
    assert_eq!(cluster.state(1), (1, 3, vec![1]));
}

#[test]
fn an_unclean_election_prefers_eligible_replicas() {
    let mut cluster = Cluster::durable();
    cluster.change_brokers(&[2], &[2]);
    cluster.change_brokers(&[3], &[3]);
    cluster.change_brokers(&[1], &[]);
    assert_eq!(cluster.state(0).0, -1);
    cluster.on(Event::Elect(name(0), Demand::Unclean));
    assert_eq!(cluster.state(0).0, 3);
}
