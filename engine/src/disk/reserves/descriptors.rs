//! Who may keep a descriptor when few are left. The last ones are for the metadata log and for connections to other nodes.

use super::Priority;
use crate::segment::open_files;
use ring::file_limit;
use rustix::io::Errno;
use std::io;

/// What a descriptor is kept for. Earlier ones are refused first.
#[derive(Clone, Copy, Debug)]
pub enum Use {
    /// A connection that could be closed in favour of the others.
    IdleConnection,
    /// The file of a partition. Some connections stay possible, so that its topic can be deleted.
    Segment,
    /// A connection to a broker's listener.
    Connection,
    /// A connection to a controller's listener.
    ControllerConnection,
}

/// Whether enough descriptors are free.
pub fn allow(purpose: Use) -> bool {
    let limit = file_limit::current();
    let reserved = (limit / 16).clamp(48, 256).min(limit / 8);
    let for_connections = (limit / 5).min(96);
    file_limit::has_free(match purpose {
        Use::IdleConnection => reserved + for_connections + reserved / 4,
        Use::Segment => reserved + for_connections,
        Use::Connection => reserved,
        Use::ControllerConnection => reserved / 2,
    })
}

/// Fails unless a log of this topic may be opened. Closed segments give up their files first.
pub(crate) fn require_for_log(topic: &str) -> io::Result<()> {
    let purpose = match Priority::of(topic) {
        Priority::Records => Use::Segment,
        Priority::Coordinator | Priority::TransactionEnd | Priority::RemoteMetadata => {
            Use::Connection
        }
        Priority::Metadata => return Ok(()),
    };
    open_files::of_process()
        .with_free_descriptor(|| allow(purpose).then_some(()).ok_or(Errno::MFILE.into()))
}
