//! Sends the body of a request in small pieces at an even rate.
//!
//! At full speed each part of an upload would fill the link that producers and followers use, whatever the
//! average rate is.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{HttpError, HttpRequestBody};
use ring::rate_limiter::RateLimiter;
use tokio::time::Sleep;

const PIECE_BYTES: usize = 256 << 10;
/// How far a body may be ahead of its rate, so that timers which fire late do not lower it.
const BURST: Duration = Duration::from_millis(5);

/// The bytes a second of each request that begins from now on. There is no limit at first.
#[derive(Clone, Debug)]
pub(crate) struct BodyRate(Arc<AtomicU64>);

impl Default for BodyRate {
    fn default() -> Self {
        BodyRate(Arc::new(AtomicU64::new(u64::MAX)))
    }
}

impl BodyRate {
    pub fn set(&self, bytes_per_second: u64) {
        self.0.store(bytes_per_second, Relaxed);
    }
}

pub(super) struct PacedBody {
    body: HttpRequestBody,
    /// What is left of the last frame of `body`.
    frame: Bytes,
    unsent_bytes: usize,
    bytes_per_second: f64,
    limiter: RateLimiter,
    pause: Option<Pin<Box<Sleep>>>,
}

impl PacedBody {
    pub fn new(body: HttpRequestBody, rate: &BodyRate) -> Self {
        PacedBody {
            unsent_bytes: body.content_length(),
            body,
            frame: Bytes::new(),
            bytes_per_second: rate.0.load(Relaxed) as f64,
            limiter: RateLimiter::default(),
            pause: None,
        }
    }
}

impl Body for PacedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let this = self.get_mut();
        while this.frame.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut this.body).poll_frame(cx)) else {
                return Poll::Ready(None);
            };
            this.frame = frame?.into_data().expect("a request has no trailers");
        }
        if let Some(pause) = &mut this.pause {
            ready!(pause.as_mut().poll(cx));
        }
        let piece = this.frame.split_to(this.frame.len().min(PIECE_BYTES));
        this.unsent_bytes -= piece.len();
        let (bytes, now) = (piece.len() as f64, Instant::now());
        let ahead = this.limiter.acquire(bytes, this.bytes_per_second, now);
        this.pause = ahead
            .checked_sub(BURST)
            .map(|delay| Box::pin(tokio::time::sleep(delay)));
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent_bytes == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.unsent_bytes as u64)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use object_store::PutPayload;

    use super::*;

    #[tokio::test]
    async fn a_body_is_whole_and_never_ahead_of_its_rate() {
        const BYTES_PER_SECOND: u64 = 10_000_000;
        let mut rng = test_rng::Rng::new(1);
        let frames =
            [0, 1, 4 * PIECE_BYTES + 1, 0, PIECE_BYTES].map(|it| Bytes::from(rng.bytes(it)));
        let (expected, rate) = (frames.concat(), BodyRate::default());
        rate.set(BYTES_PER_SECOND);
        let mut body = PacedBody::new(PutPayload::from_iter(frames).into(), &rate);
        assert_eq!(body.size_hint().exact(), Some(expected.len() as u64));
        let (begin, mut sent) = (Instant::now(), Vec::new());
        while !body.is_end_stream() {
            let piece = body.frame().await.unwrap().unwrap().into_data().unwrap();
            let allowed = (begin.elapsed() + BURST).as_secs_f64() * BYTES_PER_SECOND as f64;
            assert!(sent.len() as f64 <= allowed && piece.len() <= PIECE_BYTES);
            sent.extend(piece);
        }
        assert!(sent == expected && body.frame().await.is_none());
    }
}
