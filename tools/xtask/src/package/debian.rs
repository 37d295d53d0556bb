//! Builds the Debian package with `dpkg-deb`, from the binary and the files in `tools/deploy/`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::binaries::Linking;
use super::file_tree::{PackageStagingDirectory, files_in, set_mode};
use crate::architecture::Architecture;
use crate::step::{XtaskError, output_of, require, workspace_root};

/// Files of `tools/deploy/` with their place in the package. Those below `etc/` are conffiles.
const FILES: [(&str, &str); 6] = [
    ("server.properties", "etc/chiplog/server.properties"),
    ("debian/default", "etc/default/chiplog"),
    ("seccomp.json", "usr/share/chiplog/seccomp.json"),
    ("debian/postinst", "DEBIAN/postinst"),
    ("debian/prerm", "DEBIAN/prerm"),
    ("debian/postrm", "DEBIAN/postrm"),
];

/// Directories of the workspace with their place in the package.
const DIRECTORIES: [(&str, &str); 4] = [
    ("docs", "usr/share/doc/chiplog"),
    ("tools/deploy/examples", "usr/share/chiplog/examples"),
    ("tools/deploy/prometheus", "usr/share/chiplog/prometheus"),
    ("tools/deploy/grafana", "usr/share/chiplog/grafana"),
];

const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/chiplog"),
    ("zsh", "usr/share/zsh/vendor-completions/_chiplog"),
    ("fish", "usr/share/fish/vendor_completions.d/chiplog.fish"),
];

const DESCRIPTION: &str = "\
log server that speaks Apache Kafka's protocol
 Kafka's clients and tools connect to it unchanged, and its files on disk are
 Kafka's. It runs as a standalone node, or as a cluster with its own quorum,
 with ZooKeeper or with Kafka's controllers. It has metrics for Prometheus, a
 web console and the command line tools.";

/// What differs between two packages of the same source.
pub struct DebianPackageBuildInputs<'c> {
    pub architecture: Architecture,
    /// The stripped command.
    pub binary: &'c Path,
    pub linking: Linking,
    pub copyright: &'c str,
    pub revision: u32,
}

impl DebianPackageBuildInputs<'_> {
    fn command(&self) -> Result<Command, XtaskError> {
        self.architecture.command(self.binary)
    }
}

/// Builds the package in the directory `output`, and returns its path.
pub fn build(
    contents: &DebianPackageBuildInputs<'_>,
    output: &Path,
) -> Result<PathBuf, XtaskError> {
    require(
        &["dpkg-deb", "--version"],
        "the Debian package is not built: dpkg-deb is not installed",
    )?;
    let tree = PackageStagingDirectory::create(output.join("debian"), "DEBIAN")?;
    tree.directory("DEBIAN")?;
    add_files(&tree, contents)?;
    add_man_pages(&tree, contents)?;
    let version = version(contents)?;
    let architecture = contents.architecture.debian_name();
    let installed_kib = add_file_lists(&tree)?;
    let (libraries, kerberos) = match contents.linking {
        Linking::Static => (String::new(), ""),
        Linking::Dynamic(major, minor) => (
            format!(", libc6 (>= {major}.{minor}), libgcc-s1"),
            ", libgssapi-krb5-2",
        ),
    };
    let control = format!(
        "Package: chiplog\n\
         Version: {version}\n\
         Architecture: {architecture}\n\
         Maintainer: {}\n\
         Installed-Size: {installed_kib}\n\
         Depends: passwd{libraries}\n\
         Recommends: ca-certificates{kerberos}\n\
         Suggests: prometheus, zookeeperd\n\
         Section: net\n\
         Priority: optional\n\
         Description: {DESCRIPTION}\n",
        maintainer()
    );
    tree.write("DEBIAN/control", control)?;
    let package = output.join(format!("chiplog_{version}_{architecture}.deb"));
    let mut command = Command::new("dpkg-deb");
    // Ubuntu's default is zstd, which older versions of Debian cannot read.
    if std::env::var_os("DPKG_DEB_COMPRESSOR_TYPE").is_none() {
        command.arg("-Zxz");
    }
    command.args(["--root-owner-group", "--build"]);
    output_of(command.args([tree.path(), &package]))?;
    fs::remove_dir_all(tree.path()).map_err(XtaskError::at(tree.path()))?;
    Ok(package)
}

