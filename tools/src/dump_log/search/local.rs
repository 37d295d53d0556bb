//! Lists the logs that files and directories name, and opens each when it is its turn.
//!
//! Compaction moves records into earlier segments, which a search may have passed. So all segments of a log are
//! opened before the first is read, and the search sees them as they were then.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use client::{note, terminal};
use engine::{TopicPartition, set_aside};
use scan::{Log, Segment, SegmentFiles};

use super::{Input, SearchOptions};
use crate::dump_log::directories::{self, LocalLog, base_of};
use crate::dump_log::{file_name, note_journal};
use crate::tool_error::{ToolError, ToolResult};

/// A broker has two seconds to replace segments.
const LISTINGS_MAX: usize = 100;
const LISTING_PAUSE: Duration = Duration::from_millis(20);

/// The segments of one directory are one log, in whatever order and however often they are named.
pub fn logs(
    names: &[String],
    options: &SearchOptions,
    errors: &mut dyn Write,
) -> ToolResult<Vec<Input<'static>>> {
    let selects = |name: Option<&TopicPartition>| {
        options.selects(name.map(|it| (&*it.topic, it.partition.0)))
    };
    let (mut found, mut indexes) = (Vec::<LocalLog>::new(), HashMap::new());
    for path in names.iter().map(Path::new) {
        let named = logs_at(path, &|it| selects(Some(it))).map_err(|it| failed(path, &it))?;
        for log in named.into_iter().filter(|it| selects(it.name.as_ref())) {
            match indexes.entry(place_of(&log)) {
                Entry::Vacant(entry) => {
                    entry.insert(found.len());
                    found.push(log);
                }
                Entry::Occupied(entry) => {
                    let known = &mut found[*entry.get()];
                    known.directory = known.directory.take().or(log.directory);
                    known.segments.extend(log.segments);
                }
            }
        }
    }
    for log in &mut found {
        log.segments.sort_by_cached_key(|it| base_of(it));
        log.segments.dedup_by_key(|it| base_of(it));
    }
    // One note is enough for a busy node with many partitions.
    for last in found.iter().filter_map(|it| it.segments.last()) {
        if note_journal(last, errors)? {
            break;
        }
    }
    // If this fails, a log with too many segments gets the error.
    let _ = ring::file_limit::raise();
    let input = |log: LocalLog| Input {
        name: log.name.clone(),
        bytes: log
            .segments
            .iter()
            .flat_map(fs::metadata)
            .map(|it| it.len())
            .sum(),
        open: Box::new(move || open(&log)),
    };
    Ok(found.into_iter().map(input).collect())
}

fn logs_at(path: &Path, is_wanted: &dyn Fn(&TopicPartition) -> bool) -> io::Result<Vec<LocalLog>> {
    if fs::metadata(path)?.is_dir() {
        return directories::logs_in(path, is_wanted);
    }
    let name = file_name(path);
    if !path.is_file() || !(name.contains(".log") || name.ends_with(".checkpoint")) {
        return Err(io::Error::other(
            "a search reads segments; name a .log file or a directory",
        ));
    }
    Ok(vec![LocalLog {
        name: path.parent().and_then(directories::name_of),
        directory: None,
        segments: vec![path.to_owned()],
    }])
}

/// The directory of a log, or the file that is a log of its own.
fn place_of(log: &LocalLog) -> PathBuf {
    let canonical = |path: &Path| {
        let path = Path::new(".").join(path);
        path.canonicalize().unwrap_or(path)
    };
    if let Some(directory) = &log.directory {
        return canonical(directory);
    }
    let file = &log.segments[0];
    match file.parent().map(canonical) {
        Some(parent) if base_of(file).is_some() && !parent.ends_with(set_aside::DIRECTORY) => {
            parent
        }
        _ => canonical(file),
    }
}

fn open(log: &LocalLog) -> ToolResult<Log<'static>> {
    let files = match &log.directory {
        Some(directory) => open_directory(directory)?,
        None => open_all(&log.segments)?,
    };
    let ends = files.iter().skip(1).map(|it| base_of(&it.0)).chain([None]);
    let segments = files.iter().zip(ends).map(|((path, file), end)| {
        let base = base_of(path).unwrap_or(-1);
        Ok(Segment {
            path: path.clone(),
            base,
            offsets: base..end.unwrap_or(i64::MAX),
            bytes: file.metadata()?.len(),
        })
    });
    Ok(Log {
        name: log.name.clone(),
        segments: segments.collect::<io::Result<_>>()?,
        open: Box::new(move |index, _| {
            let (path, file) = &files[index];
            Ok(Some(Arc::new(SegmentFiles::new(file.try_clone()?, path))))
        }),
    })
}

/// Opens the segments between two listings that agree.
fn open_directory(directory: &Path) -> ToolResult<Vec<(PathBuf, File)>> {
    let mut opened: Option<(Vec<PathBuf>, ToolResult<_>)> = None;
    for _ in 0..LISTINGS_MAX {
        let listing = match directories::list(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let name = directory.to_string_lossy();
                let name = terminal::single_line(&name);
                note!("NOTE {name} was deleted or moved before it was searched.");
                return Ok(Vec::new());
            }
            listing => listing.map_err(|it| failed(directory, &it))?,
        };
        match opened.take() {
            _ if listing.has_swap => thread::park_timeout(LISTING_PAUSE),
            Some((paths, files)) if listing.segments.starts_with(&paths) => return files,
            _ => opened = Some((listing.segments.clone(), open_all(&listing.segments))),
        }
    }
    Err(ToolError::message(format!(
        "{}: compaction has not finished replacing segments. Start the broker, or name the .log and .log.swap files.",
        directory.display()
    )))
}

fn open_all(paths: &[PathBuf]) -> ToolResult<Vec<(PathBuf, File)>> {
    let open = |path: &PathBuf| {
        let file = File::open(path).map_err(|it| failed(path, &it))?;
        Ok((path.clone(), file))
    };
    paths.iter().map(open).collect()
}

fn failed(path: &Path, error: &io::Error) -> ToolError {
    ToolError::message(format!("{}: {error}", path.display()))
}
