//! The URLs of an identity provider: `file:`, `http:` or `https:`.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use super::retry::OAuthProviderRequestError;
use super::setting_lookup::OAuthSettingLookupFn;
use crate::jvm::Jvm;
use crate::tls::TlsSettings;

/// The largest file or response of an identity provider.
pub const DOCUMENT_BYTES_MAX: usize = 1024 * 1024;
/// The JVM's option that lists the only URLs that settings may have.
const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// Where keys or tokens come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OAuthProviderUrlOrFile {
    File(PathBuf),
    /// With https it has TLS settings.
    Http(HttpUrl, Option<Box<TlsSettings>>),
}

/// An `http:` or `https:` URL. `Display` omits the query, which may be secret.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpUrl {
    pub is_https: bool,
    /// Host and port as they were written, for the header `Host`.
    pub authority: String,
    /// Without the brackets of an IPv6 address.
    pub host: String,
    pub port: u16,
    /// Path and query.
    pub target: String,
}

impl OAuthProviderUrlOrFile {
    /// Parses the URL of `key`. As in Kafka, the `ssl.*` settings for https are options of the JAAS entry.
    pub fn parse(
        settings: OAuthSettingLookupFn<'_>,
        key: &str,
        options: &BTreeMap<String, String>,
    ) -> Result<OAuthProviderUrlOrFile, String> {
        let text = settings.text(key);
        let text = text.ok_or_else(|| format!("{key} must be set for signed tokens"))?;
        check_allowed(key, &text, Jvm::of_process()?)?;
        if let Some(rest) = without_scheme(&text, "file:") {
            let after_host = rest
                .strip_prefix("//")
                .map(|it| it.find('/').map(|at| &it[at..]));
            let path = after_host.unwrap_or(Some(rest));
            let path = path.ok_or_else(|| format!("{key}: expected file:/path"))?;
            return Ok(OAuthProviderUrlOrFile::File(path.into()));
        }
        let url = HttpUrl::parse(&text).map_err(|cause| format!("{key}: {cause}"))?;
        // Java checks the host name of https regardless of that option.
        let option = |name: &str| match name {
            "ssl.endpoint.identification.algorithm" => None,
            name => options.get(name).cloned(),
        };
        let tls = url.is_https.then(|| TlsSettings::for_https(&option));
        let tls = tls.transpose();
        let tls = tls.map_err(|error| format!("the JAAS options for {key}: {error}"))?;
        Ok(OAuthProviderUrlOrFile::Http(url, tls.map(Box::new)))
    }
}

impl fmt::Display for OAuthProviderUrlOrFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "file:{}", path.display()),
            Self::Http(url, _) => url.fmt(f),
        }
    }
}

impl HttpUrl {
    /// The error does not repeat the text, which may contain a password.
    pub fn parse(text: &str) -> Result<HttpUrl, &'static str> {
        let secure = without_scheme(text, "https://");
        let rest = secure.or_else(|| without_scheme(text, "http://"));
        let rest = rest.ok_or("expected a URL that begins with https://, http:// or file:")?;
        if !rest.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the URL has a space, or a character that is not ASCII");
        }
        let rest = rest.split('#').next().unwrap_or_default();
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        // Java ignores a user, and an empty port.
        let authority = authority.rsplit('@').next().unwrap_or_default();
        let authority = authority.strip_suffix(':').unwrap_or(authority);
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => {
                (host, port.parse().map_err(|_| "the port is not valid")?)
            }
            _ => (authority, if secure.is_some() { 443 } else { 80 }),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return Err("the URL has no host");
        }
        let root = if target.starts_with('/') { "" } else { "/" };
        Ok(HttpUrl {
            is_https: secure.is_some(),
            authority: authority.to_owned(),
            host: host.to_owned(),
            port,
            target: format!("{root}{target}"),
        })
    }

    /// The target of a redirection (RFC 3986, section 5.2). As in Java, it must have the same scheme.
    pub fn redirected(&self, location: &str) -> Result<HttpUrl, &'static str> {
        let (scheme, authority) = (self.scheme(), &self.authority);
        let (path, rest) = location.split_at(location.find(['?', '#']).unwrap_or(location.len()));
        let own = self.target.split('?').next().unwrap_or_default();
        let here = |path: &str| format!("{scheme}://{authority}{}{rest}", without_dots(path));
        let url = HttpUrl::parse(&match path {
            "" => here(own),
            _ if path.starts_with("//") => format!("{scheme}:{location}"),
            _ if path.starts_with('/') => here(path),
            _ if path.split('/').next().is_some_and(|it| it.contains(':')) => location.to_owned(),
            _ => here(&format!(
                "{}/{path}",
                own.rsplit_once('/').unwrap_or_default().0
            )),
        })?;
        match url.is_https == self.is_https {
            true => Ok(url),
            false => Err("it changes between http and https"),
        }
    }

    fn scheme(&self) -> &'static str {
        if self.is_https { "https" } else { "http" }
    }
}

