//! The TLS and SASL settings of each listener. A key with the prefix `listener.name.<listener>.` takes precedence
//! over the key without it.
//!
//! No store is read here, since this runs for every change of the dynamic settings: `node/state/listener_security`
//! loads them.

use std::collections::BTreeMap;

use security::properties_file::ConfigKeySourceLocations;
use security::sasl::{JaasFile, SaslClientSettings, SaslServerSettings};
use security::tls::{CRL_LOCATION, TlsSettings};

use super::kraft_controller::is_only_controller;
use super::listeners::SecurityProtocol;
use super::load::has_other_brokers;
use super::{ConfigError, ListenerEndpoint, ValidatedConfigValues, http, keys, kraft};

pub(super) const LISTENER_PREFIX: &str = "listener.name.";
pub(super) const CLIENT_AUTH: &str = "ssl.client.auth";

/// The settings of all listeners, by name.
pub type ListenerSecurityMap = BTreeMap<String, ListenerSecuritySettings>;

/// How the connections of one listener are encrypted and authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerSecuritySettings {
    pub protocol: SecurityProtocol,
    /// For SSL and SASL_SSL.
    pub tls: Option<TlsSettings>,
    /// For SASL_PLAINTEXT and SASL_SSL.
    pub sasl: Option<SaslServerSettings>,
    /// Whether this node connects to the listener of this name at other brokers.
    pub is_between_brokers: bool,
    /// How it logs in there.
    pub sasl_client: Option<SaslClientSettings>,
}

impl ListenerSecuritySettings {
    /// Whether these settings differ from `other` at most in the stores, which may change while the listener
    /// is open.
    pub fn differs_only_in_stores(&self, other: &ListenerSecuritySettings) -> bool {
        let mut with_other_stores = self.clone();
        if let (Some(own), Some(other)) = (&mut with_other_stores.tls, &other.tls) {
            own.key_store.clone_from(&other.key_store);
            own.trust_store.clone_from(&other.trust_store);
        }
        with_other_stores == *other
    }

    /// The settings of this broker's connections to the listener of KRaft controllers.
    pub(super) fn for_controllers(
        values: &ValidatedConfigValues,
        listener: &ListenerEndpoint,
    ) -> Result<ListenerSecuritySettings, ConfigError> {
        let (name, protocol) = (&*listener.name, listener.protocol);
        let given = |key: &str| values.given().get(key).cloned();
        let prefix = prefix_of(name);
        let of_listener = |key: &str| given(&format!("{prefix}{key}")).or_else(|| given(key));
        let tls = protocol.has_tls().then(|| TlsSettings::parse(&of_listener));
        let login = protocol
            .has_sasl()
            .then(|| SaslClientSettings::for_controller(name, &given, JaasFile::of_process()));
        let rejected = |reason: String| ConfigError::ListenerSecurity {
            listener: name.to_owned(),
            reason,
        };
        Ok(ListenerSecuritySettings {
            protocol,
            tls: tls.transpose().map_err(|it| rejected(it.to_string()))?,
            sasl: None,
            is_between_brokers: true,
            sasl_client: login.transpose().map_err(|it| rejected(it.to_string()))?,
        })
    }

    fn of(
        values: &ValidatedConfigValues,
        listener: &ListenerEndpoint,
        is_between_brokers: bool,
    ) -> Result<ListenerSecuritySettings, String> {
        let (name, protocol) = (&*listener.name, listener.protocol);
        let given = |key: &str| values.given().get(key).cloned();
        let prefix = prefix_of(name);
        let of_listener = |key: &str| {
            // As in Kafka: the general key is meant for SSL listeners, where certificates are the only login.
            let is_inherited = !(key == CLIENT_AUTH && protocol.has_sasl());
            given(&format!("{prefix}{key}")).or_else(|| given(key).filter(|_| is_inherited))
        };
        let tls = protocol.has_tls().then(|| TlsSettings::parse(&of_listener));
        let sasl = protocol
            .has_sasl()
            .then(|| SaslServerSettings::parse(name, &given, JaasFile::of_process()));
        let sasl_client = (protocol.has_sasl() && is_between_brokers)
            .then(|| SaslClientSettings::for_broker(name, &given, JaasFile::of_process()));
        Ok(ListenerSecuritySettings {
            protocol,
            tls: tls.transpose().map_err(|error| error.to_string())?,
            sasl: sasl.transpose().map_err(|error| error.to_string())?,
            is_between_brokers,
            sasl_client: sasl_client.transpose().map_err(|error| error.to_string())?,
        })
    }
}

