//! `chiplog bench report`: shows saved results again, several side by side.

use std::path::PathBuf;

use clap::Args;
use generator::results::BenchResults;

use crate::bench::output::BenchOutputOptions;

const FILES_MAX: usize = 64;

/// The files to read, and the outputs.
#[derive(Args)]
pub struct BenchReportOptions {
    /// Files that `--json` of `bench run` or `bench compare` wrote.
    #[arg(required = true, value_name = "RESULTS")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    output: BenchOutputOptions,
}

/// Reads all files before it writes anything.
pub fn run(BenchReportOptions { files, output }: BenchReportOptions) -> Result<(), String> {
    if files.len() > FILES_MAX {
        return Err(format!("a report takes up to {FILES_MAX} files"));
    }
    output.check()?;
    // In `--json a.json b.json` the flag takes what was meant as an input.
    if let Some(path) = output.json_file().filter(|it| it.is_file()) {
        return Err(format!(
            "--json would replace {}: name a new file, or - for standard output",
            path.display()
        ));
    }
    let mut named = Vec::new();
    for (index, path) in files.iter().enumerate() {
        let name = path.display().to_string();
        if files[..index].contains(path) {
            return Err(format!("{name} is given twice"));
        }
        let name = name.strip_suffix(".json").unwrap_or(&name).to_owned();
        named.push((name, BenchResults::read(path)?));
    }
    output.write(&BenchResults::joined(named))
}
