//! An HTTP/1.1 proxy in front of an object store on loopback, which adds latency and faults.
//!
//! Each connection has a thread. Heads pass unchanged, so their signatures stay valid. The latency is one pause
//! before each request, and does not limit the bandwidth.

use std::fmt;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

const BUFFER_BYTES: usize = 256 << 10;
const SLOW_DOWN: &str = "<Error><Code>SlowDown</Code></Error>";
const NEEDS_CHECKSUM: &str =
    "<Error><Code>InvalidRequest</Code><Message>Content-MD5 is required</Message></Error>";

/// The proxy, which serves no more requests once it is dropped.
pub struct HttpProxy {
    port: u16,
    shared: Arc<Shared>,
}

/// A request that the proxy has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Such as `GET`.
    pub method: String,
    /// The path and the query.
    pub target: String,
    /// The value of the header `Range`.
    pub range: Option<String>,
    /// Whether it has the header `Content-MD5`, or one that begins with `x-amz-checksum-`.
    pub has_checksum: bool,
}

/// What happens to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It gets the status 503, and has no effect.
    Unavailable,
    /// It is held before it takes effect.
    Stall,
    /// It takes effect, and its response is held.
    StallResponse,
    /// The connection is closed in the middle of its body, or of the response's body if it has none.
    CutBody,
    /// It gets the response of a bucket with Object Lock to an upload without a checksum.
    NeedsChecksum,
}

type Rule = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    latency: Duration,
    rule: Option<Rule>,
    requests: Vec<Request>,
    faults: usize,
    stalled: usize,
    repairs: u64,
    /// Requests from before this number of repairs are discarded, if they stall.
    discarded_below: u64,
    is_dropped: bool,
}

impl HttpProxy {
    /// Listens on a free port, and forwards to the port `server`.
    pub fn to(server: u16) -> io::Result<HttpProxy> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let proxy = HttpProxy {
            port: listener.local_addr()?.port(),
            shared: Arc::default(),
        };
        let shared = Arc::clone(&proxy.shared);
        thread::spawn(move || {
            let clients = listener.incoming();
            for client in clients.take_while(|_| !shared.lock().is_dropped).flatten() {
                let shared = Arc::clone(&shared);
                thread::spawn(move || shared.serve(client, server));
            }
        });
        Ok(proxy)
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Delays each later request.
    pub fn set_latency(&self, latency: Duration) {
        self.shared.lock().latency = latency;
    }

    /// Applies `fault` to all later requests.
    pub fn fail_all(&self, fault: Fault) {
        self.fail(move |_| Some(fault));
    }

    /// Has `rule` choose the fault of each later request.
    pub fn fail(&self, rule: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        let mut state = self.shared.lock();
        state.rule = Some(Box::new(rule));
        state.faults = 0;
    }

    /// Ends the faults. Stalled requests continue.
    pub fn repair(&self) {
        let mut state = self.shared.lock();
        state.rule = None;
        state.stalled = 0;
        state.repairs += 1;
        self.shared.changed.notify_all();
    }

    /// Ends the faults, and closes the connections of stalled requests.
    pub fn discard_and_repair(&self) {
        let mut state = self.shared.lock();
        state.discarded_below = state.repairs + 1;
        drop(state);
        self.repair();
    }

    /// The number of requests and responses that are held.
    pub fn stalled(&self) -> usize {
        self.shared.lock().stalled
    }

    /// The number of faults that the last rule has chosen.
    pub fn faults(&self) -> usize {
        self.shared.lock().faults
    }

    /// Returns the requests since the last call.
    pub fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.shared.lock().requests)
    }
}

impl Drop for HttpProxy {
    fn drop(&mut self) {
        self.shared.lock().is_dropped = true;
        self.discard_and_repair();
        // This wakes the listener's thread.
        let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
    }
}

impl fmt::Debug for HttpProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HttpProxy({})", self.port)
    }
}

impl Request {
    /// Whether it deletes one object or several.
    pub fn is_deletion(&self) -> bool {
        self.method == "DELETE" || self.target.contains("?delete")
    }

    /// Whether it uploads an object with this suffix, or a part of it.
    pub fn uploads(&self, suffix: &str) -> bool {
        let path = self.target.split('?').next();
        self.method == "PUT" && path.is_some_and(|path| path.ends_with(suffix))
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }

    /// Returns when the connection is to be closed.
    fn serve(&self, client: TcpStream, server: u16) -> io::Result<()> {
        let mut client = Peer::new(client)?;
        let mut server = Peer::new(TcpStream::connect((Ipv4Addr::LOCALHOST, server))?)?;
        loop {
            let request = client.read_head()?;
            let (fault, repairs) = self.admit(&request)?;
            if let Some(response) = fault.and_then(|it| own_response(&request, it)) {
                client.copy_body(&request, &mut io::sink())?;
                client.send(&response)?;
                continue;
            }
            if fault == Some(Fault::Stall) {
                self.stall(repairs)?;
            }
            server.send(&request.0)?;
            if fault == Some(Fault::CutBody) && request.length() > 0 {
                return client.copy(request.length() / 2, server.0.get_mut());
            }
            // A server that refuses a request may respond and close without reading the body.
            let sent = client.copy_body(&request, &mut UntilClosed(server.0.get_mut()));
            let response = sent.and_then(|()| server.read_head())?;
            if fault == Some(Fault::StallResponse) {
                self.stall(repairs)?;
            }
            client.send(&response.0)?;
            if request.word(0) == "HEAD" {
                continue;
            }
            if fault == Some(Fault::CutBody) {
                return server.copy(response.length() / 2, client.0.get_mut());
            }
            server.copy_body(&response, client.0.get_mut())?;
        }
    }

