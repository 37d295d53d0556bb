//! A client in the simulation: its state, according to the responses it received.

use protocol::ids::Uuid;

use super::simulation::TOPICS;

/// What a client must do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberPhase {
    /// Send JoinGroup.
    Outside,
    /// Wait for the response to JoinGroup.
    Joining,
    /// Send SyncGroup.
    Joined,
    /// Wait for the response to SyncGroup.
    Syncing,
    /// Consume and commit.
    Consuming,
}

/// A simulated member of a group.
#[derive(Clone, Debug)]
pub struct GroupMember {
    /// Id of the group.
    pub group: &'static str,
    /// The instance id of a static member.
    pub instance: Option<String>,
    /// The version of its JoinGroup requests.
    pub join_version: i16,
    /// The member id; empty before it was assigned.
    pub id: String,
    /// The generation it belongs to.
    pub generation: i32,
    /// Its current phase.
    pub phase: MemberPhase,
    /// The members, if it is the leader.
    pub leads: Option<Vec<String>>,
    /// Its metadata, which changes sometimes.
    pub metadata: u8,
    /// The supported protocols.
    pub protocols: &'static [&'static str],
    /// The assigned partitions.
    pub owned: Vec<u8>,
    /// Number of commits, part of each committed value.
    pub commits: i64,
    /// It sends heartbeats, but never requests its assignment.
    pub is_stuck: bool,
    /// Number of restarts; responses to requests before a restart are ignored.
    pub life: u32,
}

impl GroupMember {
    /// A client that has not joined.
    pub fn new(group: &'static str, instance: Option<String>, join_version: i16) -> GroupMember {
        GroupMember {
            group,
            instance,
            join_version,
            id: String::new(),
            generation: -1,
            phase: MemberPhase::Outside,
            leads: None,
            metadata: 0,
            protocols: &["range", "sticky"],
            owned: Vec::new(),
            commits: 0,
            is_stuck: false,
            life: 0,
        }
    }

    /// Resets all state, like a crash.
    pub fn crash(&mut self) {
        let life = self.life + 1;
        let fresh = GroupMember::new(self.group, self.instance.clone(), self.join_version);
        *self = GroupMember {
            life,
            commits: self.commits,
            ..fresh
        };
    }

    /// Prepares to join again with member id `id`, which may be empty.
    pub fn rejoin(&mut self, id: String) {
        self.id = id;
        self.phase = MemberPhase::Outside;
        self.is_stuck = false;
        self.leads = None;
        self.owned.clear();
    }
}

/// The random part of a member id.
pub fn random_id(bits: u64) -> Uuid {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&bits.to_be_bytes());
    Uuid(bytes)
}

/// A client's metadata: a subscription in the format of consumers to one or both topics, and the
/// client's number.
pub fn subscription(n: usize, metadata: u8) -> Vec<u8> {
    let topics = match metadata {
        0 => &TOPICS[..1],
        1 => &TOPICS[1..],
        _ => &TOPICS[..],
    };
    let mut bytes = vec![0, 0]; // version
    bytes.extend((topics.len() as i32).to_be_bytes());
    for topic in topics {
        bytes.extend((topic.len() as i16).to_be_bytes());
        bytes.extend(topic.as_bytes());
    }
    bytes.extend(2_i32.to_be_bytes());
    bytes.extend([n as u8, metadata]);
    bytes
}

/// The topics of a subscription.
pub fn topics_of(subscription: &[u8]) -> Vec<String> {
    let all = TOPICS.map(str::to_owned);
    match subscription.last() {
        Some(0) => all[..1].to_vec(),
        Some(1) => all[1..].to_vec(),
        _ => all.to_vec(),
    }
}
