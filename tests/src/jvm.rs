//! Reduces the CPU time that the tests' JVMs need to start: their options, and classes that are
//! compiled once for all test programs.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::paths::{kafka_class_path, streams_4_class_path, target_directory, tests_directory};

const SHORT_LIVED: [&str; 5] = [
    // The optimising compiler and a concurrent collector do not pay off in seconds.
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    // Collections of a small young generation cost less than the page faults of a large one.
    "-Xmn16m",
    // Loading classes causes no full collection.
    "-XX:MetaspaceSize=128m",
    "-XX:-UsePerfData",
];

/// The options of a JVM whose class path begins with Kafka's jars.
pub fn options() -> Vec<String> {
    let log4j = tests_directory().join("java/log4j.properties");
    let logging = format!("-Dlog4j.configuration=file:{}", log4j.display());
    options_with(logging, "peers/classes.jsa")
}

/// The options of a JVM whose class path begins with Kafka 4's jars.
pub fn kafka_4_options() -> Vec<String> {
    let log4j = tests_directory().join("java/log4j2.properties");
    let logging = format!("-Dlog4j2.configurationFile={}", log4j.display());
    options_with(logging, "peers/kafka-4/classes.jsa")
}

/// `cargo xtask peers` writes the `archive` of classes.
fn options_with(logging: String, archive: &str) -> Vec<String> {
    let mut options = SHORT_LIVED.map(String::from).to_vec();
    options.push(logging);
    let archive = target_directory().join(archive);
    if archive.exists() {
        options.push(format!("-XX:SharedArchiveFile={}", archive.display()));
        // The warning about an outdated archive would go to standard output.
        options.push("-Xlog:disable".into());
    }
    options
}

/// The directory with the classes of tests/java/clients.
pub fn compiled_classes() -> &'static Path {
    static CLASSES: OnceLock<PathBuf> = OnceLock::new();
    CLASSES.get_or_init(|| {
        compiled(
            &sources("java/clients", &["java/ToolRunner.java"]),
            &kafka_class_path(),
        )
    })
}

/// The directory with the classes that need Kafka 4.
pub fn compiled_classes_of_kafka_4() -> &'static Path {
    static CLASSES: OnceLock<PathBuf> = OnceLock::new();
    let more = ["java/clients/Check.java", "clients/streams/WordCount.java"];
    CLASSES.get_or_init(|| compiled(&sources("java/kafka_4", &more), &streams_4_class_path()))
}

/// The first process that needs this version of the sources compiles them.
fn compiled(sources: &[PathBuf], class_path: &str) -> PathBuf {
    let mut version = DefaultHasher::new();
    for source in sources {
        fs::read(source).expect("readable").hash(&mut version);
    }
    let peers = target_directory().join("peers");
    let classes = peers.join(format!("compiled-{:016x}", version.finish()));
    let lock = File::create(peers.join("compiled.lock")).expect("writable");
    lock.lock().expect("files can be locked");
    if !classes.exists() {
        let output = tempfile::tempdir_in(&peers).expect("writable");
        compile(sources, class_path, output.path());
        fs::rename(output.keep(), &classes).expect("writable");
    }
    classes
}

fn sources(folder: &str, more: &[&str]) -> Vec<PathBuf> {
    let files = fs::read_dir(tests_directory().join(folder)).expect("readable");
    let mut sources: Vec<_> = files.map(|file| file.expect("readable").path()).collect();
    sources.retain(|path| path.extension().is_some_and(|end| end == "java"));
    sources.sort();
    sources.extend(more.iter().map(|file| tests_directory().join(file)));
    sources
}

fn compile(sources: &[PathBuf], class_path: &str, output: &Path) {
    let compiled = Command::new("javac")
        .args(SHORT_LIVED.map(|option| format!("-J{option}")))
        .args(["-Xlint:all,-processing", "-Werror", "-proc:none"])
        .args(["-encoding", "UTF-8", "-cp", class_path, "-d"])
        .arg(output)
        .args(sources)
        .output()
        .unwrap_or_else(|e| panic!("javac: {e}: cargo xtask peers"));
    let errors = String::from_utf8_lossy(&compiled.stderr);
    assert!(compiled.status.success(), "javac: {errors}");
}
