//! Arranges runs side by side: one column for a run, or for all rounds of a target.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::output::time_windows::total;
use crate::results::{
    BenchBrokerUsage, BenchCatchUpRead, BenchDiskUsage, BenchErrorCount, BenchGeneratorLoad,
    BenchRecordAccounting, BenchResults, BenchRunEnd, BenchRunMeasurements, BenchRunPhase,
    BenchRunReport, BenchTransferredBytes, RecordedLatencies,
};

/// Results as all outputs show them.
pub struct BenchResultsView<'a> {
    pub(super) results: &'a BenchResults,
    pub(super) columns: Vec<BenchResultsColumn<'a>>,
}

/// One run, or the rounds of one target and workload.
pub(super) struct BenchResultsColumn<'a> {
    /// What tells it from the other columns.
    pub label: String,
    /// At least one.
    pub runs: Vec<&'a BenchRunReport>,
    /// The measurements of all its runs together.
    pub measured: Cow<'a, BenchRunMeasurements>,
}

impl<'a> BenchResultsView<'a> {
    /// Arranges the runs in the order of their first rounds.
    pub fn new(results: &'a BenchResults) -> Self {
        let mut groups: Vec<Vec<&BenchRunReport>> = Vec::new();
        for run in &results.runs {
            let is_earlier_round = |first: &BenchRunReport| {
                (first.round.is_some() && run.round.is_some())
                    && (&first.target, &first.workload) == (&run.target, &run.workload)
            };
            match groups.iter_mut().find(|runs| is_earlier_round(runs[0])) {
                Some(runs) => runs.push(run),
                None => groups.push(vec![run]),
            }
        }
        let differ = |name: fn(&BenchRunReport) -> &String| {
            let mut pairs = results.runs.windows(2);
            pairs.any(|pair| name(&pair[0]) != name(&pair[1]))
        };
        let (targets_differ, workloads_differ) =
            (differ(|it| &it.target), differ(|it| &it.workload));
        let mut uses = BTreeMap::<String, usize>::new();
        let columns = groups.into_iter().map(|runs| {
            let label = match (targets_differ, workloads_differ) {
                (_, false) => runs[0].target.clone(),
                (false, true) => runs[0].workload.clone(),
                (true, true) => format!("{}, {}", runs[0].target, runs[0].workload),
            };
            let uses = uses.entry(label.clone()).and_modify(|it| *it += 1);
            BenchResultsColumn {
                label: match *uses.or_insert(1) {
                    1 => label,
                    number => format!("{label} ({number})"),
                },
                measured: match runs[..] {
                    [only] => Cow::Borrowed(&only.measurements),
                    _ => Cow::Owned(pooled(&runs)),
                },
                runs,
            }
        });
        let columns = columns.collect();
        Self { results, columns }
    }

    /// The names of the workloads.
    pub(super) fn title(&self) -> String {
        let names = self.columns.iter().map(|it| &it.runs[0].workload);
        match distinct(names).join(", ") {
            names if names.is_empty() => "chiplog bench".to_owned(),
            names => names,
        }
    }

    pub(super) fn descriptions(&self) -> Vec<String> {
        let descriptions = self.columns.iter().map(|it| &it.runs[0].description);
        let words = descriptions.map(|it| Vec::from_iter(it.split_whitespace()).join(" "));
        distinct(words.filter(|it| !it.is_empty()))
    }

    /// What puts figures in doubt. With several columns each sentence names its own.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.sentences(|column| column.measured.warnings());
        for comparison in &self.results.comparisons {
            let targets = comparison.targets.iter();
            warnings
                .extend(targets.filter_map(|it| Some(format!("{}: {}", it.name, it.warning()?))));
        }
        warnings
    }

    pub(super) fn notes(&self) -> Vec<String> {
        self.sentences(|column| distinct(column.runs.iter().flat_map(|it| &it.notes)))
    }

    /// A sentence that holds for all columns is returned once, and others with their column's label.
    fn sentences(&self, of: impl Fn(&BenchResultsColumn) -> Vec<String>) -> Vec<String> {
        let lists = Vec::from_iter(self.columns.iter().map(of));
        let mut sentences = Vec::new();
        for (column, list) in self.columns.iter().zip(&lists) {
            sentences.extend(list.iter().map(|sentence| {
                match lists.iter().all(|list| list.contains(sentence)) {
                    true => sentence.clone(),
                    false => format!("{}: {sentence}", column.label),
                }
            }));
        }
        distinct(sentences)
    }
}

/// The texts in their order, each once.
pub(super) fn distinct(texts: impl IntoIterator<Item = impl Into<String>>) -> Vec<String> {
    let mut distinct = Vec::new();
    for text in texts.into_iter().map(Into::into) {
        if !distinct.contains(&text) {
            distinct.push(text);
        }
    }
    distinct
}

