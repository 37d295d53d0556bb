//! The settings for TLS to ZooKeeper: `zookeeper.ssl.*`. Without `zookeeper.ssl.client.enable=true` they
//! have no effect.

use std::path::PathBuf;

use rustls::SupportedCipherSuite;

use super::load::reject;
use super::{ConfigError, ValidatedConfigValues};
use security::jvm::Jvm;
use security::key_store::KeyStoreFormat;
use security::secret::Secret;
use security::tls::cipher_suites::{TlsCipherOrProtocolListSetting, select};
use security::tls::{JvmPolicy, TlsPeerRole};

/// How connections to ZooKeeper are encrypted.
#[derive(Clone, Debug, PartialEq)]
pub struct ZooKeeperTlsSettings {
    /// `zookeeper.ssl.truststore.*`.
    pub trust_store: TlsStoreFile,
    /// `zookeeper.ssl.keystore.*`: the certificate of this broker.
    pub key_store: Option<TlsStoreFile>,
    /// `zookeeper.ssl.endpoint.identification.algorithm`: whether a server's certificate must have the
    /// name that `zookeeper.connect` has.
    pub checks_names: bool,
    /// The cipher suites, and with them the versions of TLS.
    pub cipher_suites: Vec<SupportedCipherSuite>,
    /// What the JVM's options allow.
    pub policy: JvmPolicy,
}

/// A file with certificates or keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsStoreFile {
    /// The setting with the file's name.
    pub setting: &'static str,
    pub path: PathBuf,
    pub format: KeyStoreFormat,
    pub password: Option<Secret>,
}

const ENABLE: &str = "zookeeper.ssl.client.enable";
const SOCKET: &str = "zookeeper.clientCnxnSocket";
const VERSION: &str = "zookeeper.ssl.protocol";
const VERSIONS: &str = "zookeeper.ssl.enabled.protocols";
const SUITES: &str = "zookeeper.ssl.cipher.suites";
const IDENTIFICATION: &str = "zookeeper.ssl.endpoint.identification.algorithm";

const TRUST_STORE: TlsStoreConfigKeys = TlsStoreConfigKeys {
    location: "zookeeper.ssl.truststore.location",
    password: "zookeeper.ssl.truststore.password",
    kind: "zookeeper.ssl.truststore.type",
};
const KEY_STORE: TlsStoreConfigKeys = TlsStoreConfigKeys {
    location: "zookeeper.ssl.keystore.location",
    password: "zookeeper.ssl.keystore.password",
    kind: "zookeeper.ssl.keystore.type",
};

struct TlsStoreConfigKeys {
    location: &'static str,
    password: &'static str,
    kind: &'static str,
}

impl ZooKeeperTlsSettings {
    /// The settings; `None` if connections are not encrypted.
    pub(super) fn of(values: &ValidatedConfigValues) -> Result<Option<Self>, ConfigError> {
        if !values.flag(ENABLE) {
            return Ok(None);
        }
        // Without it Kafka connects in plain text, in spite of the setting.
        let socket = values.text(SOCKET).unwrap_or_default();
        if socket.rsplit('.').next() != Some("ClientCnxnSocketNetty") {
            return reject(format!(
                "{ENABLE}=true needs {SOCKET}=org.apache.zookeeper.ClientCnxnSocketNetty, as in Kafka"
            ));
        }
        for key in [TRUST_STORE.location, KEY_STORE.location] {
            if values.text(key).is_some_and(|it| it.contains("-----BEGIN")) {
                return reject(format!(
                    "{key} has PEM text, which is not shown: it must be the path of a file"
                ));
            }
        }
        for key in ["zookeeper.ssl.crl.enable", "zookeeper.ssl.ocsp.enable"] {
            if values.flag(key) {
                return reject(format!(
                    "{key}=true: whether certificates were revoked cannot be checked"
                ));
            }
        }
        let identification = values.text(IDENTIFICATION).unwrap_or_default();
        let checks_names = match identification.trim() {
            "" => false,
            name if name.eq_ignore_ascii_case("https") => true,
            other => {
                return reject(format!(
                    "{IDENTIFICATION}={other}: it must be HTTPS, or empty if names are not checked"
                ));
            }
        };
        let Some(trust_store) = TRUST_STORE.file(values)? else {
            return reject(format!(
                "{ENABLE}=true needs {}: the public authorities that Java knows are not available",
                TRUST_STORE.location
            ));
        };
        let policy = policy(values).or_else(reject)?;
        let suites = policy.suites(&cipher_suites(values)?, &values.words(SUITES));
        Ok(Some(Self {
            trust_store,
            key_store: KEY_STORE.file(values)?,
            checks_names,
            cipher_suites: suites.or_else(reject)?,
            policy,
        }))
    }
}

impl TlsStoreConfigKeys {
    fn file(&self, values: &ValidatedConfigValues) -> Result<Option<TlsStoreFile>, ConfigError> {
        let (location, type_key) = (self.location, self.kind);
        let Some(path) = values.text(location) else {
            return Ok(None);
        };
        let kind = values.text(self.kind).map(|kind| kind.to_uppercase());
        let extension = path.rsplit_once('.').map(|(_, extension)| extension);
        let format = match (kind.as_deref(), extension) {
            (Some("JKS" | "PKCS12"), _) | (None, Some("jks" | "p12")) => KeyStoreFormat::Java,
            (Some("PEM"), _) | (None, Some("pem")) => KeyStoreFormat::Pem,
            (Some(other), _) => {
                return reject(format!("{type_key}={other}: it must be JKS, PKCS12 or PEM"));
            }
            (None, _) => {
                return reject(format!(
                    "{location}={path} does not end in .jks, .p12 or .pem: set {type_key} to JKS, PKCS12 or PEM"
                ));
            }
        };
        Ok(Some(TlsStoreFile {
            setting: self.location,
            path: path.into(),
            format,
            password: values.text(self.password).map(Secret),
        }))
    }
}

