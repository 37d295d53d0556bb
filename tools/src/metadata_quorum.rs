//! `chiplog metadata-quorum`: describes the quorum of a KRaft cluster and changes its voters (KIP-853), with
//! kafka-metadata-quorum's subcommands, flags and lines. Kafka's tool has no `grow`.

mod change_voters;
mod describe;
mod grow;
mod new_voters;
mod retire_voter;

use std::io::Write;

use clap::{Args, Subcommand};

use crate::connection_options::BrokerOrControllerConnectionOptions;
use crate::tool_error::ToolResult;
pub use change_voters::unregister_controller;
pub use new_voters::lagging;
pub use retire_voter::{VoterOptions, VoterRetirement};

const CLIENT_ID: &str = "chiplog-metadata-quorum";

/// kafka-metadata-quorum's options, under its names.
#[derive(Args)]
pub struct MetadataQuorumCommandOptions {
    #[command(flatten)]
    connect: BrokerOrControllerConnectionOptions,
    #[command(subcommand)]
    command: MetadataQuorumSubcommand,
}

#[derive(Subcommand)]
enum MetadataQuorumSubcommand {
    /// Print the leader, the voters and the observers.
    Describe(describe::DescribeQuorumCommandOptions),
    /// Make the controller whose server.properties is --command-config a voter.
    AddController {
        /// Only print what would be done.
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a controller from the voters.
    RemoveController(change_voters::RemoveControllerCommandOptions),
    /// Make all controllers that are observers voters, and optionally raise the replicas of existing topics.
    Grow(grow::GrowQuorumCommandOptions),
}

pub fn run(options: &MetadataQuorumCommandOptions, out: &mut dyn Write) -> ToolResult {
    let connect = &options.connect;
    match &options.command {
        MetadataQuorumSubcommand::Describe(what) => {
            describe::run(&mut connect.client(CLIENT_ID)?, what, out)
        }
        MetadataQuorumSubcommand::AddController { dry_run } => {
            let mut client = connect.client_with_node_file(CLIENT_ID)?;
            let voter = change_voters::NewQuorumVoter::read(connect.command_config())?;
            if !*dry_run {
                voter.add(&mut client)?;
            }
            let verb = if *dry_run {
                "DRY RUN of adding"
            } else {
                "Added"
            };
            Ok(writeln!(out, "{verb} {voter}")?)
        }
        MetadataQuorumSubcommand::RemoveController(which) => {
            change_voters::remove(&mut connect.client(CLIENT_ID)?, which, out)
        }
        MetadataQuorumSubcommand::Grow(how) => grow::run(connect, how, out),
    }
}
