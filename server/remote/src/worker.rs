//! Runs futures on the threads of the store, for callers on any executor.

use std::cell::Cell;
use std::io;

use futures_util::StreamExt;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use tracing::dispatcher::{self, DefaultGuard, Dispatch};

use crate::{ErrorKind, Result};

/// For files and host names. They inherit the CPUs and the priority of the worker, which starts them.
const BLOCKING_THREADS_MAX: usize = 16;
/// How many small requests one caller sends at once.
pub(crate) const PARALLEL_MAX: usize = 16;

thread_local! {
    /// object_store would log each retry. Callers log the final errors, at a limited rate.
    static SILENCE: Cell<Option<DefaultGuard>> = const { Cell::new(None) };
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Priority {
    Normal,
    Background,
}

/// A runtime with a thread for each four cores and at least two, since transfers copy, encrypt and check all their bytes. It ends when this is dropped.
pub(crate) struct Worker {
    pub handle: Handle,
    runtime: Option<Runtime>,
}

impl Worker {
    pub fn start(name: &str, priority: Priority) -> io::Result<Worker> {
        let mut builder = Builder::new_multi_thread();
        builder
            .enable_all()
            .thread_name(name)
            .worker_threads((ring::cores() / 4).max(2))
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .on_thread_start(|| SILENCE.set(Some(dispatcher::set_default(&Dispatch::none()))));
        // Its threads inherit the CPUs and the priority of the one that builds it.
        let building = ring::affinity::spawn_unpinned(name, move || {
            if priority == Priority::Background {
                // Where this is denied, the work has the normal priority.
                let _ = ring::set_background_policy();
            }
            builder.build()
        });
        let runtime = building?.join().expect("a panic ends the process")?;
        Ok(Worker {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// Runs `work` on its threads, until it ends or the returned future is dropped.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (mut sender, receiver) = oneshot::channel();
        let work = Box::pin(work);
        spawn(&self.handle, async move {
            tokio::select! {
                result = work => drop(sender.send(result)),
                () = sender.closed() => {}
            }
        });
        receiver.await.unwrap_or_else(stopped)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.runtime
            .take()
            .into_iter()
            .for_each(Runtime::shutdown_background);
    }
}

/// All tasks have one type, so that the runtime's code is compiled once.
pub(crate) fn spawn(handle: &Handle, task: impl Future<Output = ()> + Send + 'static) {
    handle.spawn(futures_util::FutureExt::boxed(task));
}

/// Runs a call that blocks beside the worker that awaits it.
pub(crate) async fn unblock<T: Send + 'static>(
    call: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, receiver) = oneshot::channel();
    let call: Box<dyn FnOnce() + Send> = Box::new(|| {
        // This thread runs only our own code.
        SILENCE.take();
        drop(sender.send(call()));
    });
    tokio::task::spawn_blocking(call);
    receiver.await.unwrap_or_else(stopped)
}

/// The result of work that was dropped with its runtime.
pub(crate) fn stopped<T, E>(_: E) -> Result<T> {
    Err(ErrorKind::Unavailable.because("the store's thread has stopped"))
}

/// Awaits up to 16 futures at a time, and returns their outputs in order.
pub async fn in_parallel<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    futures_util::stream::iter(futures)
        .buffered(PARALLEL_MAX)
        .collect()
        .await
}
