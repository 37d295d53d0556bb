//! Runs what needs control groups in a virtual machine: podman with limits, and a kubelet with containerd.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use super::control_plane::request;
use super::shell::{ensure, reach, shell, shell_with, start};
use crate::architecture::Architecture;
use crate::machines::guest::{Guest, Kernel};
use crate::step::{XtaskError, timed, workspace_root};

/// A guest would take minutes to unpack the image, so it gets the runtime's directory as a file system.
const STORE_OF_PODMAN: &str = r#"
    $PODMAN save localhost/chiplog:test | $PODMAN --root "$PWD/store" --runroot /run/store --tmpdir /run/store load
    rm -r store/libpod
    mkfs.ext4 -q -d store store.ext4 3G
    umount --quiet store/overlay || true
    rm -r store"#;

/// The same with the guest's own containerd, in the directory `$1`. The image of a pod's first container only has to wait.
const STORE_OF_CONTAINERD: &str = r#"
    printf 'FROM localhost/chiplog:test\nCMD ["sleep", "infinity"]\n' >Pausefile
    $PODMAN build --pull-never --isolation chroot --network host --tag localhost/pause --file Pausefile .
    printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n' >containerd.toml
    "$1/usr/bin/containerd" --config containerd.toml --root "$PWD/store" >containerd.log 2>&1 &
    until grep -q 'successfully booted' containerd.log; do kill -0 $!; sleep 1; done
    $PODMAN save --multi-image-archive localhost/chiplog:test localhost/pause |
        "$1/usr/bin/ctr" --namespace k8s.io images import -
    kill $!
    wait
    mkfs.ext4 -q -d store store.ext4 2G
    rm -r store"#;

const WITH_LIMITS: &str = r#"
    export PODMAN='podman --runtime crun --cgroup-manager cgroupfs --events-backend none' SECCOMP=$PWD/seccomp.json
    export OPTIONS='--memory 256m --cpus 1 --pids-limit 64'
    export CHECK='cd /sys/fs/cgroup; echo limits: $(cat memory.max cpu.max pids.max), $(grep "^max\|^oom_kill " memory.events)
        test "$(cat memory.max cpu.max pids.max | xargs)" = "268435456 100000 100000 64"
        grep -qx "oom_kill 0" memory.events'
    uname -srm
    modprobe -a loop overlay
    mkdir -p /var/lib/containers/storage
    mount -o loop store.ext4 /var/lib/containers/storage
    bash -euo pipefail run_image.sh"#;

/// The guest's pods are behind its own address.
const CONNECT: &str = r#"
    ip tuntap add guest mode tap
    ip link set guest master pods up
    ip route add 10.89.0.0/24 via 10.88.0.2
    printf '.:53 {\n kubernetes cluster.local {\n kubeconfig kubeconfig tests\n }\n cache 30\n}\n' >Corefile
    command -v kubelet"#;

/// Downloads the guests' packages, which a part cannot do from its own network.
pub fn fetch() -> Result<(), XtaskError> {
    guest().fetch().map(drop)
}

pub fn run_with_limits() -> Result<(), XtaskError> {
    timed(
        "run the image with limits",
        "cargo xtask kubernetes limits",
        || {
            shell(STORE_OF_PODMAN)?;
            let mut guest = guest();
            guest
                .files
                .push(workspace_root().join("tools/xtask/src/kubernetes/run_image.sh"));
            ensure(
                guest.run(WITH_LIMITS)?.exit_code == 0,
                "the guest's script has failed",
            )
        },
    )
}

/// Calls `work` while the guest is the only machine of the running control plane.
pub fn with_kubelet(work: impl FnOnce() -> Result<(), XtaskError>) -> Result<(), XtaskError> {
    let mut guest = guest();
    let (_, root) = guest.fetch()?;
    shell_with(STORE_OF_CONTAINERD, &[&root.to_string_lossy()])?;
    guest.tap = Some("guest");
    guest
        .files
        .extend([shell(CONNECT)?.trim(), "kubeconfig"].map(PathBuf::from));
    start("name-server", "exec coredns", &[])?;
    let running = thread::spawn(move || guest.run(include_str!("kubelet.sh")));
    let is_registered =
        || request("GET", "/api/v1/nodes/guest", &serde_json::Value::Null).map(drop);
    let result = reach(|| {
        if running.is_finished() {
            Ok(())
        } else {
            is_registered()
        }
    })
    .and_then(|()| is_registered())
    .and_then(|()| work());
    let _ = shell(
        "kubectl get events >events.log; for pod in $(kubectl get pods -o name); do kubectl logs $pod >${pod#pod/}.log; done",
    );
    if !running.is_finished() {
        shell(": >/dev/tcp/10.88.0.2/1")?;
    }
    let ended = running.join().expect("a guest does not panic");
    ended.and(result)
}

fn guest() -> Guest {
    let packages = [
        "podman",
        "crun",
        "containerd",
        "runc",
        "containernetworking-plugins",
    ];
    Guest {
        // With two, qemu 7.2 has hung when the first pods started.
        cpus: 1,
        memory_mib: 4096,
        packages: packages.map(String::from).into(),
        files: vec![
            "store.ext4".into(),
            workspace_root().join("tools/deploy/seccomp.json"),
        ],
        time_max: Duration::from_hours(2),
        ..Guest::new(Kernel::Linux6_1, Architecture::HOST)
    }
}
