//! Writes the table of the files in `assets/`, which `src/assets.rs` embeds.

#[path = "build/inline_imports.rs"]
mod inline_imports;

use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let variable = |name| PathBuf::from(env::var_os(name).expect("cargo sets it"));
    let root = variable("CARGO_MANIFEST_DIR").join("assets");
    println!("cargo::rerun-if-changed=assets");
    let mut files = Vec::new();
    find_files(&root, &mut files)?;
    files.sort();
    let mut table = String::from("&[\n");
    for file in files {
        let Some(content_type) = content_type(&file) else {
            continue;
        };
        let path = file.strip_prefix(&root).expect("it was found there");
        let served = match path.to_str() {
            Some("app.js") => inline_imports::script(&root, path)?.into_bytes(),
            Some("styles/all.css") => inline_imports::style_sheet(&root, path)?.into_bytes(),
            _ => fs::read(&file)?,
        };
        let copy = variable("OUT_DIR").join("assets").join(path);
        fs::create_dir_all(copy.parent().expect("it is in a directory"))?;
        fs::write(copy, &served)?;
        let mut hasher = DefaultHasher::new();
        served.hash(&mut hasher);
        // Weak, since the port may compress the file.
        let etag = format!("W/\"{:016x}\"", hasher.finish());
        writeln!(
            table,
            "EmbeddedWebConsoleAsset {{ path: {path:?}, content_type: {content_type:?}, etag: {etag:?}, \
             bytes: include_bytes!(concat!(env!(\"OUT_DIR\"), \"/assets/\", {path:?})) }},"
        )
        .expect("a string takes any text");
    }
    fs::write(variable("OUT_DIR").join("assets.rs"), table + "]")
}

fn find_files(directory: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        match entry.file_type()?.is_dir() {
            true => find_files(&entry.path(), found)?,
            false => found.push(entry.path()),
        }
    }
    Ok(())
}

/// `None` for a file that browsers do not need, such as declarations of types.
fn content_type(file: &Path) -> Option<&'static str> {
    Some(match file.extension().or(file.file_name())?.to_str()? {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "txt" | "LICENSE" => "text/plain; charset=utf-8",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "woff2" => "font/woff2",
        _ => return None,
    })
}
