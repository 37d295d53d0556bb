//! `chiplog segments verify`. A partition that cannot be read does not end the check of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use clap::Args;
use client::note;
use engine::verify::{Finding, Journals, Kind, Partition, Report, Selection, verify};
use remote::inventory::Stored;
use serde_json::{Value, json};

use super::Status;
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tiered::bucket::{Bucket, Download, Selected};
use crate::tiered::completeness;

const ENDS: &str = "The store alone does not show whether the oldest or the newest segments of a partition are gone. \
`chiplog tiered check` does.";

#[derive(Args)]
pub struct Options {
    /// Log directories, directories of partitions, or segments. A broker may be using them.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// A broker's properties file. Each PATH is then a topic in its tiered storage, or the beginning of keys there.
    #[arg(long, value_name = "FILE", conflicts_with = "threads")]
    store_config: Option<PathBuf>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    /// The partitions that are read at once; by default one for each core, up to 4. Use 1 for a rotating disk.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=64))]
    threads: Option<u8>,
}

#[derive(Default)]
struct Summary {
    partitions: BTreeSet<PathBuf>,
    damaged_partitions: BTreeSet<PathBuf>,
    segments: usize,
    bytes: u64,
    batches: u64,
    lost_offsets: i64,
    /// Records are missing whose offsets nothing shows, such as those of a missing journal.
    has_uncounted_loss: bool,
    is_damaged: bool,
    is_remote: bool,
    /// Only kept for JSON.
    findings: Vec<Finding>,
    errors: Vec<String>,
}

pub(super) fn run(options: &Options, out: &mut dyn Write) -> io::Result<Status> {
    let summary = match &options.store_config {
        None => of_files(options, out)?,
        Some(config) => of_bucket(
            &Bucket::open(config).map_err(io::Error::other)?,
            options,
            out,
        )?,
    };
    match options.json {
        true => writeln!(out, "{:#}", summary.json())?,
        false => summary.print(out)?,
    }
    Ok(match (summary.is_damaged, summary.errors.is_empty()) {
        (true, _) => Status::Damaged,
        (false, false) => Status::Failed,
        (false, true) => Status::Sound,
    })
}

fn of_files(options: &Options, out: &mut dyn Write) -> io::Result<Summary> {
    let (mut summary, mut partitions) = (Summary::default(), Vec::new());
    let journals = Arc::new(Journals::in_all(&options.paths));
    for path in &options.paths {
        match Selection::among(path, journals.clone()) {
            Ok(selection) => {
                summary.add(selection.findings, options, out)?;
                partitions.extend(selection.partitions);
            }
            Err(error) => partitions.push(Err(error)),
        }
    }
    let bar = ToolProgressBar::new(
        "Verifying",
        ProgressBarUnit::Bytes,
        partitions.iter().flatten().map(Partition::bytes).sum(),
    );
    let threads = options.threads.map_or_else(
        || thread::available_parallelism().map_or(1, |it| it.get().min(4)),
        usize::from,
    );
    let check = |partition: io::Result<Partition>| {
        partition.and_then(|it| Ok((verify(&it, &mut |bytes| bar.advance(bytes))?, it)))
    };
    in_parallel(partitions, threads, check, |checked| {
        match checked {
            Ok((report, partition)) => {
                summary.count(&report, &partition);
                bar.suspend(|| summary.add(report.findings, options, out))?;
            }
            Err(error) => summary.fail(&error),
        }
        Ok(())
    })?;
    Ok(summary)
}

/// Downloads one segment at a time. Remote segments may overlap, so each is verified alone.
fn of_bucket(bucket: &Bucket, options: &Options, out: &mut dyn Write) -> io::Result<Summary> {
    let (mut summary, mut partitions) = (Summary::default(), Vec::new());
    summary.is_remote = true;
    for path in &options.paths {
        match bucket.select(&path.to_string_lossy()) {
            Ok(selected) => partitions.extend(selected),
            Err(error) => summary.fail(&error),
        }
    }
    let uploaded = partitions.iter().flat_map(Selected::uploaded);
    let bytes = uploaded.map(Stored::bytes).sum();
    let bar = ToolProgressBar::new("Verifying", ProgressBarUnit::Bytes, bytes);
    for partition in &partitions {
        let folder = completeness::folder(&partition.0[0]);
        for segment in partition.uploaded() {
            match completeness::download(bucket, segment) {
                Ok(Some(copy)) => {
                    let (report, mut files) = verify_copy(&copy, segment)?;
                    files.path.clone_from(&folder);
                    summary.count(&report, &files);
                    bar.suspend(|| summary.add(report.findings, options, out))?;
                }
                Ok(None) => {}
                Err(error) => summary.fail(&error),
            }
            bar.advance(segment.bytes());
        }
        match completeness::check(bucket, partition) {
            Ok(found) => {
                summary.count_missing(&found.findings, folder);
                bar.suspend(|| summary.add(found.findings, options, out))?;
                found.doubts.iter().for_each(|it| summary.fail(it));
            }
            Err(error) => summary.fail(&error),
        }
    }
    Ok(summary)
}

