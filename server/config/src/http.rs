//! The settings of the HTTP port and of what it serves: `chiplog.http.*`, `chiplog.metrics.*` and
//! `chiplog.console.*`.
//!
//! With `https://` the port has the settings `ssl.*` of a listener named HTTP.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use security::http_service::HttpService;
use security::tls::TlsSettings;

use super::listener_security::{CLIENT_AUTH, prefix_of};
use super::load::reject;
use super::metrics_collection::{
    ConsumerLagDetailLevel, MetricsCollectionSettings, MetricsDetailLevel,
};
use super::{ConfigError, ListenerEndpoint, ValidatedConfigValues};

/// The key that opens the port.
pub const HTTP_LISTENER_KEY: &str = "chiplog.http.listener";
/// The name of the port in the keys `listener.name.<name>.ssl.*`, in log lines and in labels.
pub const HTTP_LISTENER_NAME: &str = "HTTP";
/// The keys of Confluent's client for a Schema Registry follow it.
pub const REGISTRY_PREFIX: &str = "chiplog.console.schema.registry.";

/// The address of a node that is started without any setting. The port is that of Strimzi's exporter.
pub(super) const DEFAULT_ADDRESS: &str = "127.0.0.1:9404";

/// The HTTP port with its metrics, probes and console. Only the stores of `listener` can change at run time.
#[derive(Clone, Debug)]
pub struct HttpPortSettings {
    /// `chiplog.http.listener`; `None` if the node has no HTTP port.
    pub listener: Option<HttpListenerSettings>,
    /// `chiplog.http.request.timeout.ms`: the time for a TLS handshake, a request's head, or its body.
    pub request_timeout: Duration,
    /// `chiplog.liveness.timeout.ms`: a shard without a completed turn for this long is stalled.
    pub liveness_timeout: Duration,
    /// `chiplog.metrics.names`: `strimzi`, `confluent` or `reporter`.
    pub metric_names: String,
    /// `chiplog.metrics.public`: metrics and probes never need a login.
    pub has_public_metrics: bool,
    /// The other keys `chiplog.metrics.*`.
    pub metrics: MetricsCollectionSettings,
    /// `chiplog.console.*`; `None` with `chiplog.console.enable=false`.
    pub console: Option<WebConsoleSettings>,
}

/// The address and the encryption of the HTTP port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListenerSettings {
    /// The host name or address, IPv6 without brackets. Empty is all addresses.
    pub host: String,
    /// The port; 0 chooses a free one.
    pub port: u16,
    /// For `https://`.
    pub tls: Option<TlsSettings>,
    /// Whether the node was started without any setting. It then also starts if the port is in use.
    pub is_default: bool,
}

/// What the console may do.
#[derive(Clone, Debug)]
pub struct WebConsoleSettings {
    /// `chiplog.console.write.enable`: it may produce, change topics and reset offsets.
    pub allows_writes: bool,
    /// `chiplog.console.records`.
    pub records: WebConsoleRecordReadPolicy,
    /// `chiplog.console.hosts`: further names that the header `Host` may have. They are in lower case, and
    /// have no port and no brackets.
    pub hosts: Vec<String>,
    /// `chiplog.console.listener.name`, in upper case; `None` leaves the choice to the console.
    pub listener_name: Option<String>,
    /// `chiplog.console.session.timeout.ms`: a login ends after this time without a request.
    pub session_timeout: Duration,
    /// `chiplog.console.schema.registry.*`; `None` without a URL.
    pub schema_registry: Option<Arc<HttpService>>,
}

/// Who may see records in the console. ACLs apply in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WebConsoleRecordReadPolicy {
    /// No one.
    None,
    /// Users who have logged in; without logins, browsers on the node's own machine.
    Default,
    /// Everyone who can use the console.
    All,
}

impl HttpPortSettings {
    /// `listeners` are those of Kafka's protocol.
    pub(super) fn of(
        values: &ValidatedConfigValues,
        listeners: &[ListenerEndpoint],
    ) -> Result<HttpPortSettings, ConfigError> {
        let listener = values.text(HTTP_LISTENER_KEY);
        let listener = listener.map(|text| HttpListenerSettings::of(&text, values));
        let listener = listener.transpose()?;
        if let Some(listener) = &listener {
            listener.check_port_is_its_own(listeners)?;
        }
        let console = values.flag("chiplog.console.enable");
        let console = console.then(|| WebConsoleSettings::of(values, listeners));
        Ok(HttpPortSettings {
            listener,
            request_timeout: values.millis("chiplog.http.request.timeout.ms"),
            liveness_timeout: values.millis("chiplog.liveness.timeout.ms"),
            metric_names: values.text("chiplog.metrics.names").unwrap_or_default(),
            has_public_metrics: values.flag("chiplog.metrics.public"),
            metrics: metrics_collection(values),
            console: console.transpose()?,
        })
    }
}

