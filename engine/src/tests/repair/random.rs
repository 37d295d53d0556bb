//! Flips, zeroes, cuts and doubles ranges in up to three files of a partition.

use super::*;
use crate::repair::Outcome;
use protocol::batch::PATCHED_LEN;

const SEEDS_PER_LOG: u64 = 50;

#[test]
fn damage_is_found_and_repaired() {
    let seeds = test_rng::seeds(150, 3_000);
    let mut failed = Vec::new();
    for seeds in seeds.collect::<Vec<_>>().chunks(SEEDS_PER_LOG as usize) {
        let of_log = seeds[0] / SEEDS_PER_LOG;
        let policy = if of_log % 3 == 2 {
            Policy::Compact
        } else {
            Policy::Delete
        };
        let original = random_log(of_log, 50, policy);
        assert_eq!(verify(&original).findings, []);
        let expected = served(&copy_of(&original));
        for seed in seeds {
            let case = Case::new(&original, &expected, *seed);
            if std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| case.check())).is_err() {
                let replay = test_rng::replay_command(*seed);
                eprintln!("{policy:?}, {:?}; replay with: {replay}", case.changes);
                failed.push(*seed);
            }
        }
    }
    assert_eq!(failed, [0; 0]);
}

struct Case<'a> {
    original: &'a TestLog,
    expected: &'a (Batches, Batches),
    damaged: TestLog,
    changes: Vec<String>,
}

impl<'a> Case<'a> {
    fn new(original: &'a TestLog, expected: &'a (Batches, Batches), seed: u64) -> Self {
        let (mut rng, damaged, mut changes) = (Rng::scrambled(seed), copy_of(original), Vec::new());
        for _ in 0..rng.one_of(&[1, 1, 2, 3]) {
            let is_any = rng.one_in(2);
            let files = files_of(&damaged.directory).into_iter();
            let names: Vec<_> = files
                .filter(|(name, bytes)| !bytes.is_empty() && (is_any || name.ends_with(".log")))
                .map(|it| it.0)
                .collect();
            let name = rng.of(&names);
            edit(&damaged.directory.join(name), |bytes| {
                changes.push(format!("{name}: {}", rng.damage(bytes)))
            });
        }
        Self {
            original,
            expected,
            damaged,
            changes,
        }
    }

    fn check(&self) {
        let before = files_of(&self.damaged.directory);
        let report = verify(&self.damaged);
        assert!(
            files_of(&self.damaged.directory) == before,
            "verify only reads"
        );
        if report.is_sound() {
            assert!(
                segments(&self.damaged) == segments(self.original),
                "a segment's damage is not found"
            );
            assert_eq!(report.topic_id, Some(TOPIC_ID));
            assert_indexes_can_be_trusted(&self.damaged);
            return self.assert_all_is_served(&self.damaged);
        }
        let restored = copy_of(&self.damaged);
        let with_replica = plan(&restored, Some(self.original)).unwrap();
        assert!(
            !with_replica.loses_records(),
            "{:?} {:?}",
            with_replica.lost,
            with_replica.decisions
        );
        with_replica.execute(&mut drop).unwrap();
        self.assert_all_is_served(&restored);
        self.repair_alone(&before);
    }

    fn repair_alone(&self, before: &BTreeMap<String, Vec<u8>>) {
        let stored = segments(&self.damaged).join(&0xff);
        let alone = plan(&self.damaged, None).unwrap();
        let may_lack_index = !alone.report.without_index.is_empty();
        let decisions = alone.decisions.clone();
        let originals = alone.execute(&mut drop).unwrap().unwrap();
        let mut kept = files_of(&self.damaged.directory);
        kept.extend(files_of(&originals));
        assert!(
            before.iter().all(|(name, bytes)| kept[name] == *bytes),
            "the originals are kept"
        );
        assert_indexes_can_be_trusted(&self.damaged);

        let (all, committed) = served(&self.damaged);
        for (offset, bytes) in &all {
            let mut written = self.expected.0.iter();
            let (true_offset, batch) = written
                .find(|(_, it)| it[PATCHED_LEN..] == bytes[PATCHED_LEN..])
                .unwrap_or_else(|| panic!("a wrong batch at {offset}"));
            // A batch with a damaged offset is no undamaged one, and one copy may not show where it belongs.
            assert!(
                offset == true_offset || position_of(&stored, batch).is_none(),
                "the batch at {true_offset} is moved to {offset}"
            );
            assert!(
                self.expected.1.contains_key(true_offset) || !committed.contains_key(offset),
                "{true_offset} was aborted: {decisions:?}"
            );
        }
        // Only the loss of a marker together with its index entry or the snapshot leaves a doubt.
        let is_in_doubt = may_lack_index
            || self
                .changes
                .iter()
                .any(|it| it.contains("txnindex") || it.contains("snapshot"));
        let is_removed = |offset: &i64| {
            decisions
                .iter()
                .any(|it| it.outcome == Outcome::Removed && it.offsets.contains(&Offset(*offset)))
        };
        // After a cut of its leading zeroes, a batch seems to begin within the one before.
        let original = segments(self.original).concat();
        let found = BatchIter::new(&original)
            .flatten()
            .filter_map(|it| position_of(&stored, it.bytes).map(|at| at + 1..at + it.bytes.len()));
        let found: Vec<_> = found.collect();
        for (offset, _) in self.expected.0.iter().filter(|(_, bytes)| {
            position_of(&stored, bytes).is_some_and(|at| found.iter().all(|it| !it.contains(&at)))
        }) {
            assert!(
                all.contains_key(offset) || is_in_doubt && is_removed(offset),
                "the intact batch at {offset} is lost"
            );
            assert!(
                is_in_doubt
                    || committed.contains_key(offset) == self.expected.1.contains_key(offset),
                "{offset} was committed: {decisions:?}"
            );
        }
        if decisions.iter().all(|it| it.outcome != Outcome::Open) {
            let log = self.damaged.open(Shutdown::Closed);
            assert_eq!(log.producers.first_unstable(log.log_end_offset()), None);
        }
    }

    fn assert_all_is_served(&self, test: &TestLog) {
        let records = |(all, committed): &(Batches, Batches)| -> Vec<_> {
            all.iter()
                .map(|(offset, it)| {
                    (
                        *offset,
                        protocol::checksum::crc32c(&it[PATCHED_LEN..]),
                        committed.contains_key(offset),
                    )
                })
                .collect()
        };
        assert_eq!(records(&served(test)), records(self.expected));
    }
}

fn segments(test: &TestLog) -> Vec<Vec<u8>> {
    test.bases()
        .iter()
        .map(|base| fs::read(test.path(*base, SegmentFileKind::Log)).unwrap())
        .collect()
}

fn position_of(stored: &[u8], bytes: &[u8]) -> Option<usize> {
    stored.windows(bytes.len()).position(|it| it == bytes)
}
