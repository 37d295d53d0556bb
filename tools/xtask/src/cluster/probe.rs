//! Checks whether the servers of a cluster are ready.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Metadata, version 1: length, key, version, correlation id, an empty client id, no topics.
const METADATA_REQUEST: [u8; 18] = [0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];

/// The paths of the ephemeral znodes, if ZooKeeper serves requests.
pub fn ephemeral_znodes(port: u16) -> Option<Vec<String>> {
    launch::ephemeral_znodes(port, RESPONSE_TIMEOUT)
}

/// Whether a server accepts connections.
pub fn is_listening(port: u16) -> bool {
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
}

/// The ports of the brokers that a broker knows, if it responds and knows a controller.
pub fn broker_ports(port: u16) -> Option<Vec<u16>> {
    let response = &mut send(port, &METADATA_REQUEST)?;
    read_i32(response)?; // length
    read_i32(response)?; // correlation id
    let mut ports = Vec::new();
    for _ in 0..read_i32(response)? {
        read_i32(response)?; // id
        skip_string(response)?; // host
        ports.push(u16::try_from(read_i32(response)?).ok()?);
        skip_string(response)?; // rack
    }
    let controller = read_i32(response)?;
    read_i32(response)?; // number of topics
    (controller >= 0).then_some(ports)
}

fn send(port: u16, request: &[u8]) -> Option<TcpStream> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).ok()?;
    stream.write_all(request).ok()?;
    Some(stream)
}

fn read_i32(stream: &mut TcpStream) -> Option<i32> {
    let mut bytes = [0; 4];
    stream.read_exact(&mut bytes).ok()?;
    Some(i32::from_be_bytes(bytes))
}

fn skip_string(stream: &mut TcpStream) -> Option<()> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).ok()?;
    let length = usize::try_from(i16::from_be_bytes(length)).unwrap_or(0);
    stream.read_exact(&mut vec![0; length]).ok()
}