impl HttpListenerSettings {
    fn of(text: &str, values: &ValidatedConfigValues) -> Result<Self, ConfigError> {
        let (has_tls, host, port) = parse_address(text).or_else(|reason| {
            reject(format!(
                "{HTTP_LISTENER_KEY}={text}: {reason}. It must be HOST:PORT or https://HOST:PORT, such \
                 as {DEFAULT_ADDRESS}"
            ))
        })?;
        let prefix = prefix_of(HTTP_LISTENER_NAME);
        let lookup = |key: &str| {
            let given = |key: &str| values.given().get(key).cloned();
            // The general key is meant for Kafka's clients. Probes and browsers rarely have certificates.
            given(&format!("{prefix}{key}")).or_else(|| given(key).filter(|_| key != CLIENT_AUTH))
        };
        let tls = has_tls.then(|| TlsSettings::parse(&lookup)).transpose();
        Ok(HttpListenerSettings {
            host: host.to_owned(),
            port,
            tls: tls.map_err(|error| ConfigError::ListenerSecurity {
                listener: HTTP_LISTENER_NAME.to_owned(),
                reason: error.to_string(),
            })?,
            is_default: false,
        })
    }

    fn check_port_is_its_own(&self, listeners: &[ListenerEndpoint]) -> Result<(), ConfigError> {
        let is_all = |host: &str| {
            host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
        };
        let clashes = |other: &&ListenerEndpoint| {
            let same_host = other.host == self.host || is_all(&other.host) || is_all(&self.host);
            self.port != 0 && other.port == self.port && same_host
        };
        match listeners.iter().find(clashes) {
            Some(other) => reject(format!(
                "{HTTP_LISTENER_KEY}={self} has the port of the listener {other}. It needs one of its own"
            )),
            None => Ok(()),
        }
    }

    /// `http` or `https`.
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }
}

impl fmt::Display for HttpListenerSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, port) = (self.scheme(), self.port);
        match self.host.contains(':') {
            true => write!(f, "{scheme}://[{}]:{port}", self.host),
            false => write!(f, "{scheme}://{}:{port}", self.host),
        }
    }
}

/// Whether the port has TLS, so that the settings `ssl.*` apply to it.
pub(super) fn has_tls(values: &ValidatedConfigValues) -> bool {
    let text = values.text(HTTP_LISTENER_KEY).unwrap_or_default();
    parse_address(&text).is_ok_and(|(has_tls, _, _)| has_tls)
}

/// Parses `[http://|https://]HOST:PORT[/]` into whether it has TLS, the host and the port.
fn parse_address(text: &str) -> Result<(bool, &str, u16), &'static str> {
    let (has_tls, address) = match text.split_once("://") {
        None => (false, text),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (false, rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (true, rest),
        Some(_) => return Err("the scheme is neither http nor https"),
    };
    if address.contains(',') {
        return Err("a node has only one HTTP port");
    }
    let address = address.strip_suffix('/').unwrap_or(address);
    let (host, port) = address.rsplit_once(':').ok_or("it has no colon")?;
    let port = port.parse();
    let port = port.map_err(|_| "the port is not a number from 0 to 65535")?;
    let host = match host {
        "" => host,
        _ => bare_host(host).ok_or("the host is neither a name nor an address")?,
    };
    Ok((has_tls, host, port))
}

/// A host name or an address, without the brackets that an IPv6 address may have.
fn bare_host(text: &str) -> Option<&str> {
    let in_brackets = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let address = in_brackets.unwrap_or(text);
    let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(is_of_name);
    let is_ipv6 = |ip: &str| ip.parse::<Ipv6Addr>().is_ok();
    match address.split_once('%') {
        Some((ip, zone)) => (is_ipv6(ip) && is_name(zone)).then_some(address),
        None => (is_ipv6(address) || is_name(text)).then_some(address),
    }
}

