//! The results of `cargo xtask package` in a clean Debian. They need debootstrap and the xtask of this build.

use std::path::PathBuf;
use std::process::Command;

use chiplog_tests::paths::{chiplog_command, target_directory};

use super::debian_machine::{DebianSystemdMachine, clean_debian};
use super::image::ContainerTestImage;
use super::overlay_root::{OverlayRootFileSystem, output_of};
use super::testcontainers::assert_go_module_works;

const SERVER: &str = "--bootstrap-server localhost:9092";

/// Packages the command into `/packages` of the overlay, and returns that directory.
fn package(root: &OverlayRootFileSystem, revision: &str) -> PathBuf {
    let output = root.path("/packages");
    let mut xtask = Command::new(target_directory().join("debug/xtask"));
    xtask
        .args(["package", "--revision", revision, "--binary"])
        .arg(chiplog_command());
    xtask
        .env("DPKG_DEB_COMPRESSOR_TYPE", "none")
        .env("CARGO_NET_OFFLINE", "true");
    print!("{}", output_of(xtask.arg("--output").arg(&output)));
    output
}

fn property(machine: &DebianSystemdMachine, name: &str) -> String {
    machine.run(&format!("systemctl show chiplog --value --property {name}"))
}

fn consume(machine: &DebianSystemdMachine, count: usize) -> String {
    let what = format!("--topic orders --partition 0 --offset earliest --max-messages {count}");
    machine.run(&format!(
        "chiplog console-consumer {SERVER} {what} --timeout-ms 60000 2>/dev/null"
    ))
}

fn assert_files_are_installed(machine: &DebianSystemdMachine) {
    assert_eq!(machine.run("dpkg --verify chiplog"), "");
    assert_eq!(
        machine.run("systemd-analyze verify --man=no chiplog.service"),
        ""
    );
    let owners = machine.run("stat -c '%U:%G %a' /etc/chiplog /var/lib/chiplog /usr/bin/chiplog");
    assert_eq!(
        owners,
        "root:chiplog 750\nchiplog:chiplog 750\nroot:root 755"
    );
    machine.run("zgrep -q 'add.-scram' /usr/share/man/man1/chiplog-serve.1.gz");
    machine.run("bash -ec '. /usr/share/bash-completion/completions/chiplog; complete -p chiplog'");
    let copyright = machine.run("cat /usr/share/doc/chiplog/copyright");
    for part in ["  rustls ", "  zstd-sys ", "Leon Sorokin", "Apache License"] {
        assert!(copyright.contains(part), "{part}");
    }
    assert!(!copyright.contains("  rdkafka "), "only tests use it");
}

#[test]
fn debian_package_is_installed_upgraded_and_removed() {
    let test = "package::long::debian_package_is_installed_upgraded_and_removed";
    let Some(root) = OverlayRootFileSystem::enter(test, clean_debian) else {
        return;
    };
    package(&root, "1");
    package(&root, "2");
    let machine = DebianSystemdMachine::boot(root);
    machine.run("dpkg --install /packages/chiplog_*-1_*.deb");
    assert_files_are_installed(&machine);
    assert_eq!(property(&machine, "ActiveState"), "inactive");

    // The start returns only when the node serves.
    machine.run("systemctl enable --now chiplog; chiplog health ready");
    let first = property(&machine, "MainPID");
    assert_eq!(machine.run(&format!("stat -c %U /proc/{first}")), "chiplog");
    machine.run(&format!(
        "echo one | chiplog console-producer {SERVER} --topic orders"
    ));
    assert_eq!(consume(&machine, 1), "one");

    let settings = "/etc/chiplog/server.properties";
    machine.run(&format!("echo chiplog.logging.format=json >> {settings}"));
    let upgrade = machine.run("dpkg --install /packages/chiplog_*-2_*.deb");
    assert!(upgrade.contains("systemctl restart chiplog"), "{upgrade}");
    assert_eq!(property(&machine, "MainPID"), first);
    let watchdog = "[Service]\nWatchdogSec=10s\n";
    machine.root.write(
        "/etc/systemd/system/chiplog.service.d/test.conf",
        watchdog,
        0o644,
    );
    machine.run("systemctl daemon-reload; systemctl restart chiplog");
    machine.run(&format!(
        "echo two | chiplog console-producer {SERVER} --topic orders"
    ));
    assert_eq!(consume(&machine, 2), "one\ntwo");
    machine.wait_until(r#"journalctl --unit chiplog | grep '"level":"INFO".*] started'"#);

    let show = "systemctl show chiplog --value --property";
    let reset = property(&machine, "WatchdogTimestampMonotonic");
    machine.wait_until(&format!(
        "[ $({show} WatchdogTimestampMonotonic) -gt {reset} ]"
    ));
    assert_eq!(property(&machine, "NRestarts"), "0");
    machine.run("systemctl kill --signal STOP chiplog");
    machine.wait_until(&format!(
        "[ $({show} NRestarts) = 1 ] && systemctl is-active chiplog"
    ));
    assert_eq!(consume(&machine, 2), "one\ntwo");

    machine.run(&format!("echo num.partitions=many >> {settings}"));
    assert!(!machine.succeeds("systemctl restart chiplog"));
    assert_eq!(property(&machine, "ActiveState"), "failed");
    machine.run(&format!(
        "sed -i /many/d {settings}; systemctl start chiplog"
    ));

    machine.run("dpkg --remove chiplog");
    assert_eq!(property(&machine, "MainPID"), "0");
    machine.run(&format!("test ! -e /usr/bin/chiplog; grep json {settings}"));
    machine.run("dpkg --purge chiplog; test ! -e /etc/chiplog; test ! -e /etc/default/chiplog");
    machine.run("test ! -L /etc/systemd/system/multi-user.target.wants/chiplog.service");
    machine.run("dpkg --install /packages/chiplog_*-2_*.deb; systemctl start chiplog");
    assert_eq!(consume(&machine, 2), "one\ntwo");
}

#[test]
fn image_needs_only_its_context_and_debian() {
    let test = "package::long::image_needs_only_its_context_and_debian";
    let Some(root) = OverlayRootFileSystem::enter(test, clean_debian) else {
        return;
    };
    let context = package(&root, "1").join("container");
    assert_go_module_works(&ContainerTestImage::build(root, |name| context.join(name)));
}
