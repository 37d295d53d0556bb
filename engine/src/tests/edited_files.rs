//! The text files of a log directory can still be read after they were saved by an editor.

use crate::directory::meta_properties::MetaProperties;
use crate::directory::{checkpoint, partition_files};
use crate::metadata_log_files::quorum_state::QuorumStateFileContents;
use std::fmt::Debug;
use std::path::Path;
use std::{fs, io};

/// Writes a text in each form and compares what is read.
fn assert_same<T: Debug + PartialEq>(name: &str, text: &str, read: fn(&Path) -> io::Result<T>) {
    let directory = tempfile::tempdir().unwrap();
    let read_as = |text: &str| {
        fs::write(directory.path().join(name), text).unwrap();
        read(directory.path()).unwrap()
    };
    let clean = read_as(text);
    for saved in [
        format!("\u{feff}{text}"),
        text.replace('\n', "\r\n"),
        text.replace('\n', " \n"),
        text.trim_end().to_owned(),
        format!("{text}\n\n"),
    ] {
        assert_eq!(read_as(&saved), clean, "{name}: {saved:?}");
    }
}

#[test]
fn edited_files_are_read() {
    let properties = "#\n#Sun Nov 22 17:00:00 UTC 2026\nnode.id=1\nversion=1\ncluster.id=c\n\
                      directory.id=ASNFZ4mrze_-3LqYdlQyEA\n";
    assert_same("meta.properties", properties, MetaProperties::read);
    let metadata = "version: 0\ntopic_id: MDEyMzQ1Njc4OWFiY2RlZg\n";
    assert_same(
        "partition.metadata",
        metadata,
        partition_files::read_topic_id,
    );
    let state = "{\"clusterId\":\"\",\"leaderId\":1,\"leaderEpoch\":7,\"votedId\":-1,\
                 \"appliedOffset\":0,\"currentVoters\":[{\"voterId\":1}],\"data_version\":0}\n";
    assert_same("quorum-state", state, QuorumStateFileContents::read);
    assert_same("offsets", "0\n2\na 0 17\nb 1 4\n", |directory| {
        checkpoint::read_offsets(&directory.join("offsets"))
    });
    assert_same("epochs", "0\n1\n3 17\n", |directory| {
        checkpoint::read_epochs(&directory.join("epochs"))
    });
}
