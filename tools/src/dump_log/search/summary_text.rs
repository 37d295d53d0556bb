//! Prints the summary of a topic as tables.

use std::io::{self, Write};

use chrono::{DateTime, SecondsFormat};
use client::terminal::single_line;
use indicatif::HumanBytes;
use scan::summary::report::{Partition, Report};

use crate::table::{TextTable, or_nothing};

/// Of a key in a table. JSON has more of it.
const KEY_CHARS_MAX: usize = 60;

pub fn print(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let sum = |of: fn(&Partition) -> u64| report.partitions.iter().map(of).sum::<u64>();
    writeln!(
        out,
        "Topic {}: {} records in {} batches, {}.",
        single_line(report.topic.as_deref().unwrap_or("without a name")),
        sum(|it| it.records),
        sum(|it| it.batches),
        HumanBytes(sum(|it| it.bytes))
    )?;
    print_partitions(report, out)?;
    if sum(|it| it.records) == 0 {
        return Ok(());
    }
    print_storage(report, out)?;
    print_producers(report, out)?;
    print_keys(report, out)?;
    let is_exact = report.partitions.iter().all(|it| it.compaction.is_exact);
    let about = if is_exact { "" } else { "about " };
    let freed_bytes = sum(|it| it.compaction.freed_bytes);
    writeln!(
        out,
        "\nCompaction would free {about}{} records, of which {} have no key, and about {} ({:.1}%). There are {about}{} keys.",
        sum(|it| it.compaction.freed_records),
        sum(|it| it.compaction.records_without_key),
        HumanBytes(freed_bytes),
        100.0 * freed_bytes as f64 / sum(|it| it.bytes) as f64,
        sum(|it| it.compaction.keys),
    )
}

fn print_partitions(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let heading = &[
        "Partition",
        "FirstOffset",
        "LastOffset",
        "EarliestTime",
        "LatestTime",
        "Records",
        "Size",
    ];
    let rows = report.partitions.iter().map(|it| {
        [
            or_nothing(it.partition),
            or_nothing(it.first_offset),
            or_nothing(it.last_offset),
            time(it.min_timestamp),
            time(it.max_timestamp),
            it.records.to_string(),
            size(it.bytes),
        ]
    });
    table("", heading, rows, out)
}

fn print_storage(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let rows = report.codecs.iter().map(|it| {
        let ratio = format!("{:.2}", it.uncompressed_bytes as f64 / it.bytes as f64);
        [
            it.codec.into(),
            it.batches.to_string(),
            size(it.bytes),
            size(it.uncompressed_bytes),
            ratio,
        ]
    });
    table(
        "",
        &["Codec", "Batches", "Size", "Uncompressed", "Ratio"],
        rows,
        out,
    )?;
    let rows = report.sizes.iter().map(|it| {
        let [min, median, mean, p99, max] =
            [it.min, it.median, it.mean, it.p99, it.max].map(|it| it.to_string());
        [it.of.into(), min, median, mean, p99, max]
    });
    table(
        "",
        &["BytesOf", "Min", "Median", "Mean", "P99", "Max"],
        rows,
        out,
    )?;
    let rows = report.values.iter().map(|it| {
        [
            it.kind.into(),
            it.records.to_string(),
            or_nothing(it.first_partition),
            it.first_offset.to_string(),
        ]
    });
    table(
        "",
        &["Values", "Records", "FirstPartition", "FirstOffset"],
        rows,
        out,
    )
}

fn print_producers(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let count = report
        .producer_count
        .map_or("thousands".into(), |it| it.to_string());
    let rows = report.producers.iter().map(|it| {
        [
            it.producer_id.to_string(),
            range(it.records, it.uncounted_records_max),
            size(it.batch_bytes),
        ]
    });
    let title = format!("Producers with the most records, of {count} in all:");
    table(&title, &["ProducerId", "Records", "Size"], rows, out)?;
    let (committed, aborted, open) = (
        report.committed_records,
        report.aborted_records,
        report.open_records,
    );
    if committed + aborted + open > 0 {
        writeln!(
            out,
            "\nRecords in transactions: {committed} committed, {aborted} aborted, {open} open."
        )?;
    }
    let rows = report.partitions.iter().flat_map(|partition| {
        partition.open_transactions.iter().map(|it| {
            [
                or_nothing(partition.partition),
                it.producer_id.to_string(),
                it.producer_epoch.to_string(),
                it.first_offset.to_string(),
                time(Some(it.first_timestamp)),
                it.records.to_string(),
            ]
        })
    });
    let count: usize = report
        .partitions
        .iter()
        .map(|it| it.open_transaction_count)
        .sum();
    let heading = &[
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "FirstOffset",
        "FirstTime",
        "Records",
    ];
    table(
        &format!("Open transactions, {count} in all:"),
        heading,
        rows,
        out,
    )
}

fn print_keys(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    if report.frequent_keys.is_empty() && !report.largest_keys.is_empty() {
        writeln!(out, "\nNo key is clearly more frequent than the others.")?;
    }
    let rows = report.frequent_keys.iter();
    let rows = rows.map(|it| {
        [
            range(it.records, it.uncounted_records_max),
            size(it.bytes),
            key(&it.key),
        ]
    });
    table(
        "Most frequent keys:",
        &["Records", "Size", "Key"],
        rows,
        out,
    )?;
    let rows = report.largest_keys.iter();
    let rows = rows.map(|it| {
        [
            it.record_bytes.to_string(),
            it.key_size.to_string(),
            key(&it.key),
        ]
    });
    table(
        "Keys of the largest records:",
        &["RecordBytes", "KeyBytes", "Key"],
        rows,
        out,
    )
}

/// Prints nothing if there are no rows.
fn table<const COLUMNS: usize>(
    title: &str,
    heading: &'static [&'static str; COLUMNS],
    rows: impl Iterator<Item = [String; COLUMNS]>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut table = TextTable::new(heading);
    rows.for_each(|row| table.push(row.into()));
    if table.is_empty() {
        return Ok(());
    }
    writeln!(out)?;
    if !title.is_empty() {
        writeln!(out, "{title}")?;
    }
    table.print(false, out)
}

fn key(text: &str) -> String {
    match text.char_indices().nth(KEY_CHARS_MAX) {
        Some((end, _)) => format!("{}...", single_line(&text[..end])),
        None => single_line(text).into_owned(),
    }
}

fn range(counted: u64, uncounted_max: u64) -> String {
    match uncounted_max {
        0 => counted.to_string(),
        _ => format!("{counted} to {}", counted + uncounted_max),
    }
}

fn size(bytes: u64) -> String {
    HumanBytes(bytes).to_string()
}

fn time(millis: Option<i64>) -> String {
    let time = millis.and_then(DateTime::from_timestamp_millis);
    let time = time.map(|it| it.to_rfc3339_opts(SecondsFormat::Millis, true));
    or_nothing(time.or(millis.map(|it| it.to_string())))
}
