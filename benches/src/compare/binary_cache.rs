//! Brings all chiplog binaries into the page cache in the same way.
//!
//! A file that was just written is cached in larger folios than one that was read, and a process maps more of it: up
//! to 3 MiB more resident memory. Each binary is therefore evicted, and read again by a start that is not measured.

use std::fs::File;
use std::path::Path;

use generator::{IoErrorContextExt, Result};
use rustix::fs::{Advice, fadvise};

use crate::broker::{Broker, Setup};
use crate::side::{Program, Side};

/// Evicts the binaries of the sides, and starts each once with its data below `dir`. Pages that a running process has
/// mapped are not evicted.
pub fn reload(sides: &[&Side], dir: &Path) -> Result<()> {
    for side in sides {
        if let Program::Chiplog(binary) = &side.program {
            evict(binary).context(format!("evicting {}", binary.display()))?;
            Broker::start(side, &Setup::default(), &dir.join("first-start"))?.remove()?;
        }
    }
    Ok(())
}

fn evict(path: &Path) -> std::io::Result<()> {
    let file = File::open(path)?;
    // Dirty pages would stay.
    file.sync_all()?;
    Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
}
