//! The settings of the authorizer. Kafka passes all but `authorizer.class.name` to the class, so they
//! have no rows in the table of keys.

use std::collections::BTreeSet;

use controller::acls::{AclIndex, KraftOrZkAuthorizerKind, ResultWithoutAcls};
use controller::image::ConfigOverrides;
use security::principal::KafkaPrincipal;

use super::load::reject;
use super::{ConfigError, ValidatedConfigValues};

pub(super) const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
/// The prefix of the settings of the connection that Kafka's `AclAuthorizer` has to ZooKeeper.
const ZOOKEEPER_PREFIX: &str = "authorizer.zookeeper.";
/// The keys with that prefix that affect neither which ACLs apply nor how they are protected.
const ZOOKEEPER_TUNING: [&str; 3] = [
    "connection.timeout.ms",
    "max.in.flight.requests",
    "session.timeout.ms",
];

/// How requests are authorized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorizerSettings {
    pub kind: KraftOrZkAuthorizerKind,
    /// `super.users`, each with its type.
    super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub default_result: ResultWithoutAcls,
}

impl AuthorizerSettings {
    /// Reads the settings; `None` if there is no authorizer.
    pub(super) fn of(values: &ValidatedConfigValues) -> Result<Option<Self>, ConfigError> {
        let Some(name) = values.text("authorizer.class.name") else {
            return Ok(None);
        };
        let kind = kind_of(&name, values)?;
        if kind == KraftOrZkAuthorizerKind::ZooKeeper {
            check_same_zookeeper(values)?;
        }
        Ok(Some(AuthorizerSettings {
            kind,
            super_users: super_users(values)?,
            default_result: default_result(values)?,
        }))
    }

    /// Whether every client may do everything, as after a recovery of ZooKeeper that has lost the ACLs.
    pub fn allows_everything(&self, acls: &AclIndex) -> bool {
        self.default_result == ResultWithoutAcls::Allow && acls.is_empty()
    }

    /// Whether ACLs do not apply to the principal.
    pub fn is_super_user(&self, principal: &KafkaPrincipal) -> bool {
        self.super_users.contains(principal.as_str())
    }
}

/// Whether a key that is in no table is read here.
pub(super) fn is_authorizer_key(name: &str) -> bool {
    name == SUPER_USERS || name == ALLOW_EVERYONE || name.starts_with(ZOOKEEPER_PREFIX)
}

/// Rejects a new dynamic value of a key of the authorizer. Kafka stores it without effect, so that a super
/// user who seems to be removed remains one.
pub(super) fn check_dynamic(
    settings: &ConfigOverrides,
    stored: &ConfigOverrides,
) -> Result<(), String> {
    let mut all = settings.iter();
    match all.find(|(name, text)| is_authorizer_key(name) && stored.get(*name) != Some(text)) {
        Some((name, _)) => Err(format!(
            "{name} cannot be set at run time: set it in the broker's file"
        )),
        None => Ok(()),
    }
}

/// The warnings about settings that have no effect, or more than is probably meant.
pub(super) fn warnings(values: &ValidatedConfigValues) -> Vec<String> {
    let given = values.given().keys().map(String::as_str);
    let given = given.filter(|name| is_authorizer_key(name));
    let Ok(Some(settings)) = AuthorizerSettings::of(values) else {
        let warning = |name| {
            format!(
                "{name} has no effect without authorizer.class.name: every client may do everything."
            )
        };
        return given.map(warning).collect();
    };
    let unused = given.filter_map(|name| {
        let rest = name.strip_prefix(ZOOKEEPER_PREFIX)?;
        match settings.kind {
            KraftOrZkAuthorizerKind::Standard => {
                Some(format!("{name} has no effect on a standalone node."))
            }
            KraftOrZkAuthorizerKind::ZooKeeper => ZOOKEEPER_TUNING.contains(&rest).then(|| {
                format!(
                    "{name} has no effect: ACLs are read in the broker's own session, which has \
                     zookeeper.{rest}."
                )
            }),
        }
    });
    let mut warnings: Vec<String> = unused.collect();
    if settings.is_super_user(&KafkaPrincipal::anonymous()) {
        warnings.push(format!(
            "{SUPER_USERS} contains User:ANONYMOUS: every client of a PLAINTEXT listener, and every \
             client of an SSL listener without a certificate, may do everything."
        ));
    }
    if settings
        .super_users
        .iter()
        .any(|it| is_list_with_commas(it))
    {
        warnings.push(format!(
            "{SUPER_USERS} has a name that contains \",User:\". Semicolons separate its principals."
        ));
    }
    let misspelt = settings.super_users.iter().filter(|it| is_misspelt(it));
    warnings.extend(misspelt.map(|principal| {
        format!(
            "{SUPER_USERS} has '{principal}', which probably matches no client: a principal begins with \
             'User:' in exactly this spelling, and has no blank around the colon."
        )
    }));
    warnings
}

