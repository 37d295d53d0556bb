//! The results of a command, and their JSON file.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::results::{BenchComparison, BenchRateSearch, BenchRunMeasurements};

/// The version of the JSON format. Fields may be added within a version.
pub const RESULTS_FORMAT_VERSION: u32 = 1;
const FORMAT_NAME: &str = "chiplog-bench-results";
const FILE_BYTES_MAX: u64 = 1 << 30;

/// All that one command measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchResults {
    /// The comparisons of targets, one for each workload.
    pub comparisons: Vec<BenchComparison>,
    /// The searches for the highest rate.
    pub rate_searches: Vec<BenchRateSearch>,
    /// The runs, in their order.
    pub runs: Vec<BenchRunReport>,
}

/// One run: what ran against which cluster, and what it measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchRunReport {
    /// The name of the cluster.
    pub target: String,
    /// Its addresses, as they were given.
    pub bootstrap_servers: String,
    /// The round of a comparison, from 1.
    pub round: Option<u32>,
    /// The name of the workload.
    pub workload: String,
    /// What the workload's file says about it.
    pub description: String,
    /// The workload's settings, for readers.
    pub settings: Vec<BenchWorkloadSetting>,
    /// Sentences that a reader of the figures must know, such as how flags changed the workload.
    pub notes: Vec<String>,
    /// The figures.
    pub measurements: BenchRunMeasurements,
}

/// A row in the description of a workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BenchWorkloadSetting {
    /// Such as "topics".
    pub name: String,
    /// Such as "1 with 16 partitions".
    pub value: String,
}

#[derive(Serialize)]
struct VersionedBenchResults<'a> {
    format: &'static str,
    format_version: u32,
    chiplog_version: &'static str,
    #[serde(flatten)]
    results: &'a BenchResults,
}

#[derive(Deserialize)]
struct BenchResultsFileHeader {
    format: String,
    format_version: u32,
}

impl BenchResults {
    /// Reads a file that `write_json` wrote. The error begins with the path.
    pub fn read(path: &Path) -> Result<Self, String> {
        let results = read_limited(path).and_then(|bytes| Self::from_json(&bytes));
        results.map_err(|cause| format!("{}: {cause}", path.display()))
    }

    fn from_json(bytes: &[u8]) -> Result<Self, String> {
        const OTHER_FILE: &str = "not the JSON of `chiplog bench run` or `chiplog bench compare`";
        let json = text::decode(bytes)?;
        let header: BenchResultsFileHeader =
            serde_json::from_str(&json).map_err(|error| match error.classify() {
                serde_json::error::Category::Data => OTHER_FILE.to_owned(),
                _ if json.trim().is_empty() => "the file is empty".to_owned(),
                _ => format!("not valid JSON: {error}"),
            })?;
        if header.format != FORMAT_NAME {
            return Err(OTHER_FILE.to_owned());
        }
        if header.format_version != RESULTS_FORMAT_VERSION {
            return Err(format!(
                "its format has version {}, and this chiplog reads version {RESULTS_FORMAT_VERSION}",
                header.format_version
            ));
        }
        let results: Self = serde_json::from_str(&json).map_err(|error| error.to_string())?;
        results.comparisons.iter().try_for_each(check_comparison)?;
        Ok(results)
    }

    /// Joins the results of files, each with its name. If two have the same workload for the same
    /// target, all targets are named for their files.
    pub fn joined(files: Vec<(String, Self)>) -> Self {
        let keys = files.iter().flat_map(|(_, results)| {
            let runs = results.runs.iter();
            BTreeSet::from_iter(runs.map(|run| (&run.target, &run.workload)))
        });
        let keys = Vec::from_iter(keys);
        let is_ambiguous = keys.len() > BTreeSet::from_iter(keys).len();
        let mut joined = Self::default();
        for (name, mut results) in files {
            if is_ambiguous {
                results.name_targets_for_file(&name);
            }
            joined.comparisons.append(&mut results.comparisons);
            joined.rate_searches.append(&mut results.rate_searches);
            joined.runs.append(&mut results.runs);
        }
        joined
    }

