//! A blocking HTTP/1.1 client for identity providers and `http_service`: one request on each connection, with limits
//! on time and size.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use super::endpoint::{DOCUMENT_BYTES_MAX, HttpUrl};
use super::retry::OAuthProviderRequestError;
use crate::tls::{self, TlsClientContext, TlsPeerRole, TlsSettings};

/// The size of a response besides its body: status, headers and the sizes of chunks.
const FRAMING_BYTES_MAX: usize = 256 * 1024;
/// The start of the error for a body above the limit.
pub const TOO_LARGE: &str = "its response is larger than";
const REDIRECTIONS_MAX: usize = 20;
/// The time for a connection, and for a response, unless a setting has another one.
pub const TIMEOUT_MS: u64 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpTimeouts {
    pub connect: Duration,
    /// For the TLS handshake, the request and the whole response.
    pub response: Duration,
}

/// Sends requests to one URL.
pub struct HttpClient {
    url: HttpUrl,
    tls: Option<TlsClientContext>,
    timeouts: HttpTimeouts,
    body_bytes_max: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub struct HttpResponse {
    pub status: u16,
    location: Option<String>,
    pub body: Vec<u8>,
}

impl HttpClient {
    /// Reads the stores of `tls`.
    pub fn load(
        url: &HttpUrl,
        tls: Option<&TlsSettings>,
        timeouts: HttpTimeouts,
    ) -> Result<HttpClient, String> {
        let tls = tls.map(TlsClientContext::load).transpose();
        let tls = tls.map_err(|error| format!("the JAAS options for {url}: {error}"))?;
        Ok(HttpClient::new(url.clone(), tls, timeouts))
    }

    pub fn new(url: HttpUrl, tls: Option<TlsClientContext>, timeouts: HttpTimeouts) -> HttpClient {
        HttpClient {
            url,
            tls,
            timeouts,
            body_bytes_max: DOCUMENT_BYTES_MAX,
        }
    }

    /// Replaces the limit of 1 MiB.
    pub fn with_body_bytes_max(self, body_bytes_max: usize) -> HttpClient {
        HttpClient {
            body_bytes_max,
            ..self
        }
    }

    /// Returns the body of a successful response. Follows redirections.
    pub fn get(&self) -> Result<Vec<u8>, OAuthProviderRequestError> {
        let mut url = self.url.clone();
        for _ in 0..=REDIRECTIONS_MAX {
            let response = self.exchange(&url, "GET", "\r\n")?;
            match (response.status, &response.location) {
                (200, _) => return Ok(response.body),
                (300..=303 | 307 | 308, Some(location)) => {
                    url = url.redirected(location).map_err(|cause| {
                        OAuthProviderRequestError::permanent(format!(
                            "its redirection is not followed: {cause}"
                        ))
                    })?;
                }
                _ => return Err(response.error("")),
            }
        }
        Err(OAuthProviderRequestError::permanent(
            "it redirects too often",
        ))
    }

    /// Posts a form.
    pub fn post_form(
        &self,
        authorization: &str,
        form: &str,
    ) -> Result<HttpResponse, OAuthProviderRequestError> {
        let rest = format!(
            "Authorization: {authorization}\r\nContent-Type: application/x-www-form-urlencoded\r\n\
             Content-Length: {}\r\n\r\n{form}",
            form.len()
        );
        self.send_with_credentials("POST", &rest)
    }

    /// Follows only redirections to the same host and port. `rest` has further headers, the empty line and the body.
    pub fn send_with_credentials(
        &self,
        method: &str,
        rest: &str,
    ) -> Result<HttpResponse, OAuthProviderRequestError> {
        let mut url = self.url.clone();
        for _ in 0..=REDIRECTIONS_MAX {
            let response = self.exchange(&url, method, rest)?;
            let moved = response
                .location
                .as_ref()
                .and_then(|it| url.redirected(it).ok());
            match (response.status, moved) {
                (307 | 308, Some(moved)) if (&moved.host, moved.port) == (&url.host, url.port) => {
                    url = moved
                }
                _ => return Ok(response),
            }
        }
        Err(OAuthProviderRequestError::permanent(
            "it redirects too often",
        ))
    }

