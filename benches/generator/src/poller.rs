//! Waits for sockets with epoll (level-triggered), with a timeout in nanoseconds.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};

use rustix::event::{Timespec, epoll};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime,
};

use crate::clock::Nanos;

/// The maximum number of events from one system call.
const EVENTS_MAX: usize = 256;
/// Shorter timeouts use the timer. epoll rounds up to milliseconds, which would send the records of a fixed rate late,
/// and in bursts unless a response wakes the thread. `epoll_pwait2` needs Linux 5.11.
const TIMER_BELOW: Nanos = Nanos(50_000_000);
/// No socket may have this token.
const TIMER_TOKEN: u64 = u64::MAX - 1;

/// The events to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollInterest {
    /// The socket can be read or was closed.
    Read,
    /// The socket can be read, was closed, or can be written.
    ReadWrite,
}

/// The events of one socket.
#[derive(Clone, Copy, Debug)]
pub struct ReadySocket {
    /// What the socket was added with.
    pub token: u64,
    /// Whether it can be read. This includes closed and failed connections.
    pub readable: bool,
    /// Whether its send buffer has room.
    pub writable: bool,
}

/// An epoll instance with a timer.
pub struct EpollPoller {
    epoll: OwnedFd,
    /// Edge-triggered, so it is never read.
    timer: OwnedFd,
}

impl EpollPoller {
    /// Creates an instance without sockets.
    pub fn new() -> io::Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        let data = epoll::EventData::new_u64(TIMER_TOKEN);
        epoll::add(
            &epoll,
            &timer,
            data,
            epoll::EventFlags::IN | epoll::EventFlags::ET,
        )?;
        Ok(Self { epoll, timer })
    }

    /// Adds a socket with a token that the caller chooses.
    pub fn add(&self, socket: impl AsFd, token: u64, interest: PollInterest) -> io::Result<()> {
        let data = epoll::EventData::new_u64(token);
        Ok(epoll::add(&self.epoll, socket, data, flags(interest))?)
    }

    /// Replaces the token and the interest of a socket.
    pub fn change(&self, socket: impl AsFd, token: u64, interest: PollInterest) -> io::Result<()> {
        let data = epoll::EventData::new_u64(token);
        Ok(epoll::modify(&self.epoll, socket, data, flags(interest))?)
    }

    /// Stops reporting the events of a socket.
    pub fn remove(&self, socket: impl AsFd) -> io::Result<()> {
        Ok(epoll::delete(&self.epoll, socket)?)
    }

    /// Waits until a socket is ready or `timeout` has passed, and writes the events to `ready`.
    /// Without a timeout it waits forever. It may return early without events.
    pub fn wait(&self, timeout: Option<Nanos>, ready: &mut Vec<ReadySocket>) -> io::Result<()> {
        let timeout = match timeout {
            Some(span) if span.0 > 0 && span < TIMER_BELOW => {
                let once = Itimerspec {
                    it_interval: timespec(Nanos(0)),
                    it_value: timespec(span),
                };
                timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
                None
            }
            other => other.map(timespec),
        };
        ready.clear();
        let mut room = [MaybeUninit::uninit(); EVENTS_MAX];
        let events = match epoll::wait(&self.epoll, &mut room[..], timeout.as_ref()) {
            Ok((events, _)) => events,
            Err(rustix::io::Errno::INTR) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        let of_sockets = events.iter().filter(|it| { it.data }.u64() != TIMER_TOKEN);
        ready.extend(of_sockets.map(|event| {
            let flags = event.flags;
            let broken = epoll::EventFlags::ERR | epoll::EventFlags::HUP;
            ReadySocket {
                token: event.data.u64(),
                readable: flags.intersects(epoll::EventFlags::IN | broken),
                writable: flags.contains(epoll::EventFlags::OUT),
            }
        }));
        Ok(())
    }
}

fn timespec(span: Nanos) -> Timespec {
    Timespec {
        tv_sec: (span.0 / 1_000_000_000) as i64,
        tv_nsec: (span.0 % 1_000_000_000) as _,
    }
}

fn flags(interest: PollInterest) -> epoll::EventFlags {
    match interest {
        PollInterest::Read => epoll::EventFlags::IN,
        PollInterest::ReadWrite => epoll::EventFlags::IN | epoll::EventFlags::OUT,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A busy machine delays many waits, but not all.
    #[test]
    fn a_timeout_is_not_rounded_to_a_millisecond() {
        let (poller, mut ready) = (EpollPoller::new().unwrap(), Vec::new());
        let timeout = Nanos(20_000);
        let is_short = |_| {
            let begun = Nanos::now();
            poller.wait(Some(timeout), &mut ready).unwrap();
            assert!(ready.is_empty() && begun.elapsed() >= timeout);
            begun.elapsed() < Nanos(1_000_000)
        };
        assert_eq!((0..5000).map(is_short).filter(|it| *it).take(2).count(), 2);
    }
}