    fn name_targets_for_file(&mut self, file: &str) {
        let compared = self.comparisons.iter_mut().flat_map(|it| &mut it.targets);
        let targets: Vec<&mut String> = (self.runs.iter_mut().map(|it| &mut it.target))
            .chain(self.rate_searches.iter_mut().map(|it| &mut it.target))
            .chain(compared.map(|it| &mut it.name))
            .collect();
        let has_one_target = targets.windows(2).all(|pair| pair[0] == pair[1]);
        for target in targets {
            *target = match has_one_target {
                true => file.to_owned(),
                false => format!("{file}: {target}"),
            };
        }
    }

    /// Writes the JSON file.
    pub fn write_json(&self, out: &mut dyn Write) -> io::Result<()> {
        let file = VersionedBenchResults {
            format: FORMAT_NAME,
            format_version: RESULTS_FORMAT_VERSION,
            chiplog_version: env!("CARGO_PKG_VERSION"),
            results: self,
        };
        serde_json::to_writer_pretty(&mut *out, &file)?;
        writeln!(out)
    }
}

fn check_comparison(comparison: &BenchComparison) -> Result<(), String> {
    let targets = comparison.targets.len();
    let mut metrics = comparison.metrics.iter();
    match metrics.find(|it| it.values.len() != targets || it.ratios.len() + 1 != targets) {
        Some(metric) => Err(format!(
            "{:?} does not have the values and ratios of {targets} targets",
            metric.name
        )),
        None => Ok(()),
    }
}

fn read_limited(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
        true => Err(format!("larger than {} GiB", FILE_BYTES_MAX >> 30)),
        false => Ok(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::examples;

    fn example_json() -> String {
        let mut json = Vec::new();
        examples::comparison().write_json(&mut json).unwrap();
        String::from_utf8(json).unwrap()
    }

    #[test]
    fn json_is_read_again_also_as_windows_saves_it() {
        let json = example_json();
        let windows = format!("\u{feff}{}", json.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let with_new_field = json.replacen('{', r#"{"added": [1],"#, 1);
        for bytes in [json.into(), windows.into(), utf16, with_new_field.into()] {
            assert_eq!(BenchResults::from_json(&bytes), Ok(examples::comparison()));
        }
    }

    #[test]
    fn targets_are_named_for_their_files_only_if_they_are_ambiguous() {
        let single = |target| BenchResults {
            runs: vec![examples::run(target, 1)],
            ..Default::default()
        };
        let targets = |a, b| {
            let joined = BenchResults::joined(vec![("a".into(), a), ("b".into(), b)]);
            Vec::from_iter(joined.runs.into_iter().map(|it| it.target)).join(", ")
        };
        assert_eq!(targets(single("x"), single("y")), "x, y");
        assert_eq!(targets(single("x"), single("x")), "a, b");
        let with_rounds = targets(single("old"), examples::comparison());
        assert_eq!(with_rounds, "a, b: old, b: new, b: new, b: old");
    }

    #[test]
    fn errors_name_their_cause() {
        let json = example_json();
        let changed = |from, to| json.replacen(from, to, 1);
        let third_target = r#""targets": [{"name": "", "warm_up_rounds": 0, "is_steady": true},"#;
        for (json, cause) in [
            (" \n".to_owned(), "the file is empty"),
            (json[..2000].to_owned(), "not valid JSON: EOF"),
            (r#"{"records": 5}"#.to_owned(), "not the JSON of"),
            (changed("_version\": 1", "_version\": 2"), "has version 2"),
            (changed("\"HISTF", "\"HISTG"), "a histogram is not in the"),
            (changed("\"rounds\"", "\"r\""), "field `rounds` at line"),
            (changed("\"targets\": [", third_target), "of 3 targets"),
        ] {
            let error = BenchResults::from_json(json.as_bytes()).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
