//! Reads the schemas from Kafka's jars.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::step::XtaskError;

/// The jars with schemas, and how the paths of these begin.
const JARS: [(&str, &str); 6] = [
    ("kafka-clients", "common/message/"),
    ("kafka-group-coordinator", "common/message/"),
    ("kafka-metadata", "common/metadata/"),
    ("kafka-raft", "common/message/"),
    ("kafka-storage", "message/Remote"),
    ("kafka-transaction-coordinator", "common/message/"),
];

/// The jar that only Kafka 4 has.
const SHARE_JAR: (&str, &str) = ("kafka-share-coordinator", "common/message/");

/// The path and text of all schemas in the jars of this version in `directory`, sorted by path.
pub fn schemas(directory: &Path, version: &str) -> Result<Vec<(String, String)>, XtaskError> {
    let mut schemas = Vec::new();
    let share = (!version.starts_with("3.")).then_some(SHARE_JAR);
    for (jar, folder) in JARS.into_iter().chain(share) {
        let path = directory.join(format!("{jar}-{version}.jar"));
        let failed =
            |e: &dyn std::fmt::Display| XtaskError::new(format!("{}: {e}", path.display()));
        let file = File::open(&path).map_err(|e| failed(&e))?;
        let mut archive = zip::ZipArchive::new(file).map_err(|e| failed(&e))?;
        for index in 0..archive.len() {
            let mut entry = archive.by_index(index).map_err(|e| failed(&e))?;
            let name = entry.name().map_err(|e| failed(&e))?.into_owned();
            if !(name.starts_with(folder) && name.ends_with(".json")) {
                continue;
            }
            let mut text = String::new();
            entry.read_to_string(&mut text).map_err(|e| failed(&e))?;
            schemas.push((format!("{jar}:{name}"), text));
        }
    }
    schemas.sort();
    Ok(schemas)
}
