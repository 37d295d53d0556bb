//! Encodes Kafka requests without the code under test, including ones that no client sends.
//!
//! Most requests have old versions without tagged fields, which all brokers support.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use crate::batch::{Batch, Record};

/// The timeout of a response.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A request body; integers are big-endian.
#[derive(Clone, Debug, Default)]
pub struct Body(pub Vec<u8>);

impl Body {
    /// Creates an empty body.
    pub fn new() -> Body {
        Body::default()
    }

    /// Adds an 8-bit integer.
    pub fn i8(mut self, value: i8) -> Body {
        self.0.extend(value.to_be_bytes());
        self
    }

    /// Adds a 16-bit integer.
    pub fn i16(mut self, value: i16) -> Body {
        self.0.extend(value.to_be_bytes());
        self
    }

    /// Adds a 32-bit integer.
    pub fn i32(mut self, value: i32) -> Body {
        self.0.extend(value.to_be_bytes());
        self
    }

    /// Adds a 64-bit integer.
    pub fn i64(mut self, value: i64) -> Body {
        self.0.extend(value.to_be_bytes());
        self
    }

    /// Adds a string with a 16-bit length.
    pub fn string(self, value: &str) -> Body {
        let length = i16::try_from(value.len()).expect("test strings are short");
        self.i16(length).raw(value.as_bytes())
    }

    /// Adds bytes with a 32-bit length.
    pub fn bytes(self, value: &[u8]) -> Body {
        let length = i32::try_from(value.len()).expect("test frames are below 2 GiB");
        self.i32(length).raw(value)
    }

    /// Adds an unsigned varint.
    pub fn varint_unsigned(mut self, mut value: u32) -> Body {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
        self
    }

    /// Adds a zigzag varint, as used in records.
    pub fn varint(self, value: i32) -> Body {
        self.varint_unsigned(((value << 1) ^ (value >> 31)) as u32)
    }

    /// Adds the compact length of an array.
    pub fn count(self, count: usize) -> Body {
        self.varint_unsigned(u32::try_from(count + 1).expect("test frames are below 2 GiB"))
    }

    /// Adds a string with a compact length.
    pub fn compact(self, value: &str) -> Body {
        self.count(value.len()).raw(value.as_bytes())
    }

    /// Ends a struct without tagged fields.
    pub fn tags(self) -> Body {
        self.i8(0)
    }

    /// Adds bytes without a length.
    pub fn raw(mut self, bytes: &[u8]) -> Body {
        self.0.extend_from_slice(bytes);
        self
    }
}

/// A connection to a node.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    correlation: i32,
}

impl Connection {
    /// Connects to the node on `port`.
    pub fn open(port: u16) -> io::Result<Connection> {
        Connection::open_at((Ipv4Addr::LOCALHOST, port).into())
    }

