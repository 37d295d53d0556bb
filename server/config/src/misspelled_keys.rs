//! Finds the key that an unknown one was meant to be.

use super::{ValidatedConfigValues, keys};

/// The longest key that is compared. Known keys are shorter.
const KEY_LETTERS_MAX: usize = 100;

/// The known key that differs least from `unknown`, if it differs little: by case and separators, and by up
/// to three letters, fewer in a short key.
pub(super) fn nearest(unknown: &str) -> Option<&'static str> {
    let unknown = letters(unknown);
    if unknown.len() > KEY_LETTERS_MAX {
        return None;
    }
    let names = keys::all().iter().map(|key| key.name);
    let names = names.chain(keys::tiered_plugins::names());
    let distances = names.map(|name| (distance(&unknown, &letters(name)), name));
    let (distance, name) = distances.min()?;
    (distance <= (unknown.len() / 5).clamp(1, 3)).then_some(name)
}

/// An unknown key that stands in place of `zookeeper.connect`: it is spelled nearly like it, or it is named
/// for ZooKeeper and has the address of a server.
pub(super) fn in_place_of_zookeeper_connect(values: &ValidatedConfigValues) -> Option<&str> {
    values.unknown().find(|name| {
        let value = values.given()[*name].trim();
        let plain = letters(name);
        let is_of_zookeeper = plain.starts_with(b"zookeeper") || plain.starts_with(b"zk");
        let is_misspelt = nearest(name) == Some("zookeeper.connect");
        (is_misspelt && !value.is_empty()) || (is_of_zookeeper && begins_with_address(value))
    })
}

/// Whether the text begins with `host:port`.
fn begins_with_address(text: &str) -> bool {
    let first = text.split([',', '/']).next().unwrap_or_default();
    let port = first.trim().rsplit_once(':').map(|(_, port)| port);
    port.is_some_and(|port| port.parse::<u16>().is_ok())
}

/// The letters and digits of a key in lower case, without the prefix of Kafka's environment variables.
fn letters(key: &str) -> Vec<u8> {
    let key = key.strip_prefix("KAFKA_").unwrap_or(key);
    let letters = key.bytes().filter(u8::is_ascii_alphanumeric);
    letters.map(|letter| letter.to_ascii_lowercase()).collect()
}

/// The number of letters to insert, remove, replace or exchange with their neighbour.
fn distance(one: &[u8], other: &[u8]) -> usize {
    let mut rows = vec![(0..=other.len()).collect::<Vec<_>>()];
    for i in 0..one.len() {
        let mut row = vec![i + 1];
        for j in 0..other.len() {
            let replaced = rows[i][j] + usize::from(one[i] != other[j]);
            let mut least = replaced.min(rows[i][j + 1] + 1).min(row[j] + 1);
            if i > 0 && j > 0 && one[i] == other[j - 1] && one[i - 1] == other[j] {
                least = least.min(rows[i - 1][j - 1] + 1);
            }
            row.push(least);
        }
        rows.push(row);
    }
    rows[one.len()][other.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_key_is_named_if_it_is_near() {
        for (unknown, expected) in [
            ("zookeeper.conect", Some("zookeeper.connect")),
            ("Zookeeper_Connect", Some("zookeeper.connect")),
            ("KAFKA_LOG_DIRS", Some("log.dirs")),
            ("logs.dirs", Some("log.dirs")),
            ("borker.id", Some("broker.id")),
            ("listener", Some("listeners")),
            ("advertized.listener", Some("advertised.listeners")),
            ("min.in.sync.replica", Some("min.insync.replicas")),
            ("port", None),
            ("my.plugin.token", None),
            ("", None),
        ] {
            assert_eq!(nearest(unknown), expected, "{unknown}");
        }
    }

    #[test]
    fn keys_in_place_of_zookeeper_connect_are_found() {
        for (key, value, expected) in [
            ("zookeeper.conect", "zk", true),
            ("zookeper.connect", "a:2181/kafka", true),
            ("zk.connect", "a:2181,b:2181", true),
            ("zookeeper.servers", "[::1]:2181", true),
            ("zookeeper.conect", "", false),
            ("zookeeper.sasl.enabled", "false", false),
            ("zookeeper.port", "tcp://10.0.0.1:2181", false),
            ("zookeeper.connection.timeout.ms", "18000", false),
            ("reporter.zookeeper.connect", "a:2181", false),
        ] {
            let values =
                ValidatedConfigValues::new([(key.into(), value.into())].into(), keys::find)
                    .unwrap();
            let found = in_place_of_zookeeper_connect(&values);
            assert_eq!(found, expected.then_some(key), "{key}={value}");
        }
    }
}
