//! `cargo xtask peers`: downloads Apache Kafka's jars, which the tests run as tools, clients and
//! brokers.
//!
//! tests/peers/pom.xml selects the versions. The jars are downloaded to target/peers/libs, with a
//! copy of the pom; they are downloaded again if the pom changes. Beside them is an archive of
//! their classes, with which the JVMs of tests start sooner. Kafka 4, its Streams, jmx_exporter, the metadata shell
//! and Aiven's plugin each have a pom and a folder of their own below both, and Kafka 4 has an archive too.
//! SeaweedFS, the tests' S3 server, and Helm come from conda-forge.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::step::{XtaskError, require, succeed, target_directory, workspace_root};

/// Downloads the jars, unless those of the current poms exist.
pub fn run() -> Result<(), XtaskError> {
    let poms = workspace_root().join("tests/peers");
    let peers = target_directory().join("peers");
    require_java()?;
    resolve_if_changed(&poms.join("pom.xml"), &peers)?;
    for name in [
        "jmx-exporter",
        "shell",
        "kafka-4",
        "streams-4",
        "tiered-storage",
    ] {
        resolve_if_changed(&poms.join(name).join("pom.xml"), &peers.join(name))?;
    }
    complete_plugin(&poms.join("tiered-storage"), &peers.join("tiered-storage"))?;
    // Kafka 4 prints only errors without such a file.
    let log4j = poms.join("log4j.properties");
    let quiet = format!("-Dlog4j.configuration=file:{}", log4j.display());
    archive_classes(&poms, &peers, &[quiet])?;
    archive_classes(&poms.join("kafka-4"), &peers.join("kafka-4"), &[])
}

/// Installs SeaweedFS into target/peers/seaweedfs, unless it exists there or on the path.
pub fn install_seaweedfs() -> Result<(), XtaskError> {
    let peers = target_directory().join("peers");
    if launch::seaweedfs::program(&peers).is_some() {
        return Ok(());
    }
    let need = "the tests of tiered storage need `weed` of SeaweedFS 4.18 as their S3 server";
    fetch_from_conda_forge("seaweedfs", &["seaweedfs=4.18"], need)
}

/// Installs Helm into target/peers/helm, unless it exists there or release 4 is on the path.
pub fn install_helm() -> Result<(), XtaskError> {
    let is_on_path = require(&["sh", "-c", "helm version --short | grep -q ^v4"], "").is_ok();
    if is_on_path || target_directory().join("peers/helm/bin/helm").exists() {
        return Ok(());
    }
    let need = "the tests of the chart need `helm` of Helm 4";
    fetch_from_conda_forge("helm", &["kubernetes-helm=4.2"], need)
}

/// Installs `packages` into a new `folder` of target/peers. `need` names their programs for a user without micromamba.
pub fn fetch_from_conda_forge(
    folder: &str,
    packages: &[&str],
    need: &str,
) -> Result<(), XtaskError> {
    let missing = format!(
        "{need} on the PATH. Or install micromamba, with which this command fetches from conda-forge"
    );
    require(&["micromamba", "--version"], &missing)?;
    let prefix = target_directory().join("peers").join(folder);
    fs::remove_dir_all(&prefix).or_else(ignore_missing)?;
    succeed(
        Command::new("micromamba")
            .args(["create", "--yes", "--quiet", "--override-channels"])
            .args(["--channel", "conda-forge", "--prefix"])
            .arg(prefix)
            .args(packages),
    )
}

/// Downloads the dependencies of `pom` to `libs` in `directory`, unless that has a copy of the pom.
fn resolve_if_changed(pom: &Path, directory: &Path) -> Result<(), XtaskError> {
    let stamp = directory.join("resolved-pom.xml");
    let wanted = fs::read_to_string(pom).map_err(XtaskError::at(pom))?;
    if fs::read_to_string(&stamp).is_ok_and(|resolved| resolved == wanted) {
        return Ok(());
    }
    remove_resolved(directory)?;
    resolve(pom, &directory.join("libs"))?;
    fs::write(&stamp, wanted).map_err(XtaskError::at(&stamp))
}

