//! The settings of a key store and a trust store, in the combinations that Kafka accepts.

use std::path::{Path, PathBuf};

use super::settings::TlsProperties;
use super::{TlsConfigError, reject};
use crate::jvm::Jvm;
use crate::key_store::KeyStoreFormat;
use crate::secret::Secret;

pub(super) const KEY: &str = "ssl.keystore.key";
pub(super) const CHAIN: &str = "ssl.keystore.certificate.chain";
pub(super) const KEY_PASSWORD: &str = "ssl.key.password";
pub(super) const CERTIFICATES: &str = "ssl.truststore.certificates";

/// Where a store is, and how it is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyOrTrustStoreSettings {
    /// `ssl.keystore`, `ssl.truststore`, or the JVM's option.
    pub(super) prefix: &'static str,
    pub(super) source: KeyOrTrustStoreSource,
    /// `ssl.key.password`.
    pub(super) key_password: Option<Secret>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeyOrTrustStoreSource {
    File(KeyOrTrustStoreFileSettings),
    /// PEM text in the settings. A trust store has no key.
    Inline {
        certificates: Secret,
        key: Option<Secret>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyOrTrustStoreFileSettings {
    pub path: PathBuf,
    pub format: KeyStoreFormat,
    pub password: Option<Secret>,
}

impl KeyOrTrustStoreSettings {
    pub(super) fn key_store(values: TlsProperties<'_>) -> Result<Option<Self>, TlsConfigError> {
        let prefix = "ssl.keystore";
        let source = match (values.text(KEY), values.text(CHAIN)) {
            (Some(key), Some(chain)) => {
                check_inline(values, prefix, KEY)?;
                Some(KeyOrTrustStoreSource::Inline {
                    certificates: Secret(chain),
                    key: Some(Secret(key)),
                })
            }
            (Some(_), None) => return reject(format!("{KEY} is set without {CHAIN}")),
            (None, Some(_)) => return reject(format!("{CHAIN} is set without {KEY}")),
            (None, None) => file(values, prefix)?,
        };
        if let Some(KeyOrTrustStoreSource::File(KeyOrTrustStoreFileSettings {
            format: KeyStoreFormat::Java,
            password: None,
            ..
        })) = source
        {
            return reject(format!(
                "{prefix}.location is set without {prefix}.password. A PEM file has none, but needs \
                 {prefix}.type=PEM"
            ));
        }
        Ok(source.map(|source| KeyOrTrustStoreSettings {
            prefix,
            source,
            key_password: values.text(KEY_PASSWORD).map(Secret),
        }))
    }

    pub(super) fn trust_store(values: TlsProperties<'_>) -> Result<Option<Self>, TlsConfigError> {
        let prefix = "ssl.truststore";
        let source = match values.text(CERTIFICATES) {
            Some(certificates) => {
                check_inline(values, prefix, CERTIFICATES)?;
                Some(KeyOrTrustStoreSource::Inline {
                    certificates: Secret(certificates),
                    key: None,
                })
            }
            None => file(values, prefix)?,
        };
        Ok(source.map(|source| KeyOrTrustStoreSettings {
            prefix,
            source,
            key_password: None,
        }))
    }

    /// The store that an option of the JVM names.
    pub(super) fn of_jvm(jvm: &Jvm, option: &'static str) -> Option<Self> {
        let password = jvm.given(&format!("{option}Password"));
        let file = KeyOrTrustStoreFileSettings {
            path: jvm.given(option)?.value.clone().into(),
            format: KeyStoreFormat::Java,
            password: password.map(|it| Secret(it.value.clone())),
        };
        Some(KeyOrTrustStoreSettings {
            prefix: option,
            source: KeyOrTrustStoreSource::File(file),
            key_password: None,
        })
    }

    /// The setting of its password, for messages.
    pub(super) fn password_key(&self) -> String {
        match self.is_of_jvm() {
            true => format!("-D{}Password", self.prefix),
            false => format!("{}.password", self.prefix),
        }
    }

    pub(super) fn is_of_jvm(&self) -> bool {
        self.prefix.starts_with("javax.")
    }

    /// The store's file; `None` if the settings have its content.
    pub fn path(&self) -> Option<&Path> {
        match &self.source {
            KeyOrTrustStoreSource::File(file) => Some(&file.path),
            KeyOrTrustStoreSource::Inline { .. } => None,
        }
    }

    /// Whether the store has a password that is not empty.
    pub(super) fn has_password(&self) -> bool {
        let KeyOrTrustStoreSource::File(file) = &self.source else {
            return false;
        };
        file.password.as_ref().is_some_and(|it| !it.0.is_empty())
    }

    /// The setting that names the store, for messages.
    pub(super) fn described(&self) -> String {
        match &self.source {
            KeyOrTrustStoreSource::File(file) if self.is_of_jvm() => {
                format!("-D{}={}", self.prefix, file.path.display())
            }
            KeyOrTrustStoreSource::File(file) => {
                format!("{}.location={}", self.prefix, file.path.display())
            }
            KeyOrTrustStoreSource::Inline { key: Some(_), .. } => CHAIN.to_owned(),
            KeyOrTrustStoreSource::Inline { key: None, .. } => CERTIFICATES.to_owned(),
        }
    }
}

fn format(values: TlsProperties<'_>, prefix: &str) -> Result<KeyStoreFormat, TlsConfigError> {
    let kind = values.text(&format!("{prefix}.type"));
    let kind = kind.unwrap_or_else(|| "JKS".to_owned());
    match kind.to_uppercase().as_str() {
        "JKS" | "PKCS12" | "JCEKS" | "CASEEXACTJKS" => Ok(KeyStoreFormat::Java),
        "PEM" if values.text(&format!("{prefix}.password")).is_some() => reject(format!(
            "{prefix}.password cannot be set with {prefix}.type=PEM. An encrypted key has {KEY_PASSWORD}"
        )),
        "PEM" => Ok(KeyStoreFormat::Pem),
        _ => reject(format!(
            "{prefix}.type={kind}: it must be JKS, PKCS12 or PEM"
        )),
    }
}

fn check_inline(values: TlsProperties<'_>, prefix: &str, key: &str) -> Result<(), TlsConfigError> {
    if format(values, prefix)? != KeyStoreFormat::Pem {
        return reject(format!("{key} needs {prefix}.type=PEM"));
    }
    match values.text(&format!("{prefix}.location")) {
        Some(_) => reject(format!("{key} and {prefix}.location cannot both be set")),
        None => Ok(()),
    }
}

fn file(
    values: TlsProperties<'_>,
    prefix: &str,
) -> Result<Option<KeyOrTrustStoreSource>, TlsConfigError> {
    let password = values.exact(&format!("{prefix}.password"));
    match values.text(&format!("{prefix}.location")) {
        Some(path) => Ok(Some(KeyOrTrustStoreSource::File(
            KeyOrTrustStoreFileSettings {
                path: path.into(),
                format: format(values, prefix)?,
                password: password.map(Secret),
            },
        ))),
        None if password.is_some_and(|password| !password.is_empty()) => reject(format!(
            "{prefix}.password is set without {prefix}.location"
        )),
        None => Ok(None),
    }
}
