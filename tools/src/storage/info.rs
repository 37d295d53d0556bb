//! `chiplog storage info`: prints the owner of a node's log directories, and what is wrong with them.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use client::join::join;
use config::NodeStorageSettings;
use engine::{MetaProperties, MetaPropertiesVersion, identity_file};

use crate::tool_error::{ToolError, ToolResult};

pub fn run(settings: &NodeStorageSettings, out: &mut dyn Write) -> ToolResult {
    let (mut found, mut problems) = (Vec::new(), Vec::new());
    let mut first: Option<MetaProperties> = None;
    for configured in settings.directories() {
        // Without a separator at the end, as Java prints a path.
        let path: PathBuf = configured.components().collect();
        if path.is_dir() {
            found.push(path.display().to_string());
        }
        match (identity_of(&path), &first) {
            (Ok(identity), None) => first = Some(identity),
            (Ok(identity), Some(first)) => problems.extend(mismatch(first, &identity)),
            (Err(problem), _) => problems.push(problem),
        }
    }
    problems.extend(first.as_ref().and_then(|it| wrong_mode(settings, it)));
    print_list(
        ["Found log directory:", "Found log directories:"],
        &found,
        out,
    )?;
    if let Some(identity) = &first {
        writeln!(out, "Found metadata: {{{}}}\n", properties_of(identity))?;
    }
    print_list(["Found problem:", "Found problems:"], &problems, out)?;
    match problems.is_empty() {
        true => Ok(()),
        false => Err(ToolError::message(
            "The log directories are not ready for this node.",
        )),
    }
}

fn identity_of(path: &Path) -> Result<MetaProperties, String> {
    let name = path.display();
    match path.metadata() {
        Ok(found) if found.is_dir() => {}
        Ok(_) => return Err(format!("{name} is not a directory")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(format!("{name} does not exist"));
        }
        Err(error) => return Err(format!("Error loading {name}: {error}")),
    }
    match MetaProperties::read(path) {
        Ok(Some(identity)) => Ok(identity),
        Ok(None) => Err(format!("{name} is not formatted.")),
        Err(error) => Err(format!(
            "Error loading {}: {error}",
            identity_file(path).display()
        )),
    }
}

fn mismatch(one: &MetaProperties, other: &MetaProperties) -> Option<String> {
    let what = if one.cluster_id != other.cluster_id {
        "cluster"
    } else if one.node_id != other.node_id {
        "node"
    } else {
        return None;
    };
    Some(format!(
        "Mismatched {what} IDs between storage directories."
    ))
}

fn wrong_mode(settings: &NodeStorageSettings, identity: &MetaProperties) -> Option<String> {
    let (configured, formatted) = match identity.version {
        MetaPropertiesVersion::V0 if settings.has_roles() => {
            ("a cluster in KRaft mode", "legacy mode")
        }
        // A standalone node has version 1 also without `process.roles`.
        MetaPropertiesVersion::V1
            if !settings.has_roles() && settings.given("zookeeper.connect").is_some() =>
        {
            ("a legacy cluster", "a cluster in KRaft mode")
        }
        MetaPropertiesVersion::V0 | MetaPropertiesVersion::V1 => return None,
    };
    Some(format!(
        "The kafka configuration file appears to be for {configured}, but the directories are \
         formatted for {formatted}."
    ))
}

fn properties_of(identity: &MetaProperties) -> String {
    let (version, id_key) = match identity.version {
        MetaPropertiesVersion::V0 => ("0", "broker.id"),
        MetaPropertiesVersion::V1 => ("1", "node.id"),
    };
    let sorted = BTreeMap::from([
        ("version", Some(version.to_owned())),
        (id_key, identity.node_id.map(|id| id.to_string())),
        ("cluster.id", identity.cluster_id.clone()),
        (
            "directory.id",
            identity.directory_id.map(|id| id.to_string()),
        ),
    ]);
    let pairs = sorted.into_iter();
    join(
        pairs.filter_map(|(key, value)| Some(format!("{key}={}", value?))),
        ", ",
    )
}

fn print_list(
    [singular, plural]: [&str; 2],
    items: &[String],
    out: &mut dyn Write,
) -> io::Result<()> {
    match items {
        [] => return Ok(()),
        [_] => writeln!(out, "{singular}")?,
        _ => writeln!(out, "{plural}")?,
    }
    for item in items {
        writeln!(out, "  {item}")?;
    }
    writeln!(out)
}
