//! `chiplog segments replay`.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use client::terminal::single_line;
use engine::journal::replay_offline;

use super::Status;

#[derive(Args)]
pub struct Options {
    /// The log directories of the node, as in log.dirs. Afterwards Kafka and earlier releases can use them.
    #[arg(required = true, value_name = "LOG_DIR", value_delimiter = ',')]
    directories: Vec<PathBuf>,
}

pub(super) fn run(options: &Options, out: &mut dyn Write) -> io::Result<Status> {
    let mut status = Status::Sound;
    for directory in &options.directories {
        let replayed = replay_offline(directory, &options.directories)?;
        for loss in &replayed.losses {
            writeln!(out, "DAMAGED {}", single_line(&loss.to_string()))?;
            status = Status::Damaged;
        }
        let line = format!("{}: {replayed}", directory.display());
        writeln!(out, "{}", single_line(&line))?;
    }
    Ok(status)
}