/// The JVM's restrictions. Those on certificates are errors, because the client library checks these itself.
fn policy(values: &ValidatedConfigValues) -> Result<JvmPolicy, String> {
    let jvm = Jvm::of_process()?;
    for (option, key) in [
        (VERSION, VERSION),
        ("zookeeper.ssl.enabledProtocols", VERSIONS),
        ("zookeeper.ssl.ciphersuites", SUITES),
    ] {
        if let Some(option) = jvm.given(option)
            && !values.is_given(key)
            && values.text(key).as_ref() != Some(&option.value)
        {
            return Err(option.unsupported(&format!("set {key}")));
        }
    }
    let policy = JvmPolicy::of(
        jvm,
        TlsPeerRole::Server,
        &values.text(VERSION).unwrap_or_default(),
    )?;
    let revocation = jvm
        .enabled("zookeeper.ssl.crl")
        .or(jvm.enabled("zookeeper.ssl.ocsp"));
    match policy.beyond_webpki().or(revocation.map(|it| &*it.origin)) {
        Some(rule) => Err(format!(
            "{rule} cannot be applied to connections to ZooKeeper: remove it. Listeners check \
             chiplog.ssl.crl.location without any option"
        )),
        None => Ok(policy),
    }
}

/// The cipher suites that all settings allow.
fn cipher_suites(values: &ValidatedConfigValues) -> Result<Vec<SupportedCipherSuite>, ConfigError> {
    let (versions_key, versions) = match values.words(VERSIONS) {
        versions if versions.is_empty() => {
            (VERSION, vec![values.text(VERSION).unwrap_or_default()])
        }
        versions => (VERSIONS, versions),
    };
    let names = values.words(SUITES);
    let list = |key, names| TlsCipherOrProtocolListSetting { key, names };
    select(list(versions_key, &versions), list(SUITES, &names)).or_else(reject)
}

#[cfg(test)]
mod tests {
    use security::tls::cipher_suites::{name_in_java, version_of};

    use super::super::ServerConfig;
    use super::*;

    const ENABLED: [(&str, &str); 4] = [
        ("zookeeper.connect", "a:2181"),
        (ENABLE, "true"),
        (SOCKET, "org.apache.zookeeper.ClientCnxnSocketNetty"),
        (TRUST_STORE.location, "/etc/trust.p12"),
    ];

    fn tls(more: &[(&str, &str)]) -> Result<ZooKeeperTlsSettings, String> {
        let overrides = ENABLED.into_iter().chain(more.iter().copied());
        let config = ServerConfig::local(overrides).map_err(|error| error.to_string())?;
        let member = config.zookeeper.expect("zookeeper.connect is set");
        Ok(member.tls.expect("TLS is enabled"))
    }

    #[test]
    fn defaults_and_all_settings() {
        let defaults = tls(&[]).unwrap();
        assert!(defaults.checks_names);
        assert_eq!(defaults.key_store, None);
        assert_eq!(defaults.trust_store.format, KeyStoreFormat::Java);
        assert!(
            defaults
                .cipher_suites
                .iter()
                .all(|suite| version_of(suite) == "TLSv1.2")
        );
        let all = tls(&[
            (KEY_STORE.location, "key.of.broker"),
            (KEY_STORE.kind, "pem"),
            (KEY_STORE.password, "secret"),
            (IDENTIFICATION, ""),
            (VERSIONS, "TLSv1.3, TLSv1.2,TLSv1.1"),
            (
                SUITES,
                "TLS_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_CBC_SHA",
            ),
        ])
        .unwrap();
        assert!(!all.checks_names);
        let key_store = all.key_store.expect("it is set");
        assert_eq!(key_store.format, KeyStoreFormat::Pem);
        assert!(!format!("{key_store:?}").contains("secret"));
        let names: Vec<String> = all.cipher_suites.iter().map(name_in_java).collect();
        assert_eq!(names, ["TLS_AES_256_GCM_SHA384"]);
    }

    #[test]
    fn nothing_is_checked_while_tls_is_off() {
        let config = ServerConfig::local([
            ENABLED[0],
            (VERSION, "SSLv3"),
            (KEY_STORE.location, "no type"),
            ("zookeeper.ssl.crl.enable", "true"),
        ]);
        assert_eq!(config.unwrap().zookeeper.unwrap().tls, None);
    }

    #[test]
    fn refusals_name_the_setting_and_what_is_allowed() {
        for (key, value, expected) in [
            (
                SOCKET,
                "",
                "needs zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
            ),
            (
                TRUST_STORE.location,
                "",
                "needs zookeeper.ssl.truststore.location",
            ),
            (
                TRUST_STORE.location,
                "/a.b/store",
                "does not end in .jks, .p12 or .pem",
            ),
            (
                TRUST_STORE.kind,
                "BCFKS",
                "truststore.type=BCFKS: it must be JKS, PKCS12 or PEM",
            ),
            (
                IDENTIFICATION,
                "LDAPS",
                "algorithm=LDAPS: it must be HTTPS, or empty",
            ),
            (
                VERSION,
                "TLSv1.1",
                "zookeeper.ssl.protocol=TLSv1.1: it must have TLSv1.2 or TLSv1.3",
            ),
            (
                SUITES,
                "TLS_AES_256_GCM_SHA384",
                "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
            ),
            (
                "zookeeper.ssl.ocsp.enable",
                "true",
                "ocsp.enable=true: whether certificates",
            ),
        ] {
            let rejection = tls(&[(key, value)]).unwrap_err();
            assert!(rejection.contains(expected), "{rejection}");
        }
    }
}
