//! Builds the Dockerfile with podman, and runs a standalone node of it.
//!
//! No registry is needed: the base is a minimal Debian from mmdebstrap, under the name that the Dockerfile has.

use std::path::Path;

use super::directory;
use super::shell::{shell, shell_with};
use crate::step::{XtaskError, timed};

/// The name of the built image.
pub const IMAGE: &str = "localhost/chiplog:test";

const CONTEXT: &str = r#"
    rm -rf "$1"
    mkdir -p "$1"
    cp "$DEPLOY"/container/* "$1"
    cp "$DEPLOY/../../LICENSE" "$1/copyright"
    strip -o "$1/chiplog" "$2""#;

const BUILD: &str = r#"
    $PODMAN rm --all --force --volumes
    base=$(sed -n 's/^FROM //p' ../context/Dockerfile)
    release=${base#debian:}
    if ! $PODMAN image exists "docker.io/library/$base"; then
        mmdebstrap --quiet --variant=minbase --dpkgopt=force-unsafe-io "${release%-slim}" base.tar
        $PODMAN import base.tar "docker.io/library/$base"
        rm base.tar
    fi
    $PODMAN build --layers --pull-never --isolation chroot --network host --tag "$1" ../context
    $PODMAN image prune --force"#;

/// Copies the files of the image, with `binary` as its command.
pub fn prepare(binary: &Path) -> Result<(), XtaskError> {
    let context = directory().join("context");
    shell_with(
        CONTEXT,
        &[&context.to_string_lossy(), &binary.to_string_lossy()],
    )
    .map(drop)
}

pub fn build() -> Result<(), XtaskError> {
    let build = || shell_with(BUILD, &[IMAGE]).map(drop);
    timed("build the image", "cargo xtask kubernetes image", build)
}

pub fn run_with_each_profile() -> Result<(), XtaskError> {
    print!(
        "{}",
        shell("podman --version; crun --version | sed -n 1p; uname -srm")?
    );
    timed("run the image", "cargo xtask kubernetes image", || {
        let script = include_str!("run_image.sh");
        print!(
            "{}",
            shell(&format!(
                "SECCOMP=$DEPLOY/seccomp.json OPTIONS=--cgroups=disabled CHECK=true\n{script}"
            ))?
        );
        Ok(())
    })
}
