//! Checks where a request comes from. Any page that a browser shows can send requests to this port: under
//! its own name after changing that name's address (DNS rebinding), or under the node's name with the user's
//! cookie (CSRF).

use std::net::IpAddr;

use http::uri::Authority;
use http::{Method, header};
use server::logging::text::QuotedTextForLogging;

use crate::error::{ConsoleApiErrorKind, ConsoleApiResult, bad_request};
use crate::{ConsoleHttpRequest, ConsolePeer};

/// Browsers let other sites send a header like this only after a preflight, which always fails.
const CSRF_HEADER: &str = "x-chiplog-console";
/// With one of these, the peer is a proxy and the browser may be anywhere.
const PROXY_HEADERS: [&str; 5] = [
    "forwarded",
    "via",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-real-ip",
];

/// Where a request with an accepted `Host` comes from.
#[derive(Clone, Copy, Debug)]
pub struct ConsoleRequestOrigin {
    pub address: IpAddr,
    /// The port of the node that has received it.
    pub local_port: u16,
    /// Whether the browser runs on the node's machine, or at the end of a tunnel to it.
    pub is_loopback: bool,
    /// Whether the browser's connection is encrypted, up to the node or to a proxy.
    pub is_https: bool,
}

impl ConsoleRequestOrigin {
    /// Accepts addresses, `localhost`, and the names in lower case for which `is_known` is true.
    pub fn check(
        request: &ConsoleHttpRequest,
        peer: &ConsolePeer,
        is_known: impl Fn(&str) -> bool,
    ) -> ConsoleApiResult<ConsoleRequestOrigin> {
        let mut hosts = request.headers().get_all(header::HOST).iter();
        let host = hosts.next().filter(|_| hosts.next().is_none());
        let host = host.and_then(|value| host_of(value.to_str().ok()?));
        let host = host.ok_or_else(|| bad_request("The request needs one valid Host header."))?;
        let ip = host.parse::<IpAddr>().ok();
        let is_loopback_host = host == "localhost" || ip.is_some_and(|ip| ip.is_loopback());
        if ip.is_none() && !is_loopback_host && !is_known(&host) {
            return Err(ConsoleApiErrorKind::UnknownHost.because(format!(
                "The console does not know the host name {}. Add it to chiplog.console.hosts.",
                QuotedTextForLogging(&host)
            )));
        }
        let has = |name: &&str| request.headers().contains_key(*name);
        let address = peer.address.ip().to_canonical();
        let origin = text_of(request, "origin").unwrap_or_default();
        Ok(ConsoleRequestOrigin {
            address,
            local_port: peer.local_address.port(),
            is_loopback: address.is_loopback()
                && is_loopback_host
                && !PROXY_HEADERS.iter().any(has),
            is_https: peer.is_tls
                || origin.starts_with("https://")
                || text_of(request, "x-forwarded-proto") == Some("https"),
        })
    }

    /// Rejects calls by pages of other sites. A proxy may have replaced `Host`, so `Origin` may also have
    /// one of `configured_hosts`.
    pub fn check_api_call(
        &self,
        request: &ConsoleHttpRequest,
        configured_hosts: &[String],
    ) -> ConsoleApiResult<()> {
        let reject = |text: &str| Err(ConsoleApiErrorKind::CrossSite.because(text));
        if !matches!(
            text_of(request, "sec-fetch-site"),
            None | Some("same-origin" | "none")
        ) {
            return reject("Pages of other sites cannot call the console.");
        }
        if let Some(origin) = text_of(request, "origin") {
            let is_own = |authority: &str| {
                text_of(request, "host").is_some_and(|it| it.eq_ignore_ascii_case(authority))
                    || host_of(authority).is_some_and(|it| configured_hosts.contains(&it))
            };
            let plain = || origin.strip_prefix("http://").filter(|_| !self.is_https);
            if !origin
                .strip_prefix("https://")
                .or_else(plain)
                .is_some_and(is_own)
            {
                return reject(&format!(
                    "The request's Origin {} is not its Host. Behind a proxy that replaces Host, add \
                     the proxy's name to chiplog.console.hosts.",
                    QuotedTextForLogging(origin)
                ));
            }
        }
        if request.method() == Method::POST && text_of(request, CSRF_HEADER) != Some("1") {
            return reject("A POST request needs the header X-Chiplog-Console: 1.");
        }
        Ok(())
    }
}

