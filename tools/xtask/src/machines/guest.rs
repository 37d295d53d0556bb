//! Runs a shell script as root in a virtual machine with one of Debian 12's kernels.
//!
//! qemu emulates the processor, so it needs no KVM and runs either architecture. A guest has no network but
//! its loopback interface. Its root file system is a new ext4 image, which is deleted afterwards.
//! `assemble.sh` builds that image and the initramfs, and `init.sh` is the guest's first process.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fmt, fs};

use crate::architecture::Architecture;
use crate::step::{XtaskError, succeed, target_directory};
use crate::system_packages;

/// `init.sh` prints this, and then the exit code of the script.
const EXIT_CODE: &str = "guest: exit code ";
/// With this code `timeout` reports that it has ended its command.
const TIMED_OUT: i32 = 124;

/// A kernel of Debian 12.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kernel {
    Linux6_1,
    Linux6_12,
    /// Only for aarch64. The others have pages of 4 KiB.
    Linux6_12With16KibPages,
}

impl Kernel {
    pub const ALL: [Kernel; 3] = [
        Kernel::Linux6_1,
        Kernel::Linux6_12,
        Kernel::Linux6_12With16KibPages,
    ];

    pub fn parse(name: &str) -> Result<Kernel, XtaskError> {
        let found = Kernel::ALL
            .into_iter()
            .find(|kernel| kernel.to_string() == name);
        found.ok_or_else(|| {
            XtaskError::new(format!("unknown kernel {name}: use 6.1, 6.12 or 6.12-16k"))
        })
    }

    pub fn exists_for(self, architecture: Architecture) -> bool {
        self.package(architecture).is_ok()
    }

    /// The cloud flavour lacks only drivers for hardware.
    fn package(self, architecture: Architecture) -> Result<String, XtaskError> {
        let name = architecture.debian_name();
        match (self, architecture) {
            (Kernel::Linux6_1, _) => Ok(format!("linux-image-cloud-{name}")),
            (Kernel::Linux6_12, _) => Ok(format!("linux-image-6.12-cloud-{name}")),
            (Kernel::Linux6_12With16KibPages, Architecture::Aarch64) => {
                Ok(format!("linux-image-6.12-{name}-16k"))
            }
            (Kernel::Linux6_12With16KibPages, Architecture::X86_64) => Err(XtaskError::new(
                format!("the kernel {self} needs --architecture aarch64"),
            )),
        }
    }
}

impl fmt::Display for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kernel::Linux6_1 => "6.1",
            Kernel::Linux6_12 => "6.12",
            Kernel::Linux6_12With16KibPages => "6.12-16k",
        })
    }
}

/// How time passes in a guest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GuestClock {
    /// As on this machine.
    Real,
    /// An instruction takes a nanosecond, and idle time is skipped. So no timeout expires because the emulation is
    /// slow or this machine is busy. All CPUs of the guest then share one thread.
    Instructions,
}

/// The description of a virtual machine.
#[derive(Clone, Debug)]
pub struct Guest {
    pub kernel: Kernel,
    pub architecture: Architecture,
    pub cpus: u32,
    pub memory_mib: u32,
    pub clock: GuestClock,
    /// Without any, the guest has only BusyBox and the C library. Otherwise it has a minimal Debian 12 with
    /// these packages, whose installation needs root and the architecture of this machine.
    pub packages: Vec<String>,
    /// Files and directories that are copied into `/root`, where the script starts.
    pub files: Vec<PathBuf>,
    /// The limit in real time, from the start of qemu to the end of the script.
    pub time_max: Duration,
}

/// The result of a script that has ended by itself.
#[derive(Debug)]
pub struct GuestOutput {
    pub exit_code: u8,
    /// Standard output, standard error, and the kernel's warnings.
    pub text: String,
}

impl Guest {
    pub fn new(kernel: Kernel, architecture: Architecture) -> Guest {
        Guest {
            kernel,
            architecture,
            cpus: 2,
            memory_mib: 2048,
            clock: GuestClock::Real,
            packages: Vec::new(),
            files: Vec::new(),
            time_max: Duration::from_mins(30),
        }
    }

    /// Boots the guest, runs `script` with `sh -e`, and prints its output as it arrives. Debian's packages are
    /// downloaded once into `target/machines`.
    ///
    /// # Errors
    /// If the guest cannot be set up, if its kernel panics, or if `time_max` passes.
    pub fn run(&self, script: &str) -> Result<GuestOutput, XtaskError> {
        let kernel_package = self.kernel.package(self.architecture)?;
        self.install_tools()?;
        let kernel = self.debian_tree("extract", &[&kernel_package])?;
        let mut packages = vec!["busybox-static", "libc6", "libgcc-s1"];
        let root = match self.packages.is_empty() {
            true => self.debian_tree("extract", &packages)?,
            false => {
                packages.push("kmod");
                packages.extend(self.packages.iter().map(String::as_str));
                self.debian_tree("minbase", &packages)?
            }
        };
        let directory = cache_directory().join(format!("guest-{}", std::process::id()));
        fs::create_dir_all(&directory).map_err(XtaskError::at(&directory))?;
        let output = self
            .assemble(&directory, &kernel, &root, script)
            .and_then(|()| self.boot(&directory));
        fs::remove_dir_all(&directory).map_err(XtaskError::at(&directory))?;
        output
    }

