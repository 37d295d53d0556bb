//! Shows: text files for the node and the tools are read correctly in all encodings in which
//! editors, Windows and PowerShell save them, or refused with a clear error.

use std::fs;

use chiplog_tests::command_line::chiplog_with_input;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::try_end_offset;

/// A file for a command. The output of the command shows whether all lines were read.
struct GivenFile {
    /// The command, with the placeholder FILE.
    command: &'static [&'static str],
    /// The lines of the file.
    text: &'static str,
    /// The expected output, on either stream.
    response: &'static str,
    /// The expected output if the first line is a comment.
    response_to_comment: &'static str,
}

const fn properties(
    command: &'static [&'static str],
    text: &'static str,
    response: &'static str,
) -> GivenFile {
    GivenFile {
        command,
        text,
        response,
        response_to_comment: response,
    }
}

const FILES: [GivenFile; 8] = [
    properties(
        &["topics", "--list", "--command-config", "FILE"],
        "security.protocol=TLS\nrequest.timeout.ms=5000\n",
        "Invalid value TLS for configuration security.protocol",
    ),
    properties(
        &[
            "console-consumer",
            "--topic",
            "ships",
            "--timeout-ms",
            "5000",
            "--consumer.config",
            "FILE",
        ],
        "fetch.max.bytes=-1\nenable.auto.commit=False\n",
        "Invalid value -1 for configuration fetch.max.bytes: Value must be at least 0",
    ),
    properties(
        &[
            "console-consumer",
            "--topic",
            "ships",
            "--from-beginning",
            "--max-messages",
            "1",
            "--formatter-config",
            "FILE",
        ],
        "print.offset=TRUE\nprint.partition=true\n",
        "Partition:0\tOffset:0\tkey:value\n",
    ),
    properties(
        &[
            "console-producer",
            "--topic",
            "ships",
            "--producer.config",
            "FILE",
        ],
        "acks=some\nbatch.size=1\n",
        "Invalid value some for configuration acks: String must be one of: all, -1, 0, 1",
    ),
    properties(
        &[
            "console-producer",
            "--topic",
            "ships",
            "--reader-config",
            "FILE",
        ],
        "parse.key=True\nignore.error=false\n",
        "No key separator found on line number 1: 'key:value'",
    ),
    properties(
        &[
            "configs",
            "--alter",
            "--topic",
            "ships",
            "--add-config-file",
            "FILE",
        ],
        "segment.bytes=1\nretention.ms=86400000\n",
        "Invalid value 1 for configuration segment.bytes: Value must be at least 14",
    ),
    GivenFile {
        command: &[
            "consumer-groups",
            "--reset-offsets",
            "--group",
            "readers",
            "--dry-run",
            "--from-file",
            "FILE",
        ],
        text: "ships,0,0\nships,0,1\n",
        response: "ships                          0          1",
        response_to_comment: "This line is not part of a reset plan: # as saved",
    },
    GivenFile {
        command: &["delete-records", "--offset-json-file", "FILE"],
        text: "{\"partitions\": [\n{\"topic\": \"ships\", \"partition\": 0, \"offset\": 0}]}\n",
        response: "partition: ships-0\tlow_watermark: 0",
        response_to_comment: "not a valid JSON: expected value at line 1 column 1",
    },
];

const COMMENT: &str = "# as saved\n";

