//! A follower's fetcher for several partitions of one leader. Each partition is a `Cluster` of the same brokers.

use std::collections::BTreeSet;

use protocol::ids::BrokerId;
use replication::fetch_session::FetchSessionHandler;

use crate::cluster::Cluster;
use crate::fault::Fault;

pub struct ReplicaFetcher {
    follower: BrokerId,
    session: FetchSessionHandler<usize>,
    /// The partitions in the leader's half of the session.
    pub served: BTreeSet<usize>,
}

impl ReplicaFetcher {
    pub fn new(follower: BrokerId, partitions: &[Cluster]) -> ReplicaFetcher {
        let mut session = FetchSessionHandler::default();
        (0..partitions.len()).for_each(|index| session.fetch(index));
        ReplicaFetcher {
            follower,
            session,
            served: BTreeSet::new(),
        }
    }

    /// One request, and the writes that follow from its response.
    pub fn fetch(&mut self, partitions: &mut [Cluster]) {
        if self.session.is_empty() {
            return;
        }
        let request = self.session.next_request();
        self.served.extend(request.named);
        self.served.retain(|it| !request.forgotten.contains(it));
        self.session.on_response(1);
        for index in self.served.iter().copied() {
            partitions[index].fetch_once(self.follower);
            let replica = partitions[index].broker(self.follower);
            if !replica.is_offline() {
                self.session.fetch(index);
            } else if replica.lacks(Fault::EndsFetcherAtError) {
                self.session = FetchSessionHandler::default();
                return;
            } else {
                self.session.exclude(index);
            }
        }
    }
}
