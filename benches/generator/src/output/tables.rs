//! The tables of a report, as text without a layout.

use chrono::DateTime;

use crate::output::columns::{BenchResultsColumn, BenchResultsView, distinct};
use crate::output::numbers::{figure, grouped};
use crate::results::{
    BenchComparison, BenchComparisonVerdict, BenchMedianAndRange, BenchRatioToBaseline,
    BenchRecordAccounting, BenchRunMeasurements, RecordedLatencies,
};

/// A table whose first column names its rows.
pub(super) struct BenchReportTable {
    pub title: String,
    /// The titles of the other columns.
    pub header: Vec<String>,
    pub rows: Vec<BenchReportRow>,
    pub content: BenchTableContent,
    /// Sentences below it.
    pub notes: Vec<String>,
}

/// What the cells of a table hold, which decides their alignment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BenchTableContent {
    Numbers,
    Words,
}

pub(super) struct BenchReportRow {
    pub name: String,
    pub cells: Vec<BenchReportCell>,
}

#[derive(Default)]
pub(super) struct BenchReportCell {
    pub value: String,
    /// Such as "1.2 to 1.4".
    pub spread: Option<String>,
    pub verdict: Option<(String, BenchVerdictKind)>,
}

/// The colour of a verdict on a page.
#[derive(Clone, Copy)]
pub(super) enum BenchVerdictKind {
    Good,
    Bad,
    Doubtful,
    Neutral,
}

impl From<String> for BenchReportCell {
    fn from(value: String) -> Self {
        Self {
            value,
            ..Self::default()
        }
    }
}

/// What stands for a figure that a run does not have.
pub(super) const ABSENT: &str = "-";

type BenchFigureOfRun = fn(&BenchRunMeasurements) -> Option<f64>;

/// A latency that runs measure: its name, and where they have it.
pub(super) type BenchLatencyKind = (
    &'static str,
    fn(&BenchRunMeasurements) -> &RecordedLatencies,
);

pub(super) const LATENCY_KINDS: [BenchLatencyKind; 2] = [
    ("Publish", |it| &it.publish_latency),
    ("End-to-end", |it| &it.end_to_end_latency),
];

const THROUGHPUT_ROWS: [(&str, BenchFigureOfRun); 8] = [
    ("intended, records/s", |it| it.intended_records_per_second),
    ("produced, records/s", |it| {
        positive(it.produced.records_per_second(it.seconds))
    }),
    ("produced, MB/s", |it| {
        positive(it.produced.mb_per_second(it.seconds))
    }),
    ("consumed, records/s", |it| {
        positive(it.consumed.records_per_second(it.seconds))
    }),
    ("consumed, MB/s", |it| {
        positive(it.consumed.mb_per_second(it.seconds))
    }),
    ("catch-up read, records/s", |it| {
        it.catch_up.map(|it| it.read.records_per_second(it.seconds))
    }),
    ("catch-up read, MB/s", |it| {
        it.catch_up.map(|it| it.read.mb_per_second(it.seconds))
    }),
    ("measured time, s", |it| Some(it.seconds)),
];

const BYTES_PER_RECORD_ROWS: [(&str, BenchFigureOfRun); 5] = [
    ("keys and values", |it| {
        it.bytes_per_record(it.produced.bytes)
    }),
    ("after compression", |it| {
        it.bytes_per_record(it.transferred.batch_bytes)
    }),
    ("sent on the wire", |it| {
        it.bytes_per_record(it.transferred.sent_bytes)
    }),
    ("received on the wire", |it| {
        it.bytes_per_record(it.transferred.received_bytes)
    }),
    ("on disk, all replicas", |it| it.disk_bytes_per_record()),
];

const NETWORK_AND_DISK_ROWS: [(&str, BenchFigureOfRun); 7] = [
    ("after compression, MB/s", |it| {
        mb_per_second(it.transferred.batch_bytes as f64, it)
    }),
    ("sent on the wire, MB/s", |it| {
        mb_per_second(it.transferred.sent_bytes as f64, it)
    }),
    ("received on the wire, MB/s", |it| {
        mb_per_second(it.transferred.received_bytes as f64, it)
    }),
    ("on disk, MB/s", |it| {
        mb_per_second(it.disk_bytes_per_record()? * it.produced.records as f64, it)
    }),
    ("on disk at the end, MB", |it| {
        Some(it.disk?.bytes as f64 / 1e6)
    }),
    ("mean batch, records", |it| {
        Some(it.produced.records as f64 / positive(it.transferred.batches as f64)?)
    }),
    ("mean batch, bytes", |it| {
        Some(it.transferred.batch_bytes as f64 / positive(it.transferred.batches as f64)?)
    }),
];

