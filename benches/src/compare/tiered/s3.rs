//! An S3 server with one bucket, and a proxy in front of it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::{io, thread};

use generator::{IoErrorContextExt, Result};
use launch::http_proxy::HttpProxy;
use launch::seaweedfs::SeaweedFs;
use rustix::fs::{Advice, fadvise};

use super::TieredOptions;
use crate::broker::free_address;

const BUCKET: &str = "bench";
/// Go uses one core at a time, and keeps its memory, whose page faults otherwise take much of its time. A virtual machine
/// whose cores are all busy can exceed its host's CPU quota, which stops the broker too, whatever the priorities are.
const ON_ONE_CORE: &[(&str, &str)] = &[
    ("GOMAXPROCS", "1"),
    ("GOGC", "off"),
    ("GOMEMLIMIT", "768MiB"),
    ("GODEBUG", "madvdontneed=0"),
];

/// The scheduling policy of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Priority {
    /// Like the broker.
    Normal,
    /// Only the time that the broker and the load leave, one core at a time, and no page cache.
    Idle,
}

/// The server ends, and its data are deleted, when this is dropped.
pub struct S3 {
    pub proxy: HttpProxy,
    server: SeaweedFs,
    dir: PathBuf,
}

impl S3 {
    pub fn start(options: &TieredOptions, dir: &Path, priority: Priority) -> Result<S3> {
        let (program, mut ports) = (options.weed()?, [0; 8]);
        for port in &mut ports {
            *port = free_address()?.port();
        }
        let dir = dir.join("s3");
        // A process inherits the priority of the thread that starts it.
        let start = || {
            let variables = match priority {
                Priority::Normal => &[],
                Priority::Idle => ring::set_idle_policy().map(|()| ON_ONE_CORE)?,
            };
            SeaweedFs::start(&program, &dir, ports, variables)
        };
        let server =
            thread::scope(|scope| scope.spawn(start).join().expect("the start does not panic"));
        let server = server.context("starting SeaweedFS")?;
        server.create_bucket(BUCKET).context("creating a bucket")?;
        let proxy = HttpProxy::to(server.port()).context("starting the proxy")?;
        Ok(S3 { proxy, server, dir })
    }

    /// Starts the writeback of the server's volumes, and drops what is written from the page cache. Otherwise
    /// every upload takes new memory (see `memory_warm_up`), and the kernel writes a gigabyte at once to the broker's disk.
    pub fn evict(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|it| it == "dat") {
                fadvise(File::open(path)?, 0, None, Advice::DontNeed)?;
            }
        }
        Ok(())
    }

    /// The settings of a broker that connects to the server.
    pub fn direct(&self) -> String {
        launch::tiering::s3(self.server.port(), BUCKET)
    }

    /// The settings of one that connects to the proxy.
    pub fn proxied(&self) -> String {
        launch::tiering::s3(self.proxy.port(), BUCKET)
    }
}
