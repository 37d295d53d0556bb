//! The connection that requests use, shared between threads. While there is none, requests wait for the next.
//!
//! A request stays in the session in which it was created: a write that was decided on an ephemeral znode
//! must not be carried out once that is gone.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use super::requests::ZkRequestSender;
use super::statistics::ZkClientStatistics;
use super::{ZkResponseFuture, ZkResult, ZkSessionId, ZooKeeperClient, ZooKeeperError};

/// Whether a request is sent again if the connection is lost before its response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ZkResendPolicy {
    /// It may be carried out twice.
    AfterLoss,
    /// The caller finds out whether it was carried out.
    Never,
}

/// The connection of a session, if it has one. Clones share it.
#[derive(Clone, Default)]
pub struct CurrentZkConnection {
    state: Arc<Mutex<CurrentZkConnectionState>>,
    pub statistics: Arc<ZkClientStatistics>,
}

#[derive(Default)]
struct CurrentZkConnectionState {
    phase: ZkConnectionPhase,
    /// `None` before the first connection.
    session: Option<ZkSessionId>,
    /// When the connection was lost; `None` if there is one.
    away_since: Option<Instant>,
    /// The tasks that wait for another phase, each once.
    waiting: Vec<Waker>,
}

#[derive(Default)]
enum ZkConnectionPhase {
    /// Requests wait.
    #[default]
    Connecting,
    Connected(Arc<ZkRequestSender>),
    /// The guard no longer admits the connection, and requests fail.
    Suspended(Arc<ZkRequestSender>),
    /// There has been no connection for so long that requests fail.
    GivenUp,
    /// The session is being ended.
    Closing,
    /// ZooKeeper has confirmed that.
    Ended,
}

impl CurrentZkConnection {
    /// The session of the last connection.
    pub fn session(&self) -> ZkSessionId {
        self.lock().session.unwrap_or(ZkSessionId(0))
    }

    /// How long there has been no connection; zero if there is one.
    pub fn away_for(&self) -> Duration {
        let away_since = self.lock().away_since;
        away_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// The connection, also if it is suspended.
    pub fn requests(&self) -> Option<Arc<ZkRequestSender>> {
        match &self.lock().phase {
            ZkConnectionPhase::Connected(requests) | ZkConnectionPhase::Suspended(requests) => {
                Some(requests.clone())
            }
            _ => None,
        }
    }

    /// Lets requests fail, unless the connection is no longer that of `requests`.
    pub fn suspend(&self, requests: &Arc<ZkRequestSender>) {
        self.change(|state| {
            if matches!(&state.phase, ZkConnectionPhase::Connected(own) if Arc::ptr_eq(own, requests)) {
                state.phase = ZkConnectionPhase::Suspended(requests.clone());
                state.away_since = Some(Instant::now());
            }
        });
    }

    /// Lets requests use a suspended connection again, if it is that of `requests`.
    pub fn resume(&self, requests: &Arc<ZkRequestSender>) {
        self.change(|state| {
            if matches!(&state.phase, ZkConnectionPhase::Suspended(own) if Arc::ptr_eq(own, requests)) {
                (state.phase, state.away_since) = (ZkConnectionPhase::Connected(requests.clone()), None);
            }
        });
    }

    /// Sends a request now, or else when there is a connection again.
    pub fn send_request<T: Send + 'static>(
        &self,
        repeat: ZkResendPolicy,
        mut request: impl FnMut(&ZkRequestSender) -> ZkResponseFuture<T> + Send + 'static,
    ) -> ZkResponseFuture<T> {
        let (current, session) = (self.clone(), self.session());
        let usable = self.lock().usable(session).and_then(Result::ok);
        let mut sent = usable.map(|requests| (Instant::now(), request(&requests), requests));
        Box::pin(async move {
            loop {
                let (sent_at, response, requests) = match sent.take() {
                    Some(sent) => sent,
                    None => {
                        let requests = current.wait(|state| state.usable(session)).await?;
                        (Instant::now(), request(&requests), requests)
                    }
                };
                match response.await {
                    Err(ZooKeeperError::Unknown(_)) if requests.is_lost() => {}
                    result => {
                        current
                            .statistics
                            .request_latency
                            .record(sent_at, Instant::now());
                        return result;
                    }
                }
                if repeat == ZkResendPolicy::Never {
                    return Err(unknown("the connection was lost"));
                }
            }
        })
    }

    /// Lets requests use a connection. If the session is being ended, dropping its client does that.
    pub fn connect(&self, requests: ZkRequestSender) {
        self.change(|state| {
            (state.session, state.away_since) = (Some(requests.session()), None);
            state.enter(ZkConnectionPhase::Connected(Arc::new(requests)));
        });
    }

    /// Lets requests wait for the next connection.
    pub fn lose(&self) {
        self.change(|state| {
            state.away_since = Some(Instant::now());
            state.enter(ZkConnectionPhase::Connecting);
        });
    }

    /// Lets requests fail until there is a connection.
    pub fn give_up(&self) {
        self.change(|state| state.enter(ZkConnectionPhase::GivenUp));
    }

    /// Drops the client, which makes the crate end the session, and waits for [`Self::end`].
    pub async fn close(&self) {
        self.change(|state| state.enter(ZkConnectionPhase::Closing));
        self.wait(|state| matches!(state.phase, ZkConnectionPhase::Ended).then_some(()))
            .await
    }

    /// Notes that the session has ended.
    pub fn end(&self) {
        self.change(|state| state.phase = ZkConnectionPhase::Ended);
    }

    fn change(&self, change: impl FnOnce(&mut CurrentZkConnectionState)) {
        let mut state = self.lock();
        change(&mut state);
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
    }

    async fn wait<T>(&self, reached: impl Fn(&CurrentZkConnectionState) -> Option<T>) -> T {
        poll_fn(|cx| {
            let mut state = self.lock();
            if let Some(result) = reached(&state) {
                return Poll::Ready(result);
            }
            if !state.waiting.iter().any(|it| it.will_wake(cx.waker())) {
                state.waiting.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, CurrentZkConnectionState> {
        self.state.lock().expect("lock poisoned")
    }
}

impl CurrentZkConnectionState {
    fn enter(&mut self, phase: ZkConnectionPhase) {
        match self.phase {
            ZkConnectionPhase::Closing | ZkConnectionPhase::Ended => {}
            _ => self.phase = phase,
        }
    }

    /// The connection for a request that was created in `session`; `None` if the request has to wait.
    fn usable(&self, session: ZkSessionId) -> Option<ZkResult<Arc<ZkRequestSender>>> {
        let why = match &self.phase {
            ZkConnectionPhase::Connecting => return None,
            ZkConnectionPhase::Connected(requests) if requests.is_lost() => return None,
            ZkConnectionPhase::Connected(requests) if requests.session() == session => {
                return Some(Ok(requests.clone()));
            }
            ZkConnectionPhase::Connected(_) => "the session has expired",
            ZkConnectionPhase::Suspended(_) => "it is not the right one",
            ZkConnectionPhase::GivenUp => "there is no connection",
            ZkConnectionPhase::Closing | ZkConnectionPhase::Ended => "the session is closed",
        };
        Some(Err(unknown(why)))
    }
}

fn unknown(why: &str) -> ZooKeeperError {
    ZooKeeperError::Unknown(why.to_owned())
}
