//! Requests chiplog's metrics.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use generator::{BenchError, IoErrorContextExt, Result};

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the whole response to a request for the metrics.
pub fn scrape(http: SocketAddr, encoding: &str) -> Result<Vec<u8>> {
    let mut response = Vec::new();
    let mut exchange = || {
        let mut socket = TcpStream::connect(http)?;
        socket.set_read_timeout(Some(SCRAPE_TIMEOUT))?;
        let head = format!(
            "GET /metrics HTTP/1.1\r\nHost: {http}\r\nAccept-Encoding: {encoding}\r\nConnection: close\r\n\r\n"
        );
        socket.write_all(head.as_bytes())?;
        socket.read_to_end(&mut response)
    };
    exchange().context(format!("scraping {http}"))?;
    if !response.starts_with(b"HTTP/1.1 200") {
        let response = String::from_utf8_lossy(&response);
        return Err(BenchError::Unusable(format!(
            "a scrape failed: {response:?}"
        )));
    }
    Ok(response)
}
