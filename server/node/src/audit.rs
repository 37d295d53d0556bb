//! Records who did what: each change in the node's log, and all events in the audit log if there is one.
//!
//! 1. The caller describes an `event`. Reads, writes and repeated refusals are first counted on its shard (`minute`).
//! 2. `queue` takes it without waiting, or counts it as part of a gap.
//! 3. The thread `audit-log` formats it (`ocsf`), and appends it to `files`.
//!
//! A process has one audit log, which the broker and the controller of a combined node share.

mod event;
mod files;
pub mod minute;
mod ocsf;
mod queue;

use std::sync::{OnceLock, mpsc};
use std::time::Duration;
use std::{io, mem};

use config::audit::AuditSettings;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::ids::BrokerId;

pub use self::event::{Activity, Client, DETAILS_BYTES_MAX, Event, Outcome, Resource};
use self::files::Files;
use self::queue::{Queue, Share};

/// How long the start and the stop of the node wait for the disk.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The pause after a write, which limits the syncs.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

static QUEUE: OnceLock<Queue> = OnceLock::new();
static NODE_ID: OnceLock<BrokerId> = OnceLock::new();

/// Opens the audit log and starts its thread. A disk that is full or stalls is no error.
pub fn start(settings: &AuditSettings) -> io::Result<()> {
    let (mut files, (opened, result)) = (Files::new(settings.clone()), mpsc::channel());
    let queue = QUEUE.get_or_init(Queue::default);
    ring::affinity::spawn_unpinned("audit-log", move || {
        let tail = files.open();
        let before = tail.as_deref().unwrap_or_default();
        let gap = ocsf::time_unless_stopped(before).map(|last_ms| {
            // The counts of that minute were not written either.
            let since_ms = last_ms - last_ms.rem_euclid(minute::MINUTE_MS);
            Event::gap(
                "the node has ended without writing its last lines",
                since_ms,
            )
        });
        let started = Event::new(Activity::Start, "the node starts");
        queue.add(Share::Changes, gap.into_iter().chain([started]).collect());
        let is_open = tail.is_ok();
        // If the node has started without the result, failed writes report the cause.
        if opened.send(tail.map(drop)).is_err() || is_open {
            write_forever(queue, &files);
        }
    })?;
    result.recv_timeout(WAIT_MAX).unwrap_or(Ok(()))
}

/// Writes the last lines, unless the disk stalls or is full. The next start then records a gap.
pub fn stop() {
    let last = || Event::new(Activity::Stop, "the node has stopped");
    if QUEUE.get().is_some_and(|it| !it.close(last(), WAIT_MAX)) {
        tracing::warn!("the audit log lacks its last lines, since its disk has not taken them");
    }
}

/// The lines that are written from now on name this node. Only the first call counts.
pub fn set_node_id(id: BrokerId) {
    NODE_ID.get_or_init(|| id);
}

/// The events that gaps stand for, since the start. A gap of unknown size counts as one.
pub fn lost_events() -> u64 {
    QUEUE.get().map_or(0, Queue::lost_events)
}

/// Whether the process has an audit log.
pub fn is_on() -> bool {
    QUEUE.get().is_some()
}

/// Writes changes, and attempts at them, to the node's log and to the audit log.
pub fn record_changes(changes: Vec<Event>) {
    changes.iter().for_each(log_change);
    let (failed, made) = changes
        .into_iter()
        .partition(|it| matches!(it.outcome, Outcome::Failure(_)));
    add(Share::Access, failed);
    add(Share::Changes, made);
}

/// Writes logins or producer ids to the audit log.
pub fn record_access(events: Vec<Event>) {
    add(Share::Access, events);
}

fn add(share: Share, events: Vec<Event>) {
    if let Some(queue) = QUEUE.get().filter(|_| !events.is_empty()) {
        queue.add(share, events);
    }
}

fn log_change(change: &Event) {
    // Any client can fail, so failures cannot use up the lines of changes that were made.
    static MADE: LineLimit = LineLimit::new(20_000, 10_000);
    static FAILED: LineLimit = LineLimit::new(1000, 200);
    let limit = match change.outcome {
        Outcome::Failure(_) => &FAILED,
        Outcome::Success | Outcome::Unknown(_) => &MADE,
    };
    let Some(client) = &change.client else {
        return;
    };
    let Some(more) = limit.due(&client.user) else {
        return;
    };
    let name = change.resource.as_ref().map(|it| Quoted(&it.name));
    let details = (!change.details.is_empty()).then_some(Quoted(&change.details));
    tracing::info!(
        name = name.map(tracing::field::display),
        resource = (change.resource.as_ref()).map(|it| tracing::field::display(it.kind)),
        details = details.map(tracing::field::display),
        outcome = %change.outcome.code(),
        user = %Quoted(&client.user),
        address = %client.address.ip(),
        client_id = %Quoted(client.id.as_deref().unwrap_or_default()),
        // It also keeps a change that is made again from being collapsed as a repeated line.
        request = %format_args!("{}/{}", client.address.port(), client.correlation_id.unwrap_or_default()),
        forwarded_by = client.forwarded_by.map(tracing::field::display),
        "request to {}{more}",
        change.message
    );
}

fn write_forever(queue: &Queue, files: &Files) {
    loop {
        let (events, mut lines) = (queue.take(), String::new());
        for (at, event) in events.iter().enumerate() {
            lines += &ocsf::line(event, NODE_ID.get().copied());
            lines.push('\n');
            if lines.len() >= files.write_bytes() || at + 1 == events.len() {
                append(queue, files, &mem::take(&mut lines));
            }
        }
        drop(events);
        queue.on_written();
        queue.pause(WRITE_INTERVAL);
    }
}

/// Returns when the lines are on the disk. Later ones wait in the queue until then.
fn append(queue: &Queue, files: &Files, lines: &str) {
    static LINES: LineLimit = LineLimit::few();
    let mut has_failed = false;
    while let Err(error) = files.append(lines) {
        has_failed = true;
        if let Some(more) = LINES.due(()) {
            let file = files.path().display();
            tracing::error!(%file, %error, "could not write the audit log; its lines wait in memory{more}");
        }
        queue.pause(RETRY_INTERVAL);
    }
    if has_failed {
        tracing::info!("the audit log is written again");
    }
}
