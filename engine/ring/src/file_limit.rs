//! The limit on open files of the process, and the size of its table of descriptors.

use rustix::process::{Resource, getrlimit, setrlimit};
use std::fs::File;
use std::io;

/// The present soft limit.
pub fn current() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the soft limit to the hard one, which needs no privilege, and returns it.
pub fn raise() -> io::Result<u64> {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        limit.current = limit.maximum;
        setrlimit(Resource::Nofile, limit)?;
    }
    Ok(current())
}

/// Whether at least `wanted` more descriptors can be opened. The kernel gives out the lowest free number, so the search
/// begins at the limit, and is short unless few are left.
pub fn has_free(wanted: u64) -> bool {
    let mut numbers = (0..i32::try_from(current()).unwrap_or(i32::MAX)).rev();
    let mut free = 0;
    while free < wanted {
        let next = numbers.by_ref().take(wanted as usize);
        let mut polled = Vec::from_iter(next.map(|fd| libc::pollfd {
            fd,
            events: 0,
            revents: 0,
        }));
        if polled.is_empty() {
            return false;
        }
        // SAFETY: the pointer and the length are those of `polled`.
        if unsafe { libc::poll(polled.as_mut_ptr(), polled.len() as libc::nfds_t, 0) } < 0 {
            return true; // The attempt to open one will show it.
        }
        free += polled
            .iter()
            .filter(|it| it.revents & libc::POLLNVAL != 0)
            .count() as u64;
    }
    true
}

/// Has the kernel make room for `files` descriptors, which must be within the limit. Call it before there
/// are threads: afterwards the call that needs a larger table blocks for about 10 ms, each time it doubles.
pub fn reserve_descriptors(files: u64) -> io::Result<()> {
    let highest = libc::c_int::try_from(files.saturating_sub(1)).map_err(io::Error::other)?;
    rustix::io::fcntl_dupfd_cloexec(File::open("/dev/null")?, highest)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_soft_limit_is_raised_to_the_hard_one() {
        let limit = super::raise().unwrap();
        assert!(limit > 0);
        assert_eq!(super::raise().unwrap(), limit);
    }

    #[test]
    fn the_table_has_room_for_the_reserved_descriptors() {
        let files = super::raise().unwrap().min(4096);
        super::reserve_descriptors(files).unwrap();
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let size = status.lines().find_map(|it| it.strip_prefix("FDSize:"));
        assert!(size.unwrap().trim().parse::<u64>().unwrap() >= files);
    }
}