    /// Records and delays a request. Returns its fault, and the number of repairs before it.
    fn admit(&self, head: &Head) -> io::Result<(Option<Fault>, u64)> {
        let request = Request {
            method: head.word(0).into(),
            target: head.word(1).into(),
            range: head.value("range").map(Into::into),
            has_checksum: head.value("content-md5").is_some() || head.0.contains("x-amz-checksum-"),
        };
        let mut state = self.lock();
        let fault = state.rule.as_mut().and_then(|rule| rule(&request));
        state.faults += usize::from(fault.is_some());
        state.requests.push(request);
        let (latency, repairs) = (state.latency, state.repairs);
        let waited = self
            .changed
            .wait_timeout_while(state, latency, |it| !it.is_dropped);
        match waited.expect("lock poisoned").0.is_dropped {
            true => Err(ErrorKind::ConnectionAborted.into()),
            false => Ok((fault, repairs)),
        }
    }

    fn stall(&self, repairs: u64) -> io::Result<()> {
        let mut state = self.lock();
        state.stalled += usize::from(state.repairs == repairs);
        let waited = self.changed.wait_while(state, |it| it.repairs == repairs);
        match repairs < waited.expect("lock poisoned").discarded_below {
            true => Err(ErrorKind::ConnectionAborted.into()),
            false => Ok(()),
        }
    }
}

/// The response for a fault with which the request does not reach the server.
fn own_response(request: &Head, fault: Fault) -> Option<String> {
    let (head, body) = match fault {
        Fault::Unavailable => ("503 Service Unavailable", SLOW_DOWN),
        Fault::NeedsChecksum => ("400 Bad Request", NEEDS_CHECKSUM),
        Fault::Stall | Fault::StallResponse | Fault::CutBody => return None,
    };
    let body = if request.word(0) == "HEAD" { "" } else { body };
    let length = body.len();
    Some(format!(
        "HTTP/1.1 {head}\r\nContent-Length: {length}\r\n\r\n{body}"
    ))
}

/// The first line and the headers of a message, with the empty line after them.
pub(crate) struct Head(String);

impl Head {
    pub(crate) fn word(&self, index: usize) -> &str {
        self.0.split(' ').nth(index).unwrap_or_default()
    }

    fn value(&self, name: &str) -> Option<&str> {
        let mut headers = self.0.lines().filter_map(|line| line.split_once(':'));
        let (_, value) = headers.find(|(it, _)| it.eq_ignore_ascii_case(name))?;
        Some(value.trim())
    }

    fn length(&self) -> u64 {
        let value = self.value("content-length");
        value.and_then(|it| it.parse().ok()).unwrap_or(0)
    }
}

/// The connection to a client or to the server.
pub(crate) struct Peer(BufReader<TcpStream>);

impl Peer {
    pub(crate) fn new(stream: TcpStream) -> io::Result<Peer> {
        stream.set_nodelay(true)?;
        Ok(Peer(BufReader::with_capacity(BUFFER_BYTES, stream)))
    }

    fn send(&mut self, text: &str) -> io::Result<()> {
        self.0.get_mut().write_all(text.as_bytes())
    }

    pub(crate) fn read_head(&mut self) -> io::Result<Head> {
        let mut text = String::new();
        while !text.ends_with("\r\n\r\n") {
            if self.0.read_line(&mut text)? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(Head(text))
    }

    pub(crate) fn copy_body(&mut self, head: &Head, to: &mut impl Write) -> io::Result<()> {
        if head.value("transfer-encoding") != Some("chunked") {
            return self.copy(head.length(), to);
        }
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line)?;
            let size = u64::from_str_radix(line.trim(), 16).map_err(io::Error::other)?;
            to.write_all(line.as_bytes())?;
            // A line break follows each chunk.
            self.copy(size + 2, to)?;
            if size == 0 {
                return Ok(());
            }
        }
    }

    fn copy(&mut self, bytes: u64, to: &mut impl Write) -> io::Result<()> {
        let mut rest = self.0.by_ref().take(bytes);
        while rest.limit() > 0 {
            let piece = rest.fill_buf()?;
            let length = piece.len();
            if length == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            to.write_all(piece)?;
            rest.consume(length);
        }
        Ok(())
    }
}

/// Discards what cannot be written.
struct UntilClosed<'a>(&'a mut TcpStream);

impl Write for UntilClosed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = self.0.write_all(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
