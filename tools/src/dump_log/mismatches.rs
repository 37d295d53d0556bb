//! Collects mismatches between indexes and logs, which are printed after all files.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::scala_order::ScalaIterationOrderSet;
use crate::java_order::java_hash;

/// Pairs of numbers for each file.
type MismatchesByFile = Vec<(PathBuf, Vec<(i64, i64)>)>;

/// The mismatches by kind and file.
#[derive(Default)]
pub struct DumpLogIndexAndOffsetMismatches {
    offset_index: MismatchesByFile,
    time_index: MismatchesByFile,
    time_order: MismatchesByFile,
    time_offsets: MismatchesByFile,
    gaps: MismatchesByFile,
    /// Only `--read-past-damage` sets it.
    pub has_damage: bool,
}

fn list<'a>(files: &'a mut MismatchesByFile, path: &Path) -> &'a mut Vec<(i64, i64)> {
    let path = super::absolute(path);
    let known = files.iter().position(|(other, _)| *other == path);
    let at = known.unwrap_or_else(|| {
        files.push((path, Vec::new()));
        files.len() - 1
    });
    &mut files[at].1
}

/// Returns the files in the order of Kafka's tool.
fn in_order(files: &MismatchesByFile) -> impl Iterator<Item = &(PathBuf, Vec<(i64, i64)>)> {
    let mut order = ScalaIterationOrderSet::default();
    for file in files {
        order.insert(java_hash(&file.0.to_string_lossy()), file);
    }
    order.into_entries()
}

impl DumpLogIndexAndOffsetMismatches {
    /// Adds an index entry that refers to a batch with another offset.
    pub fn index_offset(&mut self, path: &Path, index: i64, log: i64) {
        list(&mut self.offset_index, path).push((index, log));
    }

    /// Adds a time index entry whose timestamp differs from that of its batch.
    pub fn timestamp(&mut self, path: &Path, index: i64, log: i64) {
        list(&mut self.time_index, path).push((index, log));
    }

    /// Adds a time index entry whose timestamp is not above the previous one.
    pub fn time_order(&mut self, path: &Path, index: i64, previous: i64) {
        list(&mut self.time_order, path).push((index, previous));
    }

    /// Adds a time index entry whose offset is not the last one of a batch.
    pub fn time_offset(&mut self, path: &Path, index: i64, log: i64) {
        list(&mut self.time_offsets, path).push((index, log));
    }

    /// Adds two successive records whose offsets are not consecutive.
    pub fn gap(&mut self, path: &Path, first: i64, second: i64) {
        list(&mut self.gaps, path).push((first, second));
    }

    /// Prints the mismatches so far, and forgets them.
    pub fn flush(&mut self, out: &mut dyn Write) -> io::Result<()> {
        let printed = std::mem::take(self);
        self.has_damage = printed.has_damage;
        printed.print(out)
    }

    fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        for (path, pairs) in in_order(&self.offset_index) {
            writeln!(out, "Mismatches in :{}", path.display())?;
            // Here and for gaps, Kafka's tool prints the last one first.
            for (index, log) in pairs.iter().rev() {
                writeln!(out, "  Index offset: {index}, log offset: {log}")?;
            }
        }
        for (path, pairs) in in_order(&self.time_index) {
            writeln!(out, "Found timestamp mismatch in :{}", path.display())?;
            for (index, log) in pairs {
                writeln!(out, "  Index timestamp: {index}, log timestamp: {log}")?;
            }
        }
        for (path, pairs) in in_order(&self.time_order) {
            writeln!(out, "Found out of order timestamp in :{}", path.display())?;
            for (index, previous) in pairs {
                writeln!(
                    out,
                    "  Index timestamp: {index}, Previously indexed timestamp: {previous}"
                )?;
            }
        }
        for (_, pairs) in in_order(&self.time_offsets) {
            let heading = "The following indexed offsets are not found in the log.";
            writeln!(out, "{heading}")?;
            for (index, log) in pairs {
                writeln!(out, "Indexed offset: {index}, found log offset: {log}")?;
            }
        }
        for (path, pairs) in in_order(&self.gaps) {
            writeln!(out, "Non-consecutive offsets in {}", path.display())?;
            for (first, second) in pairs.iter().rev() {
                writeln!(out, "  {first} is followed by {second}")?;
            }
        }
        Ok(())
    }
}
