//! `cargo xtask peers`: downloads Apache Kafka's jars, which the tests run as tools, clients and
//! brokers.
//!
//! tests/peers/pom.xml selects the versions. The jars are downloaded to target/peers/libs, with a
//! copy of the pom; they are downloaded again if the pom changes. Beside them is an archive of
//! their classes, with which the JVMs of tests start sooner.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::step::{XtaskError, require, succeed, target_directory, workspace_root};

/// Downloads the jars, unless those of the current pom exist.
pub fn run() -> Result<(), XtaskError> {
    let pom = workspace_root().join("tests/peers/pom.xml");
    let peers = target_directory().join("peers");
    let stamp = peers.join("resolved-pom.xml");
    let wanted = fs::read_to_string(&pom).map_err(XtaskError::at(&pom))?;
    require_java()?;
    if !fs::read_to_string(&stamp).is_ok_and(|resolved| resolved == wanted) {
        // Jars of an earlier pom must not stay on the class path.
        fs::remove_dir_all(&peers).or_else(ignore_missing)?;
        resolve(&pom, &peers.join("libs"))?;
        fs::write(&stamp, wanted).map_err(XtaskError::at(&stamp))?;
    }
    archive_classes(&peers)
}

/// Writes the archive for the JVM's class data sharing, unless it exists. A JVM ignores an archive
/// of another version or of other jars.
fn archive_classes(peers: &Path) -> Result<(), XtaskError> {
    let archive = peers.join("classes.jsa");
    if archive.exists() {
        return Ok(());
    }
    let scratch = peers.join("archiving");
    fs::remove_dir_all(&scratch).or_else(ignore_missing)?;
    fs::create_dir(&scratch).map_err(XtaskError::at(&scratch))?;
    let (written, tests) = (scratch.join("classes.jsa"), workspace_root().join("tests"));
    let log4j = tests.join("peers/log4j.properties");
    succeed(
        Command::new("java")
            .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])
            .arg("-Xlog:disable")
            .arg(format!("-XX:ArchiveClassesAtExit={}", written.display()))
            .arg(format!("-Dlog4j.configuration=file:{}", log4j.display()))
            .arg("-cp")
            .arg(peers.join("libs/*"))
            .arg(tests.join("peers/LoadClasses.java"))
            .arg(&scratch),
    )?;
    fs::rename(&written, &archive).map_err(XtaskError::at(&written))?;
    fs::remove_dir_all(&scratch).or_else(ignore_missing)
}

/// Downloads the dependencies of `pom` to `libs`.
pub fn resolve(pom: &Path, libs: &Path) -> Result<(), XtaskError> {
    require_java()?;
    let missing =
        "Maven is not installed: install the Debian packages maven and openjdk-17-jdk-headless";
    require(&["mvn", "--version"], missing)?;
    succeed(
        Command::new("mvn")
            .args(["--batch-mode", "--quiet", "dependency:copy-dependencies"])
            .arg("--file")
            .arg(pom)
            .arg(format!("-DoutputDirectory={}", libs.display())),
    )
}

fn require_java() -> Result<(), XtaskError> {
    let missing = "a JDK is not installed: install the Debian package openjdk-17-jdk-headless";
    require(&["java", "-version"], missing)?;
    // The tests compile Java sources, so a JRE is not enough.
    require(&["javac", "-version"], missing)
}

fn ignore_missing(error: std::io::Error) -> Result<(), XtaskError> {
    match error.kind() {
        std::io::ErrorKind::NotFound => Ok(()),
        _ => Err(XtaskError::new(format!("cannot remove old files: {error}"))),
    }
}
