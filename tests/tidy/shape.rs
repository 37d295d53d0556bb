//! Checks the name, the description and the length of each source file.

use crate::sources::{Source, all, assert_none, crate_name};

/// The maximum length of a file without its tests.
const LINES_MAX: usize = 500;

/// Files that are longer. This list must not grow.
const LONGER: &[&str] = &[];

/// Names that do not describe the content of a file.
const BANNED_STEMS: &[&str] = &[
    "utils", "util", "common", "helpers", "helper", "types", "misc", "stuff", "shared", "base",
];

#[test]
fn files_start_with_a_description() {
    let faults: Vec<String> = all(".rs")
        .into_iter()
        .filter(|source| !source.text.starts_with("//!") && !source.is_generated())
        .map(|source| format!("{}: start with `//!` and a description", source.path))
        .collect();
    assert_none(
        "each file starts with a description or // @generated",
        &faults,
    );
}

#[test]
fn files_are_short() {
    let mut faults = Vec::new();
    for source in all(".rs") {
        if source.is_generated() || is_only_tests_of_a_crate(&source) {
            continue;
        }
        let lines = source.without_tests().lines().count();
        let listed = LONGER.contains(&source.path.as_str());
        if lines > LINES_MAX && !listed {
            faults.push(format!(
                "{}: {lines} lines, split it by responsibility",
                source.path
            ));
        }
        if lines <= LINES_MAX && listed {
            faults.push(format!(
                "{}: is short now, remove it from LONGER",
                source.path
            ));
        }
    }
    assert_none("files have at most 500 lines without their tests", &faults);
}

/// Returns whether a file has only tests of a crate, which are not counted.
fn is_only_tests_of_a_crate(source: &Source) -> bool {
    source.path.contains("/tests/") || source.path.ends_with("tests.rs")
}

#[test]
fn files_have_specific_names() {
    let mut faults = Vec::new();
    for source in all(".rs") {
        for part in source.path.trim_end_matches(".rs").split('/') {
            if BANNED_STEMS.contains(&part) {
                faults.push(format!(
                    "{}: {part} does not describe the content",
                    source.path
                ));
            }
        }
        if repeats_its_crate(&source) && !source.is_generated() {
            faults.push(format!("{}: repeats the name of its crate", source.path));
        }
    }
    assert_none("names of files", &faults);
}

fn repeats_its_crate(source: &Source) -> bool {
    let Some((crate_folder, inside)) = source.path.split_once("/src/") else {
        return false;
    };
    let stem = inside
        .rsplit('/')
        .next()
        .unwrap_or(inside)
        .trim_end_matches(".rs");
    stem.split('_').any(|word| word == crate_name(crate_folder))
}
