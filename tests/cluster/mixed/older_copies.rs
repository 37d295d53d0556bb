//! Brokers that return with less than they had. Shows: three chiplog brokers lose no acknowledged record while a
//! complete replica exists, only the partitions concerned wait, and a stale log is not used again. With
//! `CHIPLOG_TEST_TARGET=kafka` and `-- --nocapture` the failures show what three Kafka brokers lose.

mod stale_logs;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use chiplog_tests::cluster::{BrokerKind, Cluster, POLL};
use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach_in_steps};
use tempfile::TempDir;

use super::operations::command::run_tool;
use super::records::{count_missing, write};

/// The acknowledged records of a topic when the backup is taken, and at the end.
const COPIED: usize = 10;
const RECORDS: usize = 100;
/// The log directories of each broker, in its own folder.
const DIRECTORIES: [&str; 2] = ["data", "more-data"];

/// Two topics on the brokers 1, 2 and 3, with `min.insync.replicas` 1 and 2, and backups of the brokers.
struct Trial<'a> {
    cluster: &'a mut Cluster,
    topics: [String; 2],
    backups: TempDir,
}

/// What happens to the brokers of a trial. Afterwards all of them run.
type Act = fn(&mut Trial<'_>);

#[test]
fn a_cold_backup_of_the_last_leader_cuts_no_replica() {
    assert_nothing_is_lost(&[("cold-backup", |trial| {
        trial.stop(&[3, 2, 1]);
        trial.back_up(1);
        trial.start(&[1, 2, 3]);
        trial.write_rest();
        trial.stop(&[3, 2, 1]);
        trial.restore(1, &DIRECTORIES);
        trial.start(&[1, 2, 3]);
        if BrokerKind::selected() == BrokerKind::Chiplog {
            let output = trial.node(1).output();
            let is_reported = |partition: &str, text: &str| {
                let mut lines = output.lines();
                lines.any(|line| line.contains(partition) && line.contains(text))
            };
            trial.assert_nothing_is_lost();
            for (partition, text) in [
                ("cold-backup-1-0", "not as this broker left it"),
                ("cold-backup-2-0", "waiting for broker 2 (not registered)"),
                ("cold-backup-1-0", "and broker 3 (not registered)"),
            ] {
                assert!(is_reported(partition, text), "{text}: {output}");
            }
        }
    })]);
}

#[test]
fn missing_or_shortened_logs_cut_no_replica() {
    assert_nothing_is_lost(&[
        ("folder-restored", |trial| {
            trial.back_up_write_and_stop();
            trial.restore_logs();
            trial.start(&[1, 2, 3]);
        }),
        ("folder-removed", |trial| {
            trial.back_up_write_and_stop();
            for log in trial.logs() {
                fs::remove_dir_all(log).expect("it can be removed");
            }
            trial.start(&[1, 2, 3]);
        }),
        ("last-segments-removed", |trial| {
            trial.back_up_write_and_stop();
            for log in trial.logs() {
                for file in fs::read_dir(log).expect("it is readable").flatten() {
                    let name = file.file_name().to_string_lossy().into_owned();
                    let base = name.split('.').next().and_then(|it| it.parse().ok());
                    if base >= Some(RECORDS / 2) {
                        fs::remove_file(file.path()).expect("it can be removed");
                    }
                }
            }
            trial.start(&[1, 2, 3]);
        }),
        ("folder-restored-without-checkpoints", |trial| {
            trial.back_up_write_and_stop();
            trial.restore_logs();
            remove_checkpoints(&trial.folder(1));
            trial.start(&[1, 2, 3]);
        }),
        ("not-mounted", |trial| {
            trial.back_up_write_and_stop();
            let directory = trial.folder(1).join(trial.directory_of_first_log());
            fs::remove_dir_all(&directory).expect("it can be removed");
            fs::create_dir(&directory).expect("it can be created");
            trial.start(&[1, 2, 3]);
        }),
    ]);
}

#[test]
fn a_deleted_topic_keeps_no_other_partition_waiting() {
    let mut cluster = start();
    cluster.create_topic_on("a", &[1, 3], 2);
    cluster.create_topic_on("b", &[1, 2, 3], 2);
    write(&cluster[1], "a", 0..COPIED);
    let deleted = cluster.log(1, "b-0");
    cluster[3].stop();
    cluster.wait_until_gone(3);
    // The deletion ends only when broker 3 is back.
    cluster.zookeeper.write("/admin/delete_topics/b", "");
    reach_in_steps(POLL, "broker 1 deletes its log", SOON, || {
        (!deleted.exists()).then_some(())
    });
    let restart = |cluster: &mut Cluster, meanwhile: &dyn Fn(&Path)| {
        cluster[1].stop();
        meanwhile(&cluster.log(1, "a-0"));
        cluster[1].start_again();
        let node = &cluster[1];
        reach_in_steps(POLL, "broker 1 leads again", SOON, || {
            (node.describe()?.first_of("a")?.leader == 1).then_some(())
        });
    };
    restart(&mut cluster, &|_| ());
    // Neither does a complete log that was moved to the other directory by hand.
    restart(&mut cluster, &|log| {
        let folder = log.ancestors().nth(2).expect("it is in a log directory");
        let places = DIRECTORIES.map(|name| folder.join(name).join("a-0"));
        let other = places.iter().find(|it| *it != log).expect("there are two");
        fs::rename(log, other).expect("it can be moved");
        remove_checkpoints(folder);
    });
}

fn start() -> Cluster {
    crate::start([BrokerKind::selected(); 3], |_, setup| {
        setup
            .set("log.dirs", "{directory}/data,{directory}/more-data")
            .set("log.segment.bytes", "1024")
            .set("log.cleaner.backoff.ms", "100")
            .set("auto.leader.rebalance.enable", "false")
            .set("zookeeper.session.timeout.ms", "18000")
            .set("replica.lag.time.max.ms", "30000")
            .set("replica.fetch.backoff.ms", "100")
    })
}

/// Carries out the acts one after another in one cluster, each with topics of its own.
fn assert_nothing_is_lost(acts: &[(&str, Act)]) {
    let mut cluster = start();
    let mut losses = Vec::new();
    for (name, act) in acts {
        let mut trial = Trial::begin(&mut cluster, name);
        act(&mut trial);
        losses.extend(trial.losses());
    }
    assert!(losses.is_empty(), "lost of {RECORDS} records: {losses:?}");
}

/// Replaces a directory by a copy of another one.
fn replace(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).expect("it can be removed");
    }
    // A running broker renames its checkpoints, which `cp` reports as an error.
    let copied = Command::new("cp").arg("-a").args([from, to]).output();
    assert!(to.exists(), "{copied:?}");
}