    fn install_tools(&self) -> Result<(), XtaskError> {
        let qemu = match self.architecture {
            Architecture::X86_64 => ("command -v qemu-system-x86_64", "qemu-system-x86"),
            Architecture::Aarch64 => ("command -v qemu-system-aarch64", "qemu-system-arm"),
        };
        system_packages::install(&[
            qemu,
            system_packages::MMDEBSTRAP,
            ("command -v mkfs.ext4", "e2fsprogs"),
            ("command -v depmod", "kmod"),
            ("command -v cpio", "cpio"),
        ])
    }

    /// A directory with the packages and their dependencies. The variant `extract` runs none of their programs.
    fn debian_tree(&self, variant: &str, packages: &[&str]) -> Result<PathBuf, XtaskError> {
        let architecture = self.architecture.debian_name();
        let name = format!("{architecture}+{}", packages.join("+"));
        let tree = cache_directory().join(name);
        if tree.exists() {
            return Ok(tree);
        }
        let is_root = rustix::process::geteuid().is_root();
        if variant != "extract" && !(is_root && self.architecture == Architecture::HOST) {
            return Err(XtaskError::new(
                "a guest with packages needs root, and the architecture of this machine",
            ));
        }
        println!("==> fetching {} for {architecture}", packages.join(" "));
        fs::create_dir_all(cache_directory()).map_err(XtaskError::at(&tree))?;
        let new = cache_directory().join(format!("new-{}", std::process::id()));
        // The mounts of mmdebstrap end with the namespace, also after a failure.
        let start: &[&str] = match is_root {
            true => &["unshare", "--mount", "mmdebstrap", "--mode=root"],
            false => &["mmdebstrap", "--mode=chrootless"],
        };
        let mut command = Command::new(start[0]);
        command
            .args(&start[1..])
            .args(["--quiet", "--dpkgopt=force-unsafe-io"])
            .arg(format!("--variant={variant}"))
            .arg(format!("--architectures={architecture}"))
            .arg(format!("--include={}", packages.join(",")));
        succeed(command.arg("bookworm").arg(&new))?;
        fs::rename(&new, &tree).map_err(XtaskError::at(&tree))?;
        Ok(tree)
    }

    /// Writes `kernel`, `initramfs` and `disk` into `directory`.
    fn assemble(
        &self,
        directory: &Path,
        kernel: &Path,
        root: &Path,
        script: &str,
    ) -> Result<(), XtaskError> {
        for (name, text) in [("init", include_str!("init.sh")), ("script", script)] {
            fs::write(directory.join(name), text).map_err(XtaskError::at(directory))?;
        }
        let mut command = Command::new("sh");
        command.args(["-ec", include_str!("assemble.sh"), "assemble.sh"]);
        command.args([directory, kernel, root]);
        for file in &self.files {
            command.arg(std::path::absolute(file).map_err(XtaskError::at(file))?);
        }
        succeed(&mut command)
    }

    fn boot(&self, directory: &Path) -> Result<GuestOutput, XtaskError> {
        let mut command = self.qemu_command();
        command.current_dir(directory);
        let started = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let mut qemu = started.map_err(XtaskError::at(Path::new("timeout")))?;
        let console = BufReader::new(qemu.stdout.take().expect("it is piped"));
        let (mut text, mut exit_code) = (String::new(), None::<u8>);
        for line in console.split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line);
            // The script's last line may lack its end.
            let line = match line.trim_end().split_once(EXIT_CODE) {
                Some((rest, code)) => {
                    exit_code = code.parse().ok();
                    rest
                }
                None if exit_code.is_some() => continue,
                None => line.trim_end(),
            };
            println!("{line}");
            text.extend([line, "\n"]);
        }
        let status = qemu.wait().map_err(XtaskError::at(Path::new("qemu")))?;
        match (exit_code, status.code()) {
            (Some(exit_code), _) => Ok(GuestOutput { exit_code, text }),
            (None, Some(TIMED_OUT)) => Err(XtaskError::new(format!(
                "the guest was stopped after {} s",
                self.time_max.as_secs()
            ))),
            (None, _) => Err(XtaskError::new(format!(
                "the guest ended before its script; qemu ended with {status}"
            ))),
        }
    }

    fn qemu_command(&self) -> Command {
        // Later processors have AVX or pointer authentication, which are slow to emulate.
        // Without RDRAND, the first key would wait for entropy.
        let (machine, cpu, console) = match self.architecture {
            Architecture::X86_64 => ("q35", "Westmere,+rdrand", "ttyS0"),
            Architecture::Aarch64 => ("virt,gic-version=3", "neoverse-n1", "ttyAMA0"),
        };
        let mut command = Command::new("timeout");
        command
            .args(["--foreground", "--kill-after=10"])
            .arg(self.time_max.as_secs().to_string())
            .arg(format!("qemu-system-{}", self.architecture))
            .args(["-accel", "tcg", "-machine", machine, "-cpu", cpu])
            .args(["-smp", &self.cpus.to_string()])
            .args(["-m", &self.memory_mib.to_string()])
            .args(["-nodefaults", "-no-reboot", "-nic", "none"])
            .args(["-display", "none", "-serial", "stdio"])
            .args(["-drive", "file=disk,format=raw,if=virtio,cache=unsafe"])
            .args(["-kernel", "kernel", "-initrd", "initramfs", "-append"])
            // An oops ends the guest, so that no script passes after one.
            .arg(format!("console={console} quiet oops=panic panic=-1"));
        if self.clock == GuestClock::Instructions {
            command.args(["-icount", "shift=0,sleep=off", "-rtc", "clock=vm"]);
        }
        command
    }
}

fn cache_directory() -> PathBuf {
    target_directory().join("machines")
}