    /// `rest` has further headers, the empty line and the body.
    fn exchange(
        &self,
        url: &HttpUrl,
        method: &str,
        rest: &str,
    ) -> Result<HttpResponse, OAuthProviderRequestError> {
        let request = format!(
            "{method} {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: chiplog\r\nAccept: application/json\r\n\
             Cache-Control: no-cache\r\nConnection: close\r\n{rest}",
            url.target, url.authority
        );
        let session = self.tls.as_ref().map(|tls| tls.connect(&url.host));
        let session = session.transpose();
        let session =
            session.map_err(|error| OAuthProviderRequestError::permanent(error.to_string()))?;
        let response = self.connect(url).and_then(|socket| match session {
            Some(session) => self.send(rustls::StreamOwned::new(session, socket), &request),
            None => self.send(socket, &request),
        });
        response.map_err(|error| match tls::explain_io(&error, TlsPeerRole::Server) {
            Some(reason) => OAuthProviderRequestError::permanent(reason),
            None => OAuthProviderRequestError::transient(error.to_string()),
        })
    }

    fn send(&self, mut stream: impl Read + Write, request: &str) -> io::Result<HttpResponse> {
        stream.write_all(request.as_bytes())?;
        stream.flush()?;
        read_response(&mut stream, self.body_bytes_max)
    }

    fn connect(&self, url: &HttpUrl) -> io::Result<SocketWithDeadline> {
        let mut result = Err(io::Error::other("the host has no address"));
        for address in (&*url.host, url.port).to_socket_addrs()? {
            result = TcpStream::connect_timeout(&address, self.timeouts.connect);
            if result.is_ok() {
                break;
            }
        }
        Ok(SocketWithDeadline {
            socket: result?,
            began: Instant::now(),
            timeout: self.timeouts.response,
        })
    }
}

impl HttpResponse {
    /// The error for an unexpected status, followed by `detail`.
    pub fn error(&self, detail: &str) -> OAuthProviderRequestError {
        OAuthProviderRequestError {
            reason: format!("it responds with HTTP status {}{detail}", self.status),
            is_transient: matches!(self.status, 408 | 429 | 500 | 502..=504),
        }
    }
}

/// A socket whose reads and writes together take at most `timeout`.
struct SocketWithDeadline {
    socket: TcpStream,
    began: Instant,
    timeout: Duration,
}

impl SocketWithDeadline {
    fn call<T>(&mut self, call: impl FnOnce(&mut TcpStream) -> io::Result<T>) -> io::Result<T> {
        let timeout_ms = self.timeout.as_millis();
        let timed_out = || io::Error::other(format!("no response within {timeout_ms} ms"));
        let left = self.timeout.saturating_sub(self.began.elapsed());
        if left.is_zero() {
            return Err(timed_out());
        }
        self.socket.set_read_timeout(Some(left))?;
        self.socket.set_write_timeout(Some(left))?;
        call(&mut self.socket).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => timed_out(),
            _ => error,
        })
    }
}

impl Read for SocketWithDeadline {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.call(|socket| socket.read(buffer))
    }
}

