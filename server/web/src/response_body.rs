//! Gives hyper a body in small frames, so that the table of connections sees whether the client reads.
//!
//! A large body waits in compressed form. For a client that wants it plain, each frame is decompressed when the
//! socket has room for it.

use std::io::{self, Read};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use flate2::bufread::GzDecoder;
use http::Response;
use hyper::body::{Body, Frame, SizeHint};

use crate::connection::BUFFER_BYTES_MAX;
use crate::connection_table::{
    HttpConnectionHandle, HttpResponseSendCost, HttpSendProgressReporter,
};
use crate::response::HttpDecompressedBodyLength;

const FRAME_BYTES: usize = 16 * 1024;
/// The decoder with its window of 32 KiB, and the frames that hyper holds.
const DECOMPRESSION_BYTES: usize = 48 * 1024 + BUFFER_BYTES_MAX + FRAME_BYTES;

/// The part of a response's body that hyper has yet to take.
pub struct HttpResponseBodyFrames {
    /// The connection counts as sending until all slices and clones of it are dropped.
    stored: Bytes,
    decoder: Option<GzDecoder<Reader<Bytes>>>,
    bytes_left: usize,
    progress: HttpSendProgressReporter,
}

struct HttpDecompressedFrame {
    bytes: Vec<u8>,
    _stored: Bytes,
}

impl HttpResponseBodyFrames {
    /// Takes the pool of the response, and whether it is decompressed, from its extensions.
    pub fn begin(response: Response<Bytes>, connection: &HttpConnectionHandle) -> Response<Self> {
        let plain = response
            .extensions()
            .get::<HttpDecompressedBodyLength>()
            .copied();
        let cost = HttpResponseSendCost {
            pool: response.extensions().get().copied(),
            sent_bytes: plain.map_or(response.body().len(), |length| length.0),
            buffer_bytes: plain.map_or(0, |_| DECOMPRESSION_BYTES),
        };
        response.map(|body| {
            let stored = connection.begin_sending(body, cost);
            HttpResponseBodyFrames {
                decoder: plain.map(|_| GzDecoder::new(stored.clone().reader())),
                stored,
                bytes_left: cost.sent_bytes,
                progress: connection.progress_reporter(),
            }
        })
    }

    fn next_frame(&mut self) -> io::Result<Bytes> {
        let length = self.bytes_left.min(FRAME_BYTES);
        self.bytes_left -= length;
        self.progress.report();
        let Some(decoder) = &mut self.decoder else {
            return Ok(self.stored.split_to(length));
        };
        let mut bytes = vec![0; length];
        decoder.read_exact(&mut bytes)?;
        Ok(Bytes::from_owner(HttpDecompressedFrame {
            bytes,
            _stored: self.stored.clone(),
        }))
    }
}

impl Body for HttpResponseBodyFrames {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        Poll::Ready((self.bytes_left > 0).then(|| self.next_frame().map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes_left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left as u64)
    }
}

impl AsRef<[u8]> for HttpDecompressedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
