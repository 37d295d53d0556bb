//! Reads the files of the repository for the rules.

use std::fs;
use std::path::{Path, PathBuf};

/// A text file of the repository.
pub struct Source {
    /// Its path relative to the root.
    pub path: String,
    pub text: String,
}

impl Source {
    /// Returns whether the file is generated.
    pub fn is_generated(&self) -> bool {
        self.text.starts_with("// @generated")
    }

    /// Returns whether the file has only tests or benchmarks.
    pub fn is_test(&self) -> bool {
        let in_folder = |folder| self.path.starts_with(folder);
        in_folder("tests/")
            || in_folder("benches/")
            || self.path.contains("/tests/")
            || self.path.contains("/examples/")
            || self.path.ends_with("/tests.rs")
            || self.path.ends_with("_tests.rs")
    }

    /// Returns the text before the tests at the end of the file.
    pub fn without_tests(&self) -> &str {
        let tests = self.text.match_indices("#[cfg(test)]").find(|(at, _)| {
            let next = self.text[*at..].lines().nth(1).unwrap_or("");
            next.trim_start().starts_with("mod ") && next.trim_end().ends_with('{')
        });
        tests.map_or(&self.text, |(at, _)| &self.text[..at])
    }

    /// Returns the lines without comments, with their numbers.
    pub fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
        text.lines()
            .enumerate()
            .map(|(index, line)| (index + 1, without_comment(line)))
    }
}

/// Returns the line up to `//`. This also truncates lines with `//` in a string, which is no
/// problem because the rules search for calls.
fn without_comment(line: &str) -> &str {
    line.split_once("//").map_or(line, |(code, _)| code)
}

/// Returns the name of the crate in `folder`.
pub fn crate_name(folder: &str) -> &str {
    folder.rsplit_once('/').map_or(folder, |(_, name)| name)
}

/// Returns the root folder of the workspace.
pub fn root() -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"))
        .canonicalize()
        .expect("tests/ exists");
    tests.parent().expect("tests/ is in the root").to_path_buf()
}

/// Returns all files whose name ends with `extension`, sorted by path.
pub fn all(extension: &str) -> Vec<Source> {
    let mut paths = Vec::new();
    collect(&root(), &mut paths);
    paths.sort();
    let wanted = paths
        .into_iter()
        .filter(|path| path.to_string_lossy().ends_with(extension));
    wanted
        .map(|path| {
            let text = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{path:?}: {e}"));
            let path = path
                .strip_prefix(root())
                .expect("the path begins with the root");
            Source {
                path: path.to_string_lossy().into_owned(),
                text,
            }
        })
        .collect()
}

/// Collects all files below `folder`, except built, stored and downloaded ones.
fn collect(folder: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap_or_else(|e| panic!("{folder:?}: {e}")) {
        let path = entry.expect("a folder can be read to its end").path();
        let name = path
            .file_name()
            .expect("an entry has a name")
            .to_string_lossy()
            .into_owned();
        let skipped = ["target", ".git", "corpus", "artifacts"].contains(&name.as_str())
            || (name == "data" && path.parent() == Some(root().as_path()));
        if skipped {
            continue;
        }
        if path.is_dir() {
            collect(&path, into);
        } else {
            into.push(path);
        }
    }
}

/// Panics with all `faults`, one per line, if there are any.
pub fn assert_none(rule: &str, faults: &[String]) {
    assert!(faults.is_empty(), "{rule}\n{}", faults.join("\n"));
}
