//! Mailboxes between threads: no message is lost or duplicated, order is kept, and the capacity is
//! respected.

use ring::mailbox::{MailboxReceiver, MailboxSendError, MailboxSender, channel};
use ring::{Runtime, RuntimeOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

fn receive<T: Send>(mut receiver: MailboxReceiver<T>, mut each: impl FnMut(T)) {
    Runtime::new(RuntimeOptions::default())
        .unwrap()
        .block_on(async move {
            let mut batch = Vec::new();
            while receiver.recv_batch(&mut batch).await > 0 {
                batch.drain(..).for_each(&mut each);
            }
        });
}

/// Retries until the mailbox has room.
fn send<T: Send>(sender: &MailboxSender<T>, mut message: T) {
    while let Err(MailboxSendError(back)) = sender.try_send(message) {
        message = back;
        thread::yield_now();
    }
}

#[test]
fn two_million_messages_pass_a_small_mailbox() {
    const EACH: u64 = 1_000_000;
    let (sender, receiver) = channel(64);
    let senders: Vec<_> = (0..2u64)
        .map(|number| {
            let sender = sender.clone();
            thread::spawn(move || (0..EACH).for_each(|i| send(&sender, (number, i))))
        })
        .collect();
    drop(sender);
    let mut next = [0; 2];
    receive(receiver, |(number, i)| {
        assert_eq!(
            i, next[number as usize],
            "in the order in which they were sent"
        );
        next[number as usize] += 1;
    });
    assert_eq!(next, [EACH; 2]);
    senders
        .into_iter()
        .for_each(|sender| sender.join().unwrap());
}

#[test]
fn messages_wake_a_sleeping_thread() {
    // Each side sleeps in the kernel before each message: a lost wake would hang.
    let (ask, shard_requests) = channel::<u32>(4);
    let (response, mut responses) = channel(4);
    let responding =
        thread::spawn(move || receive(shard_requests, |i| response.try_send(i + 1).unwrap()));
    Runtime::new(RuntimeOptions::default())
        .unwrap()
        .block_on(async {
            let mut got = Vec::new();
            for i in 0..20_000 {
                ask.try_send(i).unwrap();
                assert_eq!(responses.recv_batch(&mut got).await, 1);
                assert_eq!(got.pop(), Some(i + 1));
            }
        });
    drop(ask);
    responding.join().unwrap();
}

#[test]
fn a_full_mailbox_returns_the_message() {
    let (sender, mut receiver) = channel(4);
    for i in 0..4 {
        sender.try_send(i).unwrap();
    }
    assert_eq!(sender.try_send(4), Err(MailboxSendError(4)));
    let mut batch = Vec::new();
    assert_eq!(receiver.try_recv_batch(&mut batch), 4);
    assert_eq!(batch, [0, 1, 2, 3]);
    sender.try_send(4).unwrap();
    assert_eq!(receiver.try_recv_batch(&mut batch), 1);
    drop(receiver);
    assert_eq!(
        sender.try_send(5),
        Err(MailboxSendError(5)),
        "the receiver was dropped"
    );
}

#[test]
fn undelivered_messages_are_dropped_once() {
    struct Counted(Arc<AtomicUsize>);
    impl Drop for Counted {
        fn drop(&mut self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
    let drops = Arc::new(AtomicUsize::new(0));
    for taken in 0..=3 {
        drops.store(0, Ordering::Relaxed);
        let (sender, mut receiver) = channel(2);
        let mut batch = Vec::new();
        for _ in 0..taken {
            sender.try_send(Counted(drops.clone())).unwrap();
            receiver.try_recv_batch(&mut batch);
        }
        for _ in 0..2 {
            sender.try_send(Counted(drops.clone())).unwrap();
        }
        drop(receiver);
        drop(sender);
        drop(batch);
        assert_eq!(drops.load(Ordering::Relaxed), taken + 2);
    }
}

#[test]
fn quiet_messages_arrive_with_the_next_wake_up_and_do_not_fill_the_mailbox() {
    let (sender, receiver) = channel::<u32>(256);
    let (forward, received) = std::sync::mpsc::channel();
    let receiving = thread::spawn(move || receive(receiver, |i| forward.send(i).unwrap()));
    for first in (0..2000).step_by(2) {
        sender.try_send_quietly(first).unwrap();
        sender.try_send(first + 1).unwrap();
        assert!(received.iter().take(2).eq(first..first + 2));
    }
    for _ in 0..100 {
        (0..128).for_each(|i| sender.try_send_quietly(i).unwrap());
        assert_eq!(received.iter().take(64).count(), 64);
        sender.try_send(u32::MAX).unwrap();
        assert_eq!(received.iter().nth(64), Some(u32::MAX));
    }
    drop(sender);
    receiving.join().unwrap();
}
