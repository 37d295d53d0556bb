//! A process that outlives the command that started it, and is found again through a file.
//!
//! Process ids are reused. The file therefore also has the process's start time and the id of the machine's
//! boot, and no signal is sent to a process that differs in one of them.

use std::fs;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};

use crate::step::XtaskError;

/// Positions in `/proc/PID/stat`, counted from the field after the program's name.
const STATE_FIELD: usize = 0;
const START_TIME_FIELD: usize = 19;

/// A process that was alive when it was looked up.
pub struct LocalClusterServerProcess {
    pub id: u32,
    /// Whether it was stopped by a signal.
    pub is_paused: bool,
    identity: String,
}

impl LocalClusterServerProcess {
    /// The process with this id, unless it has ended.
    pub fn with_id(id: u32) -> Option<LocalClusterServerProcess> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let (state, start_time) = (*fields.get(STATE_FIELD)?, fields.get(START_TIME_FIELD)?);
        (!matches!(state, "Z" | "X")).then(|| LocalClusterServerProcess {
            id,
            is_paused: state == "T",
            identity: format!("{id} {start_time} {boot}"),
        })
    }

    /// The process that was saved in `file`, unless it has ended.
    pub fn load(file: &Path) -> Option<LocalClusterServerProcess> {
        let identity = fs::read_to_string(file).ok()?;
        let id = identity.split(' ').next()?.parse().ok()?;
        LocalClusterServerProcess::with_id(id).filter(|process| process.identity == identity)
    }

    /// Writes the file for [`LocalClusterServerProcess::load`].
    pub fn save(&self, file: &Path) -> Result<(), XtaskError> {
        fs::write(file, &self.identity).map_err(XtaskError::at(file))
    }

    pub fn signal(&self, signal: Signal) -> Result<(), XtaskError> {
        let id = Pid::from_raw(self.id.cast_signed()).expect("process ids are positive");
        kill_process(id, signal)
            .map_err(|error| XtaskError::new(format!("cannot signal process {}: {error}", self.id)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_process_ids_are_not_found() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file can be created");
        let own =
            LocalClusterServerProcess::with_id(std::process::id()).expect("this process is alive");
        own.save(file.path()).expect("writable");
        assert!(LocalClusterServerProcess::load(file.path()).is_some());
        for start_time_or_boot in [1, 2] {
            let mut fields: Vec<_> = own.identity.split(' ').collect();
            fields[start_time_or_boot] = "0";
            fs::write(file.path(), fields.join(" ")).expect("writable");
            assert!(LocalClusterServerProcess::load(file.path()).is_none());
        }
    }
}