impl ConfigError {
    /// Adds where the setting of a listener is set, if the error is about one.
    pub fn with_origin(mut self, origins: &ConfigKeySourceLocations) -> ConfigError {
        if let ConfigError::ListenerSecurity { listener, reason } = &mut self
            && let Some(located) = origins.locate(reason, &prefix_of(listener))
        {
            *reason = located;
        }
        self
    }
}

/// The beginning of the keys of one listener.
pub fn prefix_of(listener: &str) -> String {
    format!("{LISTENER_PREFIX}{}.", listener.to_lowercase())
}

/// Reads the settings of all listeners. `inter_broker` is the name of the one between brokers.
pub(super) fn read(
    values: &ValidatedConfigValues,
    listeners: &[ListenerEndpoint],
    inter_broker: &str,
) -> Result<ListenerSecurityMap, ConfigError> {
    let is_in_cluster = has_other_brokers(values.given()) && !is_only_controller(values.given());
    let control_plane = values.text("control.plane.listener.name");
    let control_plane = control_plane.unwrap_or_default().to_uppercase();
    let of_listener = |listener: &ListenerEndpoint| {
        let name = listener.name.clone();
        let is_between_brokers = is_in_cluster && (name == inter_broker || name == control_plane);
        match ListenerSecuritySettings::of(values, listener, is_between_brokers) {
            Ok(mut settings) => {
                let of_controller = values.text("controller.listener.names").unwrap_or_default();
                let is_of_controller = of_controller
                    .split(',')
                    .any(|it| it.trim().eq_ignore_ascii_case(&name));
                if let Some(tls) = &mut settings.tls {
                    tls.serves_nodes = is_between_brokers || is_of_controller;
                }
                Ok((name, settings))
            }
            Err(reason) => Err(ConfigError::ListenerSecurity {
                reason: match upper_case_prefix(values, listener) {
                    Some(hint) => format!("{reason}. {hint}"),
                    None => reason,
                },
                listener: name,
            }),
        }
    };
    listeners.iter().map(of_listener).collect()
}

/// Names a key that would apply to the listener if its prefix were in lower case.
fn upper_case_prefix(
    values: &ValidatedConfigValues,
    listener: &ListenerEndpoint,
) -> Option<String> {
    let prefix = prefix_of(&listener.name);
    values.given().keys().find_map(|name| {
        let lower = name.to_lowercase();
        let is_meant = lower != *name && lower.starts_with(&prefix) && keys::find(&lower).is_some();
        is_meant.then(|| format!("{name} has no effect, since it must be in lower case: {lower}"))
    })
}