fn is_misspelt(principal: &str) -> bool {
    principal.split_once(':').is_some_and(|(kind, name)| {
        kind.trim().eq_ignore_ascii_case("User") && (kind != "User" || name.starts_with(' '))
    })
}

fn is_list_with_commas(principal: &str) -> bool {
    let mut later = principal.split(',').skip(1);
    later.any(|part| part.trim_start().starts_with("User:"))
}

/// Each class finds its ACLs in one mode only. In the other it would decide without them.
fn kind_of(
    name: &str,
    values: &ValidatedConfigValues,
) -> Result<KraftOrZkAuthorizerKind, ConfigError> {
    let (zookeeper, standard) = (
        KraftOrZkAuthorizerKind::ZooKeeper,
        KraftOrZkAuthorizerKind::Standard,
    );
    let (kind, other, mode) = match values.text("zookeeper.connect") {
        Some(_) => (zookeeper, standard, "a broker with zookeeper.connect"),
        None if super::kraft::is_in_kraft_mode(values.given()) => {
            (standard, zookeeper, "a broker in KRaft mode")
        }
        None => (standard, zookeeper, "a standalone node"),
    };
    if name == class_name(kind) {
        return Ok(kind);
    }
    let cause = match name == class_name(other) {
        true => "its ACLs are stored where this node does not read them",
        false => "Java classes cannot be loaded",
    };
    reject(format!(
        "authorizer.class.name={name}: {cause}; the authorizer of {mode} is {}",
        class_name(kind)
    ))
}

fn class_name(kind: KraftOrZkAuthorizerKind) -> &'static str {
    match kind {
        KraftOrZkAuthorizerKind::ZooKeeper => "kafka.security.authorizer.AclAuthorizer",
        KraftOrZkAuthorizerKind::Standard => {
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        }
    }
}

fn super_users(values: &ValidatedConfigValues) -> Result<BTreeSet<String>, ConfigError> {
    let text = values.given().get(SUPER_USERS).map_or("", String::as_str);
    let principals = text
        .split(';')
        .map(|it| it.trim_matches(|char| char <= ' '));
    let principals = principals.filter(|it| !it.trim().is_empty());
    principals
        .map(|principal| match principal.contains(':') {
            true => Ok(principal.to_owned()),
            false => reject(format!(
                "{SUPER_USERS}: expected a string in format principalType:principalName but got \
                 {principal}"
            )),
        })
        .collect()
}

fn default_result(values: &ValidatedConfigValues) -> Result<ResultWithoutAcls, ConfigError> {
    match values.given().get(ALLOW_EVERYONE).map(|it| it.trim()) {
        None | Some("") => Ok(ResultWithoutAcls::Deny),
        Some(text) if text.eq_ignore_ascii_case("true") => Ok(ResultWithoutAcls::Allow),
        Some(text) if text.eq_ignore_ascii_case("false") => Ok(ResultWithoutAcls::Deny),
        Some(text) => reject(format!("{ALLOW_EVERYONE}={text}: expected true or false")),
    }
}

