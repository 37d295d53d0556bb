//! A process that copies all partitions in transactions, which also commit the offsets of the records that
//! were copied. It does so under several ids at the same time, so that each broker coordinates some.
//!
//! It uses the Java client: librdkafka 2.12 waits for ever for a group's coordinator that was removed from the
//! cluster during a transaction.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::{fs, thread};

use chiplog_tests::java::{client_command, run_client};
use tempfile::NamedTempFile;

use super::{COPIED, COPIERS, NUMBERED, PARTITIONS};
use crate::observed::{Observed, Work};

/// The process, which ends when this is dropped. If the test fails, its log and its transactions are printed.
pub struct Copier {
    process: Child,
    log: NamedTempFile,
    bootstrap: String,
}

impl Copier {
    /// Starts the process.
    pub fn start(bootstrap: &str, observed: &Arc<Observed>) -> Copier {
        let partitions = PARTITIONS.to_string();
        let log = NamedTempFile::new().expect("a temporary file can be made");
        let mut process = client_command("Copier")
            .args([bootstrap, NUMBERED, COPIED, &partitions])
            .args(COPIERS)
            .stdout(Stdio::piped())
            .stderr(log.reopen().expect("the file exists"))
            .spawn()
            .expect("Java is installed");
        let output = process.stdout.take().expect("it is a pipe");
        let observed = Arc::clone(observed);
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let (id, result) = line.split_once(' ').expect("an id and a result");
                let copier = COPIERS.iter().position(|known| *known == id);
                match result {
                    "committed" => observed.succeed(Work::Copy(copier.expect("a known id"))),
                    error => observed.fail("copy", error),
                }
            }
        });
        Copier {
            process,
            log,
            bootstrap: bootstrap.to_owned(),
        }
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
        if thread::panicking() {
            let log = fs::read_to_string(self.log.path());
            eprintln!(
                "---- the copier's log ----\n{}----",
                log.unwrap_or_default()
            );
            // In a thread, since a second panic here would end the process, and leave the brokers running.
            let arguments = [&[&*self.bootstrap], COPIERS].concat();
            let states = || run_client("TransactionStates", &arguments);
            if let Ok(run) = thread::scope(|scope| scope.spawn(states).join()) {
                eprintln!("{}{}", run.output, run.errors);
            }
        }
    }
}
