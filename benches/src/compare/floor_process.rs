//! Runs the bare loops as separate processes of this program.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use benches::Error;
use benches::clock::Nanos;
use benches::cluster::Cluster;

use crate::broker::free_address;
use crate::child::{Placement, Process};

/// The delay between attempts to connect.
const ASK_AGAIN_AFTER: Nanos = Nanos(1_000_000);

/// The bare loop to run.
#[derive(Clone, Copy, Debug)]
pub enum Loop {
    /// Receive, CRC-32C, write; to a directory that is created and deleted.
    Receive,
    /// sendfile from a directory that `prepare` has filled.
    Sendfile,
}

/// A running bare loop.
pub struct FloorProcess {
    process: Process,
    address: SocketAddr,
    removes: Option<PathBuf>,
}

impl FloorProcess {
    /// Starts a bare loop and waits for its first response.
    pub fn start(which: Loop, dir: &Path, placement: Placement) -> Result<FloorProcess, Error> {
        let address = free_address()?;
        let own = std::env::current_exe().map_err(Error::io("looking for the own program"))?;
        fs::create_dir_all(dir).map_err(Error::io(format!("creating {}", dir.display())))?;
        let mut command = Command::new(own);
        let (name, removes) = match which {
            Loop::Receive => ("floor-receive", Some(dir.to_owned())),
            Loop::Sendfile => ("floor-sendfile", None),
        };
        command
            .arg(name)
            .arg("--listen")
            .arg(address.to_string())
            .arg("--dir")
            .arg(dir);
        let output = dir.join("output.log");
        let mut process = Process::start(name, &mut command, &output, placement)?;
        while Cluster::ping(address).is_err() {
            process.require_alive()?;
            ASK_AGAIN_AFTER.pause();
        }
        Ok(FloorProcess {
            process,
            address,
            removes,
        })
    }

    /// The address for the load generator.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Stops the loop and deletes its files.
    pub fn remove(self) -> Result<(), Error> {
        drop(self.process);
        match self.removes {
            None => Ok(()),
            Some(dir) => {
                fs::remove_dir_all(&dir).map_err(Error::io(format!("removing {}", dir.display())))
            }
        }
    }
}
