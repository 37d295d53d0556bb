//! `chiplog recover-zookeeper`: reports the logs of a stopped broker to a ZooKeeper that was lost or restored from a
//! backup. The run for the last broker rebuilds the topics.

use std::io::Write;
use std::process::ExitCode;

use clap::Args;
use protocol::ids::BrokerId;
use server::ZkMetadataRebuildProgress;

use crate::{log_lines, serve};
use client::join::join;
use client::{note, terminal};

const ACLS_NOTE: &str = "The ACLs are those of the backup, or none without a backup: repeat all later changes. \
    With allow.everyone.if.no.acl.found=true, what has lost its ACLs is open to all users.";

/// The options of `chiplog recover-zookeeper`.
#[derive(Args)]
#[group(skip)]
pub struct RecoverZooKeeperOptions {
    #[command(flatten)]
    broker: serve::ServerPropertiesCliOptions,
    /// All brokers that still have their log directories. Run the command for each, with the same list.
    #[arg(long, value_name = "ID,ID,...", required = true, value_delimiter = ',', value_parser = broker_id)]
    brokers: Vec<BrokerId>,
}

fn broker_id(text: &str) -> Result<BrokerId, String> {
    let id = text.trim().parse().ok().filter(|id| *id >= 0);
    id.map(BrokerId)
        .ok_or_else(|| "it is not the id of a broker".to_owned())
}

pub fn run(options: RecoverZooKeeperOptions) -> ExitCode {
    log_lines::begin();
    let config = match options.broker.load() {
        Ok(config) => config,
        Err(code) => return code,
    };
    let lines = match server::recover_zookeeper(&config, &options.brokers) {
        Ok(ZkMetadataRebuildProgress::AwaitsBrokers(brokers)) => {
            let brokers = join(brokers, ", ");
            vec![format!(
                "The logs of this broker are reported. Now run the command for: {brokers}"
            )]
        }
        Ok(ZkMetadataRebuildProgress::Complete { notes }) => {
            let last =
                "ZooKeeper is recovered. Start the brokers, and check the settings of all topics.";
            let notes = notes.iter().map(ToString::to_string);
            let acls = config.has_authorizer().then(|| ACLS_NOTE.to_owned());
            notes.chain(acls).chain([last.to_owned()]).collect()
        }
        Err(error) => {
            note!("chiplog: {error}");
            return ExitCode::FAILURE;
        }
    };
    let report = lines.join("\n");
    if let Err(error) = writeln!(terminal::stdout(), "{report}") {
        note!("chiplog: the report could not be written: {error}\n{report}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
