//! Passes the images of committed metadata records from the quorum's observer to the one task that publishes them.
//!
//! Only the newest is kept: a reader that is slow skips images, and never holds the observer back.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};

use controller::MetadataImage;
use protocol::ids::Offset;

/// The metadata after a committed record.
#[derive(Clone, Debug)]
pub struct CommittedMetadataImage {
    /// The same allocation as before, if only the offset has changed.
    pub image: Arc<MetadataImage>,
    /// The offset of the last record in the image.
    pub offset: Offset,
}

/// The newest committed image, for one reader at a time on any thread.
#[derive(Default)]
pub struct CommittedMetadataImageFeed {
    state: Mutex<CommittedMetadataImageFeedState>,
}

#[derive(Default)]
struct CommittedMetadataImageFeedState {
    newest: Option<CommittedMetadataImage>,
    reader: Option<Waker>,
}

impl CommittedMetadataImageFeed {
    /// Replaces the newest image, and wakes the reader.
    pub fn put(&self, image: CommittedMetadataImage) {
        let mut state = self.locked();
        let (replaced, reader) = (state.newest.replace(image), state.reader.take());
        drop(state);
        // Freeing a large image takes long, so the lock is not held.
        drop(replaced);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Waits for an image with an offset above `offset`, and returns the newest. With -1 any image will do.
    pub async fn newer_than(&self, offset: Offset) -> CommittedMetadataImage {
        poll_fn(|context| {
            let mut state = self.locked();
            if let Some(newest) = state.newest.as_ref().filter(|it| it.offset > offset) {
                return Poll::Ready(newest.clone());
            }
            state.reader = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }

    fn locked(&self) -> MutexGuard<'_, CommittedMetadataImageFeedState> {
        self.state.lock().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reader_waits_for_a_later_offset_and_gets_the_newest() {
        let feed = Arc::new(CommittedMetadataImageFeed::default());
        let at = |offset| CommittedMetadataImage {
            image: Arc::default(),
            offset: Offset(offset),
        };
        feed.put(at(3));
        feed.put(at(5));
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            assert_eq!(feed.newer_than(Offset(-1)).await.offset, Offset(5));
            let writer = feed.clone();
            ring::spawn(async move { ring::offload(move || writer.put(at(6))).await });
            assert_eq!(feed.newer_than(Offset(5)).await.offset, Offset(6));
        });
    }
}
