//! Sends object_store's requests over HTTP/1.1, and keeps the connections for later ones.
//!
//! It uses the libraries and the trusted authorities that the node has anyway. It follows no redirect, and
//! uses no proxy. Callers limit their requests, and with that the connections.

use std::sync::Mutex;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, HOST, USER_AGENT};
use http::{HeaderValue, Method, StatusCode, Uri};
use http_body_util::{BodyExt, Limited};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use security::tls::{TlsClientContext, TlsPeerRole, TlsSettings, explain_io};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;

use super::Cause;
use super::paced_body::{BodyRate, PacedBody};
use super::stall::WatchedStream;
use crate::worker::unblock;
use crate::{ErrorKind, lock};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const BUFFER_BYTES_MAX: usize = 128 << 10;
/// Of a response that is not a range: a manifest, a page of a listing, an error.
const BODY_BYTES_MAX: usize = crate::Manifest::BYTES_MAX as usize;

type Sender = SendRequest<PacedBody>;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

#[derive(Debug)]
pub(super) struct Connector {
    pub stall_max: Duration,
    pub body_rate: BodyRate,
}

impl Connector {
    pub fn client(&self) -> HttpClient {
        HttpClient::new(Connections {
            stall_max: self.stall_max,
            body_rate: self.body_rate.clone(),
            tls: OnceCell::new(),
            open: Mutex::default(),
        })
    }
}

#[derive(Debug)]
struct Connections {
    stall_max: Duration,
    body_rate: BodyRate,
    tls: OnceCell<TlsClientContext>,
    /// Each with the address of its last request. It is ready when that response has been read.
    open: Mutex<Vec<(Uri, Sender)>>,
}

#[async_trait::async_trait]
impl HttpService for Connections {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(retriable)
    }
}

impl Connections {
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, Cause> {
        let uri = request.uri().clone();
        let authority = uri.authority().ok_or("the address has no host")?;
        *request.uri_mut() = uri.path_and_query().map_or("/", |it| it.as_str()).parse()?;
        if matches!(*request.method(), Method::POST | Method::PUT) {
            let length = request.body().content_length();
            request.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        request
            .headers_mut()
            .insert(HOST, authority.as_str().parse()?);
        request
            .headers_mut()
            .insert(USER_AGENT, HeaderValue::from_static("chiplog"));
        let mut sender = match self.take_ready(&uri) {
            Some(sender) => sender,
            None => self
                .connect(&uri)
                .await
                .map_err(|cause| format!("cannot connect to {authority}: {cause}"))?,
        };
        let request = request.map(|body| PacedBody::new(body, &self.body_rate));
        let response = sender.send_request(request).await?;
        lock(&self.open).push((uri, sender));
        let bytes_max = match response.status() {
            StatusCode::PARTIAL_CONTENT => usize::MAX,
            _ => BODY_BYTES_MAX,
        };
        Ok(response.map(|body| limited(body, bytes_max)))
    }

    fn take_ready(&self, uri: &Uri) -> Option<Sender> {
        let mut open = lock(&self.open);
        open.retain(|(_, sender)| !sender.is_closed());
        let newest = open.iter().rposition(|(last, sender)| {
            sender.is_ready()
                && (last.scheme(), last.authority()) == (uri.scheme(), uri.authority())
        })?;
        Some(open.remove(newest).1)
    }

    async fn connect(&self, uri: &Uri) -> Result<Sender, Cause> {
        let has_tls = uri.scheme_str() != Some("http");
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(if has_tls { 443 } else { 80 });
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port)));
        let stream = connecting.await.map_err(|_| "timed out")??;
        stream.set_nodelay(true)?;
        let stream = WatchedStream::new(stream, self.stall_max);
        let stream: Box<dyn Stream> = if has_tls {
            let tls = self
                .tls
                .get_or_try_init(|| unblock(load_authorities))
                .await?;
            let name = tls.server_name(host)?;
            let handshake = TlsConnector::from(tls.config()).connect(name, stream);
            Box::new(handshake.await.map_err(explain_handshake)?)
        } else {
            Box::new(stream)
        };
        let mut builder = Builder::new();
        builder.max_buf_size(BUFFER_BYTES_MAX);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(sender)
    }
}

fn load_authorities() -> crate::Result<TlsClientContext> {
    let context = TlsSettings::parse(&|_| None).and_then(|it| TlsClientContext::load(&it));
    context.map_err(|error| ErrorKind::Unavailable.because(error))
}

fn explain_handshake(error: std::io::Error) -> String {
    match explain_io(&error, TlsPeerRole::Server) {
        Some(cause) => format!("{cause} (the trust store is the system's, or SSL_CERT_FILE)"),
        None => error.to_string(),
    }
}

fn limited(body: hyper::body::Incoming, bytes_max: usize) -> HttpResponseBody {
    HttpResponseBody::new(Limited::new(body, bytes_max).map_err(retriable))
}

/// Every request of the store may be repeated.
fn retriable(cause: Cause) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Request, cause)
}
