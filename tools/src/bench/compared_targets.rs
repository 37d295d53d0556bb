//! The targets of `chiplog bench compare`: each cluster with each combination of the varied values.

use std::path::Path;

use clap::Args;
use generator::workload::{BenchTargetAssignment, BenchWorkloadSource};

use super::search;
use super::target::{BenchBrokerSources, BenchTarget, BenchTargetCluster};
use super::workload_runner::BenchWorkloadOptions;

const TARGETS_MAX: usize = 8;
/// The name of a target leaves these out of a varied key.
const OMITTED_TABLES: [&str; 2] = ["producers.", "topics.config."];

#[derive(Args)]
pub struct BenchTargetOptions {
    /// A cluster, as NAME=host:port,host:port. Give two or more, or one and --vary; the others are compared with the first.
    #[arg(long, required = true, value_name = "NAME=SERVERS", value_parser = of_target)]
    target: Vec<(String, String)>,
    /// Run each --target with each of these values of a key, such as producers.linger=0,5ms. `--set NAME:KEY=VALUE` changes one --target.
    #[arg(long, value_name = "KEY=VALUES", value_parser = varied_key)]
    vary: Vec<BenchVariedKey>,
    /// A target's file with Kafka's client properties for TLS and SASL.
    #[arg(long, value_name = "NAME=FILE", value_parser = of_target)]
    command_config: Vec<(String, String)>,
    /// Process id of a target's broker on this machine, to compare CPU time and memory; can be repeated.
    #[arg(long, value_name = "NAME=PID", value_parser = of_target)]
    broker_pid: Vec<(String, String)>,
    /// Prometheus endpoints of a target's brokers, as NAME=host:port,host:port or as URLs, to compare CPU time and memory.
    #[arg(long, value_name = "NAME=ENDPOINTS", value_parser = of_target)]
    broker_metrics: Vec<(String, String)>,
}

#[derive(Clone)]
struct BenchVariedKey {
    key: String,
    values: Vec<String>,
}

/// A value for each varied key.
#[derive(Clone, Default)]
struct BenchVariant {
    /// Such as "linger=5ms".
    labels: Vec<String>,
    assignments: Vec<BenchTargetAssignment>,
}

impl BenchTargetOptions {
    /// Reads the workload and the client properties, without connecting.
    pub fn load(&self, shared: &BenchWorkloadOptions) -> Result<Vec<BenchTarget>, String> {
        let source = BenchWorkloadSource::read(&shared.workload)?;
        let mut adjustments = shared.adjustments.clone();
        let own_sets = Vec::from_iter(adjustments.set.iter().filter_map(|it| of_one_target(it)));
        adjustments.set.retain(|it| of_one_target(it).is_none());
        self.check_names(&own_sets)?;
        self.check_varied_keys(&own_sets, shared)?;
        let variants = self.variants()?;
        let mut targets = Vec::new();
        for (name, servers) in &self.target {
            let cluster = self.cluster(name, servers)?;
            let own = values_of(&own_sets, name).into_iter();
            let own = Vec::from_iter(own.map(|text| BenchTargetAssignment {
                option: "--set",
                text: text.to_owned(),
            }));
            for variant in &variants {
                let mut cluster = cluster.clone();
                let first = (self.target.len() > 1).then(|| name.clone());
                let labels = first.into_iter().chain(variant.labels.iter().cloned());
                cluster.name = Vec::from_iter(labels).join(" ");
                let assignments = [&own[..], &variant.assignments].concat();
                let workload = source.adjusted(&adjustments, &assignments);
                let workload = workload.map_err(|cause| match assignments.is_empty() {
                    true => cause,
                    false => format!("{}: {cause}", cluster.name),
                })?;
                if let Some(limit) = shared.p99_limit {
                    search::check(&workload, limit)?;
                }
                if (targets.iter()).any(|it: &BenchTarget| it.cluster.name == cluster.name) {
                    return Err(format!("two targets have the name {}", cluster.name));
                }
                targets.push(BenchTarget { cluster, workload });
            }
        }
        Ok(targets)
    }

