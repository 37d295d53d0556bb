//! Waits for states of a cluster, as its brokers describe them in Metadata responses.

use std::time::Duration;

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::Cluster;
use crate::node::{ClusterDescription, Node};
use crate::state::{SOON, reach_in_steps};

/// The pause between two looks at a state, which cost brokers processor time.
pub const POLL: Duration = Duration::from_millis(50);

impl Cluster {
    /// The id of the controller, once all brokers know it. Under KRaft controllers every broker takes the
    /// controller's requests, and the result is the first one.
    pub fn controller(&self) -> i32 {
        if self.quorum.is_some() {
            return *self.brokers.keys().next().expect("there is a broker");
        }
        self.agreed("the controller", |it| {
            Some(it.controller).filter(|id| *id >= 0)
        })
    }

    /// The id of the quorum's leader, whether the roles are separate or combined. With ZooKeeper, that of the
    /// controller.
    pub fn active_controller(&self) -> i32 {
        match &self.quorum {
            Some(quorum) if quorum.is_combined() => quorum.active_among(&self.brokers),
            Some(quorum) => quorum.active(),
            None => self.controller(),
        }
    }

    /// The leader of a topic's partition 0, once all brokers know it and all replicas are in sync.
    pub fn leader_in_sync(&self, topic: &str) -> i32 {
        self.agreed(&format!("{topic} is in sync"), |described| {
            let partition = described.first_of(topic)?;
            let is_in_sync = partition.in_sync.len() == partition.replicas.len();
            described.leader(topic, 0).filter(|_| is_in_sync)
        })
    }

    /// Waits until all brokers are alive, all replicas are in sync, and the preferred ones lead. Panics if a
    /// broker has ended.
    pub fn wait_until_settled(&self) {
        let brokers = self.brokers.len();
        self.agreed("the cluster is settled", |it| {
            it.is_settled(brokers).then_some(())
        });
    }

    /// Waits until all brokers know a new topic. Until then the cluster looks settled without it.
    pub fn wait_for_topic(&self, topic: &str) {
        self.wait_until_all_say("the topic exists", |it| it.first_of(topic).is_some());
    }

    /// Waits until the brokers `ids` say that a topic's partition 0 has this leader and these in-sync replicas.
    pub fn wait_for_isr(&self, ids: &[i32], topic: &str, leader: i32, isr: &[i32]) {
        for id in ids {
            self.wait_until_says(
                *id,
                &format!("{topic}: {isr:?} in sync with {leader}"),
                |it| {
                    it.first_of(topic).is_some_and(|it| {
                        let has_all = isr.iter().all(|id| it.in_sync.contains(id));
                        it.leader == leader && has_all && it.in_sync.len() == isr.len()
                    })
                },
            );
        }
    }

    /// Waits until the broker's session has ended, and the others know it.
    pub fn wait_until_gone(&self, id: i32) {
        let what = format!("broker {id} is not alive");
        self.wait_until_others_say(id, &what, |it| !it.brokers.contains(&id));
    }

    /// Waits until a condition is met by what each broker says about the cluster.
    pub fn wait_until_all_say(&self, what: &str, is_met: impl Fn(&ClusterDescription) -> bool) {
        for id in self.brokers.keys() {
            self.wait_until_says(*id, what, &is_met);
        }
    }

    /// Like [`Cluster::wait_until_all_say`], without the broker `id`.
    pub fn wait_until_others_say(
        &self,
        id: i32,
        what: &str,
        is_met: impl Fn(&ClusterDescription) -> bool,
    ) {
        for other in self.brokers.keys().filter(|other| **other != id) {
            self.wait_until_says(*other, what, &is_met);
        }
    }

    /// Like [`Cluster::wait_until_all_say`], with only the broker `id`.
    pub fn wait_until_says(
        &self,
        id: i32,
        what: &str,
        is_met: impl Fn(&ClusterDescription) -> bool,
    ) {
        reach_in_steps(POLL, &format!("broker {id} says: {what}"), 2 * SOON, || {
            self[id].describe().filter(&is_met)
        });
    }

    /// Waits until all brokers have the same value at the same time. Panics if one has ended, for whatever
    /// reason: it cannot be started again during the wait. A paused broker has not ended.
    fn agreed<T: PartialEq>(
        &self,
        what: &str,
        value: impl Fn(&ClusterDescription) -> Option<T>,
    ) -> T {
        reach_in_steps(
            POLL,
            &format!("all brokers agree: {what}"),
            2 * SOON,
            || {
                for (id, broker) in &self.brokers {
                    assert!(is_running(broker), "broker {id} has ended");
                }
                let mut said = self.brokers().map(Node::describe).map(|it| value(&it?));
                let first = said.next()??;
                said.all(|it| it.as_ref() == Some(&first)).then_some(first)
            },
        )
    }
}

/// Like [`Node::is_running`], but leaves the exit status to the node, and so needs no exclusive access.
pub(super) fn is_running(broker: &Node) -> bool {
    let id = i32::try_from(broker.process_id()).expect("process ids are small");
    let id = Pid::from_raw(id).expect("process ids are positive");
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    // The call fails if the node has collected the exit status already.
    matches!(waitid(WaitId::Pid(id), options), Ok(None))
}
