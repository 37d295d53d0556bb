//! TCP proxies in front of the controllers, which record when one broker last sent a heartbeat.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use generator::clock::Nanos;
use generator::{IoErrorContextExt, Result};
use protocol::api::ApiKey;

/// The time of a broker's last BrokerHeartbeat request.
#[derive(Clone)]
pub struct LastBrokerHeartbeat {
    broker: i32,
    sent_at: Arc<Mutex<Option<Nanos>>>,
}

impl LastBrokerHeartbeat {
    pub fn of(broker: i32) -> Self {
        Self {
            broker,
            sent_at: Arc::default(),
        }
    }

    /// Starts a proxy for a plaintext listener, and returns its address. It listens until the harness ends.
    pub fn proxy_for(&self, controller: SocketAddr) -> Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("starting a proxy")?;
        let address = listener.local_addr().context("starting a proxy")?;
        let last = self.clone();
        thread::spawn(move || {
            for broker in listener.incoming().flatten() {
                let last = last.clone();
                // Either end may be gone, which closes the other one.
                thread::spawn(move || last.forward(&broker, controller));
            }
        });
        Ok(address)
    }

    /// The time just before the controller could read it.
    pub fn sent_at(&self) -> Option<Nanos> {
        *self.sent_at.lock().expect("lock poisoned")
    }

    fn forward(&self, broker: &TcpStream, controller: SocketAddr) -> io::Result<()> {
        let controller = &TcpStream::connect(controller)?;
        broker.set_nodelay(true)?;
        controller.set_nodelay(true)?;
        thread::scope(|scope| {
            scope.spawn(|| {
                let _ = io::copy(&mut &*controller, &mut &*broker);
                broker.shutdown(Shutdown::Both)
            });
            while self.forward_request(broker, controller).is_ok() {}
            controller.shutdown(Shutdown::Both)
        })
    }

    fn forward_request(
        &self,
        mut broker: &TcpStream,
        mut controller: &TcpStream,
    ) -> io::Result<()> {
        let mut length = [0; 4];
        broker.read_exact(&mut length)?;
        let mut frame = length.to_vec();
        frame.resize(length.len() + u32::from_be_bytes(length) as usize, 0);
        let request = &mut frame[length.len()..];
        broker.read_exact(request)?;
        if sender_of_heartbeat(request) == Some(self.broker) {
            *self.sent_at.lock().expect("lock poisoned") = Some(Nanos::now());
        }
        controller.write_all(&frame)
    }
}

/// The broker id of a request, if it is a heartbeat. Brokers send no tagged fields in its header.
fn sender_of_heartbeat(request: &[u8]) -> Option<i32> {
    let after_key = request.strip_prefix(&ApiKey::BrokerHeartbeat.code().to_be_bytes())?;
    let (_version_and_correlation_id, rest) = after_key.split_first_chunk::<6>()?;
    let (client_id_length, rest) = rest.split_first_chunk()?;
    let client_id_length = usize::try_from(i16::from_be_bytes(*client_id_length)).unwrap_or(0);
    let body = rest.get(client_id_length..)?.strip_prefix(&[0])?;
    Some(i32::from_be_bytes(*body.first_chunk()?))
}
