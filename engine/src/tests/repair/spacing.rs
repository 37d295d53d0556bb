//! Text files whose spacing only Kafka refuses.

use super::*;
use crate::directory::partition_files::{EPOCHS, METADATA};
use crate::verify::{Kind, Selection};

fn append_to(file: &Path, end: &str) {
    edit(file, |it| it.extend(end.bytes()));
}

#[test]
fn a_repair_restores_the_text() {
    let original = random_log(2, 50, Policy::Delete);
    for (name, kind, from, to, end) in [
        (EPOCHS, Kind::Epochs, "", "", "\n"),
        (EPOCHS, Kind::Epochs, "\n", " \n", ""),
        (EPOCHS, Kind::Epochs, " ", "\r", ""),
        (METADATA, Kind::TopicId, ": ", ":", ""),
        (METADATA, Kind::TopicId, "", "", " \n"),
    ] {
        let test = copy_of(&original);
        let file = test.directory.join(name);
        let text = fs::read_to_string(&file).unwrap();
        fs::write(&file, text.replacen(from, to, 1) + end).unwrap();
        let plan = plan(&test, None).unwrap();
        let kinds: Vec<_> = plan.report.findings.iter().map(|it| it.kind).collect();
        assert_eq!(kinds, [kind], "{to:?} {end:?}");
        assert!(!plan.loses_records());
        plan.execute(&mut drop).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), text);
    }
}

#[test]
fn what_kafka_reads_is_sound() {
    let test = random_log(2, 50, Policy::Delete);
    append_to(&test.directory.join(METADATA), "\n\n");
    for file in [EPOCHS, METADATA].map(|it| test.directory.join(it)) {
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace('\n', "\r\n").replace(' ', " \t")).unwrap();
    }
    assert_eq!(verify(&test).findings, []);
}

#[test]
fn the_log_of_a_deleted_topic_keeps_its_id() {
    let (test, id) = (random_log(2, 5, Policy::Delete), Uuid([7; 16]));
    partition_files::write_topic_id(&test.directory, id).unwrap();
    append_to(&test.directory.join(METADATA), " ");
    let originals = plan(&test, None).unwrap().execute(&mut drop).unwrap();
    assert!(originals.is_some());
    assert_eq!(verify(&test).topic_id, Some(id));
}

#[test]
fn a_checkpoint_of_the_log_directory_gets_a_note() {
    let test = random_log(2, 5, Policy::Delete);
    let root = test.directory.parent().unwrap();
    let file = root.join(RECOVERY_POINTS);
    append_to(&file, "\n");
    let findings = Selection::of(root).unwrap().findings;
    let found: Vec<_> = findings.iter().map(|it| (it.kind, &it.file)).collect();
    assert_eq!(found, [(Kind::Note, &file)]);
}
