//! A thread with one job beside the shards. The session with ZooKeeper has one, so that it is kept alive
//! while logs are recovered and while shards are busy. Its controller has another, and so has the session with a
//! KRaft quorum.

use std::any::Any;
use std::io;
use std::sync::mpsc;

use ring::mailbox::{MailboxSender, channel};

type DedicatedThreadJob = Box<dyn FnOnce() + Send>;

const JOBS_MAX: usize = 16;
/// Limits the unused buffers. Nothing here waits for memory, so a larger response is received all the same.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// The thread. It ends with the process.
pub struct DedicatedNonShardThread {
    jobs: MailboxSender<DedicatedThreadJob>,
}

impl DedicatedNonShardThread {
    pub fn start(
        name: &str,
        interface: ring::KernelIoInterfaceKind,
    ) -> io::Result<DedicatedNonShardThread> {
        let (jobs, mut received) = channel::<DedicatedThreadJob>(JOBS_MAX);
        let (started, start) = mpsc::channel();
        let run = move || {
            let runtime = ring::Runtime::new(ring::RuntimeOptions {
                interface,
                entries: 64,
                buffer_bytes_max: BUFFER_BYTES_MAX,
                buffer_bytes_cached_max: BUFFER_BYTES_MAX,
                ..ring::RuntimeOptions::default()
            });
            // The receiver waits for the result.
            let mut runtime = match runtime {
                Ok(runtime) => runtime,
                Err(error) => return drop(started.send(Err(io::Error::other(error)))),
            };
            let _ = started.send(Ok(()));
            runtime.block_on(async move {
                let mut waiting = Vec::new();
                while received.recv_batch(&mut waiting).await > 0 {
                    waiting.drain(..).for_each(|job| job());
                }
                // The node has started. The tasks go on.
                std::future::pending::<()>().await;
            });
        };
        ring::affinity::spawn_unpinned(name, run)?;
        start.recv().expect("the thread reports its start")?;
        Ok(DedicatedNonShardThread { jobs })
    }

    /// Runs a future on the thread.
    pub fn spawn<F>(&self, create: impl FnOnce() -> F + Send + 'static)
    where
        F: Future<Output = ()> + 'static,
    {
        let sent = self.jobs.try_send(Box::new(move || ring::spawn(create())));
        assert!(sent.is_ok(), "few jobs run at the same time");
    }

    /// Runs a future on the thread, and blocks until it has ended.
    pub fn block_on<T, F>(&self, create: impl FnOnce() -> F + Send + 'static) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
    {
        // A channel is much code, which would be compiled for each type of result.
        let (ended, end) = mpsc::channel::<Box<dyn Any + Send>>();
        self.spawn(async move || {
            // The receiver waits for it.
            let _ = ended.send(Box::new(create().await));
        });
        let result = end.recv().expect("the thread runs each job to its end");
        *result.downcast().expect("the job returns this type")
    }
}
