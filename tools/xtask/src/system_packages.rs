//! Looks for all that a task needs of the machine, and installs the Debian packages that are missing.

use std::process::Command;

use crate::check::Suite;
use crate::step::{XtaskError, require, succeed};

/// Each has a shell command that succeeds if it is installed, and Debian's packages.
const FOR_CHECK: &[(&str, &str)] = &[
    ("g++ --version && make --version", "build-essential"),
    ("echo '#include <zlib.h>' | cc -E -", "zlib1g-dev"),
    ("openssl version", "openssl"),
    ("command -v chromium", "chromium fonts-liberation"),
    ("command -v prometheus && command -v promtool", "prometheus"),
    ("command -v ip", "iproute2"),
    ("command -v nft", "nftables"),
    ("command -v unshare && command -v mount", "util-linux mount"),
    ("command -v mkfs.ext4", "e2fsprogs"),
    ("command -v mkfs.xfs", "xfsprogs"),
    ("command -v mkfs.btrfs", "btrfs-progs"),
    (
        "command -v krb5kdc && command -v kadmin.local && command -v kinit",
        "krb5-kdc krb5-admin-server krb5-user",
    ),
    (
        "command -v kcat && find /usr/lib*/ -maxdepth 3 -name libgssapiv2.so | grep -q .",
        "kcat libsasl2-modules-gssapi-mit",
    ),
    ("command -v tmux", "tmux"),
    ("command -v setcap", "libcap2-bin"),
    ("command -v patchelf", "patchelf"),
    MMDEBSTRAP,
];
pub const MMDEBSTRAP: (&str, &str) = (
    "command -v mmdebstrap && test -e /usr/share/keyrings/debian-archive-keyring.gpg",
    "mmdebstrap debian-archive-keyring",
);
const FOR_FULL_CHECK: &[(&str, &str)] = &[
    ("command -v debootstrap", "debootstrap"),
    ("command -v haproxy", "haproxy"),
];

/// Installs what is missing. Without root or apt, the error has the one command for that.
pub fn install_missing(suite: Suite) -> Result<(), XtaskError> {
    match suite == Suite::Full {
        true => install(&[FOR_CHECK, FOR_FULL_CHECK].concat()),
        false => install(FOR_CHECK),
    }
}

/// The same for another task. Each of `needed` has a shell command that succeeds if it is installed, and Debian's packages.
pub fn install(needed: &[(&str, &'static str)]) -> Result<(), XtaskError> {
    let packages = missing(needed);
    if packages.is_empty() {
        return Ok(());
    }
    let names = packages.join(" ");
    if !rustix::process::geteuid().is_root() || !succeeds("command -v apt-get") {
        return Err(XtaskError::new(format!(
            "programs that this task needs are missing. On Debian:\n    \
             sudo apt-get update && sudo apt-get install --no-install-recommends {names}"
        )));
    }
    println!("==> installing the Debian packages {names}");
    let apt = |task| {
        let mut command = Command::new("apt-get");
        command.env("DEBIAN_FRONTEND", "noninteractive");
        command.args([task, "--yes", "--quiet=2"]);
        command
    };
    succeed(&mut apt("update"))?;
    succeed(apt("install").arg("--no-install-recommends").args(packages))
}

fn missing(needed: &[(&str, &'static str)]) -> Vec<&'static str> {
    let missing = needed.iter().filter(|(probe, _)| !succeeds(probe));
    missing.flat_map(|(_, names)| names.split(' ')).collect()
}

fn succeeds(probe: &str) -> bool {
    let script = format!("PATH=$PATH:/usr/sbin:/sbin; {probe}");
    require(&["sh", "-c", &script], "").is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_missing_packages_are_named_at_once() {
        let needed = [("false", "a b"), ("true", "c"), ("no-such-program", "d")];
        assert_eq!(missing(&needed), ["a", "b", "d"]);
    }
}