/// The warnings about TLS and SASL settings that apply to no listener. An operator who misspells a listener's
/// name would otherwise rely on them.
pub(super) fn warnings(
    values: &ValidatedConfigValues,
    listeners: &[ListenerEndpoint],
) -> Vec<String> {
    let of_controllers = kraft::has_controllers(values).then(|| kraft::controller_listener(values));
    let of_controllers = of_controllers.and_then(Result::ok);
    let is_unused = |name: &&str| {
        let key = keys::find(name).filter(|key| keys::has_effect(key));
        let Some(key) = key.filter(|key| !kraft::is_unused_key(values, key.name)) else {
            return false;
        };
        let needs = match (key.name.split('.').next(), key.name) {
            (Some("ssl"), _) | (_, "security.providers" | CRL_LOCATION) => {
                SecurityProtocol::has_tls
            }
            (Some("sasl"), _) | (_, "connections.max.reauth.ms") => SecurityProtocol::has_sasl,
            (Some("delegation"), _) => |it: SecurityProtocol| it != SecurityProtocol::Plaintext,
            _ => return false,
        };
        let applies_to = |it: &ListenerEndpoint| {
            !name.starts_with(LISTENER_PREFIX) || name.starts_with(&prefix_of(&it.name))
        };
        let is_general = !name.starts_with(LISTENER_PREFIX) && *name != CLIENT_AUTH;
        let applies_to_http = (key.name.starts_with("ssl.") || key.name == CRL_LOCATION)
            && (is_general || name.starts_with(&prefix_of(http::HTTP_LISTENER_NAME)))
            && http::has_tls(values);
        let mut all = listeners.iter().chain(&of_controllers);
        !applies_to_http && !all.any(|it| needs(it.protocol) && applies_to(it))
    };
    let given = values.given().keys().map(String::as_str);
    let unused: Vec<&str> = given.filter(is_unused).collect();
    let mut warnings = Vec::new();
    if !unused.is_empty() {
        warnings.push(format!(
            "These settings have no effect, since no listener has their name and security protocol: {}.",
            unused.join(", ")
        ));
    }
    let requests_certificates = values.text(CLIENT_AUTH).is_some_and(|it| it != "none");
    for listener in listeners {
        warnings.extend(upper_case_prefix(values, listener).map(|hint| format!("{hint}.")));
        let own = format!("{}{CLIENT_AUTH}", prefix_of(&listener.name));
        let is_sasl_ssl = listener.protocol == SecurityProtocol::SaslSsl;
        if requests_certificates && is_sasl_ssl && !values.is_given(&own) {
            warnings.push(format!(
                "{CLIENT_AUTH} applies only to SSL listeners: the SASL_SSL listener {} requests no \
                 client certificates unless {own} is set.",
                listener.name
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use security::tls::SslClientAuth;

    use crate::{ConfigError, ServerConfig};

    const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                        username=\"b\" password=\"p\" user_b=\"p\";";

    fn config(more: &[(&str, &str)]) -> Result<ServerConfig, ConfigError> {
        let base = [
            ("listeners", "A://:1,B://:2,C://:3"),
            ("listener.security.protocol.map", "A:SSL,B:SSL,C:SASL_SSL"),
            ("inter.broker.listener.name", "C"),
            ("ssl.keystore.location", "/general"),
            ("ssl.keystore.password", "secret"),
            ("ssl.truststore.location", "/trusted"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.c.plain.sasl.jaas.config", JAAS),
        ];
        ServerConfig::local(base.iter().chain(more).copied())
    }

    fn client_auth(config: &ServerConfig) -> Vec<SslClientAuth> {
        let all = config.listener_security.values();
        all.map(|it| it.tls.clone().unwrap().client_auth).collect()
    }

    #[test]
    fn client_certificates_on_sasl_ssl_need_the_listeners_own_key() {
        use SslClientAuth::{None, Requested, Required};
        let general = ("ssl.client.auth", "required");
        let of_b = config(&[general, ("listener.name.b.ssl.client.auth", "requested")]).unwrap();
        assert_eq!(client_auth(&of_b), [Required, Requested, None]);
        assert!(of_b.warnings.concat().contains("listener C requests no"));
        let of_c = config(&[general, ("listener.name.c.ssl.client.auth", "requested")]).unwrap();
        assert_eq!(client_auth(&of_c), [Required, Required, Requested]);
        assert_eq!(of_c.warnings, [""; 0]);
    }

    #[test]
    fn only_a_cluster_needs_a_login_for_other_brokers() {
        assert!(
            config(&[]).unwrap().listener_security["C"]
                .sasl_client
                .is_none()
        );
        let member = ("zookeeper.connect", "a:2181");
        let rejected = config(&[member]).unwrap_err().to_string();
        assert!(rejected.starts_with("listener C: "), "{rejected}");
        let mechanism = ("sasl.mechanism.inter.broker.protocol", "PLAIN");
        let config = config(&[member, mechanism, ("control.plane.listener.name", "a")]).unwrap();
        let all = config.listener_security.values();
        let found = all.map(|it| (it.is_between_brokers, it.sasl_client.is_some()));
        let expected = [(true, false), (false, false), (true, true)];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn only_stores_may_differ() {
        let of_a = |more: &[(&str, &str)]| config(more).unwrap().listener_security["A"].clone();
        let other_store = of_a(&[("listener.name.a.ssl.keystore.location", "/own")]);
        assert_ne!(other_store, of_a(&[]));
        assert!(other_store.differs_only_in_stores(&of_a(&[])));
        assert!(!other_store.differs_only_in_stores(&of_a(&[("ssl.client.auth", "required")])));
    }

    #[test]
    fn settings_of_no_listener_cause_a_warning() {
        for key in [
            "listener.name.d.ssl.client.auth",
            "listener.name.a.sasl.enabled.mechanisms",
        ] {
            let warnings = config(&[(key, "required")]).unwrap().warnings;
            assert!(warnings.concat().contains(key), "{warnings:?}");
        }
        let plain = ServerConfig::local([("ssl.client.auth", "required")]).unwrap();
        assert!(plain.warnings[0].ends_with("protocol: ssl.client.auth."));
        for key in [
            "connections.max.reauth.ms",
            "delegation.token.secret.key",
            "security.providers",
        ] {
            let plain = ServerConfig::local([(key, "1")]).unwrap();
            assert!(plain.warnings.concat().contains(key), "{key}");
        }
    }

    #[test]
    fn a_prefix_in_upper_case_is_named() {
        let key = ("listener.name.A.ssl.client.auth", "none");
        let expected = "in lower case: listener.name.a.ssl.client.auth";
        assert!(config(&[key]).unwrap().warnings.concat().contains(expected));
        let error = config(&[key, ("ssl.keystore.type", "none")]).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
