//! Checks where a request comes from. Any page that a browser shows can send requests to this port: under
//! its own name after changing that name's address (DNS rebinding), or under the node's name with the user's
//! cookie (CSRF).

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, Method, Version, header};
use logging::text::Quoted;

use crate::error::{WebConsoleApiErrorKind, WebConsoleApiResult, bad_request};
use crate::{WebConsoleConnectionAddresses, WebConsoleHttpRequest};

/// Browsers let other sites send a header like this only after a preflight, which always fails.
const CSRF_HEADER: &str = "x-chiplog-console";
/// With a header whose name begins like this, the peer is a proxy and the browser may be anywhere.
const PROXY_HEADERS: [&str; 7] = [
    "cf-connecting-ip",
    "forwarded",
    "true-client-ip",
    "via",
    "x-envoy-",
    "x-forwarded-",
    "x-real-ip",
];

/// Where a request with an accepted `Host` comes from.
#[derive(Clone, Copy, Debug)]
pub struct WebConsoleBrowserAddress {
    pub address: IpAddr,
    /// The port in `Host`, or else the node's.
    pub port: u16,
    /// Whether the browser runs on the node's machine, or at the end of a tunnel to it.
    pub is_loopback: bool,
    /// Whether the browser's connection is encrypted, up to the node or to a proxy.
    pub is_https: bool,
}

impl WebConsoleBrowserAddress {
    /// Accepts addresses, `localhost`, and the names in lower case for which `is_known` is true.
    pub fn check(
        request: &WebConsoleHttpRequest,
        peer: &WebConsoleConnectionAddresses,
        is_known: impl Fn(&str) -> bool,
    ) -> WebConsoleApiResult<WebConsoleBrowserAddress> {
        let (host, port) = accepted_host(request.headers(), is_known)?;
        let address = peer.address.ip().to_canonical();
        let origin = text_of(request, "origin").unwrap_or_default();
        Ok(WebConsoleBrowserAddress {
            address,
            port: port.unwrap_or(peer.local_address.port()),
            // The proxies of service meshes connect from a loopback address to that of the pod.
            is_loopback: address.is_loopback()
                && peer.local_address.ip().to_canonical().is_loopback()
                && is_loopback_host(&host)
                && !is_proxied(request),
            is_https: peer.is_tls
                || origin.starts_with("https://")
                || text_of(request, "x-forwarded-proto") == Some("https"),
        })
    }

    /// Rejects calls by pages of other sites. A proxy may have replaced `Host`, so `Origin` may also have
    /// one of `configured_hosts`.
    pub fn check_api_call(
        &self,
        request: &WebConsoleHttpRequest,
        configured_hosts: &[String],
    ) -> WebConsoleApiResult<()> {
        let reject = |text: &str| Err(WebConsoleApiErrorKind::CrossSite.because(text));
        if !matches!(
            text_of(request, "sec-fetch-site"),
            None | Some("same-origin" | "none")
        ) {
            return reject("Pages of other sites cannot call the console.");
        }
        if let Some(origin) = text_of(request, "origin") {
            let is_own = |authority: &str| {
                text_of(request, "host").is_some_and(|it| it.eq_ignore_ascii_case(authority))
                    || host_of(authority).is_some_and(|it| configured_hosts.contains(&it.0))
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
                    Quoted(origin)
                ));
            }
        }
        if request.method() == Method::POST && text_of(request, CSRF_HEADER) != Some("1") {
            return reject("A POST request needs the header X-Chiplog-Console: 1.");
        }
        Ok(())
    }
}

/// Checks `Host` only for browsers, since scrapers and probes use names that the node cannot know. A page can
/// replace one of the headers that tell its browser, but in no common browser all of them.
pub fn check_host_of_browser(
    headers: &HeaderMap,
    is_known: impl Fn(&str) -> bool,
) -> WebConsoleApiResult<()> {
    let agent = headers.get(header::USER_AGENT);
    let is_browser = agent.is_some_and(|it| it.as_bytes().starts_with(b"Mozilla/"))
        || headers.contains_key(header::ACCEPT_LANGUAGE);
    match is_browser {
        true => accepted_host(headers, is_known).map(drop),
        false => Ok(()),
    }
}

