//! Starts the threads of a run, passes messages to them, and ends them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender, channel, sync_channel};
use std::thread::JoinHandle;

use super::consumer::BenchWorkloadConsumer;
use super::load_thread::{BenchLoadThread, BenchWorkloadClient};
use super::mailbox::{BenchLoadThreadMailbox, BenchLoadThreadMessage};
use super::plan::GroupProtocol;
use super::producer::BenchWorkloadProducer;
use super::record_source::BenchProduceOrder;
use super::refresh_leaders;
use super::run_context::{BenchGroupMemberIndex, BenchRunContext};
use super::share_consumer::ShareConsumer;
use super::thread_sample::BenchThreadSample;
use super::thread_services::{BenchLoadThreadServices, spawn};
use crate::clock::Nanos;
use crate::{IoErrorContextExt, Result};

/// The threads of a run. They end when this is dropped.
pub struct BenchRunningLoad {
    run: Arc<BenchRunContext>,
    mailboxes: Vec<BenchLoadThreadMailbox>,
    threads: Vec<JoinHandle<()>>,
    reached: Receiver<()>,
    /// The number of threads that have yet to reach their goal.
    awaited: usize,
    /// Disconnected when all members have left their groups.
    members: Receiver<()>,
}

impl BenchRunningLoad {
    /// The first goal of the threads is that their clients are ready.
    pub fn start(run: &Arc<BenchRunContext>) -> Result<Self> {
        let (reach, reached) = channel();
        let (is_member_running, members) = channel();
        let (refresh, refresh_requests) = sync_channel(1);
        let mut load = Self {
            run: Arc::clone(run),
            mailboxes: Vec::new(),
            threads: Vec::new(),
            reached,
            awaited: run.plan.threads.min(run.plan.clients()),
            members,
        };
        let (mut threads, mut receivers) = (Vec::new(), Vec::new());
        for _ in 0..load.awaited {
            let (mailbox, receiver) =
                BenchLoadThreadMailbox::new().context("creating an eventfd")?;
            load.mailboxes.push(mailbox.clone());
            let services = BenchLoadThreadServices::new(Arc::clone(run), mailbox, refresh.clone())?;
            threads.push(BenchLoadThread::new(services, reach.clone()));
            receivers.push(receiver);
        }
        add_clients(run, &mut threads, &is_member_running)?;
        let (run, mailboxes) = (Arc::clone(run), load.mailboxes.clone());
        spawn("bench-metadata", move || {
            refresh_leaders::serve(&run, &refresh_requests, &mailboxes);
        })?;
        for (thread, messages) in threads.into_iter().zip(receivers) {
            (load.threads).push(spawn("bench-load", move || thread.run(&messages))?);
        }
        Ok(load)
    }

    /// Gives the producers an order. The next goal is that they have finished it.
    pub fn produce(&mut self, order: BenchProduceOrder) {
        self.awaited = self.mailboxes.len();
        self.send(|| BenchLoadThreadMessage::Produce(order));
    }

    /// Begins a strict read. The next goal is that the consumers have finished it.
    pub fn read(&mut self) {
        self.run.fetched.store(0, Ordering::Relaxed);
        self.awaited = self.mailboxes.len();
        self.send(|| BenchLoadThreadMessage::Read);
    }

    /// Waits up to `timeout`, and less if a thread reaches its goal.
    pub fn wait(&mut self, timeout: Nanos) {
        if self.reached.recv_timeout(timeout.into()).is_ok() {
            self.awaited -= 1;
        }
    }

    /// Ends the load, and gives the members `timeout` to commit and to leave.
    pub fn stop(&mut self, timeout: Nanos) {
        self.run.is_over.store(true, Ordering::Relaxed);
        self.send(|| BenchLoadThreadMessage::Stop);
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                self.run.errors.fail("a thread of the load has panicked");
            }
        }
        let _ = self.members.recv_timeout(timeout.into());
    }

    pub fn has_reached_goal(&self) -> bool {
        self.awaited == 0
    }

    /// The result is disconnected once the high watermarks have reached all acknowledged offsets, or after a timeout.
    pub fn watch_replication(&self) -> Receiver<()> {
        let (run, (is_waiting, ended)) = (Arc::clone(&self.run), channel::<()>());
        // After an error the run goes on without waiting.
        let _ = spawn("bench-admin", move || {
            drop(super::log_ends(&run));
            drop(is_waiting);
        });
        ended
    }

    pub fn begin_catch_up(&self) {
        self.send(|| BenchLoadThreadMessage::BeginCatchUp);
    }

    /// The counters of each thread since the last call. Threads never block, so they respond at once.
    pub fn take_samples(&self) -> Vec<BenchThreadSample> {
        let request = |mailbox: &BenchLoadThreadMailbox| {
            let (sender, sample) = channel();
            mailbox.send(BenchLoadThreadMessage::TakeSample(sender));
            sample
        };
        let requested: Vec<_> = self.mailboxes.iter().map(request).collect();
        let receive = |sample: Receiver<BenchThreadSample>| {
            let has_ended = |_: &_| self.run.errors.fail("a thread of the load has ended");
            sample.recv().inspect_err(has_ended).unwrap_or_default()
        };
        requested.into_iter().map(receive).collect()
    }

    fn send(&self, message: impl Fn() -> BenchLoadThreadMessage) {
        self.mailboxes.iter().for_each(|it| it.send(message()));
    }
}

impl Drop for BenchRunningLoad {
    fn drop(&mut self) {
        self.stop(Nanos(0));
    }
}

/// Gives the threads the producers in turn, and then the consumers. In a strict run these share no thread.
fn add_clients(
    run: &BenchRunContext,
    threads: &mut [BenchLoadThread],
    is_member_running: &Sender<()>,
) -> Result<()> {
    let reserved = run.plan.strict.map_or(0, |_| run.plan.groups.len());
    let mut number = 0;
    while number < run.plan.producers.per_topic * run.topics.len() {
        let thread = &mut threads[number % (threads.len() - reserved)];
        let producer = BenchWorkloadProducer::new(number, thread.clients.len(), &thread.services)?;
        (thread.clients).push(BenchWorkloadClient::Producer(Box::new(producer)));
        number += 1;
    }
    if reserved > 0 {
        number = threads.len() - reserved;
    }
    for topic in 0..run.topics.len() {
        for (group, plan) in run.plan.groups.iter().enumerate() {
            for member in 0..plan.members {
                let thread = &mut threads[number % threads.len()];
                let index = BenchGroupMemberIndex {
                    topic,
                    group,
                    member,
                };
                let (client, is_running) = (thread.clients.len(), is_member_running.clone());
                let services = &thread.services;
                thread
                    .clients
                    .push(if plan.protocol == GroupProtocol::Share {
                        let consumer = ShareConsumer::new(index, client, is_running, services)?;
                        BenchWorkloadClient::Share(Box::new(consumer))
                    } else {
                        let consumer =
                            BenchWorkloadConsumer::new(index, client, is_running, services)?;
                        BenchWorkloadClient::Consumer(Box::new(consumer))
                    });
                number += 1;
            }
        }
    }
    Ok(())
}
