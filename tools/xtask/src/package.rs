//! `cargo xtask package`: the static binary, the context for a container image, and the Debian package.
//!
//! `static_binary` builds and strips the command, `licences` collects the notices of what is linked into it, and
//! `debian` builds the package. Files get their modes from `file_tree`, whatever the umask is.
//!
//! The binary has a static glibc, not musl: its allocator and `memcpy` are those that the benchmarks measure.

mod debian;
mod file_tree;
mod licences;
mod static_binary;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::step::{XtaskError, require, target_directory, workspace_root};
use file_tree::PackageStagingDirectory;

const USAGE: &str = "\
usage: cargo xtask package [options]
  --output DIRECTORY   where the results go; target/package by default
  --revision N         the Debian revision, as in 0.1.0-N; 1 by default
  --profile NAME       Cargo's profile; dist by default
  --binary FILE        package this build of chiplog, and build nothing";

struct ReleasePackagingOptions {
    output: PathBuf,
    revision: u32,
    profile: String,
    binary: Option<PathBuf>,
}

/// Builds all three, and prints their paths.
pub fn run(arguments: &[&str]) -> Result<(), XtaskError> {
    let options = ReleasePackagingOptions::parse(arguments)?;
    require(
        &["strip", "--version"],
        "strip is not installed: apt install binutils",
    )?;
    let built = match &options.binary {
        Some(binary) => binary.clone(),
        None => static_binary::build(&options.profile)?,
    };
    fs::create_dir_all(&options.output).map_err(XtaskError::at(&options.output))?;
    let binary = options.output.join("chiplog");
    static_binary::strip(&built, &binary)?;
    let is_static = static_binary::is_static(&binary)?;
    if !is_static && options.binary.is_none() {
        let binary = built.display();
        return Err(XtaskError::new(format!(
            "{binary} is not static: check RUSTFLAGS and Cargo's configuration"
        )));
    }
    report(&binary, if is_static { "static" } else { "NOT static" })?;

    let copyright = licences::copyright_text()?;
    let context = container_context(&options.output, &binary, &copyright)?;
    println!("{}: the context for `docker build`", context.display());

    let contents = debian::DebianPackageBuildInputs {
        binary: &binary,
        is_static,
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
        let mut options = ReleasePackagingOptions {
            output: target_directory().join("package"),
            revision: 1,
            profile: "dist".to_owned(),
            binary: None,
        };
        let absolute = |path| std::path::absolute(path).map_err(XtaskError::at(Path::new(path)));
        for option in arguments.chunks(2) {
            match *option {
                ["--output", path] => options.output = absolute(path)?,
                ["--binary", path] => options.binary = Some(absolute(path)?),
                ["--profile", name] => options.profile = name.to_owned(),
                ["--revision", number] => {
                    let invalid = |_| XtaskError::new("--revision needs a whole number");
                    options.revision = number.parse().map_err(invalid)?;
                }
                _ => return Err(XtaskError::new(USAGE)),
            }
        }
        Ok(options)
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

/// Runs `command`, and returns its standard output.
fn output_of(command: &mut Command) -> Result<String, XtaskError> {
    let program = command.get_program().to_string_lossy().into_owned();
    let ended = command.stderr(Stdio::inherit()).output();
    let ended =
        ended.map_err(|error| XtaskError::new(format!("cannot start {program}: {error}")))?;
    match ended.status.success() {
        true => Ok(String::from_utf8_lossy(&ended.stdout).into_owned()),
        false => Err(XtaskError::new(format!(
            "{program} ended with {}",
            ended.status
        ))),
    }
}
