//! `chiplog segments repair`: prints the plan, and executes it when asked to.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use client::terminal;
use engine::repair::{Outcome, Plan};
use engine::verify::{Offsets, Partition};

use super::Status;
use super::remote_copies::RemoteCopies;
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tiered::bucket::Bucket;

const FROM_STORE: &str = "name the broker's properties file with --store-config, so that records are taken from the store";
const FROM_REPLICA: &str = "If another replica has them, name a copy of its directory with --from: replication does not \
bring them back.";

#[derive(Args)]
pub struct Options {
    /// The directory of the partition.
    partition: PathBuf,
    /// Take lost batches from this directory: another replica of the partition, or a copy of it.
    #[arg(long, value_name = "DIRECTORY")]
    from: Option<PathBuf>,
    /// A broker's properties file. Lost batches are then also taken from its tiered storage.
    #[arg(long, value_name = "FILE")]
    store_config: Option<PathBuf>,
    /// Repair the partition. The replaced files are kept. Without it, the command only prints its plan.
    #[arg(long)]
    execute: bool,
    /// Do so although records are lost.
    #[arg(long)]
    accept_loss: bool,
}

pub(super) fn run(options: &Options, out: &mut dyn Write) -> io::Result<Status> {
    let bucket = options.store_config.as_deref().map(Bucket::open);
    let bucket = bucket.transpose().map_err(io::Error::other)?;
    let partition = Partition::at(&options.partition)?;
    let bytes = partition.bytes();
    let passes = if options.from.is_some() { 7 } else { 2 };
    let bar = ToolProgressBar::new("Planning", ProgressBarUnit::Bytes, passes * bytes);
    let mut plan = Plan::new(&options.partition, options.from.as_deref(), &mut |bytes| {
        bar.advance(bytes)
    })?;
    drop(bar);
    let copies = match bucket.filter(|_| !plan.lost.is_empty()) {
        Some(bucket) => RemoteCopies::add(&bucket, &mut plan).map_err(|error| {
            io::Error::other(format!(
                "Nothing was changed, since the store may have the lost records and cannot be read: {error}"
            ))
        })?,
        None => RemoteCopies::default(),
    };
    print(&plan, out)?;
    for note in &copies.notes {
        writeln!(out, "NOTE {}", terminal::single_line(note))?;
    }
    let is_refused = plan.loses_records() && !options.accept_loss;
    if !options.execute && plan.report.is_sound() {
        return Ok(Status::Sound);
    }
    if !options.execute || is_refused {
        if is_refused {
            writeln!(out, "Records may be lost. {}", advice(options, &partition))?;
        }
        writeln!(
            out,
            "Nothing was changed.{}",
            if options.execute {
                ""
            } else {
                " Add --execute to repair."
            }
        )?;
        return Ok(Status::Damaged);
    }
    let bar = ToolProgressBar::new("Repairing", ProgressBarUnit::Bytes, 2 * bytes);
    let originals = plan.execute(&mut |bytes| bar.advance(bytes))?;
    drop(bar);
    if let Some(originals) = originals {
        writeln!(
            out,
            "The partition is repaired and verified. The replaced files are in {}.",
            originals.display()
        )?;
    }
    Ok(Status::Sound)
}

/// A loss is advised only after every other way. A copy of a partition, or a killed broker's, may not look tiered.
fn advice(options: &Options, partition: &Partition) -> String {
    const OTHERWISE: &str = "Otherwise add --accept-loss.";
    match (&options.store_config, partition.looks_tiered()) {
        (Some(_), _) => format!("{FROM_REPLICA} {OTHERWISE}"),
        (None, true) => format!("The partition is tiered: {FROM_STORE}. {FROM_REPLICA}"),
        (None, false) => {
            format!("{FROM_REPLICA} If the topic is tiered, {FROM_STORE}. {OTHERWISE}")
        }
    }
}

fn print(plan: &Plan, out: &mut dyn Write) -> io::Result<()> {
    plan.report
        .findings
        .iter()
        .try_for_each(|it| super::print(it, out))?;
    if plan.report.is_sound() {
        return writeln!(out, "No damage found.");
    }
    let removes = plan
        .decisions
        .iter()
        .any(|it| it.outcome == Outcome::Removed);
    let exception = if removes {
        ", except those that are removed below"
    } else {
        ""
    };
    writeln!(
        out,
        "Plan:\n- Keep {} intact batches at their offsets{exception}.",
        plan.report.batches
    )?;
    for offsets in &plan.copied {
        writeln!(out, "- Take {} from the other replica.", Offsets(offsets))?;
    }
    for offsets in &plan.downloaded {
        writeln!(out, "- Take {} from the store.", Offsets(offsets))?;
    }
    for offsets in &plan.lost {
        writeln!(out, "- Leave {} without records.", Offsets(offsets))?;
    }
    for decision in &plan.decisions {
        let (action, reason) = match decision.outcome {
            Outcome::Aborted => ("Abort", "the index lists them as aborted"),
            Outcome::Committed => (
                "Commit",
                "their transaction has ended, and the index lists no abort",
            ),
            Outcome::Unknown => (
                "Abort",
                "they may have been committed, but nothing shows that",
            ),
            Outcome::Removed => (
                "Remove",
                "they may have been aborted, and no offset is free for a marker",
            ),
            Outcome::Open => (
                "Leave open",
                "if their transaction has ended, see `chiplog transactions find-hanging`",
            ),
        };
        writeln!(
            out,
            "- {action} the records of producer {} at {}: {reason}.",
            decision.producer,
            Offsets(&decision.offsets)
        )?;
    }
    writeln!(
        out,
        "- Rewrite the damaged files, and the indexes and snapshots that depend on them."
    )
}