    fn check_names(&self, own_sets: &[(String, String)]) -> Result<(), String> {
        let named = [&self.command_config, &self.broker_pid, &self.broker_metrics];
        let mut named = named.into_iter().flatten().chain(own_sets);
        match named.find(|(name, _)| values_of(&self.target, name).is_empty()) {
            Some((name, _)) => Err(format!("no --target has the name {name}")),
            None => Ok(()),
        }
    }

    /// Refuses a value that another option would replace, since the targets would then not differ as asked.
    fn check_varied_keys(
        &self,
        own_sets: &[(String, String)],
        shared: &BenchWorkloadOptions,
    ) -> Result<(), String> {
        let own_keys = own_sets.iter().filter_map(|(_, it)| it.split_once('='));
        let mut keys = Vec::from_iter(own_keys.map(|(key, _)| key.trim()));
        for BenchVariedKey { key, .. } in &self.vary {
            if keys.contains(&key.as_str()) {
                return Err(format!(
                    "--vary {key}: another --vary, or a target's --set, has that key"
                ));
            }
            keys.push(key);
        }
        let is_replaced = |key: &&&str| ["producers.rate", "producers.records"].contains(*key);
        match keys.iter().find(is_replaced) {
            Some(key) if shared.p99_limit.is_some() => Err(format!(
                "--p99-limit replaces {key}, so it cannot differ between targets"
            )),
            _ => Ok(()),
        }
    }

    fn variants(&self) -> Result<Vec<BenchVariant>, String> {
        let counts = self.vary.iter().map(|it| it.values.len());
        let count = counts.fold(self.target.len(), usize::saturating_mul);
        if !(2..=TARGETS_MAX).contains(&count) {
            return Err(match self.vary.is_empty() {
                true => {
                    format!("--target must be given 2 to {TARGETS_MAX} times, or once with --vary")
                }
                false => format!(
                    "--target and --vary give {count} targets, and up to {TARGETS_MAX} are allowed"
                ),
            });
        }
        let mut variants = vec![BenchVariant::default()];
        for BenchVariedKey { key, values } in &self.vary {
            let short = OMITTED_TABLES.iter().find_map(|it| key.strip_prefix(it));
            let with_value = |variant: &BenchVariant, value: &String| {
                let mut variant = variant.clone();
                (variant.labels).push(format!("{}={value}", short.unwrap_or(key)));
                variant.assignments.push(BenchTargetAssignment {
                    option: "--vary",
                    text: format!("{key}={value}"),
                });
                variant
            };
            let combined = variants.iter();
            let combined = combined.flat_map(|it| values.iter().map(|value| with_value(it, value)));
            variants = combined.collect();
        }
        Ok(variants)
    }

    fn cluster(&self, name: &str, servers: &str) -> Result<BenchTargetCluster, String> {
        let files = values_of(&self.command_config, name);
        if values_of(&self.target, name).len() > 1 || files.len() > 1 {
            return Err(format!(
                "{name} has more than one --target or --command-config"
            ));
        }
        let pids = values_of(&self.broker_pid, name);
        let metrics = values_of(&self.broker_metrics, name);
        let has_any_source = !self.broker_pid.is_empty() || !self.broker_metrics.is_empty();
        if has_any_source && pids.is_empty() && metrics.is_empty() {
            return Err(format!(
                "{name} has no --broker-pid or --broker-metrics; give one for all targets or none"
            ));
        }
        if !pids.is_empty() && !metrics.is_empty() {
            return Err(format!("{name} has both --broker-pid and --broker-metrics"));
        }
        let pids = pids.iter().map(|pid| {
            let parsed = pid.parse::<u32>();
            parsed.map_err(|_| format!("--broker-pid {name}={pid}: not a process id"))
        });
        let pids = pids.collect::<Result<_, _>>()?;
        let brokers = BenchBrokerSources { pids, metrics };
        BenchTargetCluster::new(name, servers, files.first().map(Path::new), brokers)
    }
}

fn of_target(argument: &str) -> Result<(String, String), &'static str> {
    let (name, value) = argument.split_once('=').unwrap_or_default();
    match (name.trim(), value.trim()) {
        ("", _) | (_, "") => Err("write the name of a target, =, and a value"),
        (name, value) => Ok((name.to_owned(), value.to_owned())),
    }
}

