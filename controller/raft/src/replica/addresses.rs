//! Finds the voters of a dynamic quorum whose addresses have changed while there was no leader to record that.
//!
//! A request names the voter that it is for, and any other node refuses it. So after two requests without a response, the
//! next go to a bootstrap server at which no voter is listed, and so on in turn.

use core::net::IpAddr;

use protocol::ids::BrokerId;

use super::RaftReplica;
use crate::voter_set::RaftEndpoint;

/// One request may have been given up only because an election was decided without it.
const REQUESTS_PER_ADDRESS: usize = 2;

#[derive(Debug, Default)]
pub(super) struct AddressSearch {
    /// Selects the address; 0 is the listed one.
    turn: usize,
    unanswered: usize,
}

fn is_only_local(host: &str) -> bool {
    host == "localhost"
        || host
            .parse::<IpAddr>()
            .is_ok_and(|it| it.is_loopback() || it.is_unspecified())
}

impl RaftReplica {
    /// To be called after [`Self::new`]. Keeps the address at which both the voters and the settings have this node, if it
    /// would otherwise announce one that only its machine can use, or the `machine_name` that stands for an empty host.
    pub fn keep_listed_address(&mut self, machine_name: Option<&str>) {
        let Some(listed) = self.address_of(self.key().id) else {
            return;
        };
        let node = &self.settings.node;
        let is_configured = node.bootstrap_servers.contains(&listed)
            || node.static_voters.iter().any(|it| it.endpoint == listed);
        if let Some(own) = self
            .settings
            .listeners
            .first_mut()
            .map(|it| &mut it.endpoint)
            && (machine_name == Some(&own.host) || is_only_local(&own.host))
            && (is_configured && listed.port == own.port && !is_only_local(&listed.host))
        {
            *own = listed;
        }
    }

    /// Whether the leader or a voter has this address.
    pub fn is_known_address(&self, address: &RaftEndpoint) -> bool {
        let mut listeners = self.voters.iter().flat_map(|it| &it.listeners);
        listeners.any(|it| it.endpoint == *address)
            || self.leader().is_some_and(|it| it.endpoint == *address)
    }

    /// Where the next request for a voter goes.
    pub(super) fn next_address(&mut self, voter: BrokerId, listed: RaftEndpoint) -> RaftEndpoint {
        let mut addresses = vec![listed];
        if self.log().voter_set().kraft_version > 0 {
            addresses.extend(
                self.other_bootstrap_servers()
                    .filter(|it| !self.is_known_address(it))
                    .cloned(),
            );
        }
        let search = self.searches.entry(voter).or_default();
        if search.unanswered == REQUESTS_PER_ADDRESS {
            (search.turn, search.unanswered) = (search.turn + 1, 0);
        }
        search.turn %= addresses.len();
        search.unanswered += 1;
        addresses.swap_remove(search.turn)
    }

    pub(super) fn on_voter_found(&mut self, voter: BrokerId) {
        self.searches.entry(voter).or_default().unanswered = 0;
    }

    /// Whether the last request for a voter went to a bootstrap server.
    pub(super) fn is_searching_for(&self, voter: BrokerId) -> bool {
        self.searches.get(&voter).is_some_and(|it| it.turn > 0)
    }

    fn other_bootstrap_servers(&self) -> impl Iterator<Item = &RaftEndpoint> {
        let servers = self.settings.node.bootstrap_servers.iter();
        servers.filter(|it| {
            self.settings
                .listeners
                .iter()
                .all(|own| own.endpoint != **it)
        })
    }
}
