//! Shows: all brokers of a Kafka cluster become chiplog one after another, each with the directories and the
//! `server.properties` of the broker that it replaces, and become Kafka again. Clients lose no acknowledged
//! record, and read none twice or out of order. The same holds under KRaft controllers.
//!
//! Prints how long clients waited, and their errors. With `CHIPLOG_ROLLING_ROUNDS=5` there are five rounds with
//! whole rolling restarts of both kinds, by stops and by kills, and a summary; `CHIPLOG_ROLLING_NO_KILLS=1` leaves
//! the kills out. Without rounds and outside a full check, the load is reduced and the last broker stays chiplog.

use std::collections::BTreeMap;
use std::time::Duration;

use chiplog_tests::cluster::BrokerKind::{self, Chiplog, Kafka};
use chiplog_tests::cluster::{Cluster, ClusterOptions, MetadataService};
use chiplog_tests::is_full_check;
use chiplog_tests::load::{IntervalStatistics, Load, LoadPace};

/// How a broker ends.
#[derive(Clone, Copy, Debug)]
enum End {
    /// With SIGTERM. Its leaderships are moved before.
    Stopped,
    /// With SIGKILL. Its session expires, and the next broker finds logs that were not closed.
    Killed,
}

const MIXED_ENDS: [End; 3] = [End::Stopped, End::Killed, End::Stopped];

/// A cluster whose brokers are replaced, with the figures of each kind of roll.
struct Rolling {
    /// Dropped first: after a failure it queries the cluster for the states of its transactions.
    load: Load,
    cluster: Cluster,
    measured: BTreeMap<String, Vec<IntervalStatistics>>,
}

#[test]
fn kafka_brokers_become_chiplog_and_return() {
    let metadata = ClusterOptions::default().metadata;
    if is_full_check() || rounds().is_some() {
        return assert_brokers_become_chiplog_and_return(metadata);
    }
    let mut rolling = Rolling::start(metadata, LoadPace::Reduced);
    rolling.roll(&MIXED_ENDS, Chiplog);
    rolling.roll(&[End::Stopped, End::Killed], Kafka);
    rolling.finish();
}

pub fn rounds() -> Option<usize> {
    let rounds = std::env::var("CHIPLOG_ROLLING_ROUNDS").ok();
    rounds.map(|rounds| rounds.parse().expect("a number of rounds"))
}

fn assert_brokers_become_chiplog_and_return(metadata: MetadataService) {
    let mut rolling = Rolling::start(metadata, LoadPace::Full);
    if let Some(rounds) = rounds() {
        return measure_rounds(rolling.cluster, rolling.load, rounds);
    }
    for next in [Chiplog, Kafka] {
        rolling.roll(&MIXED_ENDS, next);
    }
    rolling.finish();
}

/// Runs whole rolling restarts of both kinds in turn, and prints their summary.
pub fn measure_rounds(cluster: Cluster, load: Load, rounds: usize) {
    let mut rolling = Rolling {
        load,
        cluster,
        measured: BTreeMap::new(),
    };
    let ends: &[End] = match std::env::var_os("CHIPLOG_ROLLING_NO_KILLS") {
        Some(_) => &[End::Stopped],
        None => &[End::Stopped, End::Killed],
    };
    for end in ends.repeat(rounds) {
        for next in [Kafka, Chiplog, Chiplog, Kafka] {
            rolling.roll(&[end; 3], next);
        }
    }
    rolling.finish();
}

impl Rolling {
    /// Starts three brokers and their clients.
    fn start(metadata: MetadataService, pace: LoadPace) -> Rolling {
        let mut properties = include_str!("server.properties").to_owned();
        if rounds().is_none() {
            // Beside other tests Kafka's session could expire while it starts.
            properties += "zookeeper.session.timeout.ms=10000\n";
        }
        let cluster = Cluster::start(ClusterOptions {
            brokers: Kafka.with_ids(1..=3),
            properties: Some(&properties),
            metadata,
            ..ClusterOptions::default()
        });
        Rolling {
            load: super::start_load_at(&cluster, pace),
            cluster,
            measured: BTreeMap::new(),
        }
    }

    /// Replaces a broker for each end. The controller is next whenever it is one of the rest, so that it moves most often.
    fn roll(&mut self, ends: &[End], next: BrokerKind) {
        let before = self.cluster.kind(1);
        let mut rest = vec![1, 2, 3];
        let mut figures = IntervalStatistics::default();
        for &end in ends {
            let controller = self.cluster.controller();
            let id = rest.remove(rest.iter().position(|id| *id == controller).unwrap_or(0));
            figures.include(&self.replace(id, end, next));
        }
        let name = format!("{ends:?}: {before:?}, then {next:?}");
        println!("all {name}: {figures}\n");
        self.measured.entry(name).or_default().push(figures);
    }

    /// Ends a broker, and starts `next` in its place. Returns when all replicas are in sync again.
    fn replace(&mut self, id: i32, end: End, next: BrokerKind) -> IntervalStatistics {
        let role = match self.cluster.quorum.is_none() && self.cluster.controller() == id {
            true => "controller",
            false => "broker",
        };
        let before = self.cluster.kind(id);
        let cluster = &mut self.cluster;
        let figures = self.load.measure(|| {
            let node = &mut cluster[id];
            match end {
                End::Stopped => _ = node.stop(),
                End::Killed => node.kill(),
            }
            cluster.replace(id, next);
            cluster.wait_until_settled();
        });
        let controller = match self.cluster.quorum {
            Some(_) => Kafka,
            None => self.cluster.kind(self.cluster.controller()),
        };
        println!("{role} {end:?}: {before:?}, then {next:?}, under {controller:?}: {figures}");
        figures
    }

    /// Checks all records, and prints a summary if there was more than one round.
    fn finish(mut self) {
        self.load.finish(&self.cluster);
        if self.cluster.quorum.is_some() {
            self.cluster.assert_metadata_logs_are_equal();
        }
        for (name, figures) in self.measured.iter().filter(|(_, it)| it.len() > 1) {
            let acknowledgement = spread(figures, IntervalStatistics::acknowledgement_gap);
            let any = spread(figures, IntervalStatistics::longest_gap);
            let errors: usize = figures.iter().flat_map(|it| it.errors.values()).sum();
            println!("{acknowledgement}, of any client {any}, {errors} errors  {name}");
        }
    }
}

/// The median of a gap, with its lowest and highest value.
fn spread(figures: &[IntervalStatistics], gap: fn(&IntervalStatistics) -> Duration) -> String {
    let mut gaps: Vec<_> = figures.iter().map(gap).collect();
    gaps.sort();
    let [low, median, high] = [0, gaps.len() / 2, gaps.len() - 1].map(|at| gaps[at].as_secs_f64());
    format!("{median:.2} s ({low:.2} to {high:.2})")
}

mod long {
    use chiplog_tests::cluster::{KraftQuorumOptions, MetadataService};

    use super::assert_brokers_become_chiplog_and_return;

    #[test]
    fn brokers_become_chiplog_and_return_under_kraft_controllers_of_kafka_3() {
        let quorum = KraftQuorumOptions::default();
        assert_brokers_become_chiplog_and_return(MetadataService::Kraft(quorum));
    }

    #[test]
    fn brokers_become_chiplog_and_return_under_kraft_controllers_of_kafka_4() {
        let quorum = KraftQuorumOptions::three_dynamic_of_kafka_4();
        assert_brokers_become_chiplog_and_return(MetadataService::Kraft(quorum));
    }
}
