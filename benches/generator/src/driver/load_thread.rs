//! The epoll loop of one thread of the load, with its share of the producers and consumers.

use std::sync::mpsc::{Receiver, Sender};

use super::consumer::BenchWorkloadConsumer;
use super::mailbox::{BenchClientMessage, BenchLoadThreadMessage};
use super::producer::BenchWorkloadProducer;
use super::share_consumer::ShareConsumer;
use super::thread_services::{BenchConnectionToken, BenchLoadThreadServices};
use crate::clock::Nanos;
use crate::poller::PollInterest;
use crate::{BenchError, IoErrorContextExt, Result};

const MAILBOX_TOKEN: u64 = u64::MAX;
/// Keeps the timeout within what every kernel accepts.
const WAIT_MAX: Nanos = Nanos(60_000_000_000);
/// Members on other threads complete a group without waking this thread.
const READY_CHECK_INTERVAL: Nanos = Nanos(10_000_000);

pub enum BenchWorkloadClient {
    Producer(Box<BenchWorkloadProducer>),
    Consumer(Box<BenchWorkloadConsumer>),
    Share(Box<ShareConsumer>),
}

pub struct BenchLoadThread {
    pub services: BenchLoadThreadServices,
    pub clients: Vec<BenchWorkloadClient>,
    /// When each client is polled next.
    wake_at: Vec<Nanos>,
    awaited: Option<BenchLoadThreadGoal>,
    /// Gets a message when the awaited goal is reached.
    reached: Sender<()>,
    cpu_at_last_sample: Nanos,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BenchLoadThreadGoal {
    ClientsReady,
    ProducersFinished,
    ConsumersFinished,
}

impl BenchLoadThread {
    /// `reached` gets a message when all clients are ready, and one whenever they have finished an order.
    pub fn new(services: BenchLoadThreadServices, reached: Sender<()>) -> Self {
        Self {
            services,
            clients: Vec::new(),
            wake_at: Vec::new(),
            awaited: Some(BenchLoadThreadGoal::ClientsReady),
            reached,
            cpu_at_last_sample: Nanos(0),
        }
    }

    /// Runs until a message ends it.
    pub fn run(mut self, messages: &Receiver<BenchLoadThreadMessage>) {
        if let Err(error) = self.serve(messages) {
            self.services.run.errors.fail(error);
        }
    }

    fn serve(&mut self, messages: &Receiver<BenchLoadThreadMessage>) -> Result<()> {
        let (poller, mailbox) = (&self.services.poller, self.services.mailbox());
        let added = poller.add(mailbox, MAILBOX_TOKEN, PollInterest::Read);
        added.context("waiting for messages")?;
        self.wake_at = vec![Nanos(0); self.clients.len()];
        let (mut events, mut busy_since) = (Vec::new(), Nanos::now());
        loop {
            let wake_at = self.poll_clients();
            let now = Nanos::now();
            let mut timeout = wake_at.since(now).min(WAIT_MAX);
            if self.check_goal() == Some(BenchLoadThreadGoal::ClientsReady) {
                timeout = timeout.min(READY_CHECK_INTERVAL);
            }
            self.services.sample.busy.0 += now.since(busy_since).0;
            let waited = self.services.poller.wait(Some(timeout), &mut events);
            waited.map_err(|error| BenchError::io("waiting for sockets".into(), error))?;
            busy_since = if timeout == Nanos(0) {
                now
            } else {
                Nanos::now()
            };
            for event in events.iter().filter(|event| event.token != MAILBOX_TOKEN) {
                let BenchConnectionToken { client, link } = event.token.into();
                self.wake_at[client] = Nanos(0);
                match &mut self.clients[client] {
                    BenchWorkloadClient::Producer(it) => {
                        it.on_socket(link, *event, &mut self.services)
                    }
                    BenchWorkloadClient::Share(it) => {
                        it.on_socket(link, *event, &mut self.services)
                    }
                    BenchWorkloadClient::Consumer(it) => {
                        it.on_socket(link, *event, &mut self.services)
                    }
                }
            }
            if events.iter().any(|event| event.token == MAILBOX_TOKEN) {
                self.services.mailbox().reset_wake_up();
                if !messages.try_iter().all(|message| self.handle(message)) {
                    return Ok(());
                }
            }
        }
    }

    /// Polls the clients that are due, and returns when the next one is.
    fn poll_clients(&mut self) -> Nanos {
        if self.services.run.errors.failure().is_some() {
            return Nanos::NEVER;
        }
        let (mut now, mut earliest) = (Nanos::now(), Nanos::NEVER);
        for (client, wake_at) in self.clients.iter_mut().zip(&mut self.wake_at) {
            if *wake_at <= now {
                now = Nanos::now();
                *wake_at = match client {
                    BenchWorkloadClient::Producer(it) => it.poll(now, &mut self.services),
                    BenchWorkloadClient::Share(it) => it.poll(now, &mut self.services),
                    BenchWorkloadClient::Consumer(it) => it.poll(now, &mut self.services),
                };
            }
            earliest = earliest.min(*wake_at);
        }
        earliest
    }