impl Write for SocketWithDeadline {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.call(|socket| socket.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a response whose body has a length, is in chunks, or ends with the connection.
pub fn read_response(stream: &mut dyn Read, bytes_max: usize) -> io::Result<HttpResponse> {
    let limit = (bytes_max + FRAMING_BYTES_MAX) as u64;
    let mut stream = BufReader::new(stream.take(limit));
    let mut head = read_head(&mut stream)?;
    while (100..200).contains(&head.status) {
        head = read_head(&mut stream)?;
    }
    let mut body = Vec::new();
    match head.content_length {
        _ if head.is_chunked => read_chunks(&mut stream, &mut body, bytes_max)?,
        Some(length) => read_more(&mut stream, length, &mut body, bytes_max)?,
        None => match stream.read_to_end(&mut body) {
            // Many servers close without TLS's notification. JSON that was cut is not valid.
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
            _ if body.len() > bytes_max => return Err(too_large(bytes_max)),
            _ => {}
        },
    }
    Ok(HttpResponse {
        status: head.status,
        location: head.location,
        body,
    })
}

#[derive(Default)]
struct HttpResponseHead {
    status: u16,
    location: Option<String>,
    content_length: Option<usize>,
    is_chunked: bool,
}

fn read_head(stream: &mut impl BufRead) -> io::Result<HttpResponseHead> {
    let line = read_line(stream)?;
    let status = line.strip_prefix("HTTP/1.");
    let status = status.and_then(|rest| rest.split(' ').nth(1)?.parse().ok());
    let mut head = HttpResponseHead {
        status: status.ok_or_else(not_http)?,
        ..HttpResponseHead::default()
    };
    loop {
        let line = read_line(stream)?;
        if line.is_empty() {
            return Ok(head);
        }
        let (name, value) = line.split_once(':').unwrap_or_default();
        let value = value.trim();
        match &*name.to_ascii_lowercase() {
            "content-length" => head.content_length = Some(value.parse().map_err(|_| not_http())?),
            "transfer-encoding" => head.is_chunked = value.eq_ignore_ascii_case("chunked"),
            "location" => head.location = Some(value.to_owned()),
            _ => {}
        }
    }
}

fn read_chunks(stream: &mut impl BufRead, body: &mut Vec<u8>, bytes_max: usize) -> io::Result<()> {
    loop {
        let line = read_line(stream)?;
        let size = line.split(';').next().unwrap_or_default().trim();
        match usize::from_str_radix(size, 16).map_err(|_| not_http())? {
            0 => return Ok(()),
            size => read_more(stream, size, body, bytes_max)?,
        }
        if !read_line(stream)?.is_empty() {
            return Err(not_http());
        }
    }
}

fn read_more(
    stream: &mut impl BufRead,
    bytes: usize,
    body: &mut Vec<u8>,
    bytes_max: usize,
) -> io::Result<()> {
    if bytes > bytes_max - body.len() {
        return Err(too_large(bytes_max));
    }
    match stream.take(bytes as u64).read_to_end(body)? == bytes {
        true => Ok(()),
        false => Err(incomplete()),
    }
}

fn read_line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    stream.read_until(b'\n', &mut line)?;
    let line = line.strip_suffix(b"\n").ok_or_else(incomplete)?;
    Ok(String::from_utf8_lossy(line.trim_ascii_end()).into_owned())
}

fn not_http() -> io::Error {
    io::Error::other("its response is not HTTP/1.1")
}

fn incomplete() -> io::Error {
    io::Error::other("its response is incomplete")
}

fn too_large(bytes_max: usize) -> io::Error {
    io::Error::other(format!("{TOO_LARGE} {} MiB", bytes_max >> 20))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn body(response: &str) -> Result<String, String> {
        let response = read_response(&mut response.as_bytes(), DOCUMENT_BYTES_MAX);
        let body = response.map_err(|error| error.to_string())?.body;
        Ok(String::from_utf8(body).unwrap())
    }

    #[test]
    fn bodies_end_in_three_ways() {
        for response in [
            "HTTP/1.1 200 OK\r\ncontent-LENGTH: 5\r\n\r\nhello, more",
            "HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\n\r\n2;x\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n",
            "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.0 200 OK\n\nhello",
        ] {
            assert_eq!(body(response).as_deref(), Ok("hello"));
        }
    }

    #[test]
    fn invalid_and_large_responses_are_errors() {
        let ok = "HTTP/1.1 200 OK\r\n";
        let chunked = format!("{ok}Transfer-Encoding: chunked\r\n\r\n");
        for (response, expected) in [
            (String::new(), "incomplete"),
            ("SSH-2.0\r\n".to_owned(), "not HTTP"),
            (format!("{ok}Content-Length: 5\r\n\r\nhe"), "incomplete"),
            (format!("{ok}Content-Length: 99999999999\r\n\r\n"), "larger"),
            (format!("{chunked}1\r\na\r\nffffffffffffffff\r\n"), "larger"),
            (format!("{chunked}1\r\nab\r\n"), "not HTTP"),
            (format!("{ok}\r\n{}", " ".repeat(2 << 20)), "larger"),
        ] {
            let error = body(&response).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_silent_server_is_an_error() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = HttpUrl::parse(&format!("http://{}", listener.local_addr().unwrap()));
        let timeouts = HttpTimeouts {
            connect: Duration::from_millis(TIMEOUT_MS),
            response: Duration::from_millis(10),
        };
        let client = HttpClient::load(&url.unwrap(), None, timeouts).unwrap();
        let expected = OAuthProviderRequestError::transient("no response within 10 ms");
        assert_eq!(client.get(), Err(expected));
    }
}