fn metrics_collection(values: &ValidatedConfigValues) -> MetricsCollectionSettings {
    MetricsCollectionSettings {
        detail: match values.text("chiplog.metrics.detail").as_deref() {
            Some("broker") => MetricsDetailLevel::Broker,
            Some("topic") => MetricsDetailLevel::Topic,
            _ => MetricsDetailLevel::Partition,
        },
        consumer_lag: match values.text("chiplog.metrics.consumer.lag").as_deref() {
            Some("partition") => ConsumerLagDetailLevel::Partition,
            Some("none") => ConsumerLagDetailLevel::None,
            _ => ConsumerLagDetailLevel::Topic,
        },
        kafka_exporter_names: values.flag("chiplog.metrics.kafka.exporter.names"),
        lag_refresh_interval: values.millis("chiplog.metrics.consumer.lag.interval.ms"),
    }
}

impl WebConsoleSettings {
    fn of(
        values: &ValidatedConfigValues,
        listeners: &[ListenerEndpoint],
    ) -> Result<WebConsoleSettings, ConfigError> {
        let key = "chiplog.console.hosts";
        let host = |text: &String| match bare_host(text) {
            Some(host) => Ok(host.to_ascii_lowercase()),
            None => reject(format!(
                "{key}: '{text}' is not a host name. Give names without scheme, port, path or `*`, such \
                 as kafka.example.com"
            )),
        };
        let hosts = values.words(key);
        let hosts = hosts.iter().filter(|it| !it.is_empty()).map(host);
        let key = "chiplog.console.listener.name";
        let listener_name = values.text(key).map(|name| name.to_uppercase());
        if let Some(name) = &listener_name
            && !listeners.iter().any(|it| it.name == *name)
        {
            let names: Vec<&str> = listeners.iter().map(|it| &*it.name).collect();
            return reject(format!(
                "{key}={name} must be the name of one of the listeners: {}",
                names.join(",")
            ));
        }
        let given = |key: &str| values.given().get(key).cloned();
        let registry = HttpService::parse(REGISTRY_PREFIX, &given);
        Ok(WebConsoleSettings {
            schema_registry: registry.or_else(reject)?.map(Arc::new),
            allows_writes: values.flag("chiplog.console.write.enable"),
            records: match values.text("chiplog.console.records").as_deref() {
                Some("none") => WebConsoleRecordReadPolicy::None,
                Some("all") => WebConsoleRecordReadPolicy::All,
                _ => WebConsoleRecordReadPolicy::Default,
            },
            hosts: hosts.collect::<Result<_, _>>()?,
            listener_name,
            session_timeout: values.millis("chiplog.console.session.timeout.ms"),
        })
    }
}

