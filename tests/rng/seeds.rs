//! Chooses the seeds of a random test. No other code reads these variables:
//!
//! | Variable | Effect |
//! |---|---|
//! | `CHIPLOG_SEED=7` | only this seed runs |
//! | `CHIPLOG_SEEDS=1000` | this number of seeds runs, beginning with 0 |
//! | `CHIPLOG_FULL=1` | tests take the sizes and the numbers of seeds of `cargo xtask check --full` |

use std::ops::Range;
use std::{env, thread};

/// Whether `cargo xtask check --full` runs the test, which may then take more rounds, seeds or bytes.
pub fn is_full_check() -> bool {
    env::var_os("CHIPLOG_FULL").is_some_and(|value| value == "1")
}

/// The seed of `CHIPLOG_SEED`.
pub fn replayed_seed() -> Option<u64> {
    number("CHIPLOG_SEED")
}

/// The number of `CHIPLOG_SEEDS`. Without that variable it is `standard`, or `full` in a full check.
pub fn seed_count(standard: u64, full: u64) -> u64 {
    number("CHIPLOG_SEEDS").unwrap_or(if is_full_check() { full } else { standard })
}

/// The seeds to run: the replayed one, or else the first [`seed_count`].
pub fn seeds(standard: u64, full: u64) -> Range<u64> {
    replayed_seed().map_or(0..seed_count(standard, full), |seed| seed..seed + 1)
}

/// Calls `run`. If that panics, prints the command that replays `seed`.
pub fn with_seed<T>(seed: u64, run: impl FnOnce(u64) -> T) -> T {
    struct PrintAtPanic(u64);

    impl Drop for PrintAtPanic {
        fn drop(&mut self) {
            if thread::panicking() {
                eprintln!("replay with: {}", replay_command(self.0));
            }
        }
    }

    let _print = PrintAtPanic(seed);
    run(seed)
}

/// The command that runs only `seed` of the calling test. The calling thread must have the test's name.
pub fn replay_command(seed: u64) -> String {
    let full = if is_full_check() {
        "CHIPLOG_FULL=1 "
    } else {
        ""
    };
    let package = env::var("CARGO_MANIFEST_DIR").unwrap_or_else(|_| ".".to_owned());
    let thread = thread::current();
    let test = thread.name().unwrap_or_default();
    format!(
        "{full}CHIPLOG_SEED={seed} cargo test --manifest-path={package}/Cargo.toml -- --exact {test} --nocapture"
    )
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    let invalid = |error| panic!("{variable}={text}: {error}");
    Some(text.parse().unwrap_or_else(invalid))
}
