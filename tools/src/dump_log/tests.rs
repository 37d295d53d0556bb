//! Compares the output with that of kafka-dump-log 3.9.1 for the same files.
//!
//! Each line of `fixtures/dump_log/cases.txt` has a name and arguments. `expected/<name>.txt` has
//! the output of Kafka's tool: standard output, standard error with the prefix `ERR `, and the exit
//! code. The files were written by Kafka and truncated; those in `damaged-*` have one error each.

use std::path::Path;

use clap::{CommandFactory, Parser};

use super::{DumpLogOptions, dump};

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    options: DumpLogOptions,
}

pub fn options_of(arguments: &str) -> DumpLogOptions {
    let words = std::iter::once("dump-log").chain(arguments.split_whitespace());
    let mut command = Line::command();
    command.build();
    let words = crate::option_spellings::normalize(&command, words.map(Into::into));
    Line::parse_from(words).options
}

pub fn run(arguments: &str) -> String {
    let (mut out, mut errors) = (Vec::new(), Vec::new());
    let code = dump(&options_of(arguments), &mut out, &mut errors);
    let here = std::env::current_dir().unwrap();
    let errors = String::from_utf8(errors)
        .unwrap()
        .replace(here.to_str().unwrap(), "{here}");
    let mut text = String::from_utf8(out).unwrap();
    for error in errors.lines() {
        text.push_str(&format!("ERR {error}\n"));
    }
    text.push_str(&format!("EXIT {code}\n"));
    text
}

#[test]
fn output_matches_kafka_for_all_cases() {
    let fixtures = Path::new("fixtures/dump_log");
    let cases = std::fs::read_to_string(fixtures.join("cases.txt")).unwrap();
    let mut compared = 0;
    for case in cases.lines() {
        let (name, arguments) = case.split_once(' ').expect("a name and arguments");
        let expected = fixtures.join("expected").join(format!("{name}.txt"));
        let expected = std::fs::read_to_string(expected).unwrap();
        let printed = run(arguments);
        for (ours, kafkas) in printed.lines().zip(expected.lines()) {
            assert_eq!(ours, kafkas, "{name}");
        }
        assert_eq!(printed.lines().count(), expected.lines().count(), "{name}");
        compared += 1;
    }
    assert!(compared >= 30, "only {compared} cases were compared");
}

#[test]
fn files_are_required() {
    assert_eq!(
        run(""),
        "ERR Missing required argument \"[files]\"\nEXIT 1\n"
    );
}

#[test]
fn truncated_files_are_dumped_or_refused() {
    let dir = tempfile::tempdir().unwrap();
    let sources = [
        "fixtures/dump_log/codec-none-0/00000000000000000000.log",
        "fixtures/dump_log/codec-zstd-0/00000000000000000000.log",
        "fixtures/dump_log/legacy-v1-gzip/00000000000000000000.log",
        "fixtures/dump_log/txn-0/00000000000000000072.snapshot",
        "fixtures/dump_log/txn-0/00000000000000000000.txnindex",
    ];
    for source in sources {
        let source = Path::new(source);
        let bytes = std::fs::read(source).unwrap();
        let copy = dir.path().join(source.file_name().unwrap());
        for step in 0..60 {
            let mut damaged = bytes[..bytes.len() * step / 60].to_vec();
            if let Some(byte) = damaged.get_mut(step * 7 % bytes.len()) {
                *byte ^= 0x55;
            }
            std::fs::write(&copy, &damaged).unwrap();
            for decoder in ["", " --cluster-metadata-decoder", " --offsets-decoder"] {
                let printed = run(&format!(
                    "--files {} --deep-iteration{decoder}",
                    copy.display()
                ));
                assert!(printed.contains("EXIT "));
            }
        }
    }
}

#[test]
fn a_closed_output_is_no_error() {
    /// A pipe whose reader has closed it.
    struct ClosedPipe;
    impl std::io::Write for ClosedPipe {
        fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
            Err(std::io::ErrorKind::BrokenPipe.into())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    let file = "fixtures/dump_log/txn-0/00000000000000000000.txnindex";
    let line = Line::parse_from(["dump-log", "--files", file]);
    let mut errors = Vec::new();
    assert_eq!(dump(&line.options, &mut ClosedPipe, &mut errors), 1);
    assert_eq!(String::from_utf8_lossy(&errors), "");
}

#[test]
fn all_formats_are_read_past_damage() {
    for name in [
        "codec-none-0",
        "legacy-v0-lz4",
        "legacy-v1-gzip",
        "legacy-v1-none",
    ] {
        let file = format!("fixtures/dump_log/{name}/00000000000000000000.log");
        let records = |output: &str| {
            output
                .lines()
                .filter(|it| it.starts_with('|'))
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let expected = records(&run(&format!("--files {file} --print-data-log")));
        let directory = tempfile::tempdir().unwrap();
        let damaged = [&[7; 100][..], &std::fs::read(file).unwrap()].concat();
        std::fs::write(directory.path().join("00000000000000000000.log"), damaged).unwrap();
        let output = run(&format!(
            "--files {} --print-data-log --read-past-damage",
            directory.path().display()
        ));
        assert_eq!(records(&output), expected);
        assert!(
            output.contains("bytes 0 to 99: no batch begins here")
                && output.trim_end().ends_with('2'),
            "{output}"
        );
    }
}
