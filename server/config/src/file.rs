//! Reads `server.properties`, and resolves directory names with non-ASCII characters.
//!
//! Kafka reads the file as ISO-8859-1: it reads `/data/données` in a UTF-8 file as
//! `/data/donnÃ©es`.

use std::collections::BTreeMap;
use std::path::Path;

use security::properties_file::{ConfigKeySourceLocations, PropertiesFile};

use super::authorizer::SUPER_USERS;
use super::{ConfigError, keys};

const DIRECTORIES: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];

/// The contents of a file.
#[derive(Default)]
pub(super) struct ServerProperties {
    /// The settings. Directories are spelled as on disk.
    pub(super) given: BTreeMap<String, String>,
    /// Warnings about ignored lines, and about directories with an ambiguous spelling.
    pub(super) warnings: Vec<String>,
    pub(super) origins: ConfigKeySourceLocations,
}

/// Reads the file. A file without any known key is rejected: it is not a `server.properties`, and
/// the node would start with defaults only.
pub(super) fn read(path: &Path) -> Result<ServerProperties, ConfigError> {
    let bytes = std::fs::read(path).map_err(|source| ConfigError::Read {
        path: path.into(),
        source,
    })?;
    let reject = |reason| ConfigError::Syntax {
        path: path.into(),
        reason,
    };
    let is_known = |key: &str| keys::find(key).is_some() || keys::tiered_plugins::is_known(key);
    let file = PropertiesFile::parse(&bytes, is_known).map_err(reject)?;
    let origins = file.origins(path);
    let mut given = file.values;
    if let Some(first) = file.warnings.first().filter(|_| given.is_empty()) {
        let reason = format!("none of its keys is one of server.properties; {first}");
        return Err(reject(reason));
    }
    if let Some(first) = given.keys().next()
        && !given.keys().any(|key| is_known(key))
    {
        let reason =
            format!("none of its keys is one of server.properties, the first is '{first}'");
        return Err(reject(reason));
    }
    let in_file = |warning: &String| format!("{}: {warning}", path.display());
    let mut warnings: Vec<String> = file.warnings.iter().map(in_file).collect();
    // If this encoding fails, there is no other spelling.
    let kafkas = text::properties::parse_latin1(&bytes).unwrap_or_default();
    for key in DIRECTORIES {
        if let (Some(ours), Some(kafkas)) = (given.get_mut(key), kafkas.get(key)) {
            let pairs = ours.split(',').zip(kafkas.split(','));
            let dirs = pairs.map(|(ours, kafkas)| on_disk(key, ours, kafkas, &mut warnings));
            *ours = dirs.collect::<Vec<&str>>().join(",");
        }
    }
    // The name of a Java client from its properties has Kafka's spelling, that of a certificate has ours.
    if let (Some(ours), Some(kafkas)) = (given.get_mut(SUPER_USERS), kafkas.get(SUPER_USERS))
        && ours != kafkas
    {
        *ours = format!("{ours};{kafkas}");
    }
    Ok(ServerProperties {
        given,
        warnings,
        origins,
    })
}

/// Returns the spelling that exists as a directory, or the one that is not empty if both exist.
fn on_disk<'d>(key: &str, ours: &'d str, kafkas: &'d str, warnings: &mut Vec<String>) -> &'d str {
    let (ours, kafkas) = (ours.trim(), kafkas.trim());
    if ours == kafkas {
        return ours;
    }
    let (weight, kafkas_weight) = (directory_presence(ours), directory_presence(kafkas));
    if weight == kafkas_weight {
        let found = match weight {
            DirectoryMissingEmptyOrFilled::Missing => "neither exists",
            _ => "both exist",
        };
        warnings.push(format!(
            "{key}: {ours} is {kafkas} to Kafka, which reads the file as ISO-8859-1; {found}: \
             using {ours}"
        ));
    }
    match kafkas_weight > weight {
        true => kafkas,
        false => ours,
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DirectoryMissingEmptyOrFilled {
    Missing,
    Empty,
    Filled,
}

fn directory_presence(directory: &str) -> DirectoryMissingEmptyOrFilled {
    match std::fs::read_dir(directory).map(|mut entries| entries.next().is_some()) {
        Ok(true) => DirectoryMissingEmptyOrFilled::Filled,
        Ok(false) => DirectoryMissingEmptyOrFilled::Empty,
        Err(_) => DirectoryMissingEmptyOrFilled::Missing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn read_text(text: &[u8]) -> Result<ServerProperties, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, text).unwrap();
        read(file.path()).map_err(|error| error.to_string())
    }

    #[test]
    fn existing_directories_determine_the_spelling() {
        let parent = tempfile::tempdir().unwrap();
        let at = |name: &str| parent.path().join(name).display().to_string();
        let (ours, kafkas) = (at("données"), at("donnÃ©es"));
        let text = format!("log.dirs = {}, {ours} \n", at("plain"));
        let read = || {
            let read = read_text(text.as_bytes()).unwrap();
            let dirs = read.given["log.dirs"].clone();
            let last = dirs.strip_prefix(&format!("{},", at("plain")));
            (last.unwrap().to_owned(), read.warnings.join("\n"))
        };
        let (dir, warning) = read();
        assert_eq!(dir, ours);
        assert!(warning.contains("neither exists: using"), "{warning}");
        fs::create_dir(&kafkas).unwrap();
        assert_eq!(read(), (kafkas.clone(), String::new()));
        fs::create_dir(&ours).unwrap();
        let (dir, warning) = read();
        assert_eq!(dir, ours);
        assert!(warning.contains("both exist: using"), "{warning}");
        fs::write(format!("{kafkas}/meta.properties"), "").unwrap();
        assert_eq!(read(), (kafkas, String::new()));
        // An ISO-8859-1 file has only one spelling.
        let latin1 = format!("log.dirs={}/donn\\u00e9es", parent.path().display());
        let read = read_text(latin1.as_bytes()).unwrap();
        assert_eq!((&read.given["log.dirs"], read.warnings.len()), (&ours, 0));
    }

    #[test]
    fn files_without_known_keys_are_refused() {
        for text in [
            "{\"log.dirs\": \"/data\"}",
            "[server]\nport=1",
            "-----BEGIN X-----\nabcd",
        ] {
            let rejection = read_text(text.as_bytes()).err().unwrap();
            assert!(rejection.contains("none of its keys"), "{rejection}");
        }
        assert!(read_text(b"# all by default\n").unwrap().given.is_empty());
    }

    #[test]
    fn security_values_have_kafkas_spelling_and_secrets_are_no_keys() {
        let text = "super.users=User:bär\npassword.encoder.secret=bär\nssl.key.password-hunter2";
        let read = read_text(text.as_bytes()).unwrap();
        let values: Vec<&String> = read.given.values().collect();
        assert_eq!(values, ["bÃ¤r", "User:bär;User:bÃ¤r"]);
        assert!(read.warnings[0].contains(": line 3 is ignored"));
    }
}
