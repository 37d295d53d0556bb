//! The options of a run, from the variables `CHIPLOG_SEED` and `CHIPLOG_CHAOS_*`. `cargo xtask chaos --help` explains them.
//! Without any the run is the short one of `check`.

use std::time::Duration;
use std::{fmt, fs};

use chiplog_tests::load::{Acks, LoadPace};
use chiplog_tests::rng::replayed_seed;

use crate::schedule::KINDS;

/// The faults of the short run, each once.
const SHORT_RUN: &str = "kill,pause,isolate,kill-all";

/// The options of a run. They are displayed as the command that repeats it.
pub struct Options {
    pub seed: u64,
    /// Names in [`KINDS`].
    pub faults: Vec<&'static str>,
    /// The least time between the beginnings of two faults.
    pub interval: Duration,
    /// How long the metadata service is down.
    pub outage: Duration,
    /// The number of brokers that are Kafka.
    pub kafka: usize,
    pub acks: Acks,
    /// Whether producers with acks=1 work beside the others.
    pub has_leader_acks: bool,
    /// Whether all topics have `unclean.leader.election.enable=true`.
    pub allows_unclean: bool,
    /// Whether all topics have `flush.messages=1`.
    pub flushes: bool,
    pub uses_porcupine: bool,
    /// Reduced only in the short run.
    pub pace: LoadPace,
    rounds: Option<u64>,
    minutes: Option<u64>,
}

impl Options {
    /// Reads the options; panics if one is invalid.
    pub fn from_environment() -> Options {
        let known = KINDS.map(|(name, _)| name);
        let find = |name: &str| {
            let found = known.into_iter().find(|known| *known == name);
            found.unwrap_or_else(|| panic!("--faults: {name:?} is not one of {known:?}"))
        };
        let faults = match variable("FAULTS").as_deref().unwrap_or(SHORT_RUN) {
            // Only root can mount loop devices.
            "all" => Vec::from_iter(
                known
                    .into_iter()
                    .filter(|it| !it.starts_with("power") || is_root()),
            ),
            names => names.split(',').map(find).collect(),
        };
        let minutes = number("MINUTES");
        Options {
            seed: replayed_seed().unwrap_or(1),
            interval: Duration::from_secs(number("INTERVAL").unwrap_or(0)),
            outage: Duration::from_secs(number("OUTAGE").unwrap_or(60)),
            kafka: match number("KAFKA").unwrap_or(0) {
                count @ 0..=3 => count as usize,
                count => panic!("--kafka {count}: the cluster has three brokers"),
            },
            acks: match number("ACKS") {
                None => Acks::All,
                Some(1) => Acks::Leader,
                Some(other) => panic!("--acks {other}: only 1 can be chosen instead of all"),
            },
            has_leader_acks: number("MIXED") == Some(1),
            allows_unclean: number("UNCLEAN") == Some(1),
            flushes: number("FLUSH") == Some(1),
            uses_porcupine: number("PORCUPINE") == Some(1),
            pace: variable("FAULTS").map_or(LoadPace::Reduced, |_| LoadPace::Full),
            rounds: number("ROUNDS").or(minutes.is_none().then_some(faults.len() as u64)),
            minutes,
            faults,
        }
    }

    /// Whether `power-all` comes once, after the clients: they could not go on after the loss that it may cause.
    pub fn ends_with_loss(&self) -> bool {
        self.faults.contains(&"power-all") && !self.flushes
    }

    /// Whether the run is over before this round, counted from 1.
    pub fn ends_before(&self, round: u64, elapsed: Duration) -> bool {
        self.rounds.is_some_and(|rounds| round > rounds)
            || self
                .minutes
                .is_some_and(|minutes| elapsed.as_secs() / 60 >= minutes)
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cargo xtask chaos --faults {}", self.faults.join(","))?;
        for (name, value) in [
            ("seed", Some(self.seed)),
            ("rounds", self.rounds),
            ("minutes", self.minutes),
            ("interval", Some(self.interval.as_secs())),
            ("outage", Some(self.outage.as_secs())),
            ("kafka", (self.kafka > 0).then_some(self.kafka as u64)),
            ("acks", (self.acks == Acks::Leader).then_some(1)),
            ("mixed", self.has_leader_acks.then_some(1)),
            ("unclean", self.allows_unclean.then_some(1)),
            ("flush", self.flushes.then_some(1)),
            ("porcupine", self.uses_porcupine.then_some(1)),
        ] {
            if let Some(value) = value {
                write!(f, " --{name} {value}")?;
            }
        }
        match std::env::var("CHIPLOG_TEST_KRAFT") {
            Ok(quorum) => write!(f, " --kraft {quorum}"),
            Err(_) => Ok(()),
        }
    }
}

/// The root of a user namespace does not count.
fn is_root() -> bool {
    fs::File::open("/dev/loop-control").is_ok()
}

fn variable(name: &str) -> Option<String> {
    std::env::var(format!("CHIPLOG_CHAOS_{name}")).ok()
}

fn number(name: &str) -> Option<u64> {
    let text = variable(name)?;
    let invalid = |error| panic!("CHIPLOG_CHAOS_{name}={text}: {error}");
    Some(text.parse().unwrap_or_else(invalid))
}
