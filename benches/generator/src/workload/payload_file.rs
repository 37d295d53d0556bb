//! Reads the values of records from the file that a workload names.

use std::path::{Path, PathBuf};

use super::read_up_to;
use super::settings::{BACKSLASH_HINT, WorkloadFileSettings};

const FILE_BYTES_MAX: u64 = 64 << 20;
const LINES_MAX: usize = 1_000_000;
const KEY: &str = "records.payload_file";
const FORMAT_KEY: &str = "records.payload_format";

#[derive(Clone, Copy)]
enum PayloadFileFormat {
    /// Text with a value in each line that is not empty.
    Lines,
    /// One value of any bytes.
    Whole,
}

/// The values in the payload file; `None` if the workload names none.
pub(super) fn values(file: &WorkloadFileSettings) -> Result<Option<Vec<Vec<u8>>>, String> {
    let formats = [
        ("lines", PayloadFileFormat::Lines),
        ("whole", PayloadFileFormat::Whole),
    ];
    let format = file.choice(FORMAT_KEY, &formats)?;
    let Some(written) = file.text(KEY)? else {
        return match format {
            Some(_) => Err(file.error(FORMAT_KEY, &format!("needs {KEY}"))),
            None => Ok(None),
        };
    };
    let path = locate(file.directory_of(KEY), &written).map_err(|cause| file.error(KEY, &cause))?;
    let values = read(&path, format.unwrap_or(PayloadFileFormat::Lines));
    let unusable = |cause| format!("cannot be used: {}: {cause}", path.display());
    let values = values.map_err(|cause| file.error(KEY, &unusable(cause)))?;
    Ok(Some(values))
}

/// Finds a file whose path may have been written on Windows.
fn locate(directory: &Path, written: &str) -> Result<PathBuf, String> {
    let as_written = directory.join(written);
    match written.as_bytes() {
        [] => Err("is empty".to_owned()),
        _ if as_written.exists() => Ok(as_written),
        // Between double quotes, the \n of "data\new.txt" is a line break.
        _ if written.contains(char::is_control) => {
            Err(format!("has a control character; {BACKSLASH_HINT}"))
        }
        [drive, b':', b'\\' | b'/', ..] if drive.is_ascii_alphabetic() => {
            Err("names a drive of Windows; write the path relative to the workload's file".into())
        }
        _ => Ok(directory.join(written.replace('\\', "/"))),
    }
}

fn read(path: &Path, format: PayloadFileFormat) -> Result<Vec<Vec<u8>>, String> {
    let bytes = read_up_to(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    let values: Vec<Vec<u8>> = match format {
        PayloadFileFormat::Whole => vec![bytes],
        PayloadFileFormat::Lines => {
            let text = text::decode(&bytes).map_err(|cause| {
                format!("{cause}, or set {FORMAT_KEY} = \"whole\" for one binary value")
            })?;
            let lines = text.lines().filter(|line| !line.is_empty());
            lines.take(LINES_MAX + 1).map(Vec::from).collect()
        }
    };
    if values.len() > LINES_MAX {
        return Err(format!("the file has more than {LINES_MAX} lines"));
    }
    match values.iter().all(Vec::is_empty) {
        true => Err("the file is empty".to_owned()),
        false => Ok(values),
    }
}