/// Removes the jars of an earlier pom and what was made from them, but not the other peers in `directory`.
fn remove_resolved(directory: &Path) -> Result<(), XtaskError> {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let (name, path) = (entry.file_name(), entry.path());
        if path.is_file() {
            fs::remove_file(&path).map_err(XtaskError::at(&path))?;
        } else if name == "libs" || name.to_string_lossy().starts_with("compiled-") {
            fs::remove_dir_all(&path).map_err(XtaskError::at(&path))?;
        }
    }
    Ok(())
}

/// Adds the class without which Aiven's plugin does not start on Kafka 4.4, unless its jar exists.
fn complete_plugin(sources: &Path, plugin: &Path) -> Result<(), XtaskError> {
    let (jar, classes) = (plugin.join("libs/moved.jar"), plugin.join("compiled-moved"));
    if jar.exists() {
        return Ok(());
    }
    let source = sources.join("ByteBufferInputStream.java");
    let mut javac = Command::new("javac");
    javac.args(["-Xlint:all", "-Werror", "-d"]);
    succeed(javac.arg(&classes).arg(source))?;
    let mut pack = Command::new("jar");
    succeed(pack.arg("-cf").arg(jar).arg("-C").arg(classes).arg("."))
}

/// Writes the archive for the JVM's class data sharing, unless it exists, with the program in `sources`. A JVM ignores
/// an archive of another version or of other jars.
///
/// The program only lists its classes, and a second JVM archives them. A JVM that archives its own classes at its exit
/// does so while the threads of the servers still run, and can crash.
fn archive_classes(sources: &Path, peers: &Path, options: &[String]) -> Result<(), XtaskError> {
    let archive = peers.join("classes.jsa");
    if archive.exists() {
        return Ok(());
    }
    let scratch = peers.join("archiving");
    fs::remove_dir_all(&scratch).or_else(ignore_missing)?;
    fs::create_dir(&scratch).map_err(XtaskError::at(&scratch))?;
    let (list, written) = (scratch.join("classes.txt"), scratch.join("classes.jsa"));
    let java = || {
        let mut java = Command::new("java");
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])
            .args(["-Xlog:disable", "-Xlog:all=error", "-cp"])
            .arg(peers.join("libs/*"));
        java
    };
    succeed(
        java()
            .arg(format!("-XX:DumpLoadedClassList={}", list.display()))
            .args(options)
            .arg(sources.join("LoadClasses.java"))
            .arg(&scratch),
    )?;
    succeed(
        java()
            .arg("-Xshare:dump")
            .arg(format!("-XX:SharedClassListFile={}", list.display()))
            .arg(format!("-XX:SharedArchiveFile={}", written.display())),
    )?;
    fs::rename(&written, &archive).map_err(XtaskError::at(&written))?;
    fs::remove_dir_all(&scratch).or_else(ignore_missing)
}

/// Downloads the dependencies of `pom` to `libs`.
pub fn resolve(pom: &Path, libs: &Path) -> Result<(), XtaskError> {
    require_java()?;
    let missing = "Maven 3.10 is not installed";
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
    let missing = "a JDK of Java 25 or newer is not installed";
    require(&["java", "-version"], missing)?;
    // The tests compile Java sources, so a JRE is not enough.
    require(&["javac", "--release=25", "-version"], missing)
}

fn ignore_missing(error: std::io::Error) -> Result<(), XtaskError> {
    match error.kind() {
        std::io::ErrorKind::NotFound => Ok(()),
        _ => Err(XtaskError::new(format!("cannot remove old files: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_jars_leave_the_other_peers_installed() {
        let peers = tempfile::tempdir().expect("a temporary directory can be made");
        let outdated = ["libs/kafka.jar", "classes.jsa", "compiled-1/A.class"];
        let others = ["seaweedfs/bin/weed", "kafka-4/libs/kafka.jar"];
        for name in outdated.iter().chain(&others) {
            let path = peers.path().join(name);
            fs::create_dir_all(path.parent().expect("below peers")).expect("writable");
            fs::write(path, "").expect("writable");
        }
        remove_resolved(peers.path()).expect("writable");
        assert!(outdated.iter().all(|it| !peers.path().join(it).exists()));
        assert!(others.iter().all(|it| peers.path().join(it).exists()));
    }
}
