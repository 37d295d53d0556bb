//! Runs one kind of blocking work on other threads, with limits on how much of it runs and waits.
//!
//! Scrapes that wait share the next result, not the one in progress, so that no response is older than its request.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use logging::rate_limit::LineLimit;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// How long a request waits for its turn. Few clients wait longer for a response.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The requests of one kind.
pub struct HttpBlockingWorkLimiter {
    /// What they are, for messages.
    kind: &'static str,
    requests: Semaphore,
    threads: Arc<Semaphore>,
}

/// The node has too many requests of one kind, or one has waited too long for those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node is busy with other {0}; try again later")]
pub struct HttpWorkQueueFullError(&'static str);

/// The requests that wait for the same result in [`HttpBlockingWorkLimiter::run_shared`].
pub struct HttpRequestsSharingResult<T>(Mutex<Weak<OnceCell<Result<T, HttpWorkQueueFullError>>>>);

impl<T> Default for HttpRequestsSharingResult<T> {
    fn default() -> Self {
        HttpRequestsSharingResult(Mutex::new(Weak::new()))
    }
}

impl HttpBlockingWorkLimiter {
    /// `requests_max` includes those that run.
    pub fn new(kind: &'static str, running_max: usize, requests_max: usize) -> Self {
        HttpBlockingWorkLimiter {
            kind,
            requests: Semaphore::new(requests_max),
            threads: Arc::new(Semaphore::new(running_max)),
        }
    }

    /// Runs `work` when it is its turn.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HttpWorkQueueFullError> {
        let _admitted = self.admit()?;
        Ok(run_with(self.turn().await?, work).await)
    }

    /// Like [`Self::run`], for work that also needs a turn of `stricter`. It holds none here while it waits there.
    pub async fn run_within<T: Send + 'static>(
        &self,
        stricter: &HttpBlockingWorkLimiter,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HttpWorkQueueFullError> {
        let _admitted = (stricter.admit()?, self.admit()?);
        let stricter_turn = stricter.turn().await?;
        let work = move || {
            let _turn = stricter_turn;
            work()
        };
        Ok(run_with(self.turn().await?, work).await)
    }

    /// Like [`Self::run`], but all requests in `group` that wait get the result of one call. None joins a call
    /// that has begun, so a result is never older than its request.
    pub async fn run_shared<T: Clone + Send + 'static>(
        &self,
        group: &HttpRequestsSharingResult<T>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HttpWorkQueueFullError> {
        let _admitted = self.admit()?;
        let result = group.join();
        let call = || async move {
            let turn = self.turn().await;
            *group.0.lock().expect("lock poisoned") = Weak::new();
            Ok(run_with(turn?, work).await)
        };
        result.get_or_init(call).await.clone()
    }

    fn admit(&self) -> Result<SemaphorePermit<'_>, HttpWorkQueueFullError> {
        self.requests.try_acquire().map_err(|_| self.reject())
    }

    async fn turn(&self) -> Result<OwnedSemaphorePermit, HttpWorkQueueFullError> {
        match tokio::time::timeout(WAIT_MAX, self.threads.clone().acquire_owned()).await {
            Ok(Ok(turn)) => Ok(turn),
            _ => Err(self.reject()),
        }
    }

    fn reject(&self) -> HttpWorkQueueFullError {
        static REJECTED: LineLimit = LineLimit::few();
        let kind = self.kind;
        if let Some(more) = REJECTED.due(kind) {
            tracing::warn!(
                "rejected an HTTP request, since the node is busy with other {kind}{more}"
            );
        }
        HttpWorkQueueFullError(kind)
    }
}

impl<T> HttpRequestsSharingResult<T> {
    fn join(&self) -> Arc<OnceCell<Result<T, HttpWorkQueueFullError>>> {
        let mut next = self.0.lock().expect("lock poisoned");
        let result = next.upgrade().unwrap_or_default();
        *next = Arc::downgrade(&result);
        result
    }
}

/// The thread keeps `turn`, since it goes on if the request's connection is closed.
async fn run_with<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let work = move || {
        let _turn = turn;
        work()
    };
    off_thread(work).await
}

/// Runs `work` on another thread without a queue, for a task that makes one such call at a time.
pub async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.expect("a panic ends the process, and the runtime lasts until then")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn waiting_requests_share_the_next_call_and_too_many_are_rejected() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().build().unwrap().block_on(async {
            let queue = Arc::new(HttpBlockingWorkLimiter::new("scrapes", 1, 4));
            let group = Arc::new(HttpRequestsSharingResult::default());
            let calls = Arc::new(AtomicUsize::new(0));
            let request = |blocked_by: Option<mpsc::Receiver<()>>| {
                let (queue, group, calls) = (queue.clone(), group.clone(), calls.clone());
                let work = move || {
                    blocked_by.inspect(|it| it.recv().unwrap());
                    calls.fetch_add(1, Ordering::SeqCst)
                };
                tokio::spawn(async move { queue.run_shared(&group, work).await })
            };
            let (release, blocked_by) = mpsc::channel();
            let admitted = [Some(blocked_by), None, None, None].map(&request);
            let rejected = request(None).await.unwrap();
            assert_eq!(rejected, Err(HttpWorkQueueFullError("scrapes")));
            release.send(()).unwrap();
            let mut results = Vec::new();
            for one in admitted {
                results.push(one.await.unwrap().unwrap());
            }
            assert_eq!(results, [0, 1, 1, 1]);
            assert_eq!(request(None).await.unwrap(), Ok(2));
        });
    }
}
