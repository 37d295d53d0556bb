//! Failing calls and losses of power during a repair.

use super::*;
use crate::disk::fault::{self, InjectedDiskCallFault};
use crate::verify::{Selection, closed};

fn damaged_log() -> TestLog {
    let test = random_log(1, 14, Policy::Delete);
    edit(&test.path(0, SegmentFileKind::Log), |it| {
        it[300..700].fill(1)
    });
    fs::create_dir(test.directory.join("before-repair.1")).unwrap();
    test
}

pub(in crate::tests) fn prepare(root: &Path) {
    copy_tree(
        damaged_log().directory.parent().unwrap(),
        &root.join("damaged"),
    );
    let compacted = random_log(1, 20, Policy::Compact);
    copy_tree(
        compacted.directory.parent().unwrap(),
        &root.join("compacted"),
    );
    fs::write(root.join("damaged/copy.log"), batch(1, 1)).unwrap();
    let patched = root.join("patched/t-0");
    fs::create_dir_all(&patched).unwrap();
    fs::write(
        patched.join(format!("{:020}.log", 0)),
        vec![7; batch(1, 1).len()],
    )
    .unwrap();
    fs::write(patched.join(format!("{:020}.log", 1)), []).unwrap();
}

fn patch_a_batch(partition: &Path) -> std::io::Result<()> {
    let segment = &closed::segments(partition)?[0];
    let finding = closed::first_damage(segment, &mut drop)?;
    let Some(mut patch) = finding.and_then(|it| crate::verify::Patch::of(segment, &it)) else {
        return Ok(());
    };
    patch.add(&batch(1, 1)).unwrap();
    patch.write(&crate::LogDirectoryHealth::default())
}

#[test]
fn patches_restore_the_bytes_of_a_segment_or_are_refused() {
    let mut patched = 0;
    for seed in test_rng::seeds(20, 500) {
        let (original, rng) = (
            random_log(seed, 60, Policy::Delete),
            &mut Rng::scrambled(seed),
        );
        let (test, base) = (copy_of(&original), original.bases()[1]);
        let [intact, path] = [&original, &test].map(|it| it.path(base, SegmentFileKind::Log));
        let (intact, mut damaged) = (fs::read(intact).unwrap(), fs::read(&path).unwrap());
        let at = rng.below(damaged.len());
        (damaged.iter_mut().skip(at).take(1 + rng.below(300_usize))).for_each(|it| *it ^= 0x55);
        fs::write(&path, damaged).unwrap();
        let segment = &closed::segments(&test.directory).unwrap()[1];
        let finding = closed::first_damage(segment, &mut drop).unwrap();
        let Some((finding, mut patch)) =
            finding.and_then(|it| Some((it.clone(), crate::verify::Patch::of(segment, &it)?)))
        else {
            continue;
        };
        let bytes = finding.bytes.start as usize..finding.bytes.end as usize;
        let wrong = [
            &intact[bytes.end..],
            &fs::read(&path).unwrap()[bytes.start..],
        ]
        .map(|it| patch.clone().add(it));
        assert!(wrong.iter().all(Result::is_err), "seed {seed}");
        for end in [finding.bytes.end - 1, finding.bytes.end + 1] {
            let mut other_length = finding.clone();
            other_length.bytes.end = end;
            let mut patch = crate::verify::Patch::of(segment, &other_length).unwrap();
            assert!(patch.add(&intact[bytes.start..]).is_err(), "seed {seed}");
        }
        patch.add(&intact[bytes.start..]).unwrap();
        patch.write(&crate::LogDirectoryHealth::default()).unwrap();
        assert!(
            fs::read(&path).unwrap()[bytes.clone()] == intact[bytes],
            "seed {seed}"
        );
        patched += 1;
    }
    assert!(patched >= 15, "{patched}");
}

pub(in crate::tests) fn use_all_calls(root: &Path) -> std::io::Result<()> {
    let partition = root.join("damaged/t-0");
    closed::partitions(&root.join("damaged"))?;
    closed::first_damage(&closed::segments(&partition)?[0], &mut drop)?;
    patch_a_batch(&root.join("patched/t-0"))?;
    Selection::of(&root.join("damaged/copy.log"))?;
    crate::verify::verify(&Partition::at(&root.join("compacted/t-0"))?, &mut drop)?;
    let mut plan = Plan::new(&partition, None, &mut drop)?;
    plan.answer(&[Answer::Index])?;
    plan.execute(&mut drop).map(drop)
}

#[test]
fn a_repair_is_atomic_and_can_be_repeated() {
    let (damaged, mut rng) = (damaged_log(), Rng::new(1));
    let repaired = copy_of(&damaged);
    plan(&repaired, None).unwrap().execute(&mut drop).unwrap();
    let states = [&damaged, &repaired].map(|it| files_of(&it.directory));
    for call in 0.. {
        let test = copy_of(&damaged);
        let (root, planned) = (test.directory.parent().unwrap(), plan(&test, None).unwrap());
        fault::watch(Some((call, InjectedDiskCallFault::Crash)));
        fault::is_durable(root);
        let result = planned.execute(&mut drop);
        fault::unwatch()
            .durable
            .lose_power(root, &mut |end| rng.below(end));
        assert!(
            states[usize::from(result.is_ok())..].contains(&files_of(&test.directory)),
            "call {call}"
        );
        plan(&test, None).unwrap().execute(&mut drop).unwrap();
        assert!(
            files_of(&test.directory) == states[1] && !root.join("chiplog.repair").exists(),
            "call {call}"
        );
        let originals = files_of(&test.directory.join("before-repair.2"));
        assert!(
            !originals.is_empty()
                && originals
                    .iter()
                    .all(|(name, bytes)| states[0][name] == *bytes)
        );
        if result.is_ok() {
            break;
        }
    }
}