    /// Connects to the node at `address`.
    pub fn open_at(address: SocketAddr) -> io::Result<Connection> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        stream.set_nodelay(true)?;
        Ok(Connection {
            stream,
            correlation: 0,
        })
    }

    /// Sends `bytes` without a length.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Sends `bytes` until the node accepts no data for longer than `pause`. Returns whether all
    /// were sent.
    pub fn send_bytes_within(&mut self, bytes: &[u8], pause: Duration) -> io::Result<bool> {
        self.stream.set_write_timeout(Some(pause))?;
        let sent = self.stream.write_all(bytes);
        self.stream.set_write_timeout(Some(TIMEOUT))?;
        match sent {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns another handle to the connection, for sending and receiving in two threads.
    pub fn second_handle(&self) -> io::Result<Connection> {
        Ok(Connection {
            stream: self.stream.try_clone()?,
            correlation: self.correlation,
        })
    }

    /// Sends a frame: a length followed by `payload`.
    pub fn send_frame(&mut self, payload: &[u8]) -> io::Result<()> {
        let frame = Body::new().bytes(payload);
        self.stream.write_all(&frame.0)
    }

    /// Sends a request with a header of version 1, and returns its correlation id.
    pub fn send(&mut self, api_key: i16, version: i16, body: &Body) -> io::Result<i32> {
        self.correlation += 1;
        let header = header(api_key, version, self.correlation);
        self.send_frame(&header.raw(&body.0).0)?;
        Ok(self.correlation)
    }

    /// Sends several requests in one write, so that the node receives them together, and returns
    /// their correlation ids.
    pub fn send_together(&mut self, requests: &[(i16, i16, &Body)]) -> io::Result<Vec<i32>> {
        let (mut frames, mut correlations) = (Body::new(), Vec::new());
        for (api_key, version, body) in requests {
            self.correlation += 1;
            let header = header(*api_key, *version, self.correlation);
            frames = frames.bytes(&header.raw(&body.0).0);
            correlations.push(self.correlation);
        }
        self.stream.write_all(&frames.0)?;
        Ok(correlations)
    }

    /// Changes the timeout of responses, which is one minute by default.
    pub fn set_timeout(&mut self, patience: Duration) -> io::Result<()> {
        self.stream.set_read_timeout(Some(patience))
    }

    /// Closes the connection for sending.
    pub fn finish_sending(&mut self) -> io::Result<()> {
        self.stream.shutdown(Shutdown::Write)
    }

    /// Receives a frame; `None` if the node has closed the connection.
    pub fn receive(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut length = [0; 4];
        match self.stream.read_exact(&mut length) {
            Ok(()) => {}
            Err(error) if is_closed(&error) => return Ok(None),
            Err(error) => return Err(error),
        }
        let length = usize::try_from(i32::from_be_bytes(length)).expect("a length is not negative");
        let mut frame = vec![0; length];
        self.stream.read_exact(&mut frame)?;
        Ok(Some(frame))
    }

    /// Sends a request, and returns its response without the correlation id.
    ///
    /// Panics if the node closes the connection.
    pub fn ask(&mut self, api_key: i16, version: i16, body: &Body) -> Response {
        self.try_ask(api_key, version, body)
            .expect("the node responds")
    }

    /// Like [`Connection::ask`], but returns an error if the connection is closed.
    pub fn try_ask(&mut self, api_key: i16, version: i16, body: &Body) -> io::Result<Response> {
        let correlation = self.send(api_key, version, body)?;
        self.receive_response(correlation)
    }

    /// Like [`Connection::try_ask`] for a flexible version. It sees to the tagged fields of both headers and of the body.
    pub fn ask_flexible(
        &mut self,
        api_key: i16,
        version: i16,
        body: &Body,
    ) -> io::Result<Response> {
        let body = Body::new().tags().raw(&body.0).tags();
        let mut response = self.try_ask(api_key, version, &body)?;
        assert_eq!(response.i8(), 0, "no tagged fields");
        Ok(response)
    }

    /// Receives the response to the request with this correlation id, which must be the next one.
    pub fn receive_response(&mut self, correlation: i32) -> io::Result<Response> {
        let frame = self.receive()?.ok_or(ErrorKind::ConnectionReset)?;
        let mut response = Response { frame, at: 0 };
        assert_eq!(
            response.i32(),
            correlation,
            "responses come in the order of requests"
        );
        Ok(response)
    }

    /// Whether the node closes the connection without sending anything.
    pub fn is_closed_by_node(&mut self) -> bool {
        let mut byte = [0];
        match self.stream.read(&mut byte) {
            Ok(count) => count == 0,
            Err(error) => is_closed(&error),
        }
    }
}

/// The fields of a response, read in order.
#[derive(Debug)]
pub struct Response {
    frame: Vec<u8>,
    at: usize,
}

impl Response {
    /// Reads an 8-bit integer.
    pub fn i8(&mut self) -> i8 {
        i8::from_be_bytes(self.take())
    }

    /// Reads a 16-bit integer.
    pub fn i16(&mut self) -> i16 {
        i16::from_be_bytes(self.take())
    }

    /// Reads a 32-bit integer.
    pub fn i32(&mut self) -> i32 {
        i32::from_be_bytes(self.take())
    }

    /// Reads a 64-bit integer.
    pub fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.take())
    }

    /// Reads a nullable string.
    pub fn string(&mut self) -> Option<String> {
        let length = usize::try_from(self.i16()).ok()?;
        let text = self.frame[self.at..self.at + length].to_vec();
        self.at += length;
        Some(String::from_utf8(text).expect("strings are UTF-8"))
    }

    /// Reads an unsigned varint.
    pub fn varint_unsigned(&mut self) -> u32 {
        let mut value = 0;
        for shift in (0..35).step_by(7) {
            let byte = self.i8().cast_unsigned();
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                break;
            }
        }
        value
    }

    /// Reads a nullable string with a compact length.
    pub fn compact_string(&mut self) -> Option<String> {
        let length = self.varint_unsigned().checked_sub(1)? as usize;
        self.at += length;
        let text = self.frame[self.at - length..self.at].to_vec();
        Some(String::from_utf8(text).expect("strings are UTF-8"))
    }

    /// Reads bytes with a 32-bit length; null gives an empty vector.
    pub fn bytes(&mut self) -> Vec<u8> {
        let length = usize::try_from(self.i32()).unwrap_or(0);
        self.at += length;
        self.frame[self.at - length..self.at].to_vec()
    }

    /// Reads the compact length of an array; null gives 0.
    pub fn count(&mut self) -> usize {
        self.varint_unsigned().saturating_sub(1) as usize
    }

    /// Reads bytes with a compact length.
    pub fn compact_bytes(&mut self) -> &[u8] {
        let length = self.count();
        self.at += length;
        &self.frame[self.at - length..self.at]
    }

    /// Reads a UUID.
    pub fn uuid(&mut self) -> [u8; 16] {
        self.take()
    }

    /// Reads a compact array of structs without tagged fields.
    pub fn structs<T>(&mut self, mut read: impl FnMut(&mut Response) -> T) -> Vec<T> {
        let mut all = Vec::new();
        for _ in 0..self.count() {
            all.push(read(self));
            assert_eq!(self.i8(), 0, "no tagged fields");
        }
        all
    }

    /// The remaining bytes.
    pub fn rest(&self) -> &[u8] {
        &self.frame[self.at..]
    }

    fn take<const N: usize>(&mut self) -> [u8; N] {
        let bytes = self.frame[self.at..self.at + N]
            .try_into()
            .expect("the length is N");
        self.at += N;
        bytes
    }
}

