//! Takes a node out of the voters, for `cluster retire`. If an even number would remain, a controller that only observes
//! takes its place first. So a command that was interrupted between the two changes adds no second one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use clap::Args;
use client::{MetadataQuorumDescription, ToolClusterClient};
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::describe_quorum::ReplicaState;

use super::change_voters::{NewQuorumVoter, remove_voter};
use super::grow::{self, NamedController};
use super::new_voters;
use crate::tool_error::{ToolError, ToolResult};

/// Fewer voters survive no failure.
const VOTERS_MIN: usize = 3;

/// The options of `retire` that concern the quorum.
#[derive(Args)]
pub struct VoterOptions {
    /// The controller that takes the place of a voter, with its address on the controllers' listener. By default it is
    /// one that does not vote, and is also a running broker that is not cordoned.
    #[arg(long, value_name = "ID@HOST:PORT", value_parser = grow::parse_controller)]
    controller: Option<NamedController>,
    /// Accept a quorum of fewer than three voters.
    #[arg(long)]
    force: bool,
}

/// The changes of the voters after which a node does not vote.
pub struct VoterRetirement {
    id: i32,
    directory: Uuid,
    voters: Vec<i32>,
    successor: Option<(ReplicaState, NewQuorumVoter)>,
}

impl VoterRetirement {
    /// Changes nothing. `None` if the node does not vote. `racks` are those of the running brokers, and the `open` ones
    /// are not being retired.
    pub fn plan(
        client: &ToolClusterClient,
        quorum: &MetadataQuorumDescription,
        id: i32,
        (racks, open): (&BTreeMap<i32, Option<String>>, &BTreeSet<i32>),
        options: &VoterOptions,
    ) -> ToolResult<Option<Self>> {
        let Some(voter) = quorum.voters.iter().find(|it| it.replica_id == id) else {
            return Ok(None);
        };
        if voter.replica_directory_id.is_zero() {
            return Err(ToolError::message(format!(
                "Node {id} is a voter of a static quorum, whose voters cannot change. See \"Make a static quorum \
                 dynamic\" in docs/quorum.md."
            )));
        }
        let voters = Vec::from_iter(quorum.voters.iter().map(|it| it.replica_id));
        let mut successor = None;
        if voters.len() % 2 == 1 {
            let named = options.controller.as_slice();
            let (observers, new) = grow::find_new_voters(client, quorum, named)?;
            let lagging = new_voters::lagging(quorum, &observers, 0);
            let in_rack = |node: i32| {
                let others = voters.iter().filter(|it| **it != id);
                others
                    .filter(|it| racks.get(it) == racks.get(&node))
                    .count()
            };
            let running = (observers.into_iter().cloned().zip(new))
                .filter(|(it, _)| !lagging.contains(&it.replica_id))
                .filter(|(it, _)| !named.is_empty() || open.contains(&it.replica_id));
            // Older nodes are more likely to be retired next.
            successor =
                running.min_by_key(|(it, _)| (in_rack(it.replica_id), Reverse(it.replica_id)));
        }
        let others = Vec::from_iter(quorum.voters.iter().filter(|it| it.replica_id != id));
        let running = others.len() - new_voters::lagging(quorum, &others, 0).len();
        match running + usize::from(successor.is_some()) {
            0 => Err(ToolError::message(format!(
                "Node {id} is the only voter that runs, and no other controller runs that could take its place."
            ))),
            left if left < VOTERS_MIN && !options.force => Err(ToolError::message(format!(
                "Without node {id} the quorum would have {left} running voter(s), and would survive no failure. Start \
                 another node with the controller role and repeat the command, or use --force. Name a controller that \
                 is no broker with --controller."
            ))),
            _ => Ok(Some(Self {
                id,
                directory: voter.replica_directory_id,
                voters,
                successor,
            })),
        }
    }

    pub fn print_dry_run(&self, out: &mut dyn Write) -> ToolResult {
        if let Some((_, voter)) = &self.successor {
            writeln!(out, "DRY RUN of adding {voter}")?;
        }
        Ok(writeln!(out, "DRY RUN of removing voter {}", self.id)?)
    }

    pub fn execute(&self, client: &mut ToolClusterClient, out: &mut dyn Write) -> ToolResult {
        if let Some((observer, voter)) = &self.successor {
            grow::wait_until_caught_up(client, &[observer], 0)?;
            grow::add(client, voter, &self.voters)?;
            writeln!(out, "Added {voter}")?;
        }
        match remove_voter(client, self.id, self.directory) {
            // The request was sent again, since a leader that removes itself resigns.
            Err(error) if error.code() == Some(ErrorCode::VoterNotFound) => {}
            result => result?,
        }
        Ok(writeln!(out, "Node {} does not vote any more.", self.id)?)
    }
}
