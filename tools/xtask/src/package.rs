//! `cargo xtask package`: the static binary, the context for a container image, and the Debian package.
//!
//! `binaries` builds and strips the command, `licences` collects the notices of what is linked into it, and
//! `debian` builds the package. Files get their modes from `file_tree`, whatever the umask is.
//!
//! The package and the image have a dynamic binary, since a static one cannot load the Kerberos library.

pub mod binaries;
mod debian;
mod file_tree;
mod licences;

use std::fs;
use std::path::{Path, PathBuf};

use crate::architecture::Architecture;
use crate::step::{XtaskError, require, target_directory, workspace_root};
use binaries::Linking;
use file_tree::PackageStagingDirectory;

const USAGE: &str = "\
usage: cargo xtask package [options]
  --architecture NAME  x86_64 or aarch64; that of this machine, or of --binary, by default
  --output DIRECTORY   where the results go; target/package by default, or target/package-NAME
                       for the other architecture
  --revision N         the Debian revision, as in 0.1.0-N; 1 by default
  --profile NAME       Cargo's profile; dist by default
  --binary FILE        package this build of chiplog, and build nothing";

/// That of the Debian in `tools/deploy/container/Dockerfile`.
const GLIBC_OF_IMAGE: (u32, u32) = (2, 36);

struct ReleasePackagingOptions {
    architecture: Architecture,
    output: PathBuf,
    revision: u32,
    profile: String,
    binary: Option<PathBuf>,
}

/// Builds all three, and prints their paths.
pub fn run(arguments: &[&str]) -> Result<(), XtaskError> {
    let options = ReleasePackagingOptions::parse(arguments)?;
    let (architecture, profile) = (options.architecture, &options.profile);
    architecture.install_cross_compiler()?;
    require(
        &["strip", "--version"],
        "strip is not installed: apt install binutils",
    )?;
    fs::create_dir_all(&options.output).map_err(XtaskError::at(&options.output))?;
    let [alone, packaged] = ["chiplog", "chiplog-dynamic"].map(|it| options.output.join(it));
    let packaged = match &options.binary {
        Some(given) => binaries::strip(given, &alone).map(|()| alone.clone())?,
        None => {
            binaries::strip(&binaries::build_static(architecture, profile)?, &alone)?;
            binaries::strip(&binaries::build_dynamic(architecture, profile)?, &packaged)?;
            packaged
        }
    };
    let is_static = binaries::linking(&alone)? == Linking::Static;
    if !is_static && options.binary.is_none() {
        let binary = alone.display();
        return Err(XtaskError::new(format!(
            "{binary} is not static: check RUSTFLAGS and Cargo's configuration"
        )));
    }
    report(&alone, if is_static { "static" } else { "NOT static" })?;

    let linking = binaries::linking(&packaged)?;
    let of_image = match linking {
        Linking::Dynamic(major, minor) if is_static && (major, minor) > GLIBC_OF_IMAGE => {
            println!(
                "the image gets the static binary, which has no Kerberos: its Debian is too old for a build \
                 of this machine. Run this command on Debian 12"
            );
            &alone
        }
        Linking::Dynamic(..) | Linking::Static => &packaged,
    };
    let copyright = licences::copyright_text(architecture)?;
    let context = container_context(&options.output, of_image, &copyright)?;
    println!("{}: the context for `docker build`", context.display());

    let contents = debian::DebianPackageBuildInputs {
        architecture,
        binary: &packaged,
        linking,
        copyright: &copyright,
        revision: options.revision,
    };
    report(
        &debian::build(&contents, &options.output)?,
        "for `apt install`",
    )
}

impl ReleasePackagingOptions {
    fn parse(arguments: &[&str]) -> Result<ReleasePackagingOptions, XtaskError> {
        let (mut architecture, mut output, mut binary) = (None, None, None);
        let (mut revision, mut profile) = (1, "dist");
        let absolute = |path| std::path::absolute(path).map_err(XtaskError::at(Path::new(path)));
        for option in arguments.chunks(2) {
            match *option {
                ["--architecture", name] => architecture = Some(Architecture::parse(name)?),
                ["--output", path] => output = Some(absolute(path)?),
                ["--binary", path] => binary = Some(absolute(path)?),
                ["--profile", name] => profile = name,
                ["--revision", number] => {
                    let invalid = |_| XtaskError::new("--revision needs a whole number");
                    revision = number.parse().map_err(invalid)?;
                }
                _ => return Err(XtaskError::new(USAGE)),
            }
        }
        let architecture = Architecture::of_programs(&binary, architecture)?;
        let architecture = architecture.unwrap_or(Architecture::HOST);
        let directory = match architecture == Architecture::HOST {
            true => "package".to_owned(),
            false => format!("package-{architecture}"),
        };
        Ok(ReleasePackagingOptions {
            architecture,
            output: output.unwrap_or_else(|| target_directory().join(directory)),
            revision,
            profile: profile.to_owned(),
            binary,
        })
    }
}

fn container_context(output: &Path, binary: &Path, copyright: &str) -> Result<PathBuf, XtaskError> {
    let context = PackageStagingDirectory::create(output.join("container"), "Dockerfile")?;
    for file in file_tree::files_in(&workspace_root().join("tools/deploy/container"))? {
        let name = file.file_name().unwrap_or_default();
        context.copy(&file, name)?;
    }
    context.copy(binary, "chiplog")?;
    context.write("copyright", copyright)?;
    Ok(context.path().to_owned())
}

fn report(file: &Path, remark: &str) -> Result<(), XtaskError> {
    let bytes = fs::metadata(file).map_err(XtaskError::at(file))?.len();
    println!("{}: {:.1} MB, {remark}", file.display(), bytes as f64 / 1e6);
    Ok(())
}