/// The warning about settings of a port that is not open.
pub(super) fn warning(values: &ValidatedConfigValues) -> Option<String> {
    const PREFIXES: [&str; 3] = ["chiplog.http.", "chiplog.metrics.", "chiplog.console."];
    let is_of_port = |key: &&str| PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    let given = values.given().keys().map(String::as_str).filter(is_of_port);
    let unused: Vec<&str> = given.collect();
    // An empty value closes the port on purpose.
    (!unused.is_empty() && !values.is_given(HTTP_LISTENER_KEY)).then(|| {
        format!(
            "These settings have no effect without {HTTP_LISTENER_KEY}: {}.",
            unused.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use security::tls::SslClientAuth;

    use super::*;
    use crate::ServerConfig;

    const KEY_STORE: [(&str, &str); 2] = [
        ("ssl.keystore.location", "/general"),
        ("ssl.keystore.password", "secret"),
    ];

    fn listener(text: &str) -> Result<String, String> {
        let config = ServerConfig::local([(HTTP_LISTENER_KEY, text)]);
        let config = config.map_err(|error| error.to_string())?;
        Ok(config.http.listener.unwrap().to_string())
    }

    #[test]
    fn addresses_are_parsed() {
        for (text, expected) in [
            ("127.0.0.1:9404", "http://127.0.0.1:9404"),
            (" :0 ", "http://:0"),
            ("HTTP://kafka-1.example:80/", "http://kafka-1.example:80"),
            ("https://[::1]:1", "https://[::1]:1"),
            ("fe80::1%eth0:1", "http://[fe80::1%eth0]:1"),
            ("127.0.0.2:9092", "http://127.0.0.2:9092"),
        ] {
            assert_eq!(listener(text).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn invalid_addresses_are_rejected_with_the_cause() {
        for (text, cause) in [
            ("9404", "it has no colon"),
            ("localhost:", "the port is not"),
            ("localhost:65536", "the port is not"),
            ("localhost:1/metrics", "the port is not"),
            ("PLAINTEXT://:1", "neither http nor https"),
            ("a:1,b:2", "only one HTTP port"),
            ("a:1:2", "neither a name nor an address"),
            ("[a]:1", "neither a name nor an address"),
            ("0.0.0.0:9092", "the port of the listener PLAINTEXT://"),
        ] {
            let error = listener(text).unwrap_err();
            assert!(error.starts_with(HTTP_LISTENER_KEY), "{error}");
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn mutated_addresses_are_rejected_or_keep_their_meaning() {
        for valid in ["https://[fe80::1%a]:9404/", "node-1.a:80"] {
            for at in 0..valid.len() {
                for other in ["", ":", "/", "[", "]", "%", ",", " ", "é", "9", "://"] {
                    let text = format!("{}{other}{}", &valid[..at], &valid[at + 1..]);
                    let Ok((_, host, port)) = parse_address(&text) else {
                        continue;
                    };
                    let again = format!("{host}:{port}");
                    assert_eq!(parse_address(&again), Ok((false, host, port)), "{text}");
                }
            }
        }
    }

    #[test]
    fn only_a_node_without_any_setting_has_the_default_port() {
        let config = ServerConfig::local([]).unwrap();
        let default = config.http.listener.unwrap();
        assert!(default.is_default);
        assert_eq!(default.to_string(), "http://127.0.0.1:9404");
        assert_eq!(config.warnings, [""; 0]);
        let file = tempfile::NamedTempFile::new().unwrap();
        for config in [
            ServerConfig::local([("num.shards", "1")]),
            ServerConfig::local([(HTTP_LISTENER_KEY, "")]),
            ServerConfig::load(Some(file.path()), []),
        ] {
            assert_eq!(config.unwrap().http.listener, None);
        }
    }

    #[test]
    fn tls_has_the_general_settings_except_for_client_certificates() {
        let client_auth = |key: &'static str| {
            let more = [
                (HTTP_LISTENER_KEY, "https://:1"),
                ("ssl.truststore.location", "/trusted"),
                (key, "required"),
            ];
            let config = ServerConfig::local(KEY_STORE.into_iter().chain(more)).unwrap();
            let tls = config.http.listener.unwrap().tls.unwrap();
            assert!(tls.key_store.is_some());
            (tls.client_auth, config.warnings.concat())
        };
        let (general, warning) = client_auth("ssl.client.auth");
        assert_eq!(general, SslClientAuth::None);
        assert!(warning.ends_with("protocol: ssl.client.auth."), "{warning}");
        let own = client_auth("listener.name.http.ssl.client.auth");
        assert_eq!(own, (SslClientAuth::Required, String::new()));
    }

    #[test]
    fn settings_without_effect_cause_a_warning() {
        let warnings = |given: &[(&'static str, &'static str)]| {
            let config = ServerConfig::local(given.iter().copied()).unwrap();
            config.warnings.concat()
        };
        let names = ("chiplog.metrics.names", "reporter");
        assert!(warnings(&[names]).ends_with("listener: chiplog.metrics.names."));
        assert_eq!(warnings(&[names, (HTTP_LISTENER_KEY, "")]), "");
        let own = ("listener.name.http.ssl.client.auth", "required");
        assert!(warnings(&[own, (HTTP_LISTENER_KEY, ":1")]).contains(own.0));
    }

    #[test]
    fn hosts_and_listener_of_the_console_are_checked() {
        let console = |key, value| {
            let config = ServerConfig::local([(key, value)]).map_err(|it| it.to_string());
            config.map(|it| it.http.console.unwrap())
        };
        let hosts = "chiplog.console.hosts";
        let parsed = console(hosts, "Kafka.Example, [::1],").unwrap();
        assert_eq!(parsed.hosts, ["kafka.example", "::1"]);
        for text in ["https://a", "a:443", "*"] {
            assert!(console(hosts, text).unwrap_err().contains(text));
        }
        let name = "chiplog.console.listener.name";
        let parsed = console(name, "plaintext").unwrap();
        assert_eq!(parsed.listener_name.as_deref(), Some("PLAINTEXT"));
        assert!(console(name, "b").unwrap_err().ends_with(": PLAINTEXT"));
    }
}
