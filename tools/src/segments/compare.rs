//! `chiplog segments compare`.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use engine::verify::{Partition, compare};
use serde_json::json;

use super::Status;
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};

#[derive(Args)]
pub struct Options {
    /// The directory of a partition.
    first: PathBuf,
    /// That of another replica, or a copy of it.
    second: PathBuf,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(options: &Options, out: &mut dyn Write) -> io::Result<Status> {
    let (first, second) = (
        Partition::at(&options.first)?,
        Partition::at(&options.second)?,
    );
    let bar = ToolProgressBar::new(
        "Comparing",
        ProgressBarUnit::Bytes,
        2 * (first.bytes() + second.bytes()),
    );
    let found = compare([&first, &second], &mut |bytes| bar.advance(bytes))?;
    drop(bar);
    for finding in [&first, &second]
        .into_iter()
        .filter_map(Partition::journal_finding)
    {
        super::print(&finding, &mut client::terminal::stderr())?;
    }
    let status = found.difference.map_or(Status::Sound, |_| Status::Damaged);
    if options.json {
        let replicas = found
            .offsets
            .map(|it| json!({"startOffset": it.start.0, "endOffset": it.end.0}));
        let difference = found
            .difference
            .map(|(offset, cause)| json!({"offset": offset.0, "cause": cause.to_string()}));
        let compacted = found.compacted_from.map(|it| it.0);
        writeln!(
            out,
            "{:#}",
            json!({"replicas": replicas, "difference": difference, "compactedFrom": compacted})
        )?;
        return Ok(status);
    }
    for (replica, offsets) in [first, second].iter().zip(&found.offsets) {
        writeln!(
            out,
            "{}: start offset {}, end offset {}",
            replica.path.display(),
            offsets.start,
            offsets.end
        )?;
    }
    if let Some(offset) = found.compacted_from {
        writeln!(
            out,
            "From offset {offset} on, one has records that the other lacks, as compaction leaves them."
        )?;
    }
    match found.difference {
        Some((offset, cause)) => writeln!(
            out,
            "The replicas first differ at offset {offset}: {cause}."
        )?,
        None => writeln!(out, "The replicas agree in all offsets that both have.")?,
    }
    Ok(status)
}
