//! Keeps the program's code in memory.
//!
//! Its pages are in the page cache, which a busy log replaces within seconds if memory is limited. A thread that
//! runs evicted code then waits for the device.

use std::io;
use std::ops::Range;

/// Of a larger program, as in a debug build, only the pages that get used are kept.
const LOADED_BYTES_MAX: usize = 56 << 20;

// The linker defines these for the section, into which a release build puts the code for which no shard waits.
unsafe extern "C" {
    static __start_chiplog_on_demand: u8;
    static __stop_chiplog_on_demand: u8;
}

/// Loads and locks the code and constants of the program and its libraries. Unwind tables and the section
/// `chiplog_on_demand` are kept from their first use on. Blocking. Fails beyond `RLIMIT_MEMLOCK`.
pub fn lock() -> io::Result<()> {
    // SAFETY: the callback has the signature that is required, and does not use the data pointer.
    match unsafe { libc::dl_iterate_phdr(Some(lock_object), std::ptr::null_mut()) } {
        0 => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}

// With this function the section exists in every build.
#[unsafe(link_section = "chiplog_on_demand")]
unsafe extern "C" fn lock_object(
    object: *mut libc::dl_phdr_info,
    _size: usize,
    _data: *mut libc::c_void,
) -> libc::c_int {
    // SAFETY: the loader passes a valid description, with that many headers.
    let (base, headers) = unsafe {
        let object = &*object;
        (
            object.dlpi_addr,
            std::slice::from_raw_parts(object.dlpi_phdr, object.dlpi_phnum.into()),
        )
    };
    let parts = headers
        .iter()
        .filter(|it| it.p_type == libc::PT_LOAD && it.p_flags & libc::PF_W == 0);
    let bytes: usize = parts.clone().map(|it| it.p_memsz as usize).sum();
    let address = |offset| base.wrapping_add(offset) as usize;
    let unwind = headers.iter().find(|it| it.p_type == libc::PT_GNU_EH_FRAME);
    for part in parts {
        let range = address(part.p_vaddr)..address(part.p_vaddr + part.p_memsz);
        let on_demand = match unwind.map(|it| address(it.p_vaddr)) {
            _ if bytes > LOADED_BYTES_MAX => range.clone(),
            // They follow the constants.
            Some(tables) if range.contains(&tables) && part.p_flags & libc::PF_X == 0 => {
                tables..range.end
            }
            _ => {
                (&raw const __start_chiplog_on_demand).addr()
                    ..(&raw const __stop_chiplog_on_demand).addr()
            }
        };
        if let Err(error) = lock_range(range, on_demand) {
            return error.raw_os_error().unwrap_or(-1);
        }
    }
    0
}

/// Locks `range`, and loads what of it is outside `on_demand`.
fn lock_range(range: Range<usize>, on_demand: Range<usize>) -> io::Result<()> {
    let [from, to] = [on_demand.start, on_demand.end].map(|it| it.clamp(range.start, range.end));
    for (part, flags) in [
        (range.start..from, 0),
        (to..range.end, 0),
        (from..to, libc::MLOCK_ONFAULT),
    ] {
        if part.is_empty() {
            continue;
        }
        // SAFETY: locking changes no memory, and the kernel checks the range.
        if unsafe { libc::mlock2(part.start as *const _, part.len(), flags) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_on_demand_are_not_loaded() {
        // SAFETY: the calls get a new mapping of four pages, and a byte for each.
        let resident = unsafe {
            let page = libc::sysconf(libc::_SC_PAGESIZE) as usize;
            let (access, flags) = (
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_SHARED | libc::MAP_ANONYMOUS,
            );
            let map = libc::mmap(std::ptr::null_mut(), 4 * page, access, flags, -1, 0);
            let (at, mut resident) = (|n| map.addr() + n * page, [0u8; 4]);
            lock_range(at(0)..at(4), at(1)..at(3)).unwrap();
            libc::mincore(map, 4 * page, resident.as_mut_ptr());
            libc::munmap(map, 4 * page);
            resident
        };
        assert_eq!(resident, [1, 0, 0, 1]);
    }
}
