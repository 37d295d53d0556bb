//! The entities that have settings, as paths below `/config` and as configuration changes name them.
//!
//! Names of users, clients and IP addresses are URL-encoded, because they can contain any character.

use std::fmt;
use std::fmt::Write;

use protocol::ids::BrokerId;

/// The name of a default entity. An entity with this name has a path with `%3Cdefault%3E`.
const DEFAULT: &str = "<default>";

/// An entity with settings. No name is the default of all entities of the type. `Display` writes the
/// path below `/config`, for example `users/ann/clients/<default>`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConfigEntity {
    /// A topic.
    Topic(String),
    /// A broker, or all brokers.
    Broker(Option<BrokerId>),
    /// Clients with this client id: quotas.
    Client(Option<String>),
    /// A user: quotas and SCRAM credentials.
    User(Option<String>),
    /// Clients of a user with this client id: quotas.
    UserClient(Option<String>, Option<String>),
    /// An IP address: quotas.
    Ip(Option<String>),
}

/// Entities with the same parent. `Display` writes the path below `/config`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConfigEntityParentZnode {
    /// All topics.
    Topics,
    /// All brokers.
    Brokers,
    /// All client ids.
    Clients,
    /// All users.
    Users,
    /// All client ids of a user.
    ClientsOf(Option<String>),
    /// All IP addresses.
    Ips,
}

impl ConfigEntity {
    /// The entity of a path below `/config`.
    pub fn from_path(path: &str) -> Option<Self> {
        let parts: Vec<&str> = path.split('/').collect();
        Some(match parts[..] {
            ["topics", topic] => Self::Topic(topic.into()),
            ["brokers", DEFAULT] => Self::Broker(None),
            ["brokers", id] => Self::Broker(Some(BrokerId(id.parse().ok()?))),
            ["clients", client] => Self::Client(name(client)?),
            ["users", user] => Self::User(name(user)?),
            ["users", user, "clients", client] => Self::UserClient(name(user)?, name(client)?),
            ["ips", ip] => Self::Ip(name(ip)?),
            _ => return None,
        })
    }
}

impl ConfigEntityParentZnode {
    /// The groups that always exist.
    pub const TOP: [Self; 5] = [
        Self::Topics,
        Self::Brokers,
        Self::Clients,
        Self::Users,
        Self::Ips,
    ];

    /// The group of a path below `/config`.
    pub fn from_path(path: &str) -> Option<Self> {
        let parts: Vec<&str> = path.split('/').collect();
        Some(match parts[..] {
            ["topics"] => Self::Topics,
            ["brokers"] => Self::Brokers,
            ["clients"] => Self::Clients,
            ["users"] => Self::Users,
            ["users", user, "clients"] => Self::ClientsOf(name(user)?),
            ["ips"] => Self::Ips,
            _ => return None,
        })
    }
}

impl fmt::Display for ConfigEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => write!(f, "topics/{topic}"),
            Self::Broker(None) => write!(f, "brokers/{DEFAULT}"),
            Self::Broker(Some(id)) => write!(f, "brokers/{id}"),
            Self::Client(client) => write!(f, "clients/{}", encoded(client)),
            Self::User(user) => write!(f, "users/{}", encoded(user)),
            Self::UserClient(user, client) => {
                write!(f, "users/{}/clients/{}", encoded(user), encoded(client))
            }
            Self::Ip(ip) => write!(f, "ips/{}", encoded(ip)),
        }
    }
}

impl fmt::Display for ConfigEntityParentZnode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topics => f.write_str("topics"),
            Self::Brokers => f.write_str("brokers"),
            Self::Clients => f.write_str("clients"),
            Self::Users => f.write_str("users"),
            Self::ClientsOf(user) => write!(f, "users/{}/clients", encoded(user)),
            Self::Ips => f.write_str("ips"),
        }
    }
}

/// URL-encodes a name as `Sanitizer` in Kafka does.
pub(super) fn encoded(name: &Option<String>) -> String {
    let Some(name) = name else {
        return DEFAULT.into();
    };
    let mut text = String::with_capacity(name.len());
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' | b'_' => {
                text.push(char::from(byte));
            }
            _ => write!(text, "%{byte:02X}").expect("a string can be written to"),
        }
    }
    text
}

/// The reverse of [`encoded`]; `None` if the name is not encoded correctly.
pub(super) fn name(encoded: &str) -> Option<Option<String>> {
    if encoded == DEFAULT {
        return Some(None);
    }
    let mut bytes = Vec::with_capacity(encoded.len());
    let mut rest = encoded.as_bytes();
    while let Some((&first, more)) = rest.split_first() {
        let hex = |at: usize| char::from(*more.get(at)?).to_digit(16);
        let (byte, length) = match first {
            b'%' => (u8::try_from(hex(0)? << 4 | hex(1)?).ok()?, 2),
            other => (other, 0),
        };
        bytes.push(byte);
        rest = &more[length..];
    }
    String::from_utf8(bytes).ok().map(Some)
}
