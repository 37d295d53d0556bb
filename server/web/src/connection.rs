//! Serves one connection: its TLS handshake, then its requests by HTTP/1.1.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use console::WebConsoleConnectionAddresses;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use logging::rate_limit::LineLimit;
use ring::event::{First, first_of};
use security::tls::{TlsPeerRole, explain_io};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::connection_table::{HttpConnectionCloseReason, HttpConnectionHandle};
use crate::port::canonical;
use crate::response_body::HttpResponseBodyFrames;
use crate::routes::HttpRequestRouter;
use crate::tls_stores::HttpPortTlsStores;

/// The request line and the headers. Browsers also send the cookies of other programs on the same host.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// What hyper holds of a request, and of a response.
pub const BUFFER_BYTES_MAX: usize = 2 * HEAD_BYTES_MAX;
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE_RECORD: u8 = 22;

/// What all connections of the port share.
pub struct HttpRouterAndTlsStores {
    pub router: HttpRequestRouter,
    pub tls: Option<Arc<HttpPortTlsStores>>,
}

impl HttpRouterAndTlsStores {
    /// Serves a connection until one side closes it.
    pub async fn serve(self: Arc<Self>, socket: TcpStream, entry: HttpConnectionHandle) {
        static CLOSED: LineLimit = LineLimit::few();
        let peer = entry.peer();
        let reason = match first_of(self.serve_socket(socket, &entry), entry.closed()).await {
            First::A(Ok(())) => return,
            First::A(Err(reason)) => reason,
            First::B(HttpConnectionCloseReason::Idle) => return,
            First::B(reason) => reason.to_string(),
        };
        if let Some(more) = CLOSED.due((peer.ip(), &reason)) {
            tracing::info!(%peer, "closed an HTTP connection: {reason}{more}");
        }
    }

    /// The error is the reason for the log. A client that goes away is none.
    async fn serve_socket(
        &self,
        socket: TcpStream,
        entry: &HttpConnectionHandle,
    ) -> Result<(), String> {
        let (Ok(local_address), Ok(())) = (socket.local_addr(), socket.set_nodelay(true)) else {
            return Ok(());
        };
        let peer = WebConsoleConnectionAddresses {
            address: entry.peer(),
            local_address: canonical(local_address),
            is_tls: self.tls.is_some(),
        };
        let mut first = [0];
        if !matches!(socket.peek(&mut first).await, Ok(1)) {
            return Ok(());
        }
        match (&self.tls, first[0] == TLS_HANDSHAKE_RECORD) {
            (None, false) => self.serve_requests(socket, entry, &peer).await,
            (None, true) => Err("it uses https, and this port has http".to_owned()),
            (Some(_), false) => {
                reject_plain_request(&socket);
                Err("it uses http, and this port has https".to_owned())
            }
            (Some(tls), true) => match TlsAcceptor::from(tls.config()).accept(socket).await {
                Ok(stream) => self.serve_requests(stream, entry, &peer).await,
                Err(error) => handshake_failure(&error),
            },
        }
    }

    async fn serve_requests(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        entry: &HttpConnectionHandle,
        peer: &WebConsoleConnectionAddresses,
    ) -> Result<(), String> {
        let service = service_fn(|request| async move {
            let response = self.router.respond(request, entry, peer).await;
            Ok::<_, Infallible>(HttpResponseBodyFrames::begin(response, entry))
        });
        let served = http1::Builder::new()
            // The table of connections has all timeouts.
            .header_read_timeout(None)
            .max_header_size(HEAD_BYTES_MAX)
            .max_buf_size(BUFFER_BYTES_MAX)
            // Probes with netcat close their side after the request.
            .half_close(true)
            // Otherwise hyper may copy a body, and the table would take it for sent.
            .writev(true)
            .serve_connection(TokioIo::new(stream), service);
        match served.await {
            Err(error) if error.is_parse_too_large() => Err(format!(
                "the head of its request has more than {HEAD_BYTES_MAX} bytes or 100 headers"
            )),
            Err(error) if error.is_parse() => Err(format!("its request is not valid: {error}")),
            _ => Ok(()),
        }
    }
}

/// Tells a client without TLS what is wrong, if that is possible without waiting.
fn reject_plain_request(socket: &TcpStream) {
    const RESPONSE: &str = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 23\r\n\
                            content-type: text/plain\r\n\r\nThis port needs https.\n";
    // Closing a socket with unread bytes would reset the connection, which may discard the response.
    let _ = socket.try_read(&mut vec![0; HEAD_BYTES_MAX]);
    let _ = socket.try_write(RESPONSE.as_bytes());
}

fn handshake_failure(error: &io::Error) -> Result<(), String> {
    match explain_io(error, TlsPeerRole::Client) {
        Some(reason) => Err(format!("its TLS handshake failed: {reason}")),
        None => Ok(()),
    }
}
