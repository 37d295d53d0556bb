//! The flags that select the outputs of `chiplog bench`, and writing them.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{self, Path, PathBuf};

use clap::{Args, ValueEnum};
use client::{note, terminal};
use generator::output::BenchResultsView;
use generator::results::BenchResults;

use crate::bench::progress::BenchRunProgress;
use crate::bench::replace_file::replace_file;

const STANDARD_OUTPUT: &str = "-";

/// Where the results go.
#[derive(Args)]
#[command(next_help_heading = "Output")]
pub struct BenchOutputOptions {
    /// What standard output gets [default: text].
    #[arg(long, value_enum)]
    format: Option<BenchStdoutFormat>,
    /// Write all results as JSON, which `chiplog bench report` reads; without FILE to standard output.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = STANDARD_OUTPUT)]
    json: Option<PathBuf>,
    /// Write one self-contained page with plots; without FILE to standard output.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = STANDARD_OUTPUT)]
    html: Option<PathBuf>,
    /// Write the latencies as an interval log of HdrHistogram.
    #[arg(long, value_name = "FILE")]
    hdr_log: Option<PathBuf>,
    /// Write the plots as SVG files into this directory.
    #[arg(long, value_name = "DIRECTORY")]
    svg: Option<PathBuf>,
    /// Show no progress.
    #[arg(long)]
    quiet: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum BenchStdoutFormat {
    /// Tables.
    Text,
    /// All results, with the histograms of each interval.
    Json,
    /// The lines of kafka-producer-perf-test.
    ProducerPerf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BenchOutputKind {
    Text,
    Json,
    ProducerPerf,
    Html,
    IntervalLog,
}

/// One output, with the flag that asks for it.
struct BenchOutputRequest<'a> {
    flag: &'static str,
    kind: BenchOutputKind,
    path: &'a Path,
}

impl BenchOutputOptions {
    /// Finds before a run what would keep its results from being written. It changes no file.
    pub fn check(&self) -> Result<(), String> {
        let outputs = self.outputs();
        for (index, output) in outputs.iter().enumerate() {
            let mut earlier = outputs[..index].iter();
            if let Some(other) = earlier.find(|it| resolved(it.path) == resolved(output.path)) {
                let (first, second, place) = (other.flag, output.flag, output.place());
                return Err(format!("{first} and {second} would both write to {place}"));
            }
            output.check()?;
        }
        match &self.svg {
            Some(directory) => check_directory(directory).map_err(|error| {
                format!("--svg: cannot write to {}: {error}", directory.display())
            }),
            None => Ok(()),
        }
    }

    /// Whether progress is turned off.
    pub fn is_quiet(&self) -> bool {
        self.quiet
    }

    /// The file that `--json` names.
    pub fn json_file(&self) -> Option<&Path> {
        let path = self.json.as_deref();
        path.filter(|it| *it != Path::new(STANDARD_OUTPUT))
    }

    /// Shows the progress of one run until the result is dropped. `expected_seconds` are those of
    /// its warm-up and measurement.
    pub fn progress(&self, label: &str, expected_seconds: Option<f64>) -> BenchRunProgress {
        match self.quiet {
            true => BenchRunProgress::Hidden,
            false => BenchRunProgress::new(label, expected_seconds),
        }
    }

    /// Writes all outputs, also if one of them fails.
    pub fn write(&self, results: &BenchResults) -> Result<(), String> {
        let (view, outputs) = (BenchResultsView::new(results), self.outputs());
        let mut errors = Vec::new();
        for output in &outputs {
            match output.write(results, &view) {
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                    errors.push(format!("cannot write to {}: {error}", output.place()));
                }
                _ => {}
            }
        }
        if let Some(directory) = &self.svg
            && let Err(error) = write_plots(directory, &view)
        {
            errors.push(format!("cannot write to {}: {error}", directory.display()));
        }
        if outputs.iter().all(|it| it.kind != BenchOutputKind::Text) {
            for warning in view.warnings() {
                note!("Warning: {}", terminal::single_line(&warning));
            }
        }
        match errors.is_empty() {
            true => Ok(()),
            false => Err(errors.join("; ")),
        }
    }