/// The host and the port in `Host`.
fn accepted_host(
    headers: &HeaderMap,
    is_known: impl Fn(&str) -> bool,
) -> WebConsoleApiResult<(String, Option<u16>)> {
    let mut hosts = headers.get_all(header::HOST).iter();
    let host = hosts.next().filter(|_| hosts.next().is_none());
    let host = host.and_then(|value| host_of(value.to_str().ok()?));
    let (host, port) =
        host.ok_or_else(|| bad_request("The request needs one valid Host header."))?;
    if host != "localhost" && host.parse::<IpAddr>().is_err() && !is_known(&host) {
        return Err(WebConsoleApiErrorKind::UnknownHost.because(format!(
            "The node does not know the host name {}. Use its address, or add the name to \
             chiplog.console.hosts.",
            Quoted(&host)
        )));
    }
    Ok((host, port))
}

/// By default nginx replaces `Host` and adds no header. It uses HTTP/1.0 though, as no browser does, and passes on
/// the address of the page.
fn is_proxied(request: &WebConsoleHttpRequest) -> bool {
    let is_of_proxy = |name: &str| PROXY_HEADERS.iter().any(|it| name.starts_with(it));
    let is_local_url = |url: &str| {
        let authority = url.split('/').nth(2).and_then(host_of);
        authority.is_some_and(|(host, _)| is_loopback_host(&host))
    };
    let pages = ["origin", "referer"].map(|name| text_of(request, name));
    request.version() < Version::HTTP_11
        || request.headers().keys().any(|it| is_of_proxy(it.as_str()))
        || !pages.into_iter().flatten().all(is_local_url)
}

fn is_loopback_host(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// A header's value, which is empty unless it is ASCII.
fn text_of<'r>(request: &'r WebConsoleHttpRequest, name: &str) -> Option<&'r str> {
    let value = request.headers().get(name)?;
    Some(value.to_str().unwrap_or_default())
}

/// Splits `host[:port]`. The host is in lower case, without brackets.
fn host_of(authority: &str) -> Option<(String, Option<u16>)> {
    if authority.contains('@') {
        return None;
    }
    let authority: Authority = authority.parse().ok()?;
    let host = authority.host().trim_matches(['[', ']']);
    (!host.is_empty()).then(|| (host.to_ascii_lowercase(), authority.port_u16()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use WebConsoleApiErrorKind::{BadRequest, CrossSite, UnknownHost};

    fn check(
        method: &str,
        from: &str,
        headers: &[(&str, &str)],
    ) -> Result<WebConsoleBrowserAddress, WebConsoleApiErrorKind> {
        let mut request = http::Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Vec::new()).unwrap();
        let peer = WebConsoleConnectionAddresses {
            address: (from.parse::<IpAddr>().unwrap(), 50_000).into(),
            local_address: ([127, 0, 0, 1], 9404).into(),
            is_tls: false,
        };
        let configured = ["proxy.test".to_owned()];
        let origin = WebConsoleBrowserAddress::check(&request, &peer, |it| it == configured[0]);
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
        assert!(is_loopback("::1", &[host, ("referer", "http://[::1]:1/")]));
        for more in [
            ("via", "1.1 a"),
            ("x-forwarded-for", "192.0.2.1"),
            ("x-forwarded-proto", "http"),
            ("origin", "https://proxy.test"),
            ("referer", "https://proxy.test/localhost/"),
        ] {
            assert!(!is_loopback("127.0.0.1", &[host, more]), "{more:?}");
        }
    }

    #[test]
    fn version_and_local_address_tell_a_proxy_and_the_host_tells_a_tunnel() {
        let of = |version, local: [u8; 4]| {
            let request = http::Request::builder().version(version);
            let request = request.header("host", "localhost:9405").body(Vec::new());
            let peer = WebConsoleConnectionAddresses {
                address: ([127, 0, 0, 6], 50_000).into(),
                local_address: (local, 9404).into(),
                is_tls: false,
            };
            WebConsoleBrowserAddress::check(&request.unwrap(), &peer, |_| false).unwrap()
        };
        let tunnel = of(Version::HTTP_11, [127, 0, 0, 1]);
        assert_eq!((tunnel.is_loopback, tunnel.port), (true, 9405));
        assert!(!of(Version::HTTP_10, [127, 0, 0, 1]).is_loopback);
        assert!(!of(Version::HTTP_11, [192, 0, 2, 1]).is_loopback);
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
