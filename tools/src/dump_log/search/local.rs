//! Lists the logs that files and directories name.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use client::{note, terminal};
use engine::TopicPartition;
use scan::{Log, Segment, SegmentFiles};

use super::SearchOptions;
use crate::dump_log::directories::{self, LocalLog, base_of};
use crate::dump_log::{file_name, note_journal};
use crate::tool_error::{ToolError, ToolResult};

/// Segments of one directory that are named in their order are one log.
pub fn logs(
    names: &[String],
    options: &SearchOptions,
    errors: &mut dyn Write,
) -> ToolResult<Vec<Log<'static>>> {
    let selects = |name: Option<&TopicPartition>| {
        options.selects(name.map(|it| (&*it.topic, it.partition.0)))
    };
    let mut found: Vec<LocalLog> = Vec::new();
    for path in names.iter().map(Path::new) {
        let failed = |error| ToolError::message(format!("{}: {error}", path.display()));
        if fs::metadata(path).map_err(failed)?.is_dir() {
            found.extend(directories::logs_in(path, &|it| selects(Some(it))).map_err(failed)?);
            continue;
        }
        let name = file_name(path);
        if !path.is_file() || !(name.contains(".log") || name.ends_with(".checkpoint")) {
            return Err(failed(io::Error::other(
                "a search reads segments; name a .log file or a directory",
            )));
        }
        let is_before = |it: &PathBuf| {
            it.parent() == path.parent() && base_of(it).is_some() && base_of(it) < base_of(path)
        };
        match found.last_mut() {
            Some(log) if log.segments.last().is_some_and(is_before) => {
                log.segments.push(path.to_owned())
            }
            _ => found.push(LocalLog {
                name: path.parent().and_then(directories::name_of),
                segments: vec![path.to_owned()],
            }),
        }
    }
    found.retain(|it| selects(it.name.as_ref()));
    // One note is enough for a busy node with many partitions.
    for last in found.iter().filter_map(|it| it.segments.last()) {
        if note_journal(last, errors)? {
            break;
        }
    }
    Ok(found.into_iter().map(log).collect())
}

fn log(found: LocalLog) -> Log<'static> {
    let paths = found.segments;
    let ends = paths.iter().skip(1).map(|it| base_of(it)).chain([None]);
    let segments = paths.iter().zip(ends).map(|(path, end)| {
        let base = base_of(path).unwrap_or(-1);
        Segment {
            path: path.clone(),
            base,
            offsets: base..end.unwrap_or(i64::MAX),
            // An error is reported when the file is opened.
            bytes: fs::metadata(path).map_or(0, |it| it.len()),
        }
    });
    Log {
        name: found.name,
        segments: segments.collect(),
        open: Box::new(move |index, _| open(&paths[index])),
    }
}

fn open(path: &Path) -> io::Result<Option<SegmentFiles>> {
    match SegmentFiles::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let path = path.to_string_lossy();
            note!(
                "NOTE {} was deleted after it was listed. If compaction has moved its records, search again.",
                terminal::single_line(&path)
            );
            Ok(None)
        }
        opened => opened.map(Some),
    }
}