/// Encodes a request header of version 1.
pub fn header(api_key: i16, version: i16, correlation: i32) -> Body {
    Body::new()
        .i16(api_key)
        .i16(version)
        .i32(correlation)
        .string("chiplog-tests")
}

/// Encodes a batch of records without keys, uncompressed and without a producer id.
pub fn batch(values: &[&[u8]]) -> Vec<u8> {
    batch_by(-1, -1, -1, values)
}

/// Like [`batch`], with a producer id, epoch and first sequence number.
pub fn batch_by(producer: i64, epoch: i16, sequence: i32, values: &[&[u8]]) -> Vec<u8> {
    let batch = Batch {
        producer,
        epoch,
        sequence,
        ..Batch::PLAIN
    };
    let records: Vec<_> = values.iter().map(|value| Record::now(value)).collect();
    batch.of(&records)
}

/// The body of a Produce request of version 3 or 7 for partition 0 of `topic`.
pub fn produce(topic: &str, acks: i16, records: &[u8]) -> Body {
    let one = Body::new()
        .i16(-1)
        .i16(acks)
        .i32(30_000)
        .i32(1)
        .string(topic)
        .i32(1);
    one.i32(0).bytes(records)
}

/// Sends `records` to partition 0 of `topic` with acks=all. Returns the error code and the offset.
pub fn produce_to(node: &mut Connection, topic: &str, records: &[u8]) -> io::Result<(i16, i64)> {
    let mut response = node.try_ask(PRODUCE, 7, &produce(topic, -1, records))?;
    assert_eq!(response.i32(), 1, "one topic");
    assert_eq!(response.string().as_deref(), Some(topic));
    assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
    Ok((response.i16(), response.i64()))
}

/// The end offset of partition 0 of `topic`.
pub fn end_offset(node: &mut Connection, topic: &str) -> i64 {
    try_end_offset(node, topic, 0).expect("ListOffsets has no error")
}

/// The end offset of a partition, or the error code.
pub fn try_end_offset(node: &mut Connection, topic: &str, partition: i32) -> Result<i64, i16> {
    let one = Body::new().i32(-1).i8(0).i32(1).string(topic);
    let mut response = node.ask(LIST_OFFSETS, 2, &one.i32(1).i32(partition).i64(-1));
    response.i32(); // throttle time
    assert_eq!(
        (response.i32(), response.string().as_deref()),
        (1, Some(topic))
    );
    assert_eq!(
        (response.i32(), response.i32()),
        (1, partition),
        "one partition"
    );
    let error = response.i16();
    response.i64(); // timestamp
    if error == 0 {
        Ok(response.i64())
    } else {
        Err(error)
    }
}

/// The key of the API Produce.
pub const PRODUCE: i16 = 0;
/// The key of the API Fetch.
pub const FETCH: i16 = 1;
/// The key of the API ListOffsets.
pub const LIST_OFFSETS: i16 = 2;
/// The key of the API Metadata.
pub const METADATA: i16 = 3;
/// The key of the API FindCoordinator.
pub const FIND_COORDINATOR: i16 = 10;
/// The key of the API ApiVersions.
pub const API_VERSIONS: i16 = 18;
/// The key of the API CreateTopics.
pub const CREATE_TOPICS: i16 = 19;
/// The key of the API DeleteTopics.
pub const DELETE_TOPICS: i16 = 20;
/// The key of the API OffsetForLeaderEpoch.
pub const OFFSET_FOR_LEADER_EPOCH: i16 = 23;
/// The key of the API InitProducerId.
pub const INIT_PRODUCER_ID: i16 = 22;

fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::BrokenPipe
            | ErrorKind::ConnectionAborted
    )
}