/// A header's value, which is empty unless it is ASCII.
fn text_of<'r>(request: &'r ConsoleHttpRequest, name: &str) -> Option<&'r str> {
    let value = request.headers().get(name)?;
    Some(value.to_str().unwrap_or_default())
}

/// The host of `host[:port]` in lower case, without brackets.
fn host_of(authority: &str) -> Option<String> {
    if authority.contains('@') {
        return None;
    }
    let authority: Authority = authority.parse().ok()?;
    let host = authority.host().trim_matches(['[', ']']);
    Some(host.to_ascii_lowercase()).filter(|host| !host.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ConsoleApiErrorKind::{BadRequest, CrossSite, UnknownHost};

    fn check(
        method: &str,
        from: &str,
        headers: &[(&str, &str)],
    ) -> Result<ConsoleRequestOrigin, ConsoleApiErrorKind> {
        let mut request = http::Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Vec::new()).unwrap();
        let peer = ConsolePeer {
            address: (from.parse::<IpAddr>().unwrap(), 50_000).into(),
            local_address: ([127, 0, 0, 1], 9404).into(),
            is_tls: false,
        };
        let configured = ["proxy.test".to_owned()];
        let origin = ConsoleRequestOrigin::check(&request, &peer, |it| it == configured[0]);
        let origin = origin.map_err(|error| error.kind)?;
        let checked = origin.check_api_call(&request, &configured);
        checked.map(|()| origin).map_err(|error| error.kind)
    }

    #[test]
    fn only_addresses_and_known_names_are_hosts() {
        let of = |host| check("GET", "127.0.0.1", &[("host", host)]).err();
        for host in ["LOCALHOST:1", "192.0.2.1", "[::1]:9404", "Proxy.test"] {
            assert_eq!(of(host), None, "{host}");
        }
        for host in ["other.test", "localhost.other.test", "127.0.0.1.other.test"] {
            assert_eq!(of(host), Some(UnknownHost), "{host}");
        }
        for host in ["", ":1", "other.test@localhost", "localhost/a", "[::1"] {
            assert_eq!(of(host), Some(BadRequest), "{host}");
        }
        assert_eq!(check("GET", "127.0.0.1", &[]).err(), Some(BadRequest));
        let twice = [("host", "localhost"); 2];
        assert_eq!(check("GET", "127.0.0.1", &twice).err(), Some(BadRequest));
    }

    #[test]
    fn requests_through_a_local_proxy_are_not_from_loopback() {
        let is_loopback =
            |from, headers: &[(&str, &str)]| check("GET", from, headers).unwrap().is_loopback;
        let host = ("host", "localhost:9404");
        assert!(is_loopback("127.0.0.1", &[host]));
        assert!(is_loopback("::ffff:127.0.0.1", &[host]));
        assert!(!is_loopback("192.0.2.1", &[host]));
        assert!(!is_loopback("127.0.0.1", &[("host", "proxy.test")]));
        for name in PROXY_HEADERS {
            assert!(!is_loopback("127.0.0.1", &[host, (name, "192.0.2.1")]));
        }
    }

    #[test]
    fn other_sites_cannot_call_the_api() {
        let of = |method, more| check(method, "::1", &[("host", "localhost:9404"), more]).err();
        for origin in ["http://localhost:9404", "https://proxy.test"] {
            assert_eq!(of("GET", ("origin", origin)), None, "{origin}");
        }
        for origin in ["null", "", "http://localhost:1", "https://other.test"] {
            assert_eq!(of("GET", ("origin", origin)), Some(CrossSite), "{origin}");
        }
        assert_eq!(of("GET", ("sec-fetch-site", "same-site")), Some(CrossSite));
        assert_eq!(of("POST", ("accept", "*/*")), Some(CrossSite));
        assert_eq!(of("POST", (CSRF_HEADER, "1")), None);
    }
}
