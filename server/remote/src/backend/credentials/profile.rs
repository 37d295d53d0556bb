//! Reads a profile of AWS's shared files, `~/.aws/config` and `~/.aws/credentials`.

use std::collections::HashMap;
use std::fmt;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::{Path, PathBuf};

use config::tiering::AccessKey;

use super::key_file::{KeyFile, read_limited};
use super::{Environment, Source, WebIdentity};

const DEFAULT: &str = "default";
const KEY_NAMES: [&str; 3] = [
    "aws_access_key_id",
    "aws_secret_access_key",
    "aws_session_token",
];
/// With one of these the SDK would not use a key of the profile as it is.
const UNSUPPORTED: [&str; 5] = [
    "source_profile",
    "credential_source",
    "credential_process",
    "sso_session",
    "sso_start_url",
];

type Values = HashMap<String, String>;

#[derive(Clone, Debug, PartialEq)]
pub(in crate::backend) struct Profile {
    name: String,
    config: Option<PathBuf>,
    credentials: Option<PathBuf>,
}

impl Profile {
    pub(super) fn of(variable: Environment<'_>) -> Profile {
        let in_home = |rest: &str| Some(Path::new(&variable("HOME")?).join(rest));
        let file = |name: &str, default: &str| match variable(name) {
            Some(path) => path
                .strip_prefix("~/")
                .map_or(Some(PathBuf::from(&path)), in_home),
            None => in_home(default),
        };
        Profile {
            name: variable("AWS_PROFILE").unwrap_or_else(|| DEFAULT.to_owned()),
            config: file("AWS_CONFIG_FILE", ".aws/config"),
            credentials: file("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
        }
    }

    /// `None` if it is the default profile, and says nothing about credentials. Blocks.
    pub(super) fn source(&self, sts: &str) -> Result<Option<Source>, String> {
        let failed = |cause: String| format!("{self}: {cause}");
        let mut values = self.read().map_err(failed)?;
        let web = ["web_identity_token_file", "role_arn"].map(|it| values.remove(it));
        if let [Some(token_file), Some(role)] = web {
            return Ok(Some(Source::WebIdentity(WebIdentity {
                token_file,
                role,
                session: values.remove("role_session_name"),
                sts: sts.to_owned(),
            })));
        }
        if let Some(name) = UNSUPPORTED.iter().find(|it| values.contains_key(**it)) {
            return Err(failed(format!(
                "{name} is not supported; a profile needs a key or a web identity"
            )));
        }
        if self.name == DEFAULT && KEY_NAMES.iter().all(|it| !values.contains_key(*it)) {
            return Ok(None);
        }
        key_of(&values).map_err(failed)?;
        Ok(Some(Source::File(KeyFile::Profile(self.clone()))))
    }

    /// Blocks.
    pub(super) fn key(&self) -> Result<AccessKey, String> {
        key_of(&self.read()?)
    }

    /// A later section takes precedence.
    fn read(&self) -> Result<Values, String> {
        let (config, mut values) = (text_of(self.config.as_deref())?, Values::new());
        if self.name == DEFAULT {
            add_section(&config, &[DEFAULT], &mut values);
        }
        add_section(&config, &["profile", &self.name], &mut values);
        let credentials = text_of(self.credentials.as_deref())?;
        add_section(&credentials, &[&self.name], &mut values);
        Ok(values)
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the profile {}", self.name)?;
        let files = [&self.credentials, &self.config].into_iter().flatten();
        files
            .zip(["in", "and"])
            .try_for_each(|(file, word)| write!(f, " {word} {}", file.display()))
    }
}

fn key_of(values: &Values) -> Result<AccessKey, String> {
    AccessKey::find(KEY_NAMES, &|name| values.get(name).cloned())?
        .ok_or_else(|| format!("it does not exist, or has no {}", KEY_NAMES[0]))
}

/// A missing file is an empty one.
fn text_of(path: Option<&Path>) -> Result<String, String> {
    let Some(path) = path else {
        return Ok(String::new());
    };
    match read_limited(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(String::new()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Adds the values of the sections whose heading has these words.
fn add_section(text: &str, heading: &[&str], values: &mut Values) {
    // A line that is indented more than the property before it belongs to that one, such as `s3 =`.
    let (mut is_inside, mut property_indent) = (false, usize::MAX);
    for line in text.lines() {
        let content = without_comment(line).trim();
        let indent = line.len() - line.trim_start().len();
        if let Some((words, _)) = content.strip_prefix('[').and_then(|it| it.split_once(']')) {
            is_inside = words.split_whitespace().eq(heading.iter().copied());
            property_indent = usize::MAX;
        } else if let Some((name, value)) = content.split_once('=')
            && is_inside
            && indent <= property_indent
        {
            values.insert(name.trim().to_lowercase(), value.trim().to_owned());
            property_indent = indent;
        }
    }
}

/// Within a line a comment needs a space before it, since a value may have these characters.
fn without_comment(line: &str) -> &str {
    let mut before = line.match_indices(['#', ';']).map(|(at, _)| &line[..at]);
    before
        .find(|it| it.is_empty() || it.ends_with(char::is_whitespace))
        .unwrap_or(line)
}
