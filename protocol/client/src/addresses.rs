//! Parses `bootstrap.servers` as Kafka's clients do: `[protocol://]host:port`, separated by commas.
//! The host may be in brackets.

use super::{ClientResult, ToolClientError};

/// Returns each address as `host:port`.
pub fn parse(list: &str) -> ClientResult<Vec<String>> {
    let names = list.split(',').map(str::trim);
    let names = names.filter(|name| !name.is_empty());
    let addresses = names.map(|name| {
        let wrong =
            || ToolClientError::Settings(format!("Invalid url in bootstrap.servers: {name}"));
        address(name).ok_or_else(wrong)
    });
    let addresses = addresses.collect::<ClientResult<Vec<String>>>()?;
    match addresses.is_empty() {
        true => Err(ToolClientError::Settings(
            "No resolvable bootstrap urls given in bootstrap.servers".to_owned(),
        )),
        false => Ok(addresses),
    }
}

fn address(name: &str) -> Option<String> {
    // The protocol is ignored: security.protocol determines it.
    let address = name.split_once("://").map_or(name, |(_, address)| address);
    let (host, port) = address.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    let bare = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let host = match bare.unwrap_or(host) {
        "" => "localhost",
        host => host,
    };
    let is_host = !host.contains(|char: char| char.is_whitespace() || "/[]".contains(char));
    is_host.then(|| host_and_port(host, port.into()))
}

/// Formats `host:port`, with an IPv6 address in brackets.
pub fn host_and_port(host: &str, port: i32) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_as_by_kafka() {
        for (list, expected) in [
            ("h:9092", &["h:9092"][..]),
            ("PLAINTEXT://h:9092", &["h:9092"]),
            ("plaintext://[::1]:9092", &["[::1]:9092"]),
            ("[::1]:9092", &["[::1]:9092"]),
            ("::1:9092", &["[::1]:9092"]),
            ("LOCALHOST:9092", &["LOCALHOST:9092"]),
            (" a:1 , b_c:2,, ", &["a:1", "b_c:2"]),
            (":9092", &["localhost:9092"]),
        ] {
            assert_eq!(parse(list).unwrap(), expected, "{list}");
        }
        for wrong in [
            "",
            " , ",
            "h",
            "h:",
            "h:x",
            "h:99999",
            "h:-1",
            "h:1/",
            "a b:1",
            "a:1,b",
            "a://b/c:1",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
