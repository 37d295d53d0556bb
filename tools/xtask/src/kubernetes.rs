//! `cargo xtask kubernetes`: runs the container image under podman, and the Helm chart on a real API server.
//!
//! `image` builds the image and runs it alone. `control_plane` starts Kubernetes' servers, `machines` and `pod` stand in for
//! its kubelets, and `chart` does what an operator would, while `client` writes records. `limits` runs the
//! image in a virtual machine.
//!
//! Invariant: the machine's control groups and network stay as they are. The task runs itself again in namespaces of its
//! own, whose processes and mounts end with it.

mod chart;
mod client;
mod control_plane;
mod image;
mod limits;
mod machines;
mod pod;
mod shell;

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use crate::step::{CargoProfile, XtaskError, chiplog_command, require, succeed, target_directory};
use crate::{peers, system_packages};

const USAGE: &str = "\
usage: cargo xtask kubernetes [PART]
  image     the image under podman: both seccomp profiles, without root, with a read-only root file system
  values    an API server accepts what the chart renders, under the Pod Security level `restricted`
  chart     the chart's pods under podman: installed, rolled, evicted and scaled under load
  limits    the image under podman with limits on memory, CPU and processes, in qemu
Without PART all of them run. They need root. CHIPLOG_COMMAND names a binary; otherwise a release is built.";
const PARTS: [&str; 4] = ["image", "values", "chart", "limits"];

/// Hides the machine's state of podman, and makes its control groups read-only. crun supports no mix of their two versions.
const OWN_MOUNTS: &str = r#"
    for path in /run /dev/shm /var/lib/containers; do mkdir -p $path; mount -t tmpfs tmpfs $path; done
    mkdir -p ../storage /var/lib/containers/storage
    mount --bind ../storage /var/lib/containers/storage
    if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi
    for path in $(findmnt -rn -t cgroup,cgroup2 -o TARGET); do mount -o remount,bind,ro "$path"; done
    exec "$@""#;

pub fn run(arguments: &[&str]) -> Result<(), XtaskError> {
    let parts = match arguments {
        ["--inside", part] => return run_inside(part),
        [] => &PARTS[..],
        [part] if PARTS.contains(part) => arguments,
        _ => return Err(XtaskError::new(USAGE)),
    };
    if !rustix::process::geteuid().is_root() {
        return Err(XtaskError::new("namespaces and podman's images need root"));
    }
    install_programs()?;
    image::prepare(&chiplog_command(CargoProfile::Release)?)?;
    enter("build", &[])?;
    parts.iter().try_for_each(|part| match *part {
        // It downloads the guest's packages, and the guest has no network.
        "limits" => enter(part, &[]),
        _ => enter(part, &["--net"]),
    })
}

fn install_programs() -> Result<(), XtaskError> {
    system_packages::install(&[
        ("command -v podman && command -v crun", "podman crun"),
        ("command -v ip", "iproute2"),
        ("command -v curl && command -v openssl", "curl openssl"),
        system_packages::MMDEBSTRAP,
    ])?;
    peers::install_helm()?;
    let fetched = target_directory().join("peers/kubernetes/bin/kube-apiserver");
    if fetched.exists() || require(&["kube-apiserver", "--version"], "").is_ok() {
        return Ok(());
    }
    let packages = ["kubernetes-server=1.34", "kubernetes-client=1.34", "etcd"];
    let need = "this task needs etcd, kubectl and the servers of Kubernetes 1.34";
    peers::fetch_from_conda_forge("kubernetes", &packages, need)
}

/// Runs `part` in new namespaces, in an empty directory that keeps its logs.
fn enter(part: &str, namespaces: &[&str]) -> Result<(), XtaskError> {
    let scratch = directory().join(part);
    let _ = fs::remove_dir_all(&scratch);
    fs::create_dir_all(&scratch).map_err(XtaskError::at(&scratch))?;
    let fetched =
        ["helm", "kubernetes"].map(|it| target_directory().join(format!("peers/{it}/bin")));
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths(fetched.into_iter().chain(env::split_paths(&path)));
    let mut command = Command::new("setpriv");
    command
        .args([
            "--pdeathsig=KILL",
            "unshare",
            "--mount",
            "--pid",
            "--mount-proc",
            "--kill-child",
        ])
        .args(namespaces)
        .arg("--wd")
        .arg(&scratch)
        // As the first process, the shell reaps the processes that podman leaves.
        .args(["bash", "-ec", &format!("({OWN_MOUNTS}); exit"), "bash"])
        .arg(env::current_exe().map_err(XtaskError::at(&scratch))?)
        .args(["kubernetes", "--inside", part])
        .env("PATH", path.map_err(XtaskError::at(&scratch))?)
        // No tool may find the user's own cluster.
        .env("HOME", &scratch)
        .env("KUBECONFIG", scratch.join("kubeconfig"));
    succeed(&mut command).map_err(|_| {
        XtaskError::new(format!(
            "{part} failed. Its logs are in {}",
            scratch.display()
        ))
    })
}

fn run_inside(part: &str) -> Result<(), XtaskError> {
    if std::os::unix::process::parent_id() != 1 {
        return Err(XtaskError::new(USAGE));
    }
    match part {
        "build" => image::build(),
        "image" => image::run_with_each_profile(),
        "values" => chart::validate(),
        "chart" => chart::operate(),
        "limits" => limits::run(),
        _ => Err(XtaskError::new(USAGE)),
    }
}

fn directory() -> PathBuf {
    target_directory().join("kubernetes")
}
