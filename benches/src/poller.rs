//! Waits for sockets with epoll (level-triggered), with a timeout in nanoseconds.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};

use rustix::event::{Timespec, epoll};

use crate::clock::Nanos;

/// The maximum number of events from one system call.
const EVENTS_MAX: usize = 256;

/// The events to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollInterest {
    /// The socket can be read or was closed.
    Read,
    /// The socket can be read, was closed, or can be written.
    ReadWrite,
}

#[derive(Clone, Copy, Debug)]
pub struct ReadySocket {
    pub token: u64,
    /// Whether it can be read. This includes closed and failed connections.
    pub readable: bool,
    pub writable: bool,
}

pub struct EpollPoller {
    epoll: OwnedFd,
}

impl EpollPoller {
    pub fn new() -> io::Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        Ok(Self { epoll })
    }

    /// Adds a socket with a token that the caller chooses.
    pub fn add(&self, socket: impl AsFd, token: u64, interest: PollInterest) -> io::Result<()> {
        let data = epoll::EventData::new_u64(token);
        Ok(epoll::add(&self.epoll, socket, data, flags(interest))?)
    }

    pub fn change(&self, socket: impl AsFd, token: u64, interest: PollInterest) -> io::Result<()> {
        let data = epoll::EventData::new_u64(token);
        Ok(epoll::modify(&self.epoll, socket, data, flags(interest))?)
    }

    pub fn remove(&self, socket: impl AsFd) -> io::Result<()> {
        Ok(epoll::delete(&self.epoll, socket)?)
    }

    /// Waits until a socket is ready or `timeout` has passed, and writes the events to `ready`.
    /// Without a timeout it waits forever.
    pub fn wait(&self, timeout: Option<Nanos>, ready: &mut Vec<ReadySocket>) -> io::Result<()> {
        let timeout = timeout.map(|span| Timespec {
            tv_sec: (span.0 / 1_000_000_000) as i64,
            tv_nsec: (span.0 % 1_000_000_000) as _,
        });
        ready.clear();
        let mut room = [MaybeUninit::uninit(); EVENTS_MAX];
        let events = match epoll::wait(&self.epoll, &mut room[..], timeout.as_ref()) {
            Ok((events, _)) => events,
            Err(rustix::io::Errno::INTR) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        ready.extend(events.iter().map(|event| {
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

fn flags(interest: PollInterest) -> epoll::EventFlags {
    match interest {
        PollInterest::Read => epoll::EventFlags::IN,
        PollInterest::ReadWrite => epoll::EventFlags::IN | epoll::EventFlags::OUT,
    }
}
