//! Drops a connection's future at every await, while the kernel may be using its memory.
//!
//! In debug builds, released memory is filled with a poison that test data never contains. If the
//! kernel read from a released buffer, the poison would be in the stream or the file; if it wrote
//! into one, the poison in the pool would be damaged.

use bytes::Bytes;
use ring::buffer::{POISON, PooledBuffer, pool};
use ring::event::oneshot;
use ring::file::{File, RingOrInlineWriteMode};
use ring::net::{self, Piece, TcpListener, TcpStream};
use ring::{Runtime, RuntimeOptions, spawn, timer, yield_now};
use std::fs::OpenOptions;
use std::future::{Future, poll_fn};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsFd;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

const MESSAGE_BYTES: usize = 24 << 10;
const MESSAGES: usize = 2;

/// Test data without the poison, which identifies its position.
fn message(number: usize) -> Vec<u8> {
    (0..MESSAGE_BYTES)
        .map(|i| ((i / 7 + number * 31) % 200) as u8)
        .collect()
}

/// When a future is dropped after its last poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kill {
    /// In the same turn: its operation is queued, but not submitted.
    Unsubmitted,
    /// When it is woken: its operation is completed.
    Responded,
    /// One turn later: its operation is submitted.
    Submitted,
}

/// Polls `future` `polls` times, then drops it. Returns whether it was finished before. Must run in
/// a task.
async fn killed_after(polls: usize, kill: Kill, future: impl Future<Output = ()>) -> bool {
    let mut future = pin!(future);
    let mut polled = 0;
    let done = poll_fn(|cx| {
        if polled == polls {
            return Poll::Ready(false);
        }
        polled += 1;
        match future.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(true),
            Poll::Pending if polled == polls && kill != Kill::Responded => Poll::Ready(false),
            Poll::Pending => Poll::Pending,
        }
    })
    .await;
    if !done && kill == Kill::Submitted {
        timer::sleep(Duration::from_nanos(1)).await;
    }
    done
}

/// Receives messages, appends them to the file, and sends each back twice: from memory and from the
/// file.
async fn serve(stream: TcpStream, file: File) {
    let mut buffer = PooledBuffer::new();
    let mut position = 0;
    loop {
        while buffer.len() < MESSAGE_BYTES {
            let received;
            (received, buffer) = stream.recv(buffer).await;
            if !matches!(received, Ok(1..)) {
                return;
            }
        }
        let message = buffer.split_frozen(MESSAGE_BYTES);
        let pieces = vec![message.slice(..100), message.slice(100..)];
        file.clone()
            .write_vectored_all_at(pieces, position)
            .await
            .unwrap();
        let (read, from_file) = file
            .read_exact_at(PooledBuffer::new(), MESSAGE_BYTES / 2, position)
            .await;
        read.unwrap();
        let len = (MESSAGE_BYTES / 2) as u32;
        let rest = position + u64::from(len);
        let response = vec![
            Piece::Bytes(message),
            Piece::Bytes(from_file.freeze()),
            Piece::File {
                file: file.clone(),
                position: rest,
                len,
            },
        ];
        if stream.send_pieces(response).await.is_err() {
            return;
        }
        position += MESSAGE_BYTES as u64;
    }
}

/// Sends the messages and checks the received part of the responses.
async fn client(address: SocketAddr) {
    let stream = net::connect(address).await.unwrap();
    let sending = stream.clone();
    let (sent, all_sent) = oneshot();
    spawn(async move {
        for number in 0..MESSAGES {
            if sending.send(Bytes::from(message(number))).await.is_err() {
                break;
            }
        }
        let socket = std::net::TcpStream::from(sending.as_fd().try_clone_to_owned().unwrap());
        // Fails if the server has already closed the connection.
        let _ = socket.shutdown(Shutdown::Write);
        sent.send(());
    });
    let expected = (0..MESSAGES).flat_map(|number| [message(number), message(number)].concat());
    let expected: Vec<u8> = expected.collect();
    let mut at = 0;
    loop {
        let (received, buffer) = stream.recv(PooledBuffer::new()).await;
        if !matches!(received, Ok(1..)) {
            break;
        }
        assert_eq!(
            buffer[..],
            expected[at..at + buffer.len()],
            "wrong response at {at}"
        );
        at += buffer.len();
    }
    all_sent.await;
}

