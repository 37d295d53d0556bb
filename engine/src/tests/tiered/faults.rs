//! Failing calls, crashes and losses of power while a tiered log changes its local start.

use super::*;
use crate::disk::fault::{self, InjectedDiskCallFault};
use test_rng::Rng;

fn log_in(root: &Path) -> TestLog {
    TestLog {
        directory: root.join("tiered/t-0"),
        ..TestLog::new(config())
    }
}

pub(in crate::tests) fn prepare(root: &Path) {
    fill(&log_in(root));
}

pub(in crate::tests) fn use_all_calls(root: &Path) -> io::Result<()> {
    let mut log = log_in(root).try_open(CRASHED).map_err(io::Error::other)?;
    let copied = log.plan_copy(Offset(20), Offset(40)).unwrap().run()?;
    log.flush_blocking().map_err(io::Error::other)?;
    log.set_tiered_end(Some(Offset(10)));
    expire(&mut log, NOW)?;
    log.restart_from_tiered(start_after(&copied), NOW).map(drop)
}

/// Lets each call of `change` be the last one, once before a kill and twice before a loss of power. `check` gets the
/// log after the next start, and whether the change had returned.
fn crash_everywhere(
    prepare: impl Fn(&TestLog, &mut Log),
    change: impl Fn(&mut Log) -> io::Result<()>,
    check: impl Fn(&Log, bool),
) {
    for run in 0.. {
        let (test, mut log) = tiered_to(0);
        let root = test.directory.parent().unwrap();
        // A watched disk does not sync.
        fault::watch(None);
        prepare(&test, &mut log);
        log.flush_blocking().unwrap();
        let recovery_point = log.recovery_point;
        // The simulation knows files by their inodes, which must not be used again.
        let files = fs::read_dir(&test.directory).unwrap();
        let _open = Vec::from_iter(files.map(|it| fs::File::open(it.unwrap().path())));
        fault::watch(Some((run / 3, InjectedDiskCallFault::Crash)));
        fault::is_durable(root);
        let is_done = change(&mut log).is_ok();
        let (has_crashed, durable, mut rng) = (
            fault::has_crashed(),
            fault::unwatch().durable,
            Rng::new(run),
        );
        if run % 3 > 0 {
            durable.lose_power(root, &mut |end| rng.below(end));
        }
        eprintln!("run {run}");
        fault::watch(None);
        check(&test.open(Shutdown::Crashed { recovery_point }), is_done);
        fault::unwatch();
        if !has_crashed && run % 3 == 2 {
            break;
        }
    }
}

#[test]
fn a_restart_leaves_the_old_log_or_the_new_one() {
    let (_leader, log) = tiered_to(0);
    let copied = copy(&log, 10);
    crash_everywhere(
        |_, log| drop(log.truncate_to(Offset(12), NOW).unwrap()),
        |log| log.restart_from_tiered(start_after(&copied), NOW).map(drop),
        |log, is_done| {
            if is_done || log.log_end == Offset(20) {
                assert_eq!(bounds(log), [0, 20, 20]);
            } else {
                assert_eq!((bounds(log), offsets(log).len()), ([0, 0, 12], 12));
            }
            assert_eq!(epochs(log), ALL_EPOCHS[..2]);
            assert_eq!(log.last_stable_offset(log.log_end), Offset(3));
        },
    );
}

#[test]
fn local_retention_leaves_no_gap() {
    crash_everywhere(
        remove_snapshots,
        |log| {
            log.set_tiered_end(Some(Offset(20)));
            expire(log, NOW)
        },
        |log, _| {
            let bases = Vec::from_iter(log.segments.sealed.iter().map(|it| it.base_offset.0));
            assert!([0, 10, 20].ends_with(&bases), "{bases:?}");
            assert_eq!((epochs(log), aborted(log)), (ALL_EPOCHS.to_vec(), vec![3]));
            assert_eq!(log.active_producers().next().unwrap().last_sequence, 0);
        },
    );
}

#[test]
fn a_power_loss_in_a_new_epoch_keeps_the_remote_ones() {
    crash_everywhere(
        |_, log| {
            log.set_tiered_end(Some(Offset(20)));
            expire(log, NOW).unwrap();
        },
        |log| {
            let append = AppendRequest {
                leader_epoch: LeaderEpoch(4),
                ..of_client(batch(1, NOW.0))
            };
            log.append_now(append, NOW).map_err(io::Error::other)?;
            let flush = log.start_flush(log.flush_due().unwrap()).unwrap();
            log.finish_flush(flush.run_blocking())
                .map_err(io::Error::other)
        },
        |log, _| assert!(epochs(log).starts_with(&ALL_EPOCHS)),
    );
}

#[test]
fn a_failed_deletion_is_completed_by_the_next() {
    let (test, mut log) = tiered_to(0);
    log.set_tiered_end(Some(Offset(10)));
    let expired = log
        .check_retention(Offset(40))
        .unwrap()
        .run_blocking(NOW)
        .unwrap();
    drop(log.drop_expired(expired.unwrap()));
    log.set_tiered_end(Some(Offset(20)));
    expire(&mut log, NOW).unwrap();
    assert_eq!(test.bases(), [20, 30]);
}
