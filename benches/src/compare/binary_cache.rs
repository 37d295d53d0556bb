//! Brings all chiplog binaries into the page cache in the same way.
//!
//! A file that was just written is cached in larger folios than one that was read, and a process maps more of it: up
//! to 3 MiB more resident memory. Each binary is therefore evicted, and read again by a start that is not measured.

use std::fs::File;
use std::path::Path;

use generator::{IoErrorContextExt, Result};
use rustix::fs::{Advice, fadvise};

use crate::broker::{BenchBroker, BenchBrokerBinaryAndSettings};
use crate::options::BrokerComparisonBenchOptions;

/// Evicts the binaries of the selected sides, and starts each once with its data in `dir`. Pages that a running
/// process has mapped are not evicted.
pub fn reload(options: &BrokerComparisonBenchOptions, dir: &Path) -> Result<()> {
    let mut makes = Vec::new();
    for side in options.sides().filter(|it| !it.is_kafka()) {
        makes.extend(options.make(side)?);
    }
    for make in &makes {
        if let BenchBrokerBinaryAndSettings::Chiplog { binary, .. } = make {
            evict(binary).context(format!("evicting {}", binary.display()))?;
        }
    }
    for make in &makes {
        BenchBroker::start(make, &dir.join("first-start"), options.server_placement())?.remove()?;
    }
    Ok(())
}

fn evict(path: &Path) -> std::io::Result<()> {
    let file = File::open(path)?;
    // Dirty pages would stay.
    file.sync_all()?;
    Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
}