    /// Reports the awaited goal if it is reached, and returns it otherwise.
    fn check_goal(&mut self) -> Option<BenchLoadThreadGoal> {
        use BenchLoadThreadGoal::{ClientsReady, ConsumersFinished, ProducersFinished};
        let goal = self.awaited?;
        let is_reached = self.clients.iter().all(|client| match (goal, client) {
            (ClientsReady, BenchWorkloadClient::Producer(it)) => it.is_ready(),
            (ClientsReady, BenchWorkloadClient::Consumer(it)) => it.is_ready(&self.services.run),
            (ClientsReady, BenchWorkloadClient::Share(it)) => it.is_ready(&self.services.run),
            (ProducersFinished, BenchWorkloadClient::Producer(it)) => it.is_finished(),
            (ConsumersFinished, BenchWorkloadClient::Consumer(it)) => {
                it.is_finished(&self.services.run)
            }
            (ProducersFinished | ConsumersFinished, _) => true,
        });
        if is_reached {
            self.awaited = None;
            // The receiver is gone only after the run.
            let _ = self.reached.send(());
        }
        self.awaited
    }

    /// Returns whether the thread goes on.
    fn handle(&mut self, message: BenchLoadThreadMessage) -> bool {
        use BenchWorkloadClient::{Consumer, Producer, Share};
        match message {
            BenchLoadThreadMessage::Produce(order) => {
                self.awaited = Some(BenchLoadThreadGoal::ProducersFinished);
                self.for_all_clients(|client, services| {
                    if let Producer(producer) = client {
                        producer.begin(order, services);
                    }
                });
            }
            BenchLoadThreadMessage::BeginCatchUp => {
                self.for_all_clients(|client, services| match client {
                    Producer(_) => {}
                    Consumer(consumer) => consumer.resume(),
                    Share(consumer) => consumer.resume(&services.run),
                })
            }
            BenchLoadThreadMessage::Read => {
                self.awaited = Some(BenchLoadThreadGoal::ConsumersFinished);
                self.for_all_clients(|client, services| {
                    if let Consumer(consumer) = client {
                        consumer.assign_share(services);
                        consumer.resume();
                    }
                });
            }
            BenchLoadThreadMessage::LeadersChanged => {
                self.services.leaders = self.services.run.leaders();
                self.for_all_clients(|client, services| match client {
                    Producer(producer) => producer.follow_leaders(services),
                    Consumer(consumer) => consumer.follow_leaders(services),
                    Share(consumer) => consumer.follow_leaders(services),
                });
            }
            BenchLoadThreadMessage::TakeSample(samples) => {
                let mut sample = std::mem::take(&mut self.services.sample);
                let cpu = Nanos::thread_cpu_time();
                sample.cpu = cpu.since(std::mem::replace(&mut self.cpu_at_last_sample, cpu));
                // The sender of this message waits for the sample.
                let _ = samples.send(sample);
            }
            BenchLoadThreadMessage::ToClient(client, message) => self.deliver(client, message),
            BenchLoadThreadMessage::Stop => return false,
        }
        true
    }

    fn deliver(&mut self, client: usize, message: BenchClientMessage) {
        use BenchClientMessage::{Group, Opened, ShareEpoch, Transaction};
        use BenchWorkloadClient::{Consumer, Producer, Share};
        self.wake_at[client] = Nanos(0);
        let services = &mut self.services;
        match (&mut self.clients[client], message) {
            (Producer(it), Opened(link, connection)) => it.on_opened(link, connection, services),
            (Consumer(it), Opened(link, connection)) => it.on_opened(link, connection, services),
            (Producer(it), Transaction(response)) => it.on_transaction(response, services),
            (Consumer(it), Group(event)) => it.on_group(event, services),
            (Share(it), Opened(link, connection)) => it.on_opened(link, connection, services),
            (Share(it), ShareEpoch(epoch)) => it.on_epoch(epoch, services),
            (_, Group(_) | ShareEpoch(_) | Transaction(_)) => {
                unreachable!("a client gets messages only from its own threads")
            }
        }
    }

    fn for_all_clients(
        &mut self,
        change: impl Fn(&mut BenchWorkloadClient, &BenchLoadThreadServices),
    ) {
        (self.clients.iter_mut()).for_each(|client| change(client, &self.services));
        self.wake_at.fill(Nanos(0));
    }
}
