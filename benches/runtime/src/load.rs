//! The loads. Each connection has one frame in flight, and checks the CRC in its response.

use crate::append_frame::{RESPONSE_BYTES, build};
use bytes::Bytes;
use ring::buffer::PooledBuffer;
use ring::net::{TcpStream, connect};
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

#[derive(Clone, Copy)]
pub struct Load {
    /// Without the length field.
    pub frame_bytes: usize,
    connections: u32,
    frames_per_connection: u32,
}

pub const LOADS: [Load; 2] = [
    Load {
        frame_bytes: 1 << 10,
        connections: 64,
        frames_per_connection: 400,
    },
    Load {
        frame_bytes: 64 << 10,
        connections: 8,
        frames_per_connection: 1000,
    },
];

impl Load {
    pub fn frames(self) -> u32 {
        self.connections * self.frames_per_connection
    }

    /// Pins the calling thread, and returns when all frames have their responses.
    pub fn send_to(self, server: SocketAddr) -> io::Result<()> {
        ring::affinity::pin_to_core(crate::LOAD_CORE)?;
        let frame = Bytes::from(build(self.frame_bytes));
        let runtime = ring::Runtime::new(ring::RuntimeOptions::default());
        runtime.map_err(io::Error::other)?.block_on(async {
            let finished = Rc::new(Cell::new(0));
            for _ in 0..self.connections {
                let stream = connect(server).await?;
                stream.set_nodelay()?;
                let (frame, finished) = (frame.clone(), finished.clone());
                ring::spawn(async move {
                    self.send_frames(stream, frame).await;
                    finished.set(finished.get() + 1);
                });
            }
            // Waking a sleeping process would cost the server an interrupt of another core for most responses.
            // That does not happen over a network, so this thread never sleeps.
            while finished.get() < self.connections {
                ring::yield_to_end_of_turn().await;
            }
            Ok(())
        })
    }

    async fn send_frames(self, stream: TcpStream, frame: Bytes) {
        let crc = &frame[frame.len() - RESPONSE_BYTES..];
        let mut buffer = PooledBuffer::new();
        for _ in 0..self.frames_per_connection {
            let sent = stream.send(frame.clone()).await;
            sent.expect("the server takes frames");
            while buffer.len() < RESPONSE_BYTES {
                let received;
                (received, buffer) = stream.recv(buffer).await;
                assert!(matches!(received, Ok(1..)), "no response: {received:?}");
            }
            assert_eq!(&buffer[..], crc, "wrong checksum");
            buffer.consume(RESPONSE_BYTES);
        }
    }
}