/// Removes Kafka's checkpoint files from the log directories in a broker's folder.
fn remove_checkpoints(folder: &Path) {
    for name in DIRECTORIES {
        let files = fs::read_dir(folder.join(name)).expect("it is readable");
        for file in files.flatten() {
            if file.file_name().to_string_lossy().ends_with("-checkpoint") {
                fs::remove_file(file.path()).expect("it can be removed");
            }
        }
    }
}

impl<'a> Trial<'a> {
    fn begin(cluster: &'a mut Cluster, name: &str) -> Trial<'a> {
        let topics = [1, 2].map(|in_sync_min| {
            let topic = format!("{name}-{in_sync_min}");
            cluster.create_topic_on(&topic, &[1, 2, 3], in_sync_min);
            let leader = cluster.leader_in_sync(&topic);
            write(&cluster[leader], &topic, 0..COPIED);
            topic
        });
        Trial {
            cluster,
            topics,
            backups: TempDir::new().expect("a temporary directory can be created"),
        }
    }

    fn stop(&mut self, brokers: &[i32]) {
        for id in brokers {
            self.cluster[*id].stop();
        }
    }

    fn start(&mut self, brokers: &[i32]) {
        for id in brokers {
            self.cluster[*id].start_again();
            let node = self.node(*id);
            // An older copy that could lead would do so now, before the next broker is back.
            reach_in_steps(POLL, "the controller has sent the partitions", SOON, || {
                let described = node.describe()?;
                let partition = described.first_of(&self.topics[0])?;
                (!partition.in_sync.is_empty()).then_some(())
            });
        }
    }

    /// Copies all brokers while they run, writes the other records, and stops broker 1 last.
    fn back_up_write_and_stop(&mut self) {
        (1..=3).for_each(|id| self.back_up(id));
        self.write_rest();
        self.stop(&[3, 2, 1]);
    }

    fn write_rest(&self) {
        for topic in &self.topics {
            let leader = self.cluster.leader_in_sync(topic);
            write(self.node(leader), topic, COPIED..RECORDS);
        }
    }

    fn back_up(&self, id: i32) {
        fs::create_dir(self.backup(id)).expect("it can be created");
        for name in DIRECTORIES {
            replace(&self.folder(id).join(name), &self.backup(id).join(name));
        }
    }

    fn restore(&self, id: i32, directories: &[&str]) {
        for name in directories {
            replace(&self.backup(id).join(name), &self.folder(id).join(name));
        }
    }

    /// Restores only the folders of the topics, on broker 1.
    fn restore_logs(&self) {
        for log in self.logs() {
            let within = log.strip_prefix(self.folder(1)).expect("it is inside");
            replace(&self.backup(1).join(within), &log);
        }
    }

    /// The topics that have lost records, with their numbers.
    fn losses(&self) -> Vec<(String, usize)> {
        let mut losses = Vec::new();
        for topic in &self.topics {
            let leader = self.cluster.leader_in_sync(topic);
            let missing = count_missing(self.node(leader), topic, RECORDS);
            losses.extend((missing > 0).then(|| (topic.clone(), missing)));
        }
        losses
    }

    fn assert_nothing_is_lost(&self) {
        assert_eq!(self.losses(), [], "lost of {RECORDS} records");
    }

    fn node(&self, id: i32) -> &Node {
        &self.cluster[id]
    }

    fn folder(&self, id: i32) -> PathBuf {
        let first = self.node(id).log_directory();
        first.parent().expect("it has a parent").to_owned()
    }

    fn backup(&self, id: i32) -> PathBuf {
        self.backups.path().join(id.to_string())
    }

    /// The logs of the topics on broker 1.
    fn logs(&self) -> [PathBuf; 2] {
        let log = |topic| self.cluster.log(1, &format!("{topic}-0"));
        self.topics.each_ref().map(log)
    }

    fn directory_of_first_log(&self) -> &'static str {
        let [log, _] = self.logs();
        let holds = |name: &&str| log.starts_with(self.folder(1).join(name));
        DIRECTORIES.into_iter().find(holds).expect("one has it")
    }
}

