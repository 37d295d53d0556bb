//! Reads the properties file of a broker or a client, with the two rules that its secrets need.
//!
//! A line whose key may be part of a secret is removed, since unknown keys are logged. A secret that must
//! equal that of a Java program is decoded as Java does it, as ISO-8859-1.

use std::collections::BTreeMap;
use std::path::Path;

use text::properties::{self, PropertiesFileEntry};

use crate::config_providers::is_provider_key;

/// The endings of the keys whose values are decoded as by Java.
const SHARED_WITH_JAVA: [&str; 5] = [
    "sasl.jaas.config",
    "delegation.token.secret.key",
    "delegation.token.master.key",
    "password.encoder.secret",
    "password.encoder.old.secret",
];

/// The endings of the keys whose values are secret.
const SECRET_ENDINGS: [&str; 6] = [
    "password",
    "secret",
    "jaas.config",
    "keystore.key",
    "secret.key",
    "master.key",
];

/// A line of PEM has 64 characters, and no word of a key has this many.
const PEM_RUN_MIN: usize = 40;

const PEM_CAUSE: &str = "it seems to be part of a key or certificate in PEM. Each line of such a value \
                         but the last must end with a backslash";
const SEPARATOR_CAUSE: &str = "it seems to lack the = between a key and its secret value";
const LINE_BREAK_CAUSE: &str = "it seems to be the secret value of the key before it, which must be on \
                                the same line";

/// The content of a file.
#[derive(Default)]
pub struct PropertiesFile {
    /// The values by key.
    pub values: BTreeMap<String, String>,
    /// The numbers of the removed lines with the likely cause, and nothing of their text.
    pub warnings: Vec<String>,
    /// The line on which each of `values` begins.
    line_numbers: BTreeMap<String, usize>,
}

/// Where each key is set, for messages: a file with a line, or an option.
#[derive(Clone, Debug, Default)]
pub struct ConfigKeySourceLocations(BTreeMap<String, String>);

impl PropertiesFile {
    /// Parses a file. A key for which `is_known` is true is never removed. The error names the line.
    pub fn parse(bytes: &[u8], is_known: fn(&str) -> bool) -> Result<PropertiesFile, String> {
        let lines = properties::parse_lines(bytes)?;
        // Java finds no key in a file in UTF-16, whose values therefore stay as they are.
        let mut of_java = properties::parse_latin1(bytes).unwrap_or_default();
        of_java.retain(|key, _| SHARED_WITH_JAVA.iter().any(|it| key.ends_with(it)));
        let mut file = PropertiesFile::default();
        let mut previous: Option<(&PropertiesFileEntry, Option<&str>)> = None;
        for line in &lines {
            let cause = secret_in_key(line, previous)
                .filter(|_| !is_known(&line.key) && !is_provider_key(&line.key));
            let continues_pem = previous.is_some_and(|(_, cause)| cause == Some(PEM_CAUSE));
            match cause {
                None => {
                    let value = of_java.get(&line.key).unwrap_or(&line.value);
                    file.values.insert(line.key.clone(), value.clone());
                    file.line_numbers.insert(line.key.clone(), line.number);
                }
                Some(PEM_CAUSE) if continues_pem => {}
                Some(cause) => {
                    let number = line.number;
                    let warning = format!("line {number} is ignored and not shown: {cause}.");
                    file.warnings.push(warning);
                }
            }
            previous = Some((line, cause));
        }
        Ok(file)
    }

    /// Where the keys are set, if the file was read from `path`.
    pub fn origins(&self, path: &Path) -> ConfigKeySourceLocations {
        let lines = self.line_numbers.iter();
        let named =
            lines.map(|(key, line)| (key.clone(), format!("{}, line {line}", path.display())));
        ConfigKeySourceLocations(named.collect())
    }
}

impl ConfigKeySourceLocations {
    /// Records that `option` sets these keys, and takes precedence over the file.
    pub fn set_by_option<'k>(&mut self, option: &str, keys: impl Iterator<Item = &'k String>) {
        self.0
            .extend(keys.map(|key| (key.clone(), option.to_owned())));
    }

    /// Puts the origin before an error that begins with a key of TLS or a JAAS text. `None` for other errors,
    /// and if the key is not set.
    ///
    /// Errors of TLS omit the `listener_prefix` of their key, which is empty for a client. Those of JAAS texts
    /// have the complete key.
    pub fn locate(&self, error: &str, listener_prefix: &str) -> Option<String> {
        let key = error.split([':', '=', ' ']).next()?;
        let origin = match key.starts_with("ssl.") {
            true => self
                .0
                .get(&format!("{listener_prefix}{key}"))
                .or(self.0.get(key)),
            false => self
                .0
                .get(key)
                .filter(|_| key.ends_with("sasl.jaas.config")),
        };
        Some(format!("{}: {error}", origin?))
    }
}