/// Encodes the text in all common ways, each with a name.
fn saved(text: &str) -> [(&'static str, Vec<u8>); 10] {
    let marked = format!("\u{feff}{text}");
    let utf16 = |text: &str, to_bytes: fn(u16) -> [u8; 2]| {
        text.encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>()
    };
    let windows = marked.trim_end().replace('\n', " \t\r\n");
    [
        ("clean", text.into()),
        ("byte-order mark", marked.clone().into()),
        ("CR", text.replace('\n', "\r").into()),
        ("CRLF", text.replace('\n', "\r\n").into()),
        (
            "blanks at the lines' ends",
            text.replace('\n', " \t\n").into(),
        ),
        ("no final newline", text.trim_end().into()),
        ("UTF-16LE", utf16(&marked, u16::to_le_bytes)),
        ("UTF-16BE", utf16(&marked, u16::to_be_bytes)),
        ("UTF-16LE without mark", utf16(text, u16::to_le_bytes)),
        ("all at once", utf16(&windows, u16::to_le_bytes)),
    ]
}

/// Runs the command with the file in this form, and returns an error if the response is missing.
fn check(
    node: &Node,
    file: &GivenFile,
    form: &str,
    bytes: &[u8],
    response: &str,
) -> Result<(), String> {
    let place = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    fs::write(&place, bytes).expect("it can be written");
    let path = place.path().to_str().expect("a UTF-8 path");
    let words = file.command.iter();
    let mut words: Vec<&str> = words
        .map(|word| if *word == "FILE" { path } else { word })
        .collect();
    let bootstrap = node.bootstrap();
    words.extend(["--bootstrap-server", &bootstrap]);
    let run = chiplog_with_input(&words, b"key:value\n");
    match run.output.contains(response) || run.errors.contains(response) {
        true => Ok(()),
        false => Err(format!("{form}: {words:?}: {run:?}")),
    }
}

#[test]
fn files_are_read_in_all_common_encodings() {
    let node = Node::start();
    node.create_topic("ships", 1);
    let to_ships = ["--bootstrap-server", &node.bootstrap(), "--topic", "ships"];
    let produce = [&["console-producer"], &to_ships[..]].concat();
    chiplog_with_input(&produce, b"key:value\n").succeeded();
    std::thread::scope(|scope| {
        for file in &FILES {
            let node = &node;
            scope.spawn(move || {
                let forms = saved(file.text).into_iter();
                let mut responses: Vec<Result<(), String>> = forms
                    .map(|(form, bytes)| check(node, file, form, &bytes, file.response))
                    .collect();
                let commented = format!("{COMMENT}{}", file.text);
                let response = file.response_to_comment;
                responses.push(check(node, file, "comment", commented.as_bytes(), response));
                let missing: Vec<String> = responses.into_iter().filter_map(Result::err).collect();
                assert!(missing.is_empty(), "{}", missing.join("\n"));
            });
        }
    });
}

#[test]
fn server_properties_are_read_in_all_common_encodings() {
    let text = "num.partitions=0\nlog.dirs=data\n";
    let commented = format!("{COMMENT}{text}").into();
    let response = "Invalid value 0 for configuration num.partitions: Value must be at least 1";
    let is_accepted = |bytes: &[u8]| {
        let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
        fs::write(&file, bytes).expect("it can be written");
        let started = Node::try_start_with(Setup::new().file(file.path()));
        !started.is_err_and(|rejected| rejected.output.contains(response))
    };
    let forms = saved(text).into_iter().chain([("comment", commented)]);
    let accepted: Vec<&str> = forms
        .filter(|(_, bytes)| is_accepted(bytes))
        .map(|(form, _)| form)
        .collect();
    assert!(accepted.is_empty(), "{accepted:?}");
}

/// Kafka reads `server.properties` as ISO-8859-1, which gives a directory in a UTF-8 file another
/// name.
#[test]
fn log_directories_are_found_by_the_name_that_kafka_reads() {
    let place = tempfile::tempdir().expect("a directory can be made");
    let [kafkas, written] = ["donn\u{c3}\u{a9}es", "donn\u{e9}es"]
        .map(|name| place.path().join(name).display().to_string());
    let mut node = Node::start_with(Setup::new().set("log.dirs", &kafkas));
    node.create_topic("ships", 1);
    node.stop();
    let file = place.path().join("server.properties");
    fs::write(&file, format!("log.dirs={written}\n")).expect("it can be written");
    let node = Node::start_with(Setup::new().file(&file));
    assert_eq!(try_end_offset(&mut node.connect(), "ships", 0), Ok(0));
}