fn add_files(
    tree: &PackageStagingDirectory,
    contents: &DebianPackageBuildInputs<'_>,
) -> Result<(), XtaskError> {
    let deploy = workspace_root().join("tools/deploy");
    tree.copy(contents.binary, "usr/bin/chiplog")?;
    tree.write("usr/share/doc/chiplog/copyright", contents.copyright)?;
    for (from, to) in FILES {
        tree.copy(&deploy.join(from), to)?;
    }
    for (from, to) in DIRECTORIES {
        let from = workspace_root().join(from);
        for file in files_in(&from)? {
            let relative = file.strip_prefix(&from).map_err(XtaskError::at(&file))?;
            tree.copy(&file, Path::new(to).join(relative))?;
        }
    }
    let unit = deploy.join("chiplog.service");
    let unit = fs::read_to_string(&unit).map_err(XtaskError::at(&unit))?;
    let unit = unit.replace("=/usr/local/bin/", "=/usr/bin/");
    tree.write("usr/lib/systemd/system/chiplog.service", unit)?;
    for (shell, to) in COMPLETIONS {
        let script = output_of(contents.command()?.args(["completion", shell]))?;
        tree.write(to, script)?;
    }
    Ok(())
}

fn add_man_pages(
    tree: &PackageStagingDirectory,
    contents: &DebianPackageBuildInputs<'_>,
) -> Result<(), XtaskError> {
    let directory = tree.directory("usr/share/man/man1")?;
    output_of(contents.command()?.arg("man-pages").arg(&directory))?;
    output_of(Command::new("gzip").arg("-9n").args(files_in(&directory)?))?;
    files_in(&directory)?
        .iter()
        .try_for_each(|page| set_mode(page, 0o644))
}

/// Writes `conffiles` and `md5sums`, and returns the installed size in KiB.
fn add_file_lists(tree: &PackageStagingDirectory) -> Result<u64, XtaskError> {
    let (mut conffiles, mut others, mut kib) = (String::new(), Vec::new(), 0);
    for file in files_in(tree.path())? {
        let relative = file
            .strip_prefix(tree.path())
            .map_err(XtaskError::at(&file))?;
        if relative.starts_with("DEBIAN") {
            continue;
        }
        kib += file
            .metadata()
            .map_err(XtaskError::at(&file))?
            .len()
            .div_ceil(1024);
        match relative.starts_with("etc") {
            true => conffiles.push_str(&format!("/{}\n", relative.display())),
            false => others.push(relative.to_owned()),
        }
    }
    tree.write("DEBIAN/conffiles", conffiles)?;
    let sums = output_of(Command::new("md5sum").args(others).current_dir(tree.path()))?;
    tree.write("DEBIAN/md5sums", sums)?;
    Ok(kib)
}

/// The version of the binary. For dpkg, `1.0~rc1` is before `1.0`.
fn version(contents: &DebianPackageBuildInputs<'_>) -> Result<String, XtaskError> {
    let line = output_of(contents.command()?.arg("--version"))?;
    let not_chiplog = || XtaskError::new(format!("{} is not chiplog", contents.binary.display()));
    let version = line
        .trim()
        .strip_prefix("chiplog ")
        .ok_or_else(not_chiplog)?;
    Ok(format!(
        "{}-{}",
        version.replace('-', "~"),
        contents.revision
    ))
}

/// The builder of the package, named as for Debian's own tools.
fn maintainer() -> String {
    let variable = |name, default: &str| std::env::var(name).unwrap_or_else(|_| default.to_owned());
    let name = variable("DEBFULLNAME", "The chiplog authors");
    format!("{name} <{}>", variable("DEBEMAIL", "root@localhost"))
}