const RESOURCE_ROWS: [(&str, BenchFigureOfRun); 7] = [
    ("brokers, cores", |it| {
        Some(it.brokers?.cpu_seconds / positive(it.seconds)?)
    }),
    ("brokers, CPU-s/GB", |it| it.broker_cpu_seconds_per_gb()),
    ("brokers, CPU-µs/record", |it| {
        it.broker_cpu_us_per_record()
    }),
    ("brokers, peak memory, MiB", |it| {
        positive(it.brokers?.rss_peak_mib)
    }),
    ("generator, cores", |it| {
        Some(it.generator.cpu_seconds / positive(it.seconds)?)
    }),
    ("generator, busiest thread, %", |it| {
        positive(it.generator.busiest_thread_share * 100.0)
    }),
    ("generator, lateness p99, ms", |it| {
        positive(it.generator.lateness.at_quantile(0.99).millis())
    }),
];

pub(super) fn positive(value: f64) -> Option<f64> {
    (value > 0.0).then_some(value)
}

fn mb_per_second(bytes: f64, run: &BenchRunMeasurements) -> Option<f64> {
    positive(bytes / 1e6 / positive(run.seconds)?)
}

impl BenchResultsView<'_> {
    /// The tables of comparisons and searches.
    pub(super) fn conclusion_tables(&self) -> Vec<BenchReportTable> {
        let has_several = self.results.comparisons.len() > 1;
        let comparisons = self.results.comparisons.iter().map(|it| {
            let title = match has_several {
                true => format!("Comparison for {}", it.workload),
                false => "Comparison".to_owned(),
            };
            comparison_table(title, it)
        });
        comparisons.chain(self.search_tables()).collect()
    }

    /// The tables of the runs' figures. None is empty.
    pub(super) fn figure_tables(&self) -> Vec<BenchReportTable> {
        let mut tables = vec![
            self.figures("Throughput", &THROUGHPUT_ROWS),
            self.accounting(),
        ];
        tables.extend(LATENCY_KINDS.map(|kind| self.latencies(kind)));
        tables.push(self.figures("Bytes per record", &BYTES_PER_RECORD_ROWS));
        tables.push(self.figures("Network and disk", &NETWORK_AND_DISK_ROWS));
        tables.push(self.figures("CPU and memory", &RESOURCE_ROWS));
        tables.push(self.errors());
        tables.retain(|it| !it.rows.is_empty());
        tables
    }

    /// What ran where. It has one column if nothing but the cluster and the time differ.
    pub(super) fn setting_tables(&self) -> Vec<BenchReportTable> {
        let settings = self.columns.iter().flat_map(|it| &it.runs[0].settings);
        let names = distinct(settings.map(|it| &it.name));
        let rows = names.iter().map(|name| {
            self.row(name, |column| {
                let setting = column.runs[0].settings.iter().find(|it| it.name == *name);
                setting.map(|it| it.value.clone())
            })
        });
        let mut workload = self.table("Workload", rows);
        let is_same =
            |row: &BenchReportRow| row.cells.windows(2).all(|it| it[0].value == it[1].value);
        if workload.rows.iter().all(is_same) {
            workload.header = vec![String::new()];
            workload.rows.iter_mut().for_each(|it| it.cells.truncate(1));
        }
        let rows = [
            self.row("bootstrap servers", |it| {
                Some(it.runs[0].bootstrap_servers.clone())
            }),
            self.row("started", |it| utc_time(it.measured.started_unix_ms)),
            self.row("rounds", |it| {
                it.runs[0].round.map(|_| it.runs.len().to_string())
            }),
        ];
        let mut tables = vec![workload, self.table("Runs", rows)];
        tables.retain(|it| !it.rows.is_empty());
        for table in &mut tables {
            table.content = BenchTableContent::Words;
        }
        tables
    }

    fn figures(&self, title: &str, rows: &[(&str, BenchFigureOfRun)]) -> BenchReportTable {
        let rows = rows.iter();
        let rows = rows.map(|(name, of)| self.row(name, |it| of(&it.measured).map(figure)));
        self.table(title, rows)
    }

    fn latencies(&self, (kind, of): BenchLatencyKind) -> BenchReportTable {
        let quantiles = [
            ("mean", None),
            ("p50", Some(0.5)),
            ("p90", Some(0.9)),
            ("p99", Some(0.99)),
            ("p99.9", Some(0.999)),
            ("p99.99", Some(0.9999)),
            ("max", Some(1.0)),
        ];
        let rows = quantiles.map(|(name, quantile)| {
            self.row(name, |column| {
                let all = Some(of(&column.measured)).filter(|it| !it.is_empty())?;
                let latency = quantile.map_or_else(|| all.mean(), |it| all.at_quantile(it));
                Some(figure(latency.millis()))
            })
        });
        self.table(&format!("{kind} latency, ms"), rows)
    }

    fn accounting(&self) -> BenchReportTable {
        let always = |name, of: fn(&BenchRecordAccounting) -> u64| {
            self.row(name, |it| Some(grouped(of(&it.measured.accounting))))
        };
        let if_any = |name, of: fn(&BenchRecordAccounting) -> u64| {
            let mut counts = self.columns.iter().map(|it| of(&it.measured.accounting));
            always(name, of).filter(|_| counts.any(|count| count > 0))
        };
        let rows = [
            always("sent", |it| it.sent),
            always("acknowledged", |it| it.acknowledged),
            always("failed", |it| it.failed),
            if_any("in aborted transactions", |it| it.aborted),
            if_any("due but never sent", |it| it.unsent),
            if_any("consumed", |it| it.consumed),
            if_any("accepted", |it| it.accepted),
            if_any("rejected", |it| it.rejected),
            if_any("unconfirmed", |it| it.unconfirmed),
            if_any("released", |it| it.released),
            if_any("redelivered", |it| it.redelivered),
            if_any("unread at the end", |it| it.unread),
            if_any("received again", |it| it.duplicated),
            always("lost", |it| it.lost),
        ];
        self.table("Records, warm-up included", rows)
    }

    fn errors(&self) -> BenchReportTable {
        let errors = self.columns.iter().flat_map(|it| &it.measured.errors);
        let messages = distinct(errors.map(|it| &it.message));
        let rows = messages.iter().map(|message| {
            self.row(message, |column| {
                let mut errors = column.measured.errors.iter();
                let error = errors.find(|it| it.message == *message);
                Some(grouped(error.map_or(0, |it| it.count)))
            })
        });
        self.table("Errors, retried ones included", rows)
    }

    /// Returns `None` if no column has a value.
    fn row(
        &self,
        name: &str,
        value: impl Fn(&BenchResultsColumn) -> Option<String>,
    ) -> Option<BenchReportRow> {
        let values = Vec::from_iter(self.columns.iter().map(value));
        let cell = |value: Option<String>| value.unwrap_or_else(|| ABSENT.to_owned()).into();
        values.iter().any(Option::is_some).then(|| BenchReportRow {
            name: name.to_owned(),
            cells: values.into_iter().map(cell).collect(),
        })
    }

    fn table(
        &self,
        title: &str,
        rows: impl IntoIterator<Item = Option<BenchReportRow>>,
    ) -> BenchReportTable {
        let label = |column: &BenchResultsColumn| match self.columns.len() {
            1 => String::new(),
            _ => column.label.clone(),
        };
        BenchReportTable {
            title: title.to_owned(),
            header: self.columns.iter().map(label).collect(),
            rows: rows.into_iter().flatten().collect(),
            content: BenchTableContent::Numbers,
            notes: Vec::new(),
        }
    }
}

