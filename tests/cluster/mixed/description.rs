//! Asks a broker for the brokers, the controller and the partitions of its cluster.

use std::fmt::{self, Debug, Formatter};

use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, Connection, METADATA};

/// What a broker says about the cluster.
#[derive(Debug)]
pub struct Description {
    /// The ids of the brokers that are alive.
    pub brokers: Vec<i32>,
    /// The id of the controller, or -1.
    pub controller: i32,
    /// All partitions of all topics.
    pub partitions: Vec<Partition>,
}

/// The replicas of a partition.
pub struct Partition {
    /// The name of the topic.
    pub topic: String,
    /// The number in the topic.
    pub number: i32,
    /// The leader's id, or -1.
    pub leader: i32,
    /// The preferred leader comes first.
    pub replicas: Vec<i32>,
    /// The replicas that are in sync.
    pub in_sync: Vec<i32>,
}

impl Description {
    /// Partition 0 of a topic.
    pub fn first_of(&self, topic: &str) -> Option<&Partition> {
        let mut all = self.partitions.iter();
        all.find(|it| it.topic == topic && it.number == 0)
    }
}

impl Debug for Partition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Partition {
            topic,
            number,
            leader,
            replicas,
            in_sync,
        } = self;
        write!(
            f,
            "{topic}-{number}: {leader} leads {replicas:?}, in sync: {in_sync:?}"
        )
    }
}

/// Returns what a broker says about the cluster, if it answers.
pub fn describe(node: &Node) -> Option<Description> {
    const ALL_TOPICS: i32 = -1;
    let mut client = Connection::open(node.port()).ok()?;
    let body = Body::new().i32(ALL_TOPICS);
    let mut answer = client.try_ask(METADATA, 1, &body).ok()?;
    let mut brokers = Vec::new();
    for _ in 0..answer.i32() {
        brokers.push(answer.i32());
        answer.string(); // host
        answer.i32(); // port
        answer.string(); // rack
    }
    let controller = answer.i32();
    let mut partitions = Vec::new();
    for _ in 0..answer.i32() {
        answer.i16(); // error
        let topic = answer.string().expect("topics have names");
        answer.i8(); // whether it is internal
        for _ in 0..answer.i32() {
            answer.i16(); // error
            let (number, leader) = (answer.i32(), answer.i32());
            let mut ids = || (0..answer.i32()).map(|_| answer.i32()).collect();
            partitions.push(Partition {
                topic: topic.clone(),
                number,
                leader,
                replicas: ids(),
                in_sync: ids(),
            });
        }
    }
    Some(Description {
        brokers,
        controller,
        partitions,
    })
}
