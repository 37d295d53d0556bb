//! Joins a script or a style sheet with all that it imports, so that a browser needs one request for each.
//!
//! Each module becomes a function that returns its exports. That equals the browser's own loading only for named
//! imports without cycles, and exports that are never assigned again. Any other form fails the build.

use std::path::{Component, Path, PathBuf};
use std::{fs, io};

/// The modules so far, each after those that it imports.
struct WebConsoleJoinedScript<'a> {
    root: &'a Path,
    /// The modules that wait for their imports.
    open: Vec<PathBuf>,
    complete: Vec<PathBuf>,
    text: String,
}

/// The module `entry`, which is directly in `root`, after all modules that it needs.
pub fn script(root: &Path, entry: &Path) -> io::Result<String> {
    let mut script = WebConsoleJoinedScript {
        root,
        open: Vec::new(),
        complete: Vec::new(),
        text: "const MODULES = {};\n".to_owned(),
    };
    script.add(entry)?;
    Ok(script.text)
}

/// The style sheet `entry` with the files of its `@import` lines. Their URLs stay as they are.
pub fn style_sheet(root: &Path, entry: &Path) -> io::Result<String> {
    let mut text = String::new();
    for line in fs::read_to_string(root.join(entry))?.lines() {
        match line
            .strip_prefix("@import \"")
            .and_then(|it| it.strip_suffix("\";"))
        {
            Some(file) => text += &fs::read_to_string(root.join(resolve(entry, file)))?,
            None => text += line,
        }
        text.push('\n');
    }
    Ok(text)
}

impl WebConsoleJoinedScript<'_> {
    fn add(&mut self, module: &Path) -> io::Result<()> {
        let error = |why: &str| io::Error::other(format!("{}: {why}", module.display()));
        if self.complete.iter().any(|it| it == module) {
            return Ok(());
        }
        if self.open.iter().any(|it| it == module) {
            return Err(error("its imports form a cycle"));
        }
        self.open.push(module.to_owned());
        let source = fs::read_to_string(self.root.join(module));
        let source = source.map_err(|cause| error(&cause.to_string()))?;
        let (mut body, mut exports, mut lines) = (String::new(), Vec::new(), source.lines());
        while let Some(line) = lines.next() {
            if let Some(start) = line.strip_prefix("import ") {
                let mut import = start.to_owned();
                while !import.ends_with(';')
                    && let Some(more) = lines.next()
                {
                    import += more;
                }
                let parts = import
                    .strip_suffix("\";")
                    .and_then(|it| it.split_once(" from \""));
                let (names, file) = parts
                    .filter(|(names, _)| names.starts_with('{') && !names.contains(" as "))
                    .ok_or_else(|| {
                        error("imports must have the form { a, b } from \"./file.js\"")
                    })?;
                let imported = resolve(module, file);
                self.add(&imported)?;
                body += &format!("const {names} = MODULES[{imported:?}];");
            } else if let Some(declaration) = line.strip_prefix("export ") {
                let name = declared_name(declaration);
                exports.push(
                    name.ok_or_else(|| error("exports must be functions, classes or constants"))?,
                );
                body += &with_resolved_import_call(module, declaration);
            } else {
                body += &with_resolved_import_call(module, line);
            }
            body.push('\n');
        }
        let exports = exports.join(", ");
        self.text +=
            &format!("MODULES[{module:?}] = (() => {{\n{body}return {{ {exports} }};\n}})();\n");
        self.complete.extend(self.open.pop());
        Ok(())
    }
}

fn declared_name(declaration: &str) -> Option<&str> {
    let keywords = ["function ", "async function ", "class ", "const "];
    let rest = keywords
        .iter()
        .find_map(|it| declaration.strip_prefix(it))?;
    let name = rest.split([' ', '(']).next()?;
    name.starts_with(char::is_alphabetic).then_some(name)
}

/// The file of `import("…")` stays one of its own, and its address becomes relative to the joined script.
fn with_resolved_import_call(module: &Path, line: &str) -> String {
    let call = line.split_once("import(\"");
    match call.and_then(|(before, rest)| Some((before, rest.split_once('"')?))) {
        Some((before, (file, after))) => {
            format!(
                "{before}import(\"./{}\"{after}",
                resolve(module, file).display()
            )
        }
        None => line.to_owned(),
    }
}

fn resolve(importer: &Path, file: &str) -> PathBuf {
    let mut path = importer.to_owned();
    path.pop();
    for part in Path::new(file).components() {
        match part {
            Component::ParentDir => _ = path.pop(),
            Component::CurDir => {}
            part => path.push(part),
        }
    }
    path
}
