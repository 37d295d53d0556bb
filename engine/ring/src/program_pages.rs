//! Keeps the program's code in memory.
//!
//! Its pages are in the page cache, which a busy log replaces within seconds if memory is limited. A thread that
//! runs evicted code then waits for the device.

use std::io;

/// Of a larger program, as in a debug build, only the pages that get used are kept.
const LOADED_BYTES_MAX: usize = 56 << 20;

/// Loads and locks the code and constants of the program and its libraries. Blocking. Fails beyond `RLIMIT_MEMLOCK`.
pub fn lock() -> io::Result<()> {
    // SAFETY: the callback has the signature that is required, and does not use the data pointer.
    match unsafe { libc::dl_iterate_phdr(Some(lock_object), std::ptr::null_mut()) } {
        0 => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}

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
    let flags = match bytes > LOADED_BYTES_MAX {
        true => libc::MLOCK_ONFAULT,
        false => 0,
    };
    for part in parts {
        let start = base.wrapping_add(part.p_vaddr) as *const libc::c_void;
        // SAFETY: locking changes no memory, and the kernel checks the range.
        if unsafe { libc::mlock2(start, part.p_memsz as usize, flags) } != 0 {
            return io::Error::last_os_error().raw_os_error().unwrap_or(-1);
        }
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_is_locked() {
        if let Err(error) = lock() {
            return test_support::skip(&format!("the limit on locked memory is too low: {error}"));
        }
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let locked = status.lines().find_map(|it| it.strip_prefix("VmLck:"));
        assert_ne!(locked.unwrap().trim(), "0 kB");
    }
}