/// Takes all memory from the pool and checks that it was not written after its release.
fn check_pool() {
    if cfg!(debug_assertions) {
        for class in [4 << 10, 16 << 10, 64 << 10, 256 << 10] {
            let mut buffers: Vec<_> = (0..4).map(|_| PooledBuffer::with_capacity(class)).collect();
            for buffer in &mut buffers {
                // Unused memory is zero.
                let spare = buffer.spare_mut();
                let first = spare[0];
                assert!(
                    first == POISON || first == 0,
                    "the kernel wrote into released memory"
                );
                assert!(
                    spare.iter().all(|&byte| byte == first),
                    "the kernel wrote into released memory"
                );
            }
        }
    }
}

fn kill_after(polls: usize, kill: Kill) -> bool {
    let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let path = directory.path().join("appended");
    let mut runtime = Runtime::new(RuntimeOptions::default()).unwrap();
    let was_done = runtime.block_on(async {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = File::from_std(options.open(&path).unwrap())
            .with_write_path(RingOrInlineWriteMode::Ring);
        let local = "127.0.0.1:0".parse().unwrap();
        let listener = TcpListener::bind(local, 4).unwrap();
        let (finished, client_finished) = oneshot();
        let address = listener.local_addr().unwrap();
        spawn(async move {
            client(address).await;
            finished.send(());
        });
        let (stream, _) = listener.accept().await.unwrap();
        stream.set_send_buffer_bytes(16 << 10).unwrap();
        let (killed, was_killed) = oneshot();
        let serving = serve(stream.clone(), file);
        spawn(async move {
            let was_done = killed_after(polls, kill, serving).await;
            check_pool();
            killed.send(was_done);
        });
        let was_done = was_killed.await.unwrap();
        stream.shutdown();
        client_finished.await;
        // Wait for the cancelled operations.
        for _ in 0..8 {
            yield_now().await;
            timer::sleep(Duration::from_micros(50)).await;
        }
        check_pool();
        was_done
    });
    drop(runtime);
    assert_eq!(pool().in_use_bytes(), 0, "a buffer was leaked");
    let appended = std::fs::read(&path).unwrap();
    let expected: Vec<u8> = (0..MESSAGES).flat_map(message).collect();
    assert!(
        appended == expected[..appended.len()],
        "the file has wrong data"
    );
    was_done
}

#[test]
fn the_kernel_never_uses_released_memory() {
    for kill in [Kill::Unsubmitted, Kill::Submitted, Kill::Responded] {
        let mut polls = 0;
        while !kill_after(polls, kill) {
            polls += 1;
            assert!(polls < 1000, "the connection ends by itself eventually");
        }
        assert!(polls > 3 * MESSAGES, "the future has only {polls} awaits");
    }
}

#[test]
fn an_ending_runtime_waits_for_its_buffers() {
    let mut runtime = Runtime::new(RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let local = "127.0.0.1:0".parse().unwrap();
        let listener = TcpListener::bind(local, 4).unwrap();
        let client = net::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        for stream in [client, server] {
            spawn(async move {
                drop(stream.recv(PooledBuffer::with_capacity(1 << 20)).await);
                panic!("nothing is sent");
            });
        }
        spawn(async move { drop(listener.accept().await) });
        ring::yield_to_end_of_turn().await;
        timer::sleep(Duration::from_micros(100)).await;
        assert_eq!(pool().in_use_bytes(), 2 << 20);
    });
    drop(runtime);
    assert_eq!(pool().in_use_bytes(), 0);
}
