//! A new file system on a loop device, which can be frozen. Needs root.
//!
//! A shell mounts it and takes commands. When this process ends in any way, the shell's input ends, and it thaws
//! and removes the file system.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use generator::{BenchError, IoErrorContextExt, Result};

const SCRIPT: &str = r#"
trap '' INT TERM HUP PIPE
truncate -s 1G "$1.image" && "mkfs.$2" -q "$1.image" && mkdir "$1" && mount -o loop "$1.image" "$1" || exit
echo done
while read -r option; do fsfreeze "$option" "$1" && echo done || break; done
fsfreeze --unfreeze "$1" 2> /dev/null
umount --lazy "$1" && rmdir "$1" && rm "$1.image"
"#;

/// A mounted file system.
pub struct LoopDeviceMount {
    shell: Child,
    output: BufReader<ChildStdout>,
    /// The mount point.
    pub path: PathBuf,
}

impl LoopDeviceMount {
    /// Creates a file system of this type, and mounts it at `path`, which must not exist.
    pub fn mount(file_system: &str, path: &Path) -> Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT, "sh"]);
        command.arg(path).arg(file_system);
        let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut shell = started.context("starting sh")?;
        let mut disk = Self {
            output: BufReader::new(shell.stdout.take().expect("a pipe")),
            shell,
            path: path.to_owned(),
        };
        disk.wait(&format!(
            "mounting {file_system}, which needs root and mkfs.{file_system},"
        ))?;
        Ok(disk)
    }

    /// Blocks all changes of the file system while `meanwhile` runs.
    pub fn freeze_during(&mut self, meanwhile: impl FnOnce()) -> Result<()> {
        self.fsfreeze("--freeze")?;
        meanwhile();
        self.fsfreeze("--unfreeze")
    }

    fn fsfreeze(&mut self, option: &str) -> Result<()> {
        let doing = format!("fsfreeze {option}");
        let input = self.shell.stdin.as_mut().expect("a pipe");
        writeln!(input, "{option}").context(&doing)?;
        self.wait(&doing)
    }

    fn wait(&mut self, doing: &str) -> Result<()> {
        let mut line = String::new();
        self.output.read_line(&mut line).context(doing)?;
        match line == "done\n" {
            true => Ok(()),
            false => Err(BenchError::Unusable(format!("{doing} failed"))),
        }
    }
}

impl Drop for LoopDeviceMount {
    fn drop(&mut self) {
        // Closes the shell's input first.
        let _ = self.shell.wait();
    }
}