impl fmt::Display for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.target.split('?').next().unwrap_or_default();
        write!(f, "{}://{}{path}", self.scheme(), self.authority)
    }
}

impl fmt::Debug for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Reads the file of a `file:` URL.
pub fn read_file(path: &Path) -> Result<Vec<u8>, OAuthProviderRequestError> {
    let mut bytes = Vec::new();
    let limit = DOCUMENT_BYTES_MAX as u64 + 1;
    match File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)) {
        Ok(..=DOCUMENT_BYTES_MAX) => Ok(bytes),
        Ok(_) => Err(OAuthProviderRequestError::permanent(
            "it is larger than 1 MiB",
        )),
        Err(error) => Err(OAuthProviderRequestError::permanent(error.to_string())),
    }
}

/// Resolves the segments `.` and `..` of a path that begins with a slash.
fn without_dots(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            name => segments.push(name),
        }
    }
    if path.ends_with("/.") || path.ends_with("/..") {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

fn without_scheme<'a>(url: &'a str, scheme: &str) -> Option<&'a str> {
    let (begin, rest) = url.split_at_checked(scheme.len())?;
    begin.eq_ignore_ascii_case(scheme).then_some(rest)
}

/// Without the option all URLs are allowed, as in Kafka 3.9.1.
fn check_allowed(key: &str, url: &str, jvm: &Jvm) -> Result<(), String> {
    match jvm.option(ALLOWED_URLS) {
        Some(allowed) if allowed.list().all(|it| it != url) => {
            Err(format!("{key} is not among {}", allowed.origin))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(url: &str, options: &str) -> bool {
        let jvm = Jvm::read(&|_| Some(options.to_owned()), &|_| Ok(Vec::new()));
        check_allowed("key", url, &jvm.unwrap()).is_ok()
    }

    fn endpoint(url: &str) -> Result<OAuthProviderUrlOrFile, String> {
        let lookup = |_: &str| Some(url.to_owned());
        OAuthProviderUrlOrFile::parse(OAuthSettingLookupFn(&lookup), "key", &BTreeMap::new())
    }

    #[test]
    fn urls_are_parsed() {
        for (text, host, port, target) in [
            ("http://a.test", "a.test", 80, "/"),
            ("HTTPS://a.test?x=1#y", "a.test", 443, "/?x=1"),
            ("http://[::1]:8080/keys", "::1", 8080, "/keys"),
            ("https://[::1]/a:b", "::1", 443, "/a:b"),
        ] {
            let url = HttpUrl::parse(text).unwrap();
            assert_eq!((&*url.host, url.port, &*url.target), (host, port, target));
        }
        for text in ["file:/k/s", "file:///k/s", "FILE://localhost/k/s"] {
            assert_eq!(
                endpoint(text),
                Ok(OAuthProviderUrlOrFile::File("/k/s".into()))
            );
        }
    }

    #[test]
    fn invalid_urls_are_rejected_without_their_text() {
        for text in [
            "ftp://a.test/secret",
            "http://a.test:secret/",
            "http:///secret",
            "http://a.test/secret\r\nHost: b",
            "file://secret",
        ] {
            let error = endpoint(text).unwrap_err();
            assert!(error.starts_with("key: ") && !error.contains("secret"));
        }
        let shown = endpoint("http://user:secret@a.test:/keys?secret").unwrap();
        assert!(!format!("{shown} {shown:?}").contains("secret"));
    }

    #[test]
    fn redirections_keep_the_scheme() {
        let url = HttpUrl::parse("https://a.test:1/x").unwrap();
        let redirected = |location| url.redirected(location).map(|url| url.to_string());
        assert_eq!(redirected("/y").unwrap(), "https://a.test:1/y");
        assert_eq!(redirected("//b.test/y").unwrap(), "https://b.test/y");
        assert!(redirected("http://a.test/y").is_err() && redirected("file:/y").is_err());
    }

    #[test]
    fn relative_redirections_are_resolved() {
        let url = HttpUrl::parse("http://a.test/b/c/d?e/f").unwrap();
        for (location, target) in [
            ("g", "/b/c/g"),
            ("./g:h/", "/b/c/g:h/"),
            ("../g?x=http://y/../z#f", "/b/g?x=http://y/../z"),
            ("../../../g", "/g"),
            ("..", "/b/"),
            ("?x", "/b/c/d?x"),
        ] {
            let moved = url.redirected(location).unwrap();
            assert_eq!((&*moved.host, &*moved.target), ("a.test", target));
        }
    }

    #[test]
    fn only_listed_urls_are_allowed() {
        let options = format!("-Xmx1g -D{ALLOWED_URLS}=file:/a,file:/b");
        assert!(is_allowed("file:/b", &options) && is_allowed("file:/c", "-Xmx1g"));
        assert!(!is_allowed("file:/c", &options));
    }
}