fn comparison_table(title: String, comparison: &BenchComparison) -> BenchReportTable {
    let mut header = Vec::from_iter(comparison.targets.iter().map(|it| it.name.clone()));
    if let Some((baseline, others)) = comparison.targets.split_first() {
        let ratio = |name| format!("{name} ÷ {}", baseline.name);
        header.extend(others.iter().map(|it| ratio(&it.name)));
    }
    let rows = comparison.metrics.iter().map(|metric| BenchReportRow {
        name: with_unit(&metric.name, &metric.unit),
        cells: (metric.values.iter().map(spread_cell))
            .chain(metric.ratios.iter().map(ratio_cell))
            .collect(),
    });
    BenchReportTable {
        title,
        header,
        rows: rows.collect(),
        content: BenchTableContent::Numbers,
        notes: comparison.notes.clone(),
    }
}

pub(super) fn with_unit(name: &str, unit: &str) -> String {
    match unit {
        "" => name.to_owned(),
        unit => format!("{name}, {unit}"),
    }
}

fn spread_cell(value: &BenchMedianAndRange) -> BenchReportCell {
    let (low, high) = (figure(value.low), figure(value.high));
    BenchReportCell {
        value: figure(value.median),
        spread: (low != high).then(|| format!("{low} to {high}")),
        verdict: None,
    }
}

fn ratio_cell(ratio: &Option<BenchRatioToBaseline>) -> BenchReportCell {
    let Some(BenchRatioToBaseline { ratio, verdict }) = ratio else {
        return ABSENT.to_owned().into();
    };
    let (words, kind) = verdict_words(*verdict);
    BenchReportCell {
        verdict: Some((words.to_owned(), kind)),
        ..spread_cell(ratio)
    }
}

pub(super) fn verdict_words(verdict: BenchComparisonVerdict) -> (&'static str, BenchVerdictKind) {
    match verdict {
        BenchComparisonVerdict::Better => ("better", BenchVerdictKind::Good),
        BenchComparisonVerdict::Worse => ("worse", BenchVerdictKind::Bad),
        BenchComparisonVerdict::Noise => ("within noise", BenchVerdictKind::Neutral),
        BenchComparisonVerdict::GeneratorLimited => {
            ("generator's limit", BenchVerdictKind::Doubtful)
        }
        BenchComparisonVerdict::TooFewRounds => ("too few rounds", BenchVerdictKind::Doubtful),
    }
}

fn utc_time(unix_ms: u64) -> Option<String> {
    let time = DateTime::from_timestamp_millis(unix_ms.try_into().ok()?)?;
    (unix_ms > 0).then(|| time.format("%Y-%m-%d %H:%M:%S UTC").to_string())
}
