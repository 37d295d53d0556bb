//! Parses `zookeeper.connect` as Java's client does: the path begins at the first slash, commas separate the
//! servers before it, and white space around a server and empty entries are ignored.

use std::fmt;

const DEFAULT_PORT: u16 = 2181;

/// The content of `zookeeper.connect`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZkConnectString {
    /// At least one.
    pub servers: Vec<ZkServerAddress>,
    /// The path below which all znodes of the cluster are.
    pub root: String,
}

/// A server as it is configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZkServerAddress {
    /// A name, or an address without brackets.
    pub host: String,
    pub port: u16,
}

impl ZkConnectString {
    pub fn parse(connect: &str) -> Result<ZkConnectString, String> {
        let mut servers = Vec::new();
        let mut rest = connect.trim();
        let path = loop {
            // Java's client does not know this prefix, but configurations of chiplog may have it.
            rest = rest.trim_start().trim_start_matches("tcp://");
            let (entry, after) = rest.split_at(rest.find([',', '/']).unwrap_or(rest.len()));
            if !entry.trim().is_empty() {
                servers.push(ZkServerAddress::parse(entry.trim())?);
            }
            match after.strip_prefix(',') {
                Some(next) => rest = next,
                None => break after,
            }
        };
        if servers.is_empty() {
            return Err("it names no server".to_owned());
        }
        let root = if path.is_empty() { "/" } else { path };
        check_path(root).map_err(|why| format!("the path {root} {why}"))?;
        Ok(ZkConnectString {
            servers,
            root: root.to_owned(),
        })
    }
}

impl ZkServerAddress {
    fn parse(entry: &str) -> Result<ZkServerAddress, String> {
        let invalid = || format!("'{entry}' is not host, host:port or [IPv6 address]:port");
        let (host, port) = match entry.strip_prefix('[') {
            Some(bracketed) => match bracketed.rsplit_once(']') {
                None | Some(("", _)) => return Err(invalid()),
                Some((host, "")) => (host, ""),
                Some((host, port)) => (host, port.strip_prefix(':').ok_or_else(invalid)?),
            },
            None => entry.rsplit_once(':').unwrap_or((entry, "")),
        };
        Ok(ZkServerAddress {
            host: if host.is_empty() { "localhost" } else { host }.to_owned(),
            port: match port {
                "" => DEFAULT_PORT,
                port => port.parse().map_err(|_| invalid())?,
            },
        })
    }
}

impl fmt::Display for ZkServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

fn check_path(path: &str) -> Result<(), &'static str> {
    if path == "/" {
        return Ok(());
    }
    let mut names = path.split('/').skip(1);
    if path.ends_with('/') {
        Err("must not end with '/'")
    } else if names.any(|name| ["", ".", ".."].contains(&name)) {
        Err("must not contain '//', '.' or '..'")
    } else if path.contains(|it: char| it.is_control() || is_reserved(it)) {
        Err("has a character that ZooKeeper does not allow")
    } else {
        Ok(())
    }
}

fn is_reserved(character: char) -> bool {
    matches!(character, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_javas_client_are_accepted() {
        for (connect, servers, root) in [
            ("a:1,b:2", "a:1 b:2", "/"),
            (" a:1 ,\tb:2 ", "a:1 b:2", "/"),
            (",a:1,, ,b:2,", "a:1 b:2", "/"),
            ("a,b:,c:+3", "a:2181 b:2181 c:3", "/"),
            ("a:0,:2", "a:0 localhost:2", "/"),
            ("[::1]:1,[::2],::3:3", "[::1]:1 [::2]:2181 [::3]:3", "/"),
            ("[fe80::1%eth0]:1", "[fe80::1%eth0]:1", "/"),
            ("a:1/", "a:1", "/"),
            ("a/kafka/.x", "a:2181", "/kafka/.x"),
            ("a:1, b:2, /my kafka", "a:1 b:2", "/my kafka"),
            ("a:1/kafka,b:2/kafka", "a:1", "/kafka,b:2/kafka"),
            ("tcp://a:1,tcp://b:2/kafka", "a:1 b:2", "/kafka"),
        ] {
            let parsed = ZkConnectString::parse(connect).unwrap();
            let found: Vec<_> = parsed
                .servers
                .iter()
                .map(ZkServerAddress::to_string)
                .collect();
            assert_eq!((&*found.join(" "), &*parsed.root), (servers, root));
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (connect, expected) in [
            (",", "names no server"),
            ("/kafka", "names no server"),
            ("a:1,b:x", "'b:x' is not"),
            ("a:65536", "'a:65536' is not"),
            ("a: 1", "'a: 1' is not"),
            ("[::1", "'[::1' is not"),
            ("[]:1", "'[]:1' is not"),
            ("[::1]1", "'[::1]1' is not"),
            ("a/kafka/", "/kafka/ must not end with '/'"),
            ("a//kafka", "must not contain"),
            ("a/kafka/..", "must not contain"),
            ("a/kaf\tka", "has a character"),
        ] {
            let rejection = ZkConnectString::parse(connect).unwrap_err();
            assert!(rejection.contains(expected), "{connect}: {rejection}");
        }
    }
}