/// ACLs are read in the broker's session, so the authorizer's connection must be like the broker's.
/// The message has no values, since some are passwords.
fn check_same_zookeeper(values: &ValidatedConfigValues) -> Result<(), ConfigError> {
    for (name, value) in values.given() {
        let of_broker = match name.strip_prefix(ZOOKEEPER_PREFIX) {
            None => continue,
            Some(rest) if ZOOKEEPER_TUNING.contains(&rest) => continue,
            Some("url") => "zookeeper.connect".to_owned(),
            Some(rest) => format!("zookeeper.{rest}"),
        };
        let Some(key) = super::keys::find(&of_broker) else {
            return reject(format!("{name} is no setting of the authorizer"));
        };
        let effective = values.given().get(&of_broker).map(String::as_str);
        if effective.or(key.default).map(str::trim) != Some(value.trim()) {
            return reject(format!(
                "{name} differs from {of_broker}: ACLs are read from the ZooKeeper of the cluster, with \
                 the broker's settings. Keep the ACLs there, and remove the key"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::ServerConfig;
    use super::super::dynamic::DynamicConfigScope;
    use super::*;

    const STANDARD: (&str, &str) = (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    );
    const OF_ZOOKEEPER: (&str, &str) = (
        "authorizer.class.name",
        "kafka.security.authorizer.AclAuthorizer",
    );
    const CONNECT: (&str, &str) = ("zookeeper.connect", "a:2181/kafka");

    fn load(settings: &[(&str, &str)]) -> Result<ServerConfig, String> {
        ServerConfig::local(settings.iter().copied()).map_err(|error| error.to_string())
    }

    #[test]
    fn semicolons_separate_super_users() {
        let users = (SUPER_USERS, " User:admin;; User:CN=b, O=c ;Group:ops;");
        let config = load(&[STANDARD, users]).unwrap();
        assert_eq!(config.warnings, [""; 0]);
        let settings = config.authorizer.unwrap();
        assert_eq!(settings.default_result, ResultWithoutAcls::Deny);
        for (name, expected) in [
            ("admin", true),
            ("CN=b, O=c", true),
            ("CN=b,O=c", false),
            ("Admin", false),
            ("ops", false),
            ("", false),
        ] {
            let principal = KafkaPrincipal::user(name);
            assert_eq!(settings.is_super_user(&principal), expected, "{name}");
        }
    }

    #[test]
    fn unsupported_settings_are_rejected() {
        let password = ("authorizer.zookeeper.ssl.keystore.password", "s3cret");
        for (settings, expected) in [
            (
                &[(STANDARD.0, "a.Own")][..],
                "Java classes cannot be loaded",
            ),
            (&[OF_ZOOKEEPER], STANDARD.1),
            (&[STANDARD, CONNECT], OF_ZOOKEEPER.1),
            (&[STANDARD, (SUPER_USERS, "User:a;b")], "but got b"),
            (&[STANDARD, (ALLOW_EVERYONE, "yes")], "true or false"),
            (
                &[OF_ZOOKEEPER, CONNECT, ("authorizer.zookeeper.url", "b:1")],
                "differs from zookeeper.connect",
            ),
            (
                &[OF_ZOOKEEPER, CONNECT, password],
                "differs from zookeeper.ssl.keystore.password",
            ),
            (
                &[OF_ZOOKEEPER, CONNECT, ("authorizer.zookeeper.uri", "b:1")],
                "is no setting of the authorizer",
            ),
        ] {
            let error = load(settings).unwrap_err();
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains(password.1), "{error}");
        }
    }

    #[test]
    fn the_brokers_own_zookeeper_settings_are_accepted() {
        let config = load(&[
            OF_ZOOKEEPER,
            CONNECT,
            ("authorizer.zookeeper.url", CONNECT.1),
            ("authorizer.zookeeper.ssl.client.enable", "false"),
            (ALLOW_EVERYONE, " TRUE"),
        ]);
        let settings = config.unwrap().authorizer.unwrap();
        assert_eq!(settings.kind, KraftOrZkAuthorizerKind::ZooKeeper);
        assert_eq!(settings.default_result, ResultWithoutAcls::Allow);
    }

    #[test]
    fn super_users_cannot_be_changed_at_run_time() {
        let config = load(&[STANDARD, (SUPER_USERS, "User:a")]).unwrap();
        let image = controller::MetadataImage::new("cluster");
        let settings = [(SUPER_USERS.to_owned(), "User:b".to_owned())].into();
        let checked = config.check_dynamic(&image, DynamicConfigScope::Broker, &settings);
        assert!(checked.unwrap_err().contains("cannot be set at run time"));
    }

    #[test]
    fn doubtful_settings_cause_one_warning() {
        let timeout = ("authorizer.zookeeper.session.timeout.ms", "1");
        for (settings, expected) in [
            (&[(SUPER_USERS, "User:a")][..], "without authorizer.class"),
            (&[STANDARD, (SUPER_USERS, "User:ANONYMOUS")], "PLAINTEXT"),
            (&[STANDARD, (SUPER_USERS, "User:a, User:b")], "Semicolons"),
            (&[STANDARD, timeout], "on a standalone node"),
            (&[OF_ZOOKEEPER, CONNECT, timeout], "own session"),
        ] {
            let warnings = load(settings).unwrap().warnings;
            let is_expected = matches!(&warnings[..], [only] if only.contains(expected));
            assert!(is_expected, "{warnings:?}");
        }
    }

    #[test]
    fn without_acls_the_default_result_decides_everything() {
        let class = (
            "authorizer.class.name",
            class_name(KraftOrZkAuthorizerKind::Standard),
        );
        for (text, expected) in [("true", true), ("false", false)] {
            let config = ServerConfig::local([class, (ALLOW_EVERYONE, text)]);
            let settings = config.unwrap().authorizer.unwrap();
            assert_eq!(settings.allows_everything(&AclIndex::default()), expected);
        }
    }

    #[test]
    fn misspelt_super_users_cause_a_warning() {
        for principal in ["user:admin", "User: admin", "User :admin"] {
            let config = load(&[STANDARD, (SUPER_USERS, principal)]).unwrap();
            assert!(config.warnings[0].contains(principal), "{principal}");
        }
    }
}
