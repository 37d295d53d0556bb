//! HdrHistogram's interval log, version 1.3. Values are nanoseconds, and its maxima milliseconds.

use crate::output::BenchResultsView;
use crate::results::BenchRunPhase;

impl BenchResultsView<'_> {
    /// The latencies of the measured phases and of the records that were read after them. The tags
    /// are `publish` and `end-to-end`; with several columns they begin with the label and a dot.
    pub fn to_interval_log(&self) -> String {
        let starts = self.results.runs.iter();
        let start_ms = starts.map(|it| it.measurements.started_unix_ms);
        let start_ms = start_ms.filter(|it| *it > 0).min().unwrap_or(0);
        let mut lines = Vec::new();
        for (column, prefix) in self.columns.iter().zip(self.tag_prefixes()) {
            for run in column.runs.iter().map(|it| &it.measurements) {
                let run_start = run.started_unix_ms.saturating_sub(start_ms) as f64 / 1e3;
                let intervals = run.intervals.iter();
                let counted = [BenchRunPhase::Measured, BenchRunPhase::Drain];
                for interval in intervals.filter(|it| counted.contains(&it.phase)) {
                    let (start, seconds) = (run_start + interval.start_seconds, interval.seconds);
                    let kinds = [
                        ("publish", &interval.publish_latency),
                        ("end-to-end", &interval.end_to_end_latency),
                    ];
                    for (kind, latencies) in kinds.iter().filter(|it| !it.1.is_empty()) {
                        let (max, histogram) = (latencies.max().millis(), latencies.to_base64());
                        let times = format!("{start:.3},{seconds:.3},{max:.3}");
                        lines.push((start, format!("Tag={prefix}{kind},{times},{histogram}\n")));
                    }
                }
            }
        }
        // Readers stop at the first interval after the range that they were asked for.
        lines.sort_by(|a, b| a.0.total_cmp(&b.0));
        let start = start_ms as f64 / 1e3;
        format!(
            "#[Histogram log format version 1.3]\n\
             #[StartTime: {start:.3} (seconds since epoch)]\n\
             #[BaseTime: {start:.3} (seconds since epoch)]\n\
             \"StartTimestamp\",\"Interval_Length\",\"Interval_Max\",\"Interval_Compressed_Histogram\"\n{}",
            String::from_iter(lines.into_iter().map(|it| it.1))
        )
    }

    /// Commas and white space end a tag.
    fn tag_prefixes(&self) -> Vec<String> {
        if self.columns.len() == 1 {
            return vec![String::new()];
        }
        let is_allowed = |it: char| it.is_alphanumeric() || "-_.:".contains(it);
        let mut prefixes = Vec::new();
        for column in &self.columns {
            let mut name = column.label.replace(|it| !is_allowed(it), "_");
            while prefixes.contains(&format!("{name}.")) {
                name.push('_');
            }
            prefixes.push(format!("{name}."));
        }
        prefixes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::{BenchResults, examples};

    #[test]
    fn each_run_has_its_own_tags_and_no_warm_up() {
        let mut runs = vec![examples::run("a, b", 1), examples::run("a \nb", 1)];
        runs[0].measurements.started_unix_ms += 2500;
        let results = BenchResults {
            runs,
            ..Default::default()
        };
        let log = BenchResultsView::new(&results).to_interval_log();
        let intervals = log.lines().filter_map(|line| line.split_once(",HISTF"));
        let expected = [
            "Tag=a__b_.publish,1.000,1.000,100.008",
            "Tag=a__b_.end-to-end,1.000,1.000,200.016",
            "Tag=a__b.publish,3.500,1.000,100.008",
            "Tag=a__b.end-to-end,3.500,1.000,200.016",
        ];
        assert_eq!(Vec::from_iter(intervals.map(|it| it.0)), expected);
        assert!(log.contains("#[StartTime: 1704067200.000 "), "{log}");
    }
}