    /// Files come first, so that they do not wait for a reader of standard output.
    fn outputs(&self) -> Vec<BenchOutputRequest<'_>> {
        let files = [
            ("--json", BenchOutputKind::Json, &self.json),
            ("--html", BenchOutputKind::Html, &self.html),
            ("--hdr-log", BenchOutputKind::IntervalLog, &self.hdr_log),
        ];
        let mut outputs = Vec::from_iter(files.into_iter().filter_map(|(flag, kind, path)| {
            let path = path.as_deref()?;
            Some(BenchOutputRequest { flag, kind, path })
        }));
        outputs.sort_by_key(BenchOutputRequest::is_stdout);
        if self.format.is_some() || !outputs.iter().any(BenchOutputRequest::is_stdout) {
            outputs.push(BenchOutputRequest {
                flag: "--format",
                kind: match self.format {
                    None | Some(BenchStdoutFormat::Text) => BenchOutputKind::Text,
                    Some(BenchStdoutFormat::Json) => BenchOutputKind::Json,
                    Some(BenchStdoutFormat::ProducerPerf) => BenchOutputKind::ProducerPerf,
                },
                path: Path::new(STANDARD_OUTPUT),
            });
        }
        outputs
    }
}

impl BenchOutputRequest<'_> {
    fn is_stdout(&self) -> bool {
        self.path == Path::new(STANDARD_OUTPUT)
    }

    fn place(&self) -> String {
        match self.is_stdout() {
            true => "standard output".to_owned(),
            false => self.path.display().to_string(),
        }
    }

    fn check(&self) -> Result<(), String> {
        if self.is_stdout() {
            return Ok(());
        }
        let (flag, place) = (self.flag, self.place());
        // In `--html a.json b.json` the flag takes what was meant as an input.
        let extension = self.path.extension().unwrap_or_default();
        let is_other_json =
            extension.eq_ignore_ascii_case("json") && self.kind != BenchOutputKind::Json;
        if is_other_json || extension.eq_ignore_ascii_case("toml") {
            return Err(format!(
                "{flag} would write to {place}, which is named like an input: name another file, \
                 or - for standard output"
            ));
        }
        check_file(self.path).map_err(|error| format!("{flag}: cannot write to {place}: {error}"))
    }

    fn write(&self, results: &BenchResults, view: &BenchResultsView) -> io::Result<()> {
        match self.is_stdout() {
            true => self.write_to(&mut BufWriter::new(terminal::stdout()), results, view),
            false => replace_file(self.path, |out| self.write_to(out, results, view)),
        }
    }

    fn write_to(
        &self,
        out: &mut dyn Write,
        results: &BenchResults,
        view: &BenchResultsView,
    ) -> io::Result<()> {
        match self.kind {
            BenchOutputKind::Text => out.write_all(view.to_text().as_bytes())?,
            BenchOutputKind::Json => results.write_json(out)?,
            BenchOutputKind::Html => out.write_all(view.to_html().as_bytes())?,
            BenchOutputKind::IntervalLog => out.write_all(view.to_interval_log().as_bytes())?,
            BenchOutputKind::ProducerPerf => {
                let runs = view.to_producer_perf_lines();
                for (label, lines) in &runs {
                    if runs.len() > 1 {
                        note!("{}:", terminal::single_line(label));
                    }
                    out.write_all(lines.as_bytes())?;
                    out.flush()?;
                }
            }
        }
        out.flush()
    }
}

/// The same path for all names of a file, also of one that does not exist yet.
fn resolved(path: &Path) -> PathBuf {
    let absolute = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let by_parent = || {
        Some(
            absolute
                .parent()?
                .canonicalize()
                .ok()?
                .join(path.file_name()?),
        )
    };
    let resolved = path.canonicalize().ok().or_else(by_parent);
    resolved.unwrap_or(absolute)
}

fn check_file(path: &Path) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(it) if it.is_file() || it.is_dir() => File::options().write(true).open(path).map(drop),
        // The reader of a named pipe would see its end.
        Ok(_) => Ok(()),
        Err(_) if path.is_symlink() => Ok(()),
        Err(_) => File::create_new(path).and_then(|_| fs::remove_file(path)),
    }
}

/// The directory is created with the plots, so this checks the nearest one that exists.
fn check_directory(directory: &Path) -> io::Result<()> {
    let directory = path::absolute(directory)?;
    let existing = directory.ancestors().find(|it| it.exists());
    let probe = format!(".chiplog-bench-{}", std::process::id());
    check_file(&existing.unwrap_or(&directory).join(probe))
}

fn write_plots(directory: &Path, view: &BenchResultsView) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let mut files = view.to_svg_files().into_iter();
    files.try_for_each(|(name, svg)| {
        replace_file(&directory.join(name), |out| out.write_all(svg.as_bytes()))
    })
}