fn varied_key(argument: &str) -> Result<BenchVariedKey, &'static str> {
    let (key, values) = argument.split_once('=').unwrap_or_default();
    let values = Vec::from_iter(values.split(',').map(|it| it.trim().to_owned()));
    if key.trim().is_empty() || values.len() < 2 {
        return Err("write a key, =, and at least two values with commas between them");
    }
    let key = key.trim().to_owned();
    Ok(BenchVariedKey { key, values })
}

/// Splits `NAME:KEY=VALUE` at its colon. A name may contain further ones, and so may a value.
fn of_one_target(set: &str) -> Option<(String, String)> {
    let before_value = set.split('=').next()?;
    let (name, _) = before_value.rsplit_once(':')?;
    Some((name.trim().to_owned(), set[name.len() + 1..].to_owned()))
}

fn values_of<'a>(arguments: &'a [(String, String)], target: &str) -> Vec<&'a str> {
    let of_target = arguments.iter().filter(|(name, _)| name == target);
    of_target.map(|(_, value)| value.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CompareParser {
        #[command(flatten)]
        targets: BenchTargetOptions,
        #[command(flatten)]
        shared: BenchWorkloadOptions,
    }

    fn load(options: &str) -> Result<Vec<BenchTarget>, String> {
        let words = format!("compare keyed-compressed --target a:1=a.test:1 {options}");
        let parsed = CompareParser::try_parse_from(words.split_whitespace());
        let parsed = parsed.map_err(|error| error.to_string())?;
        parsed.targets.load(&parsed.shared)
    }

    #[test]
    fn each_cluster_gets_its_own_keys_and_each_combination_of_values() {
        let targets = load(
            "--target b=b.test:1 --set a:1:topics.partitions=3 --set topics.partitions=2 \
             --set description=b:c --vary producers.linger=0,5ms --vary topics.count=1,4",
        );
        let described = |BenchTarget { cluster, workload }: BenchTarget| {
            let (topics, linger) = (workload.topics, workload.plan.producers.linger.millis());
            format!(
                "{}: {linger} {} {}",
                cluster.name, topics.count, topics.partitions
            )
        };
        let described = Vec::from_iter(targets.unwrap().into_iter().map(described));
        assert_eq!(described.len(), 8);
        assert_eq!(described[1], "a:1 linger=0 topics.count=4: 0 4 3");
        assert_eq!(described[6], "b linger=5ms topics.count=1: 5 1 2");
    }

    #[test]
    fn mistakes_name_their_option_and_target() {
        for (options, cause) in [
            ("--vary producers.linger=5ms", "at least two values"),
            ("--vary linger=0,5ms", "did you mean producers.linger"),
            (
                "--vary producers.linger=0,5",
                "linger=5: --vary: producers.linger",
            ),
            (
                "--vary producers.linger=0,0",
                "two targets have the name linger=0",
            ),
            (
                "--vary duration=1s,2s --vary duration=3s,4s",
                "has that key",
            ),
            (
                "--vary duration=1s,2s --set a:1:duration=3s",
                "has that key",
            ),
            (
                "--vary topics.count=1,2,3 --vary warmup=0,1s,2s",
                "give 9 targets",
            ),
            (
                "--vary producers.rate=1,2 --p99-limit 1s",
                "replaces producers.rate",
            ),
            (
                "--target b=b.test:1 --set c:warmup=0",
                "no --target has the name c",
            ),
            (
                "--target b=b.test:1 --set b:warmup",
                "b: --set warmup: write KEY=VALUE",
            ),
            (
                "--vary warmup=0,1s --broker-metrics a:1=a.test:2,a.test:2/",
                "given twice",
            ),
            (
                "--vary warmup=0,1s --broker-metrics a:1=a.test:2 --broker-pid a:1=1",
                "has both",
            ),
        ] {
            let error = load(options).err().unwrap_or_default();
            assert!(error.contains(cause), "{options}: {error}");
        }
    }
}