/// Why the key of a line may have part of a secret. `previous` is the line before it, with its own result.
fn secret_in_key(
    line: &PropertiesFileEntry,
    previous: Option<(&PropertiesFileEntry, Option<&str>)>,
) -> Option<&'static str> {
    let key = line.key.to_ascii_lowercase();
    // The padding of Base64 is parsed as a separator and a value.
    let is_one_word = !key.contains('.') && line.value.trim().trim_matches('=').is_empty();
    let follows_pem = previous.is_some_and(|(before, cause)| {
        cause == Some(PEM_CAUSE) || before.value.contains("-----BEGIN")
    });
    let mut runs = key.split(|it: char| !it.is_ascii_alphanumeric() && it != '+' && it != '/');
    if key.contains("-----begin")
        || key.contains("-----end")
        || (!key.contains('.') && runs.any(|run| run.len() >= PEM_RUN_MIN))
        || (follows_pem && is_one_word)
    {
        return Some(PEM_CAUSE);
    }
    let ends = SECRET_ENDINGS.map(|it| key.find(it).map(|at| at + it.len()));
    if let Some(end) = ends.into_iter().flatten().min() {
        let is_in_key = |it: char| it.is_ascii_alphabetic() || it == '.' || it == '_';
        let is_key = line.has_separator && key[end..].chars().all(is_in_key);
        if !is_key && !ends.contains(&Some(key.len())) {
            return Some(SEPARATOR_CAUSE);
        }
    }
    let follows_secret = previous.is_some_and(|(before, _)| {
        let is_secret = SECRET_ENDINGS.iter().any(|it| before.key.ends_with(it));
        is_secret && before.value.trim().is_empty()
    });
    (follows_secret && (is_one_word || !line.has_separator)).then_some(LINE_BREAK_CAUSE)
}

/// What Java reads from a file that has this text in UTF-8.
pub(crate) fn as_read_by_java(text: &str) -> String {
    text.bytes().map(char::from).collect()
}

/// The inverse of [`as_read_by_java`]. A text that cannot be its result is returned unchanged.
pub(crate) fn as_written(text: &str) -> String {
    let bytes: Option<Vec<u8>> = text.chars().map(|it| u8::try_from(it).ok()).collect();
    let written = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    written.unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE64: &str = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg+abcdefghijk/012";

    fn parse(text: &str) -> PropertiesFile {
        PropertiesFile::parse(text.as_bytes(), |key| key == "known.secret-1").unwrap()
    }

    #[test]
    fn lines_with_secrets_in_their_keys_are_removed() {
        let body = format!("{BASE64}\n{BASE64}\nabcd==\n-----END PRIVATE KEY-----");
        for (text, cause) in [
            (format!("a=-----BEGIN PRIVATE KEY-----\n{body}"), PEM_CAUSE),
            (
                format!("a=\n-----BEGIN PRIVATE KEY-----\n{body}"),
                PEM_CAUSE,
            ),
            (format!("a=1\n{body}"), PEM_CAUSE),
            ("a=1\nssl.key.password-hunter2".into(), SEPARATOR_CAUSE),
            ("a=1\nssl.key.passwordhunter".into(), SEPARATOR_CAUSE),
            ("a=1\nssl.key.password-hun=ter".into(), SEPARATOR_CAUSE),
            ("a.password=\nhunter2".into(), LINE_BREAK_CAUSE),
        ] {
            let file = parse(&format!("{text}\nlisteners=x\n"));
            assert_eq!(file.values.len(), 2, "{text}");
            let expected = format!("line 2 is ignored and not shown: {cause}.");
            assert_eq!(file.warnings, [expected], "{text}");
        }
    }

    #[test]
    fn misspelt_keys_are_kept() {
        for line in [
            "ssl.key.passwords=x",
            "ssl.key.password x",
            "password.encoder.secrett=",
            "password.encoder.secret x",
            "KAFKA_SSL_KEYSTORE_PASSWORD_FILE=x",
            "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1",
            "known.secret-1=x",
            "[server]",
            "port",
        ] {
            assert_eq!(parse(line).values.len(), 1, "{line}");
        }
    }

    #[test]
    fn shared_secrets_are_decoded_as_by_java() {
        let text = "x.sasl.jaas.config=ä\\u00e4\npassword.encoder.secret=ä\nclient.id=ä\n";
        let values: Vec<String> = parse(text).values.into_values().collect();
        assert_eq!(values, ["ä", "Ã¤", "Ã¤ä"]);
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let file = PropertiesFile::parse(&utf16, |_| false).unwrap();
        assert_eq!(file.values["password.encoder.secret"], "ä");
        assert_eq!(as_written(&as_read_by_java("bär€")), "bär€");
        assert_eq!(as_written("bär"), "bär");
    }
}