mod long {
    use super::*;

    #[test]
    fn other_older_directories_cut_no_replica() {
        assert_nothing_is_lost(&[
            ("hot-backup", |trial| {
                trial.back_up_write_and_stop();
                trial.restore(1, &DIRECTORIES);
                trial.start(&[1, 2, 3]);
            }),
            ("two-brokers", |trial| {
                trial.back_up_write_and_stop();
                trial.restore(1, &DIRECTORIES);
                trial.restore(2, &DIRECTORIES);
                trial.start(&[1, 2, 3]);
            }),
            ("one-directory", |trial| {
                trial.back_up_write_and_stop();
                trial.restore(1, &[trial.directory_of_first_log()]);
                trial.start(&[1, 2, 3]);
            }),
            ("restarted-twice", |trial| {
                trial.back_up_write_and_stop();
                trial.restore(1, &DIRECTORIES);
                trial.start(&[1]);
                trial.stop(&[1]);
                trial.start(&[1, 3, 2]);
            }),
            ("from-another-broker", |trial| {
                trial.stop(&[3]);
                trial.back_up(3);
                trial.start(&[3]);
                trial.write_rest();
                trial.stop(&[3, 2, 1]);
                for name in DIRECTORIES {
                    let directory = trial.folder(1).join(name);
                    replace(&trial.backup(3).join(name), &directory);
                    fs::remove_file(directory.join("meta.properties")).expect("it exists");
                }
                trial.start(&[1, 2, 3]);
            }),
            ("of-a-deleted-topic", |trial| {
                trial.back_up(1);
                let zookeeper = &trial.cluster.zookeeper;
                for (topic, in_sync_min) in trial.topics.iter().zip([1, 2]) {
                    let path = format!("/brokers/topics/{topic}");
                    zookeeper.write(&format!("/admin/delete_topics/{topic}"), "");
                    reach_in_steps(POLL, "the topic is deleted", SOON, || {
                        let is_known = trial
                            .cluster
                            .brokers()
                            .any(|it| it.describe().is_none_or(|it| it.first_of(topic).is_some()));
                        (!is_known && !zookeeper.znodes().keys().any(|it| it.ends_with(topic)))
                            .then_some(())
                    });
                    trial
                        .cluster
                        .create_topic_on(topic, &[1, 2, 3], in_sync_min);
                    write(
                        trial.node(trial.cluster.leader_in_sync(topic)),
                        topic,
                        0..RECORDS,
                    );
                    // As a reassignment does. A znode that was never written again cannot have lost its id.
                    zookeeper.write(&path, &zookeeper.znodes()[&path]);
                }
                trial.stop(&[3, 2, 1]);
                trial.restore(1, &DIRECTORIES);
                trial.start(&[1, 2, 3]);
            }),
            ("while-others-run", |trial| {
                trial.back_up(1);
                trial.write_rest();
                trial.stop(&[1]);
                trial.restore(1, &DIRECTORIES);
                trial.start(&[1]);
            }),
        ]);
    }
}
