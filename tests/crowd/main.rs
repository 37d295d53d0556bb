//! Shows: a group with 20 members and 100 partitions stays consistent while members join, leave and
//! crash at random, or are paused for longer than their session timeout. No partition has two
//! owners, committed offsets never decrease, no record is lost, and with transactions none is
//! duplicated.
//!
//! Members are processes that crash by `kill -9`. `checker` checks the journals that they write,
//! and an observer polls the committed offsets. This is not the shared `chiplog_tests::load`,
//! whose clients are threads that outlive the faults of brokers: here the clients themselves crash,
//! and their journals show who owned a partition at what time.
//!
//! `CHIPLOG_CROWD_SECONDS` sets the duration, and `CHIPLOG_SEED` the order of events.

mod checker;
mod crowd;

use std::time::Duration;

use chiplog_tests::is_full_check;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::rng::replayed_seed;

use crowd::{CommitMode, Crowd};

/// The default durations of `check` and of `check --full`.
const SECONDS: u64 = 10;
const SECONDS_FULL: u64 = 30;

fn number_of(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|e| panic!("{variable}={text}: {e}")),
    )
}

fn run_group(mode: CommitMode, pause_members: bool) {
    let seed = replayed_seed().unwrap_or_else(|| u64::from(std::process::id()));
    let default = if is_full_check() {
        SECONDS_FULL
    } else {
        SECONDS
    };
    let seconds = number_of("CHIPLOG_CROWD_SECONDS").unwrap_or(default);
    println!("CHIPLOG_SEED={seed} CHIPLOG_CROWD_SECONDS={seconds}");
    let node = Node::start_alone_or_in_cluster(
        Setup::new()
            .set("group.initial.rebalance.delay.ms", "500")
            .set(
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                "500",
            ),
    );
    let mut crowd = Crowd::start(&node, mode, seed);
    if pause_members {
        crowd.allow_pauses();
    }
    crowd.change_members_for(Duration::from_secs(seconds));
    crowd.finish();
    crowd.check();
}

#[test]
fn groups_are_consistent_with_commits() {
    run_group(CommitMode::Commits, false);
}

#[test]
fn groups_are_consistent_with_stalled_members() {
    run_group(CommitMode::Transactions, true);
}

mod long {
    use super::*;

    #[test]
    fn groups_are_consistent_with_transactions() {
        run_group(CommitMode::Transactions, false);
    }
}
