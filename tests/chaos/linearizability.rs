//! Builds and runs the Go program in `porcupine/`.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use chiplog_tests::paths::{target_directory, tests_directory};

pub struct Porcupine(PathBuf);

impl Porcupine {
    /// The first build needs the network.
    pub fn build() -> Porcupine {
        let directory = target_directory().join("clients/go");
        let program = directory.join("porcupine");
        let built = Command::new("go")
            .args(["build", "-modcacherw", "-buildvcs=false", "-o"])
            .arg(&program)
            .current_dir(tests_directory().join("chaos/porcupine"))
            .env("GOMODCACHE", directory.join("modules"))
            .env("GOCACHE", directory.join("cache"))
            .status();
        assert!(built.expect("Go is installed").success());
        Porcupine(program)
    }

    pub fn assert_linearizable(&self, timeline: &str) {
        let started = Command::new(&self.0).stdin(Stdio::piped()).spawn();
        let mut process = started.expect("it was built");
        let input = process.stdin.as_mut().expect("a pipe");
        input
            .write_all(timeline.as_bytes())
            .expect("it reads all lines");
        assert!(
            process.wait().expect("it is a child").success(),
            "Porcupine rejects the history"
        );
    }
}
