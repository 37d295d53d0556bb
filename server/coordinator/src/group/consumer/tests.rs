//! Consumers that drive the coordinator of `modern/testing`.

mod assignors;
mod large_groups;
mod mixed;
mod schedules;
mod simulation;

use std::collections::HashSet;

use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, RequestTopicPartitions,
};

use super::*;
use crate::group::cluster::topic_hash;
use crate::group::modern::by_topic;
use crate::group::modern::testing::{self, *};
use crate::state_machine::{CoordinatorRecord, CoordinatorRequestId};

type Harness = testing::Harness<Consumer>;

/// A consumer that does what the responses say.
#[derive(Clone, Default)]
struct Client {
    id: String,
    instance: Option<String>,
    epoch: i32,
    names: Vec<String>,
    /// Matches the topics whose letters it has.
    expression: String,
    assignor: Option<&'static str>,
    owned: Vec<Partition>,
}

impl Client {
    fn new(id: &str, names: &str) -> Self {
        Self {
            id: id.to_owned(),
            names: names.chars().map(String::from).collect(),
            ..Self::default()
        }
    }

    fn request(&self) -> Request {
        let owned = by_topic(&self.owned).into_iter();
        let owned = owned.map(|(topic_id, partitions)| RequestTopicPartitions {
            topic_id,
            partitions,
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone().into(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone().map(Into::into),
            rack_id: None,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(self.names.iter().map(|it| it.clone().into()).collect()),
            subscribed_topic_regex: Some(self.expression.clone().into()),
            server_assignor: self.assignor.map(Into::into),
            topic_partitions: Some(owned.collect()),
        };
        Request::ConsumerHeartbeat(Box::new(Heartbeat {
            request,
            client_id: "client".into(),
            client_host: "/127.0.0.1".into(),
            new_id: None,
        }))
    }

    fn follow(&mut self, response: &ConsumerGroupHeartbeatResponse<'_>) {
        self.epoch = response.member_epoch;
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.owned = topics
                .flat_map(|it| it.partitions.iter().map(|n| (it.topic_id, *n)))
                .collect();
        }
    }
}

impl Harness {
    fn resolve(&mut self, expressions: Vec<String>) {
        let names: Vec<_> = self.topics.partitions.borrow().keys().cloned().collect();
        let matched = |text: &String| {
            names
                .iter()
                .filter(|it| text.contains(*it))
                .cloned()
                .collect()
        };
        let topics: Vec<_> = expressions
            .iter()
            .map(|it| (it.clone(), matched(it)))
            .collect();
        if !topics.is_empty() {
            let resolution = Resolution {
                group: GROUP.into(),
                member: String::new(),
                version: self.topics.version(),
                topics,
            };
            self.send(Request::Resolved(Box::new(resolution)));
        }
    }

    fn try_beat(&mut self, client: &mut Client) -> Result<(), ErrorCode> {
        let Response::ConsumerHeartbeat(outcome) = self.try_call(client.request())? else {
            panic!("another response");
        };
        self.resolve(outcome.unresolved);
        self.store();
        client.follow(&outcome.response);
        Ok(())
    }

    fn beat(&mut self, client: &mut Client) {
        self.try_beat(client).unwrap();
    }

    fn settle<const N: usize>(&mut self, mut clients: [&mut Client; N]) {
        for _ in 0..4 {
            clients.iter_mut().for_each(|it| self.beat(it));
        }
        assert_eq!(self.group().state(), State::Stable);
    }
}

impl Checked for Consumer {
    fn content(&self) -> String {
        let counts = &self.counts;
        let held: BTreeMap<_, _> = counts.holders.iter().collect();
        assert!(
            held.values().all(|it| **it == 1),
            "a partition has two owners"
        );
        let counts = (&counts.names, &counts.statics, counts.classic_members, held);
        format!("{:?}", (&self.resolved, counts))
    }
}

fn indexes(client: &Client) -> BTreeSet<i32> {
    client.owned.iter().map(|it| it.1).collect()
}
