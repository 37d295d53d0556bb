//! Runs a task on every shard for a thread that is no shard, and waits for the results.

use std::rc::Rc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use broker::shard::Shard;
use logging::rate_limit::LineLimit;
use status::{BrokerLifecycleState, NodeStatus, ShardUnresponsiveError};

use super::NodeHealthAndMetricsSource;

/// The time for all shards to respond. Prometheus gives a scrape 10 s by default.
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);

impl NodeHealthAndMetricsSource {
    /// Calls `task_of` with the number of each shard, and runs the task that it returns there. Returns the results
    /// in the order of the shards; none before the node runs, and none once one has ended. Blocks.
    pub(crate) fn run_on_shards<T, F>(
        &self,
        task_of: impl FnMut(usize) -> F,
    ) -> Result<Vec<T>, ShardUnresponsiveError>
    where
        T: Send + 'static,
        F: AsyncFnOnce(Rc<Shard>) -> T + Send + 'static,
    {
        static FAILURES: LineLimit = LineLimit::few();
        let is_starting = matches!(
            self.state(),
            BrokerLifecycleState::Starting | BrokerLifecycleState::Recovery
        );
        let Some(shards) = self.shards.get().filter(|_| !is_starting) else {
            return Ok(Vec::new());
        };
        let began = Instant::now();
        let error = match call_all(&shards.mailboxes, RESPONSE_WITHIN, task_of) {
            Ok(results) => return Ok(results),
            Err(error) => error,
        };
        let is_ending = matches!(
            self.state(),
            BrokerLifecycleState::ShuttingDown | BrokerLifecycleState::NotRunning
        );
        // A shard that has ended drops its messages, so the call fails at once.
        if is_ending && began.elapsed() < RESPONSE_WITHIN {
            return Ok(Vec::new());
        }
        if let Some(more) = FAILURES.due(()) {
            tracing::warn!(%error, "could not collect metrics{more}");
        }
        Err(error)
    }
}

/// `S` is a shard, except in tests.
type MailboxOf<S> = ring::mailbox::MailboxSender<Box<dyn FnOnce(&Rc<S>) + Send>>;

fn call_all<S: 'static, T, F>(
    mailboxes: &[MailboxOf<S>],
    within: Duration,
    mut task_of: impl FnMut(usize) -> F,
) -> Result<Vec<T>, ShardUnresponsiveError>
where
    T: Send + 'static,
    F: AsyncFnOnce(Rc<S>) -> T + Send + 'static,
{
    let deadline = Instant::now() + within;
    let mut responses = Vec::with_capacity(mailboxes.len());
    for (shard, mailbox) in mailboxes.iter().enumerate() {
        let (respond, response) = mpsc::sync_channel(1);
        let task = task_of(shard);
        let message = move |there: &Rc<S>| {
            // After a stall the mailbox may have many calls for which no caller waits.
            if ring::timer::now() < deadline {
                let there = there.clone();
                ring::spawn(async move { drop(respond.try_send(task(there).await)) });
            }
        };
        let sent = mailbox.try_send(Box::new(message));
        sent.map_err(|_| ShardUnresponsiveError::MailboxFull { shard })?;
        responses.push(response);
    }
    let results = responses.iter().enumerate().map(|(shard, response)| {
        let left = deadline.saturating_duration_since(Instant::now());
        let result = response.recv_timeout(left);
        result.map_err(|_: RecvTimeoutError| ShardUnresponsiveError::Timeout { shard, within })
    });
    results.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_in_the_order_of_the_shards() {
        let channels = (0..3).map(|_| ring::mailbox::channel(2));
        let (mailboxes, receivers): (Vec<MailboxOf<usize>>, Vec<_>) = channels.unzip();
        std::thread::scope(|scope| {
            for (number, mut receiver) in receivers.into_iter().enumerate() {
                scope.spawn(move || {
                    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
                    runtime.block_on(async {
                        let mut messages = Vec::new();
                        while receiver.recv_batch(&mut messages).await > 0 {
                            messages.drain(..).for_each(|it| it(&Rc::new(number)));
                        }
                    });
                });
            }
            let task_of = |n| async move |there: Rc<usize>| (n, *there);
            let results = call_all(&mailboxes, Duration::from_secs(600), task_of);
            drop(mailboxes);
            assert_eq!(results, Ok(vec![(0, 0), (1, 1), (2, 2)]));
        });
    }

    #[test]
    fn a_stalled_shard_is_named_and_skips_the_calls_that_it_has_missed() {
        let (mailbox, mut receiver) = ring::mailbox::channel(2);
        let mailboxes: [MailboxOf<()>; 1] = [mailbox];
        let (shard, within) = (0, Duration::from_millis(1));
        let task_of = |_| async |_: Rc<()>| -> u8 { panic!("no caller waits") };
        let call = || call_all(&mailboxes, within, task_of);
        let timeout = Err(ShardUnresponsiveError::Timeout { shard, within });
        assert_eq!([call(), call()], [timeout.clone(), timeout]);
        assert_eq!(call(), Err(ShardUnresponsiveError::MailboxFull { shard }));
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let mut messages = Vec::new();
            assert_eq!(receiver.try_recv_batch(&mut messages), 2);
            messages.into_iter().for_each(|it| it(&Rc::new(())));
            ring::yield_to_end_of_turn().await;
        });
    }
}
