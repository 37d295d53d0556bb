//! Parses listeners (`NAME://host:port`) and their security protocols.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv6Addr;

/// The security protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i16)]
pub enum SecurityProtocol {
    /// Neither encrypted nor authenticated.
    Plaintext = 0,
    Ssl = 1,
    /// SASL without encryption.
    SaslPlaintext = 2,
    /// SASL over TLS.
    SaslSsl = 3,
}

impl SecurityProtocol {
    /// The name in Kafka's configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// The number in metadata records.
    pub fn wire_id(self) -> i16 {
        self as i16
    }

    /// Whether connections are encrypted.
    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients log in with SASL.
    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    fn from_name(name: &str) -> Option<Self> {
        [
            Self::Plaintext,
            Self::Ssl,
            Self::SaslPlaintext,
            Self::SaslSsl,
        ]
        .into_iter()
        .find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerEndpoint {
    /// The name, in upper case.
    pub name: String,
    /// The host name or address, IPv6 without brackets. Empty is all addresses.
    pub host: String,
    /// The port; 0 chooses a free one.
    pub port: u16,
    pub protocol: SecurityProtocol,
}

impl fmt::Display for ListenerEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, port) = (&self.name, self.port);
        match self.host.contains(':') {
            true => write!(f, "{name}://[{}]:{port}", self.host),
            false => write!(f, "{name}://{}:{port}", self.host),
        }
    }
}

/// `NAME:PROTOCOL` pairs, as in `listener.security.protocol.map`.
pub type SecurityProtocolMap = BTreeMap<String, SecurityProtocol>;

/// The entries of a list that are not empty, trimmed.
pub(super) fn comma_separated(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// Parses `listener.security.protocol.map`.
pub fn parse_protocol_map(text: &str) -> Result<SecurityProtocolMap, String> {
    let mut map = SecurityProtocolMap::new();
    for pair in comma_separated(text) {
        let Some((name, protocol)) = pair.rsplit_once(':') else {
            return Err(format!("{pair} is not NAME:PROTOCOL"));
        };
        let invalid = || format!("Invalid security protocol `{protocol}` for listener {name}");
        let protocol = SecurityProtocol::from_name(protocol.trim()).ok_or_else(invalid)?;
        map.insert(name.trim().to_uppercase(), protocol);
    }
    Ok(map)
}

pub fn parse(text: &str, protocols: &SecurityProtocolMap) -> Result<Vec<ListenerEndpoint>, String> {
    let mut listeners: Vec<ListenerEndpoint> = Vec::new();
    for one in comma_separated(text) {
        let listener = parse_one(one, protocols)?;
        if listeners.iter().any(|other| other.name == listener.name) {
            return Err(format!(
                "Each listener must have a different name, listeners: {text}"
            ));
        }
        listeners.push(listener);
    }
    Ok(listeners)
}

fn parse_one(text: &str, protocols: &SecurityProtocolMap) -> Result<ListenerEndpoint, String> {
    let malformed = || format!("Unable to parse {text} to a broker endpoint");
    let (name, address) = text.split_once("://").ok_or_else(malformed)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(malformed)?;
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']').ok_or_else(malformed)?,
        None if host.contains(':') && !is_ipv6(host) => return Err(malformed()),
        None => host,
    };
    let port = port.parse().map_err(|_| malformed())?;
    let is_name =
        |letter: u8| letter.is_ascii_alphanumeric() || matches!(letter, b'_' | b'-' | b'.');
    if name.is_empty() || !name.bytes().all(is_name) {
        return Err(malformed());
    }
    let name = name.to_uppercase();
    let Some(protocol) = protocols.get(&name).copied() else {
        return Err(format!("No security protocol defined for listener {name}"));
    };
    Ok(ListenerEndpoint {
        name,
        host: host.to_owned(),
        port,
        protocol,
    })
}

/// Whether the host is an IPv6 address, with or without a zone: `fe80::1%eth0`.
fn is_ipv6(host: &str) -> bool {
    let address = host.split_once('%').map_or(host, |(address, _)| address);
    address.parse::<Ipv6Addr>().is_ok()
}

/// Checks that listeners with the same port have different addresses. Port 0 is always a free one.
pub fn check_ports(listeners: &[ListenerEndpoint], text: &str) -> Result<(), String> {
    for (at, one) in listeners.iter().enumerate() {
        let clash = listeners[..at].iter().any(|other| {
            let either_is_all = other.host.is_empty() || one.host.is_empty();
            one.port != 0 && one.port == other.port && (either_is_all || other.host == one.host)
        });
        if clash {
            return Err(format!(
                "Each listener must have a different port, listeners: {text}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn protocols() -> SecurityProtocolMap {
        parse_protocol_map("PLAINTEXT:PLAINTEXT,internal:SASL_SSL").unwrap()
    }

    #[test]
    fn listeners_are_parsed_with_their_protocols() {
        let listeners = parse("PLAINTEXT://:9092, internal://[::1]:9094", &protocols()).unwrap();
        assert_eq!(listeners[0].to_string(), "PLAINTEXT://:9092");
        assert_eq!(listeners[1].to_string(), "INTERNAL://[::1]:9094");
        assert_eq!(listeners[1].protocol, SecurityProtocol::SaslSsl);
        for bare in ["::1", "fe80::1%eth0", "::"] {
            let listeners = parse(&format!("PLAINTEXT://{bare}:9092"), &protocols()).unwrap();
            assert_eq!((&*listeners[0].host, listeners[0].port), (bare, 9092));
        }
    }

    #[test]
    fn invalid_listeners_are_refused() {
        let rejected = |text: &str| parse(text, &protocols()).unwrap_err();
        assert_eq!(
            rejected("OTHER://:1"),
            "No security protocol defined for listener OTHER"
        );
        assert_eq!(
            rejected("PLAINTEXT://:x"),
            "Unable to parse PLAINTEXT://:x to a broker endpoint"
        );
        assert_eq!(
            rejected("localhost:9092"),
            "Unable to parse localhost:9092 to a broker endpoint"
        );
        assert_eq!(
            rejected("PLAINTEXT://localhost:9092:9093"),
            "Unable to parse PLAINTEXT://localhost:9092:9093 to a broker endpoint"
        );
        let twice = "PLAINTEXT://:1,PLAINTEXT://:2";
        assert_eq!(
            rejected(twice),
            format!("Each listener must have a different name, listeners: {twice}")
        );
        let same = "PLAINTEXT://a:1,INTERNAL://a:1";
        assert!(check_ports(&parse(same, &protocols()).unwrap(), same).is_err());
        let other = "PLAINTEXT://a:1,INTERNAL://b:1";
        assert!(check_ports(&parse(other, &protocols()).unwrap(), other).is_ok());
        assert!(parse_protocol_map("A:NONE").is_err());
    }
}