/// The rounds as one run, whose intervals are their measured phases one after the other.
fn pooled(runs: &[&BenchRunReport]) -> BenchRunMeasurements {
    let all = || runs.iter().map(|it| &it.measurements);
    let intervals = all().flat_map(|it| &it.intervals);
    let measured = intervals.filter(|it| it.phase == BenchRunPhase::Measured);
    let mut intervals = Vec::from_iter(measured.cloned());
    let mut start_seconds = 0.0;
    for interval in &mut intervals {
        interval.start_seconds = start_seconds;
        start_seconds += interval.seconds;
    }
    let ends = all().map(|it| &it.end);
    let worst_end = ends.max_by_key(|end| match end {
        BenchRunEnd::Completed => 0,
        BenchRunEnd::Interrupted => 1,
        BenchRunEnd::Failed(_) => 2,
    });
    let generators = || all().map(|it| &it.generator);
    let shares = generators().map(|it| it.busiest_thread_share);
    let brokers: Option<Vec<_>> = all().map(|it| it.brokers).collect();
    let disks: Option<Vec<_>> = all().map(|it| it.disk).collect();
    let transferred = all().map(|it| it.transferred);
    let catch_ups = all().filter_map(|it| it.catch_up);
    BenchRunMeasurements {
        started_unix_ms: all().map(|it| it.started_unix_ms).min().unwrap_or(0),
        end: worst_end.cloned().unwrap_or_default(),
        seconds: all().map(|it| it.seconds).sum(),
        intended_records_per_second: all().find_map(|it| it.intended_records_per_second),
        produced: total(all().map(|it| it.produced)),
        consumed: total(all().map(|it| it.consumed)),
        transferred: transferred.fold(Default::default(), BenchTransferredBytes::plus),
        disk: disks.map(|all| BenchDiskUsage {
            bytes: all.iter().map(|it| it.bytes).fold(0, u64::saturating_add),
            has_all_records: all.iter().all(|it| it.has_all_records),
        }),
        publish_latency: RecordedLatencies::merged(all().map(|it| &it.publish_latency)),
        end_to_end_latency: RecordedLatencies::merged(all().map(|it| &it.end_to_end_latency)),
        catch_up: catch_ups.reduce(|a, b| BenchCatchUpRead {
            read: total([a.read, b.read].into_iter()),
            seconds: a.seconds + b.seconds,
            is_complete: a.is_complete && b.is_complete,
        }),
        accounting: pooled_accounting(runs),
        errors: pooled_errors(runs),
        generator: BenchGeneratorLoad {
            threads: generators().map(|it| it.threads).max().unwrap_or(0),
            cpu_seconds: generators().map(|it| it.cpu_seconds).sum(),
            busiest_thread_share: shares.fold(0.0, f64::max),
            lateness: RecordedLatencies::merged(generators().map(|it| &it.lateness)),
        },
        brokers: brokers.map(|all| BenchBrokerUsage {
            cpu_seconds: all.iter().map(|it| it.cpu_seconds).sum(),
            rss_peak_mib: all.iter().map(|it| it.rss_peak_mib).fold(0.0, f64::max),
        }),
        measuring_problems: distinct(all().flat_map(|it| &it.measuring_problems)),
        intervals,
    }
}

fn pooled_accounting(runs: &[&BenchRunReport]) -> BenchRecordAccounting {
    let sum = |count: fn(&BenchRecordAccounting) -> u64| {
        let counts = runs.iter().map(|it| count(&it.measurements.accounting));
        counts.fold(0, u64::saturating_add)
    };
    BenchRecordAccounting {
        sent: sum(|it| it.sent),
        acknowledged: sum(|it| it.acknowledged),
        failed: sum(|it| it.failed),
        aborted: sum(|it| it.aborted),
        unsent: sum(|it| it.unsent),
        consumed: sum(|it| it.consumed),
        unread: sum(|it| it.unread),
        lost: sum(|it| it.lost),
        duplicated: sum(|it| it.duplicated),
        accepted: sum(|it| it.accepted),
        rejected: sum(|it| it.rejected),
        unconfirmed: sum(|it| it.unconfirmed),
        released: sum(|it| it.released),
        redelivered: sum(|it| it.redelivered),
    }
}

fn pooled_errors(runs: &[&BenchRunReport]) -> Vec<BenchErrorCount> {
    let mut counts = BTreeMap::<String, u64>::new();
    for error in runs.iter().flat_map(|it| &it.measurements.errors) {
        let count = counts.entry(error.message.clone()).or_default();
        *count = count.saturating_add(error.count);
    }
    let error = |(message, count)| BenchErrorCount { message, count };
    counts.into_iter().map(error).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::examples;

    #[test]
    fn rounds_are_pooled_with_their_losses() {
        let mut results = examples::comparison();
        results.runs[1].measurements.accounting.lost = 2;
        results.runs[2].measurements.accounting.lost = 3;
        let view = BenchResultsView::new(&results);
        let [old, new] = &view.columns[..] else {
            panic!("expected two columns");
        };
        assert_eq!([&old.label, &new.label], ["old", "new"]);
        let starts = new.measured.intervals.iter().map(|it| it.start_seconds);
        assert_eq!(Vec::from_iter(starts), [0.0, 1.0, 2.0, 3.0]);
        assert_eq!(new.measured.publish_latency.count(), 4000);
        assert_eq!(new.measured.produced_records_per_second(), 1000.0);
        let expected = [
            "new: Acknowledged records that were lost: 5.",
            "old: The figures were not steady after the warm-up (rounds: 3).",
        ];
        assert_eq!(view.warnings(), expected);
    }

    #[test]
    fn labels_name_what_differs() {
        let labels = |runs: &[(&str, &str)]| {
            let run = |(target, workload): &(&str, &str)| BenchRunReport {
                workload: workload.to_string(),
                ..examples::run(target, 1)
            };
            let results = BenchResults {
                runs: runs.iter().map(run).collect(),
                ..Default::default()
            };
            let columns = BenchResultsView::new(&results).columns;
            Vec::from_iter(columns.into_iter().map(|it| it.label))
        };
        assert_eq!(labels(&[("a", "x"), ("a", "y")]), ["x", "y"]);
        assert_eq!(labels(&[("a", "x"), ("b", "y")]), ["a, x", "b, y"]);
        assert_eq!(labels(&[("a", "x"), ("a", "x")]), ["a", "a (2)"]);
    }
}
