//! Replays the sample of journal 1 after edits to the records of one journal. Most records get a matching CRC again, so
//! that their fields are read. The replay must not panic, nor change a byte that a segment had.

#![no_main]

use engine::journal::replay_offline;
use libfuzzer_sys::fuzz_target;
use protocol::checksum::crc32c;
use std::fs;
use std::path::Path;

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/journal_1");
const JOURNALS: [(u64, &str); 2] = [
    (0x3ccc_e63e_0a1e_2f2a, "large-0"),
    (0xe467_4e23_dd40_47e8, "synced-0"),
];

fuzz_target!(|input: &[u8]| {
    let Some((choice, edits)) = input.split_first() else {
        return;
    };
    let (id, partition) = JOURNALS[usize::from(choice % 2)];
    let place = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let root = place.as_ref().unwrap().path();
    copy(Path::new(SAMPLE), root);
    let journal = root.join(format!("chiplog.journal.{id:016x}"));
    let mut bytes = fs::read(&journal).unwrap();
    let aligned = (0..bytes.len()).step_by(8);
    let records = Vec::from_iter(aligned.filter(|at| bytes[*at..].starts_with(&id.to_be_bytes())));
    for &[record, at, value] in edits.as_chunks().0 {
        let rest = &mut bytes[records[usize::from(record) % records.len()]..];
        rest[usize::from(at)] = value;
        let length = u32::from_be_bytes(rest[12..16].try_into().unwrap()) as usize;
        if let Some(crc) = rest.get(12..length).filter(|_| record < 224).map(crc32c) {
            rest[8..12].copy_from_slice(&crc.to_be_bytes());
        }
    }
    fs::write(journal, bytes).unwrap();
    let segment = root.join(partition).join("00000000000000000000.log");
    let before = fs::read(&segment).unwrap();
    let _may_refuse = replay_offline(root, &[], &mut |loss| drop(loss.to_string()));
    // Zeroes count as the trace of a power loss.
    let mut pairs = before.into_iter().zip(fs::read(segment).unwrap());
    assert!(pairs.all(|(old, new)| old == new || old == 0));
});

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        match entry.path().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}
