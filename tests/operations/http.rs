//! A small HTTP/1.1 client, and the HTTP port of a node under test.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};

use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::free_port;
use chiplog_tests::state::SOON;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};

const LISTENER: &str = "chiplog.http.listener";

/// Gives a node an HTTP port on 127.0.0.1, which stays the same when it is started again.
pub fn with_http_port(setup: Setup) -> Setup {
    setup.set(LISTENER, &format!("127.0.0.1:{}", free_port()))
}

/// The HTTP port of a node. Each request has a connection of its own.
#[derive(Clone, Copy, Debug)]
pub struct HttpTestClient {
    pub address: SocketAddr,
    /// The client's own address, unless the system chooses it.
    pub from: Option<Ipv4Addr>,
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct HttpTestResponse {
    pub status: u16,
    /// The names are in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl HttpTestClient {
    /// The port on 127.0.0.1 that the node's `chiplog.http.listener` names.
    pub fn of(node: &Node) -> HttpTestClient {
        let options = node.options();
        let option = options.iter().rfind(|it| it.starts_with(LISTENER));
        let port = option.and_then(|it| it.rsplit_once(':')?.1.parse().ok());
        let port = port.expect("the node was set up by `with_http_port`");
        HttpTestClient {
            address: (Ipv4Addr::LOCALHOST, port).into(),
            from: None,
        }
    }

    /// `http://127.0.0.1:PORT` and `path`.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    pub fn get(&self, path: &str) -> HttpTestResponse {
        self.request("GET", path, &[], b"")
    }

    /// Sends a request. `Host` is the port's address unless `headers` has it.
    pub fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> HttpTestResponse {
        let response = self.try_request(method, path, headers, body);
        response.unwrap_or_else(|error| panic!("{method} {}: {error}", self.url(path)))
    }

    /// Like [`Self::request`], for a port that may be closed.
    pub fn try_request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> io::Result<HttpTestResponse> {
        let mut head = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
        if !headers.iter().any(|it| it.0.eq_ignore_ascii_case("host")) {
            head += &format!("Host: {}\r\n", self.address);
        }
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        head += &format!("Content-Length: {}\r\n\r\n", body.len());
        let mut stream = self.connect()?;
        let sent = stream.write_all(&[head.as_bytes(), body].concat());
        // A request that is too large is rejected before all of it is sent.
        let response = HttpTestResponse::read(&mut BufReader::new(stream), method);
        response.map_err(|error| sent.err().unwrap_or(error))
    }

    /// Opens a connection whose reads and writes end after [`SOON`].
    pub fn connect(&self) -> io::Result<TcpStream> {
        let stream = match self.from {
            None => TcpStream::connect(self.address)?,
            Some(from) => {
                let socket = net::socket_with(
                    AddressFamily::INET,
                    SocketType::STREAM,
                    SocketFlags::CLOEXEC,
                    None,
                )?;
                net::bind(&socket, &SocketAddr::from((from, 0)))?;
                net::connect(&socket, &self.address)?;
                socket.into()
            }
        };
        stream.set_read_timeout(Some(SOON))?;
        stream.set_write_timeout(Some(SOON))?;
        Ok(stream)
    }
}

impl HttpTestResponse {
    /// Reads the response to a request with this method. The node always states the length.
    pub fn read(from: &mut impl BufRead, method: &str) -> io::Result<HttpTestResponse> {
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            if from.read_line(&mut line)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            match line.trim_end() {
                "" => break,
                line => lines.push(line.to_owned()),
            }
        }
        let status = lines[0].split(' ').nth(1).and_then(|it| it.parse().ok());
        let headers = lines[1..].iter().map(|line| {
            let (name, value) = line.split_once(':').expect("a header has a colon");
            (name.to_lowercase(), value.trim().to_owned())
        });
        let mut response = HttpTestResponse {
            status: status.expect("a status line"),
            headers: headers.collect(),
            body: Vec::new(),
        };
        let length = response.header("content-length");
        if let Some(length) = length.filter(|_| method != "HEAD" && response.status != 304) {
            let length = length.parse().expect("a length is a number");
            if (from.take(length).read_to_end(&mut response.body)? as u64) < length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(response)
    }

    /// The first header with this name, which is in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|it| it.0 == name);
        found.map(|it| &*it.1)
    }

    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("the body is UTF-8")
    }

    /// The body of a response that must have this status.
    #[track_caller]
    pub fn text_with_status(&self, status: u16) -> &str {
        assert_eq!(self.status, status, "{}", self.text());
        self.text()
    }

    pub fn json(&self) -> serde_json::Value {
        let parsed = serde_json::from_slice(&self.body);
        parsed.unwrap_or_else(|error| panic!("{error}: {} {}", self.status, self.text()))
    }
}
