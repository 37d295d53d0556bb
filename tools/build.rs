//! Links the program so that a node touches few of its pages: with packed relocations where the C library can
//! read them, and with the code of a release in the order of the scripts in link/.

use std::env;
use std::process::Command;

/// The first version of glibc that reads packed relocations.
const GLIBC_MIN: (u32, u32) = (2, 36);

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is_for_this_machine = env::var_os("TARGET") == env::var_os("HOST");
    let is_for_glibc = env::var("CARGO_CFG_TARGET_ENV").is_ok_and(|name| name == "gnu");
    // Another linker may not know the options, and another root may have an older library.
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let has_default_linker = env::var_os("RUSTC_LINKER").is_none()
        && !["fuse-ld", "linker", "sysroot"]
            .iter()
            .any(|it| flags.contains(it));
    if is_for_this_machine
        && is_for_glibc
        && has_default_linker
        && glibc_version() >= Some(GLIBC_MIN)
    {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    if has_default_linker && env::var("PROFILE").is_ok_and(|name| name == "release") {
        let package = env::var("CARGO_MANIFEST_DIR").expect("Cargo sets it");
        // The first script that names a function places it.
        for script in ["link/requests.ld", "link/start.ld", "link/on_demand.ld"] {
            println!("cargo::rerun-if-changed={script}");
            println!("cargo::rustc-link-arg-bins=-T{package}/{script}");
        }
    }
}

fn glibc_version() -> Option<(u32, u32)> {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output();
    let text = String::from_utf8(output.ok()?.stdout).ok()?;
    let mut numbers = text.trim().strip_prefix("glibc ")?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
