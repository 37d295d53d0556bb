//! Asks a probe of a node's HTTP port, for images and machines without curl.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::time::Instant;

use security::connector::{ClientSecurityConnector, ClientSideAuthenticationError, host_of};
use security::tls::{TlsClientContext, TlsSettings};

use super::{ATTEMPT_TIMEOUT, DEFAULT_URL, HealthCommandCheckKind, HealthCommandCheckResult};
use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};

/// More than the longest report.
const RESPONSE_BYTES_MAX: usize = 256 * 1024;

/// The HTTP port of a node.
pub struct HttpHealthProbeClient {
    url: HealthProbeBaseUrl,
    connector: ClientSecurityConnector,
}

#[derive(Debug, PartialEq, Eq)]
struct HealthProbeBaseUrl {
    scheme: &'static str,
    /// `host:port`.
    address: String,
    /// The path of a reverse proxy, without a slash at its end.
    prefix: String,
}

impl HttpHealthProbeClient {
    /// `properties` has the settings `ssl.*` for https.
    pub fn new(url: &str, properties: Option<&Path>) -> ToolResult<HttpHealthProbeClient> {
        let parsed = HealthProbeBaseUrl::parse(url).ok_or_else(|| {
            ToolError::Usage(format!(
                "--url {url} is not an address such as {DEFAULT_URL}"
            ))
        })?;
        let properties = input_file::resolved(input_file::properties(properties)?);
        let load =
            || TlsClientContext::load(&TlsSettings::parse(&|it| properties.get(it).cloned())?);
        let tls = (parsed.scheme == "https").then(load).transpose();
        let tls = tls.map_err(|error| ToolError::Message(error.to_string()))?;
        Ok(HttpHealthProbeClient {
            url: parsed,
            connector: ClientSecurityConnector::new(tls, None),
        })
    }

    /// A port that does not respond is a no. One that is not a node's gives an error.
    pub fn ask(&self, question: HealthCommandCheckKind) -> ToolResult<HealthCommandCheckResult> {
        let (path, yes) = match question {
            HealthCommandCheckKind::Live => ("/livez", "live"),
            HealthCommandCheckKind::Ready => ("/readyz", "ready"),
            HealthCommandCheckKind::InSync => ("/in-sync", "in sync"),
            HealthCommandCheckKind::SafeToStop => ("/safe-to-stop", "safe to stop"),
            HealthCommandCheckKind::Tiering => ("/tiering", "tiering"),
        };
        let HealthProbeBaseUrl {
            scheme,
            address,
            prefix,
        } = &self.url;
        // The address of the probe itself, as curl takes it.
        let prefix = prefix.strip_suffix(path).unwrap_or(prefix);
        let url = format!("{scheme}://{address}{prefix}{path}");
        let response = match self.get(&format!("{prefix}{path}")) {
            Ok(response) => response,
            Err(error) if ClientSideAuthenticationError::of(&error).is_some() => {
                return Err(ToolError::Message(format!("{url}: {error}")));
            }
            Err(error) => {
                let text = format!("not {yes}: {url} does not respond: {error}");
                return Ok(HealthCommandCheckResult::No(text));
            }
        };
        let response = String::from_utf8_lossy(&response);
        let what = match status_and_body(&response) {
            // Other programs, such as jmx_exporter on the same port, return 200 for every path.
            Some((200, body)) if body.starts_with(yes) => {
                return Ok(HealthCommandCheckResult::Yes(body.to_owned()));
            }
            Some((503, body)) if body.starts_with(&format!("not {yes}")) => {
                return Ok(HealthCommandCheckResult::No(body.to_owned()));
            }
            Some((status, body)) => {
                let line = body.lines().next().unwrap_or_default();
                let what = format!("status {status}: {line:.200}");
                // A proxy in front of a node that is down.
                if (502..=504).contains(&status) {
                    let text = format!("not {yes}: {url} returns {what}");
                    return Ok(HealthCommandCheckResult::No(text));
                }
                what
            }
            None => "it does not respond in HTTP".to_owned(),
        };
        Err(ToolError::Message(format!(
            "{url} is not a probe of chiplog ({what}). --url must name the node's chiplog.http.listener."
        )))
    }