/// The findings name objects instead of the downloaded files.
fn verify_copy(copy: &Download, segment: &Stored) -> io::Result<(Report, Partition)> {
    let files = copy.files()?;
    let mut report = verify(&files, &mut |_| {})?;
    for finding in &mut report.findings {
        let suffix = if copy.indexes.contains(&finding.file) {
            "indexes"
        } else {
            "log"
        };
        finding.file = format!("{}.{suffix}", segment.stem).into();
    }
    Ok((report, files))
}

/// Passes the results to `take` in the order of the items.
fn in_parallel<T: Send, R: Send>(
    items: Vec<T>,
    threads: usize,
    work: impl Fn(T) -> R + Sync,
    mut take: impl FnMut(R) -> io::Result<()>,
) -> io::Result<()> {
    let items = Mutex::new(items.into_iter().enumerate());
    let (next, work) = (&|| items.lock().expect("lock poisoned").next(), &work);
    thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for sender in std::iter::repeat_n(sender, threads) {
            scope.spawn(move || {
                std::iter::from_fn(next).all(|(n, item)| sender.send((n, work(item))).is_ok())
            });
        }
        let (mut early, mut taken) = (BTreeMap::new(), 0);
        for (n, result) in results {
            early.insert(n, result);
            while let Some(result) = early.remove(&taken) {
                take(result)?;
                taken += 1;
            }
        }
        Ok(())
    })
}

impl Summary {
    fn count(&mut self, report: &Report, partition: &Partition) {
        self.partitions.insert(partition.path.clone());
        self.damaged_partitions
            .extend((!report.is_sound()).then(|| partition.path.clone()));
        self.segments += partition.segments.len();
        self.bytes += partition.bytes();
        self.batches += report.batches;
        self.lost_offsets = report
            .lost
            .iter()
            .map(|it| it.end - it.start)
            .fold(self.lost_offsets, i64::saturating_add);
    }

    fn count_missing(&mut self, findings: &[Finding], partition: PathBuf) {
        let lost = findings.iter().map(|it| it.lost.end - it.lost.start);
        self.lost_offsets = lost.fold(self.lost_offsets, i64::saturating_add);
        if findings.iter().any(Finding::is_damage) {
            self.damaged_partitions.insert(partition.clone());
        }
        self.partitions.insert(partition);
    }

    fn fail(&mut self, error: &dyn Display) {
        note!("ERROR {error}");
        self.errors.push(error.to_string());
    }

    fn add(
        &mut self,
        findings: Vec<Finding>,
        options: &Options,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        self.is_damaged |= findings.iter().any(Finding::is_damage);
        let is_uncounted = |it: &Finding| it.kind == Kind::Missing && it.lost.is_empty();
        self.has_uncounted_loss |= findings.iter().any(is_uncounted);
        if !options.json {
            return findings.iter().try_for_each(|it| super::print(it, out));
        }
        self.findings.extend(findings);
        Ok(())
    }

    fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(
            out,
            "Partitions: {}, segments: {}, batches: {}, bytes: {}",
            self.partitions.len(),
            self.segments,
            self.batches,
            self.bytes
        )?;
        if self.is_remote && self.segments > 0 {
            writeln!(out, "{ENDS}")?;
        }
        if self.is_damaged {
            let advice = if self.is_remote {
                ""
            } else {
                " See `chiplog segments repair --help`."
            };
            writeln!(
                out,
                "Damaged partitions: {}, lost offsets: {}.{advice}",
                self.damaged_partitions.len(),
                self.lost_offsets
            )?;
        }
        if self.has_uncounted_loss {
            writeln!(
                out,
                "More may be lost: that number has only the offsets that the findings name."
            )?;
        }
        match self.errors.len() {
            0 if self.is_damaged => Ok(()),
            0 => writeln!(out, "No damage found."),
            errors => writeln!(out, "Not verified because of errors: {errors}"),
        }
    }

    fn json(&self) -> Value {
        let findings = self.findings.iter().map(|it| {
            let bytes = (!it.bytes.is_empty()).then(|| json!({"first": it.bytes.start, "last": it.bytes.end - 1}));
            let lost = (!it.lost.is_empty()).then(|| json!({"first": it.lost.start.0, "last": it.lost.end.0 - 1}));
            json!({"kind": it.kind.name(), "file": it.file.to_string_lossy(), "bytes": bytes, "lostOffsets": lost, "cause": it.cause})
        });
        json!({
            "damaged": self.is_damaged,
            "partitions": self.partitions.len(),
            "damagedPartitions": self.damaged_partitions.len(),
            "segments": self.segments,
            "batches": self.batches,
            "bytes": self.bytes,
            "lostOffsets": self.lost_offsets,
            "findings": findings.collect::<Value>(),
            "errors": self.errors,
        })
    }
}
