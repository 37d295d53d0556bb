//! The settings of an S3 bucket and of its credentials. The environment is read when the store starts.

use std::path::PathBuf;
use std::time::Duration;

use security::secret::Secret;

use super::store::BUCKET_KEY;
use crate::load::reject;
use crate::{ConfigError, ValidatedConfigValues};

const ID_KEY: &str = "rsm.config.storage.aws.access.key.id";
const FILE_KEY: &str = "rsm.config.storage.aws.credentials.file";
const PROVIDER_KEY: &str = "rsm.config.storage.aws.credentials.provider.class";

/// A bucket, and how it is reached.
#[derive(Clone, Debug)]
pub struct S3Config {
    pub bucket: String,
    pub region: String,
    /// Without the bucket. It has no password.
    pub endpoint: String,
    pub is_path_style: bool,
    pub part_bytes: usize,
    pub storage_class: Option<String>,
    /// Whether the signature of an upload covers its content.
    pub signs_content: bool,
    /// How long a request may make no progress.
    pub stall_max: Option<Duration>,
    pub credentials: Credentials,
}

/// Where credentials come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    Key(AccessKey),
    File(PathBuf),
    /// The first of the next four that the environment has.
    Environment,
    EnvironmentKey,
    WebIdentity,
    /// A profile in the files `~/.aws/credentials` and `~/.aws/config`.
    Profile,
    Container,
    /// The instance metadata service.
    Instance,
    EnvironmentOrInstance,
}

/// An access key. Its parts are valid in HTTP headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKey {
    pub id: Secret,
    pub secret: Secret,
    pub token: Option<Secret>,
}

impl AccessKey {
    /// The settings of id, secret and token.
    pub const SETTINGS: [&str; 3] = [
        ID_KEY,
        "rsm.config.storage.aws.secret.access.key",
        "rsm.config.storage.aws.session.token",
    ];

    /// Looks up id, secret and token by these names. `None` if none is set.
    pub fn find(
        names: [&str; 3],
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, String> {
        let [id, secret, token] = names.map(|name| match lookup(name).unwrap_or_default().trim() {
            "" => Ok(None),
            text if text.contains(char::is_control) => {
                Err(format!("{name} has a control character"))
            }
            text if name != names[1] && !text.is_ascii() => Err(format!("{name} is not ASCII")),
            text => Ok(Some(Secret(text.to_owned()))),
        });
        match (id?, secret?, token?) {
            (None, None, None) => Ok(None),
            (Some(id), Some(secret), token) => Ok(Some(Self { id, secret, token })),
            _ => Err(format!("{} and {} must both be set", names[0], names[1])),
        }
    }
}

impl S3Config {
    /// The address of STS in the bucket's region.
    pub fn sts_endpoint(&self) -> String {
        amazon_endpoint("sts", &self.region)
    }

    pub(super) fn of(plugins: &ValidatedConfigValues, bucket: String) -> Result<Self, ConfigError> {
        name(plugins, BUCKET_KEY)?;
        let endpoint = endpoint(plugins)?;
        let key = "rsm.config.storage.s3.region";
        let region = match name(plugins, key)? {
            Some(region) => region,
            None if endpoint.is_some() => "us-east-1".to_owned(),
            None => return reject(format!("{BUCKET_KEY} needs {key}")),
        };
        let key = "rsm.config.storage.s3.path.style.access.enabled";
        let is_path_style = match plugins.is_given(key) {
            true => plugins.flag(key),
            // Amazon's certificate does not cover a bucket with dots.
            false => endpoint.is_some() || bucket.contains('.'),
        };
        let endpoint = endpoint.unwrap_or_else(|| amazon_endpoint("s3", &region));
        let has_tls = endpoint.starts_with("https:");
        let key = "rsm.config.storage.aws.certificate.check.enabled";
        if has_tls && !plugins.flag(key) {
            return reject(format!(
                "{key}=false is not supported. Name the endpoint's certificate in the variable SSL_CERT_FILE"
            ));
        }
        let key = "rsm.config.storage.s3.storage.class";
        let storage_class = name(plugins, key)?;
        if let Some(class @ ("GLACIER" | "DEEP_ARCHIVE")) = storage_class.as_deref() {
            return reject(format!(
                "{key}={class}: consumers could not read such objects"
            ));
        }
        let stall_ms = plugins.whole_if_set("rsm.config.storage.s3.api.call.attempt.timeout");
        Ok(Self {
            bucket,
            region,
            endpoint,
            is_path_style,
            part_bytes: plugins.count("rsm.config.storage.s3.multipart.upload.part.size"),
            storage_class,
            signs_content: !has_tls
                || plugins.flag("rsm.config.storage.aws.checksum.check.enabled"),
            stall_max: stall_ms.map(|ms| Duration::from_millis(ms.min(i32::MAX.into()) as u64)),
            credentials: credentials(plugins)?,
        })
    }
}

fn amazon_endpoint(service: &str, region: &str) -> String {
    let country = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("https://{service}.{region}.amazonaws.com{country}")
}

/// A value that becomes part of a host name or of a header.
fn name(plugins: &ValidatedConfigValues, key: &str) -> Result<Option<String>, ConfigError> {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || ".-_".contains(char);
    match plugins.text(key) {
        Some(text) if text.starts_with('.') || !text.chars().all(is_allowed) => reject(format!(
            "{key}={}: expected a name of letters, digits, '.', '-' and '_'",
            text.escape_debug()
        )),
        text => Ok(text),
    }
}

fn endpoint(plugins: &ValidatedConfigValues) -> Result<Option<String>, ConfigError> {
    let key = "rsm.config.storage.s3.endpoint.url";
    match plugins.text(key) {
        Some(url) if url.contains(['@', '?', '#']) => {
            reject(format!("{key} must not have a user, a query or a fragment"))
        }
        Some(url) if !url.starts_with("http://") && !url.starts_with("https://") => {
            reject(format!(
                "{key}={}: it must begin with http:// or https://",
                url.escape_debug()
            ))
        }
        url => Ok(url),
    }
}

fn credentials(plugins: &ValidatedConfigValues) -> Result<Credentials, ConfigError> {
    let key = AccessKey::find(AccessKey::SETTINGS, &|name| {
        plugins.given().get(name).cloned()
    });
    let class = match (
        key.or_else(reject)?,
        plugins.text(FILE_KEY),
        plugins.text(PROVIDER_KEY),
    ) {
        (None, None, None) => return Ok(Credentials::Environment),
        (Some(key), None, None) => return Ok(Credentials::Key(key)),
        (None, Some(path), None) => return Ok(Credentials::File(path.into())),
        (None, None, Some(class)) => class,
        _ => {
            return reject(format!(
                "set only one of {ID_KEY}, {FILE_KEY} and {PROVIDER_KEY}"
            ));
        }
    };
    match class.trim_start_matches("software.amazon.awssdk.auth.credentials.") {
        "DefaultCredentialsProvider" => Ok(Credentials::EnvironmentOrInstance),
        "EnvironmentVariableCredentialsProvider" => Ok(Credentials::EnvironmentKey),
        "WebIdentityTokenFileCredentialsProvider" => Ok(Credentials::WebIdentity),
        "ProfileCredentialsProvider" => Ok(Credentials::Profile),
        "ContainerCredentialsProvider" => Ok(Credentials::Container),
        "InstanceProfileCredentialsProvider" => Ok(Credentials::Instance),
        _ => reject(format!(
            "{PROVIDER_KEY}={class}: Java classes cannot be loaded; docs/settings.md lists the built-in ones"
        )),
    }
}
