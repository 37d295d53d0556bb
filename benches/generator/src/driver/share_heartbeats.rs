//! The thread that keeps one consumer in its share group. The consumer gets a message after each heartbeat.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard};

use client::CoordinatorType;
use client::share::ShareMember;

use super::coordinator_client::BenchCoordinatorClient;
use super::mailbox::BenchClientMessage;
use super::run_context::{BenchGroupMemberIndex, RETRY_BACKOFF};
use super::thread_services::{BenchLoadThreadServices, spawn};
use crate::Result;

/// When it is dropped, the member leaves.
pub struct Heartbeats {
    /// Never locked during a request.
    member: Arc<Mutex<ShareMember>>,
    _is_consuming: Sender<()>,
}

impl Heartbeats {
    /// Starts the thread for a client of a load thread. It holds `is_running` until it has left the group.
    pub fn start(
        index: BenchGroupMemberIndex,
        client: usize,
        is_running: Sender<()>,
        services: &BenchLoadThreadServices,
    ) -> Result<Self> {
        let (run, mailbox) = (Arc::clone(&services.run), services.mailbox().clone());
        let id = run.plan.group_id(index.topic, index.group);
        let topics = vec![run.topics[index.topic].name.clone()];
        let member = Arc::new(Mutex::new(ShareMember::new(id.clone(), topics)));
        let (is_consuming, stopped) = channel();
        let heartbeats = Self {
            member: Arc::clone(&member),
            _is_consuming: is_consuming,
        };
        let mut coordinator = BenchCoordinatorClient::new(run, CoordinatorType::Group, id);
        spawn("bench-group", move || {
            let report =
                |epoch| mailbox.send_to_client(client, BenchClientMessage::ShareEpoch(epoch));
            if let Err(error) = stay(&member, index, &mut coordinator, &stopped, report) {
                coordinator.run.errors.fail(error);
            }
            let request = lock(&member).leave();
            if let Some(request) = request {
                // After an error, the session expires.
                let _ = coordinator.call(&request, |it| it.error_code);
            }
            drop(is_running);
        })?;
        Ok(heartbeats)
    }

    pub fn member(&self) -> MutexGuard<'_, ShareMember> {
        lock(&self.member)
    }
}

fn stay(
    member: &Mutex<ShareMember>,
    index: BenchGroupMemberIndex,
    coordinator: &mut BenchCoordinatorClient,
    stopped: &Receiver<()>,
    report: impl Fn(i32),
) -> Result<()> {
    let run = Arc::clone(&coordinator.run);
    loop {
        let request = lock(member).heartbeat();
        let mut pause = RETRY_BACKOFF.into();
        match coordinator.call(&request, |it| it.error_code) {
            Ok(response) => {
                lock(member).on_heartbeat(&response);
                report(response.member_epoch);
                // The group forms sooner if its members notice each other at once.
                if run.has_begun.load(Ordering::Relaxed) || run.group(index).is_stable() {
                    pause = lock(member).heartbeat_interval();
                }
            }
            Err(error) if lock(member).on_error(error.code()) => {
                run.errors.count(error);
                report(-1);
            }
            Err(error) => return Err(error),
        }
        if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            return Ok(());
        }
    }
}

fn lock(member: &Mutex<ShareMember>) -> MutexGuard<'_, ShareMember> {
    member.lock().expect("lock poisoned")
}
