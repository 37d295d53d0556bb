//! `chiplog segments replay`.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use client::terminal::single_line;
use engine::journal::{replay_offline, require_journals, unmark_offline};

use super::Status;

#[derive(Args)]
pub struct Options {
    /// The log directories of the node, as in log.dirs. Afterwards Kafka and earlier releases can use them.
    #[arg(required = true, value_name = "LOG_DIR", value_delimiter = ',')]
    directories: Vec<PathBuf>,
    /// Give up the records of a journal that none of the directories has.
    #[arg(long)]
    accept_missing: bool,
}

pub(super) fn run(options: &Options, out: &mut dyn Write) -> io::Result<Status> {
    if !options.accept_missing {
        let advice = "which none of the directories has. Name all log directories of the node, \
                      or add --accept-missing if the journal is lost";
        let mut all = options.directories.iter();
        all.try_for_each(|it| require_journals(it, &options.directories, advice))?;
    }
    let mut status = Status::Sound;
    for directory in &options.directories {
        // Each loss is printed before its evidence is removed, since the command may be interrupted.
        let replayed = replay_offline(directory, &options.directories, &mut |loss| {
            status = Status::Damaged;
            let line = writeln!(out, "DAMAGED {}", single_line(&loss.to_string()));
            // The line below reports an error of the output.
            let _ = line.and_then(|()| out.flush());
        });
        let line = format!("{}: {}", directory.display(), replayed?);
        writeln!(out, "{}", single_line(&line))?;
    }
    (options.directories.iter()).try_for_each(|it| unmark_offline(it))?;
    Ok(status)
}
