//! The copyright file of the packages: the licence of chiplog, and the notices of all that its binary contains.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::file_tree::files_in;
use crate::architecture::Architecture;
use crate::step::{XtaskError, cargo_command, output_of, workspace_root};

const INTRODUCTION: &str = "\
chiplog is licensed under the Apache License, Version 2.0, whose text is below.

Its binary also contains:

- Rust's standard library: MIT OR Apache-2.0, copyright The Rust Project Developers.
- GCC's runtime library: GPL-3.0 with the GCC Runtime Library Exception.
- If it is static, the GNU C Library: LGPL-2.1-or-later, copyright Free Software Foundation, Inc. Its licence is in
  /usr/share/common-licenses/LGPL-2.1, and its source at https://www.gnu.org/software/libc/. To link chiplog
  with another version of it, build chiplog's source with `cargo xtask package`.
- In the console, uPlot (MIT) and the font Inter (OFL-1.1).
- These crates. All notices follow the licence of chiplog.
";

/// The beginnings of the names of files with notices, in lower case.
const NOTICE_FILES: [&str; 5] = ["licence", "license", "copying", "copyright", "notice"];

/// Returns the text of the file. A notice that several crates have is in it once.
pub fn copyright_text(architecture: Architecture) -> Result<String, XtaskError> {
    let metadata = cargo_metadata(architecture)?;
    let linked = linked_packages(&metadata);
    let mut text = format!("{INTRODUCTION}\n");
    let mut notices: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for package in list(&metadata["packages"]) {
        if package["source"].is_null() || !linked.contains(string(&package["id"])) {
            continue;
        }
        let (name, version) = (string(&package["name"]), string(&package["version"]));
        let licence = package["license"].as_str().unwrap_or("see its notice");
        text.push_str(&format!("  {name} {version}: {licence}\n"));
        let manifest = Path::new(string(&package["manifest_path"]));
        for notice in notices_in(manifest.parent().unwrap_or(manifest))? {
            // zstd offers it as an alternative, and lz4 has it for programs that are not linked.
            if licence.contains("GPL") || !notice.trim_start().starts_with("GNU GENERAL PUBLIC") {
                notices.entry(notice).or_default().insert(name);
            }
        }
    }
    let mut add = |title: &str, notice: &str| {
        text.push_str(&format!("\n{}\n{title}\n\n{notice}\n", "-".repeat(80)));
    };
    add("chiplog", &read(&workspace_root().join("LICENSE"))?);
    for notice in notices_in(&workspace_root().join("server/console/assets"))? {
        add("A part of the console", &notice);
    }
    for (notice, names) in notices {
        add(&Vec::from_iter(names).join(", "), &notice);
    }
    Ok(text)
}

fn cargo_metadata(architecture: Architecture) -> Result<Value, XtaskError> {
    let arguments = [
        "metadata",
        "--format-version=1",
        "--locked",
        &format!("--filter-platform={}", architecture.target()),
    ];
    let text = output_of(cargo_command().args(arguments))?;
    serde_json::from_str(&text).map_err(|error| XtaskError::new(format!("cargo metadata: {error}")))
}

/// The ids of the packages that the command depends on, without those for tests, build scripts and macros.
fn linked_packages(metadata: &Value) -> BTreeSet<&str> {
    let by_id = |items| BTreeMap::from_iter(list(items).iter().map(|it| (string(&it["id"]), it)));
    let (packages, nodes) = (
        by_id(&metadata["packages"]),
        by_id(&metadata["resolve"]["nodes"]),
    );
    let is_macro = |package: &&Value| {
        list(&package["targets"])
            .iter()
            .any(|it| it["kind"][0] == "proc-macro")
    };
    let commands = packages.iter().filter(|(_, it)| it["name"] == "chiplog");
    let (mut pending, mut linked) = (Vec::from_iter(commands.map(|(id, _)| *id)), BTreeSet::new());
    while let Some(id) = pending.pop() {
        if packages.get(id).is_some_and(is_macro) || !linked.insert(id) {
            continue;
        }
        for dependency in nodes.get(id).map_or(&[][..], |node| list(&node["deps"])) {
            if list(&dependency["dep_kinds"])
                .iter()
                .any(|it| it["kind"].is_null())
            {
                pending.push(string(&dependency["pkg"]));
            }
        }
    }
    linked
}

/// Subdirectories count too: they have the notices of C libraries.
fn notices_in(directory: &Path) -> Result<Vec<String>, XtaskError> {
    let is_notice = |path: &&PathBuf| {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        let is_named = |word| {
            name.starts_with(word)
                || name.contains(&format!(".{word}"))
                || name.contains(&format!("-{word}"))
        };
        NOTICE_FILES.into_iter().any(is_named) && !name.ends_with(".rs")
    };
    files_in(directory)?
        .iter()
        .filter(is_notice)
        .map(|path| read(path))
        .collect()
}

fn read(path: &Path) -> Result<String, XtaskError> {
    let bytes = fs::read(path).map_err(XtaskError::at(path))?;
    let text = String::from_utf8_lossy(&bytes).replace('\r', "");
    Ok(text.trim_matches('\n').trim_end().to_owned())
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
