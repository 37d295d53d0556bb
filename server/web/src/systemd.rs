//! Notifies systemd of the node's state, and resets its watchdog (`sd_notify(3)`). This needs no HTTP port, and
//! does nothing unless `NOTIFY_SOCKET` is set.

use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use logging::rate_limit::LineLimit;
use logging::text::one_line;
use status::{BrokerLifecycleState, NodeStatus};

use crate::probes;

/// How often the progress of a start or a stop is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node that runs looks at its shards if there is no watchdog.
const RUNNING_INTERVAL: Duration = Duration::from_secs(10);
/// A shorter watchdog is not kept.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The time that each report of progress asks for. It is systemd's default for a start and for a stop.
const EXTENSION: Duration = Duration::from_secs(90);
/// A stop asks for more time only for this long, or a disk that hangs would keep the machine from rebooting.
const STOP_EXTENDED_FOR: Duration = Duration::from_secs(600);
/// A start asks for more time until no further log was loaded for this long.
const LOG_RECOVERY_EXTENDED_FOR: Duration = Duration::from_secs(1800);
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// systemd drops a message of more than 4 KiB.
const STATUS_BYTES_MAX: usize = 1024;

/// The socket of the service manager.
pub struct SystemdNotifier {
    socket: UnixDatagram,
    address: SocketAddr,
    /// Held during a message, so that none follows the last one.
    is_finished: Mutex<bool>,
}

/// What is reported to systemd.
#[derive(Clone, Debug)]
struct NodeConditionForSystemd {
    state: BrokerLifecycleState,
    is_ready: bool,
    is_live: bool,
    status: String,
}

/// What systemd has received.
#[derive(Clone, Debug, Default)]
struct SystemdNotificationHistory {
    was_ready: bool,
    stopping_since: Option<Instant>,
    status: String,
    status_since: Option<Instant>,
}

impl SystemdNotifier {
    /// Starts the thread that notifies, if a service manager has asked for it. The node also runs if that fails.
    pub fn start(monitor: &Arc<dyn NodeStatus>, liveness_timeout: Duration) -> Option<Arc<Self>> {
        let path = env::var_os("NOTIFY_SOCKET").filter(|it| !it.is_empty())?;
        let variable = |name| env::var(name).ok();
        let watchdog = watchdog_timeout(variable("WATCHDOG_USEC"), variable("WATCHDOG_PID"));
        let started = SystemdNotifier::open(&path).and_then(|notifier| {
            let notifier = Arc::new(notifier);
            let (on_thread, monitor) = (notifier.clone(), monitor.clone());
            thread::Builder::new()
                .name("systemd".to_owned())
                .spawn(move || on_thread.notify_forever(&*monitor, liveness_timeout, watchdog))?;
            Ok(notifier)
        });
        let warn = |error: &io::Error| {
            tracing::warn!(%error, "systemd is not notified: NOTIFY_SOCKET={}", path.display());
        };
        started.inspect_err(warn).ok()
    }

    fn open(path: &OsStr) -> io::Result<SystemdNotifier> {
        let address = match path.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
            [b'/', ..] => SocketAddr::from_pathname(path)?,
            _ => return Err(io::Error::other("it must begin with / or @")),
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        Ok(SystemdNotifier {
            socket,
            address,
            is_finished: Mutex::new(false),
        })
    }

    /// Sends the last message. `systemctl status` then shows the error that has ended the node.
    pub fn finish(&self, error: Option<String>) {
        let mut is_finished = self.is_finished.lock().expect("lock poisoned");
        *is_finished = true;
        self.send(&match error {
            None => "STOPPING=1\nSTATUS=stopped\n".to_owned(),
            Some(error) => status_line(&error),
        });
    }

    fn notify_forever(
        &self,
        monitor: &dyn NodeStatus,
        liveness_timeout: Duration,
        watchdog: Option<Duration>,
    ) {
        let mut history = SystemdNotificationHistory::default();
        loop {
            let node = NodeConditionForSystemd::of(monitor, liveness_timeout);
            let mut next = history.clone();
            let mut message = next.add(&node, Instant::now());
            if watchdog.is_some() && node.is_live {
                message += "WATCHDOG=1\n";
            }
            let is_finished = self.is_finished.lock().expect("lock poisoned");
            if *is_finished {
                return;
            }
            let is_sent = message.is_empty() || self.send(&message);
            drop(is_finished);
            if is_sent {
                history = next;
            }
            let interval = match is_sent && node.is_ready {
                true => RUNNING_INTERVAL,
                false => PROGRESS_INTERVAL,
            };
            // Two messages may be late before the watchdog ends the node.
            let interval = watchdog.map_or(interval, |timeout| interval.min(timeout / 3));
            monitor.wait_until(interval.max(INTERVAL_MIN), &|| {
                (monitor.state(), monitor.readiness().is_ok()) != (node.state, node.is_ready)
            });
        }
    }

    fn send(&self, message: &str) -> bool {
        static FAILURES: LineLimit = LineLimit::few();
        let sent = self.socket.send_to_addr(message.as_bytes(), &self.address);
        if let Err(error) = &sent
            && let Some(more) = FAILURES.due(error.kind())
        {
            tracing::warn!(%error, "could not notify systemd through NOTIFY_SOCKET{more}");
        }
        sent.is_ok()
    }
}