    /// With HTTP/1.0 the response has no chunks, and ends with the connection.
    fn get(&self, path: &str) -> io::Result<Vec<u8>> {
        let (address, deadline) = (&self.url.address, Instant::now() + ATTEMPT_TIMEOUT);
        let socket = connect(address)?;
        socket.set_read_timeout(Some(ATTEMPT_TIMEOUT))?;
        socket.set_write_timeout(Some(ATTEMPT_TIMEOUT))?;
        let timed_out = || io::Error::from(ErrorKind::TimedOut);
        let host = host_of(address);
        let mut stream = self.connector.establish(socket, host, "", &|_| false)?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
        stream.flush()?;
        let (mut response, mut buffer) = (Vec::new(), [0; 4096]);
        while response.len() < RESPONSE_BYTES_MAX {
            match stream.read(&mut buffer) {
                Ok(0) if response.is_empty() => {
                    return Err(io::Error::other(
                        "the connection was closed. Is this the port and the scheme of chiplog.http.listener?",
                    ));
                }
                Ok(0) => break,
                Ok(_) if Instant::now() > deadline => return Err(timed_out()),
                Ok(count) => response.extend_from_slice(&buffer[..count]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(timed_out()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(response)
    }
}

impl HealthProbeBaseUrl {
    /// Takes `[http://|https://]HOST[:PORT][/PREFIX]`. As in `chiplog.http.listener` the host may be empty.
    fn parse(text: &str) -> Option<HealthProbeBaseUrl> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let (scheme, default_port) = match &*scheme.to_ascii_lowercase() {
            "http" => ("http", 80),
            "https" => ("https", 443),
            _ => return None,
        };
        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"?#@".contains(&byte);
        let (authority, prefix) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => (host, port.parse::<u16>().ok()?),
            _ => (authority, default_port),
        };
        let is_port = host.bytes().all(|byte| byte.is_ascii_digit()) && host == authority;
        let host = if host.is_empty() { "localhost" } else { host };
        (rest.bytes().all(is_allowed) && !is_port).then(|| HealthProbeBaseUrl {
            scheme,
            address: format!("{host}:{port}"),
            prefix: prefix.trim_end_matches('/').to_owned(),
        })
    }
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let mut failed = io::Error::other("the host has no address");
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, ATTEMPT_TIMEOUT) {
            Ok(socket) => return Ok(socket),
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

fn status_and_body(response: &str) -> Option<(u16, &str)> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.")?.split_whitespace().nth(1)?;
    Some((status.parse().ok()?, body))
}

#[cfg(test)]
mod tests {
    use test_rng::Rng;

    use super::*;

    #[test]
    fn urls_are_completed_or_rejected() {
        let parse = |text| {
            let url = HealthProbeBaseUrl::parse(text)?;
            Some(format!("{} {} {}", url.scheme, url.address, url.prefix))
        };
        for (text, expected) in [
            ("127.0.0.1:9404", "http 127.0.0.1:9404 "),
            (" HTTPS://:1/ ", "https localhost:1 "),
            ("https://[::1]/kafka/1/", "https [::1]:443 /kafka/1"),
            ("http://[::1]:2", "http [::1]:2 "),
            ("http://node", "http node:80 "),
        ] {
            assert_eq!(parse(text).as_deref(), Some(expected));
        }
        for text in [
            "",
            "9404",
            "ssl://a:1",
            "a:b",
            "a:1/?x",
            "u@a:1",
            "a:1/\r\nb",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn mutated_urls_and_responses_give_parts_of_their_text() {
        const RESPONSE: &str = "HTTP/1.0 503 Service Unavailable\r\ndate: x\r\n\r\nnot ready\n";
        assert_eq!(status_and_body(RESPONSE), Some((503, "not ready\n")));
        for seed in 0..5000 {
            let mut rng = Rng::new(seed);
            let mut mutated = |text: &str| {
                let mut chars: Vec<char> = text.chars().collect();
                for _ in 0..3 {
                    let at = rng.below(chars.len());
                    chars[at] = rng.one_of(&[':', '/', '[', ']', ' ', '\r', '\n', 'é', '9']);
                }
                String::from_iter(&chars[..=rng.below(chars.len())])
            };
            if let Some(url) = HealthProbeBaseUrl::parse(&mutated("https://[::1]:9404/a/b")) {
                let sent = url.address + &url.prefix;
                assert!(sent.bytes().all(|it| it.is_ascii_graphic()), "seed {seed}");
            }
            let response = mutated(RESPONSE);
            if let Some((_, body)) = status_and_body(&response) {
                assert!(response.ends_with(body), "seed {seed}");
            }
        }
    }
}
