//! Runs the image with limits on memory, CPU and processes. They need control groups, so podman runs in a virtual machine.

use super::shell::{ensure, shell};
use crate::architecture::Architecture;
use crate::machines::guest::{Guest, Kernel};
use crate::step::{XtaskError, timed, workspace_root};

/// A guest would take minutes to unpack the image, so it gets the runtime's directory as a file system.
const STORE: &str = r#"
    $PODMAN save localhost/chiplog:test | $PODMAN --root "$PWD/store" --runroot /run/store --tmpdir /run/store load
    rm -r store/libpod
    mkfs.ext4 -q -d store store.ext4 3G
    umount --quiet store/overlay || true
    rm -r store"#;

const WITH_LIMITS: &str = r#"
    export PODMAN='podman --runtime crun --cgroup-manager cgroupfs --events-backend none' SECCOMP=$PWD/seccomp.json
    export OPTIONS='--memory 128m --cpus 1 --pids-limit 64'
    export CHECK='cd /sys/fs/cgroup; echo limits: $(cat memory.max cpu.max pids.max), $(grep "^max\|^oom_kill " memory.events)
        test "$(cat memory.max cpu.max pids.max | xargs)" = "134217728 100000 100000 64"
        grep -qx "oom_kill 0" memory.events'
    uname -srm
    modprobe -a loop overlay
    mkdir -p /var/lib/containers/storage
    mount -o loop store.ext4 /var/lib/containers/storage
    bash -euo pipefail run_image.sh"#;

pub fn run() -> Result<(), XtaskError> {
    timed(
        "run the image with limits",
        "cargo xtask kubernetes limits",
        || {
            shell(STORE)?;
            let files = [
                "tools/deploy/seccomp.json",
                "tools/xtask/src/kubernetes/run_image.sh",
            ];
            let mut guest = Guest::new(Kernel::Linux6_1, Architecture::HOST);
            guest.cpus = 1;
            guest.packages = vec!["podman".to_owned(), "crun".to_owned()];
            guest.files = files.map(|it| workspace_root().join(it)).into();
            guest.files.push("store.ext4".into());
            let output = guest.run(WITH_LIMITS);
            shell("rm store.ext4")?;
            ensure(output?.exit_code == 0, "the guest's script has failed")
        },
    )
}