impl NodeConditionForSystemd {
    fn of(monitor: &dyn NodeStatus, liveness_timeout: Duration) -> NodeConditionForSystemd {
        let state = monitor.state();
        let readiness = probes::readiness(monitor);
        let liveness = probes::liveness(monitor, liveness_timeout);
        let (is_ready, is_live) = (readiness.is_ok(), liveness.is_ok());
        let (Ok(status) | Err(status)) = liveness.and(readiness);
        NodeConditionForSystemd {
            state,
            is_ready,
            is_live,
            status,
        }
    }
}

impl SystemdNotificationHistory {
    /// Returns the lines that bring systemd up to date.
    fn add(&mut self, node: &NodeConditionForSystemd, now: Instant) -> String {
        let mut message = String::new();
        if node.is_ready && !self.was_ready {
            self.was_ready = true;
            message += "READY=1\n";
        }
        let is_new_status = node.status != self.status;
        self.status_since.take_if(|_| is_new_status);
        let status_since = *self.status_since.get_or_insert(now);
        let needs_time = match node.state {
            // A start that is ended now would have to recover the same logs again.
            BrokerLifecycleState::Recovery => now - status_since < LOG_RECOVERY_EXTENDED_FOR,
            BrokerLifecycleState::PendingControlledShutdown
            | BrokerLifecycleState::ShuttingDown => {
                if self.stopping_since.is_none() {
                    message += "STOPPING=1\n";
                }
                let since = *self.stopping_since.get_or_insert(now);
                node.is_live && now - since < STOP_EXTENDED_FOR
            }
            BrokerLifecycleState::NotRunning
            | BrokerLifecycleState::Starting
            | BrokerLifecycleState::Running => false,
        };
        if needs_time {
            message += &format!("EXTEND_TIMEOUT_USEC={}\n", EXTENSION.as_micros());
        }
        if is_new_status {
            self.status.clone_from(&node.status);
            message += &status_line(&node.status);
        }
        message
    }
}

/// A line feed in the text would begin another assignment.
fn status_line(text: &str) -> String {
    let text = one_line(text);
    let end = text.floor_char_boundary(STATUS_BYTES_MAX);
    format!("STATUS={}\n", &text[..end])
}

/// The watchdog's time, unless it is meant for another process, from which this one has inherited the variables.
fn watchdog_timeout(microseconds: Option<String>, process: Option<String>) -> Option<Duration> {
    let is_own = process.is_none_or(|id| id.parse() == Ok(std::process::id()));
    let microseconds: u64 = microseconds?.parse().ok()?;
    (is_own && microseconds > 0).then(|| Duration::from_micros(microseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXTEND: &str = "EXTEND_TIMEOUT_USEC=90000000\n";

    #[test]
    fn time_is_extended_during_a_recovery_and_for_a_limited_part_of_a_stop() {
        let (mut history, begin) = (SystemdNotificationHistory::default(), Instant::now());
        let mut add = |state, status: &str, seconds| {
            let node = NodeConditionForSystemd {
                state,
                is_ready: status == "ready",
                is_live: status != "stalled",
                status: status.to_owned(),
            };
            history.add(&node, begin + Duration::from_secs(seconds))
        };
        assert_eq!(add(BrokerLifecycleState::Starting, "a", 0), "STATUS=a\n");
        assert_eq!(add(BrokerLifecycleState::Recovery, "a", 1799), EXTEND);
        assert_eq!(add(BrokerLifecycleState::Recovery, "a", 1800), "");
        let progress = add(BrokerLifecycleState::Recovery, "c", 5000);
        assert_eq!(progress, format!("{EXTEND}STATUS=c\n"));
        assert_eq!(add(BrokerLifecycleState::Running, "c", 5001), "");
        let ready = add(BrokerLifecycleState::Running, "ready", 5002);
        assert_eq!(ready, "READY=1\nSTATUS=ready\n");
        assert_eq!(add(BrokerLifecycleState::Running, "ready", 5003), "");
        let stopping = add(BrokerLifecycleState::PendingControlledShutdown, "b", 6000);
        assert_eq!(stopping, format!("STOPPING=1\n{EXTEND}STATUS=b\n"));
        assert_eq!(add(BrokerLifecycleState::ShuttingDown, "b", 6598), EXTEND);
        let stalled = add(BrokerLifecycleState::ShuttingDown, "stalled", 6599);
        assert_eq!(stalled, "STATUS=stalled\n");
        assert_eq!(
            add(BrokerLifecycleState::ShuttingDown, "b", 6600),
            "STATUS=b\n"
        );
    }

    #[test]
    fn a_status_is_one_short_line() {
        assert_eq!(status_line("a\nREADY=1"), "STATUS=a\\nREADY=1\n");
        assert_eq!(status_line(&"€".repeat(2000)).len(), 1023 + 8);
    }

    #[test]
    fn the_watchdog_of_another_process_is_ignored() {
        let timeout = |time: &str, process: Option<u32>| {
            watchdog_timeout(Some(time.into()), process.map(|it| it.to_string()))
        };
        let (own, second) = (std::process::id(), Some(Duration::from_secs(1)));
        assert_eq!(timeout("1000000", None), second);
        assert_eq!(timeout("1000000", Some(own)), second);
        assert_eq!(timeout("1000000", Some(own + 1)), None);
        assert_eq!((timeout("0", None), timeout("1s", None)), (None, None));
    }
}
