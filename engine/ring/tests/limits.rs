//! Full queues, full disks, closed peers: errors are returned unchanged, and no data is lost.

use bytes::Bytes;
use ring::buffer::PooledBuffer;
use ring::event::{LocalNotify, oneshot};
use ring::file::{File, RingOrInlineWriteMode};
use ring::net::{self, Piece, TcpListener, TcpStream};
use ring::{Runtime, RuntimeOptions, spawn, timer};
use std::cell::Cell;
use std::fs::OpenOptions;
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::time::Duration;

fn run<F: Future>(future: F) -> F::Output {
    Runtime::new(RuntimeOptions::default())
        .unwrap()
        .block_on(future)
}

fn local() -> std::net::SocketAddr {
    "127.0.0.1:0".parse().unwrap()
}

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind(local(), 16).unwrap();
    let client = net::connect(listener.local_addr().unwrap()).await.unwrap();
    (listener.accept().await.unwrap().0, client)
}

#[test]
fn more_operations_than_queue_entries() {
    const TASKS: u64 = 2000;
    let contents: Vec<u8> = (0..TASKS).flat_map(|i| (i as u32).to_le_bytes()).collect();
    let mut file = tempfile::tempfile().unwrap();
    io::Write::write_all(&mut file, &contents).unwrap();
    // Room for 4 submissions and 32 completions.
    let mut runtime = Runtime::new(RuntimeOptions {
        entries: 4,
        ..RuntimeOptions::default()
    })
    .unwrap();
    runtime.block_on(async {
        let file = File::from_std(file);
        let (done, all) = (Rc::new(LocalNotify::new()), Rc::new(Cell::new(0)));
        for i in 0..TASKS {
            let (file, done, all) = (file.clone(), done.clone(), all.clone());
            spawn(async move {
                let (read, buffer) = file.read_exact_at(PooledBuffer::new(), 4, i * 4).await;
                read.unwrap();
                assert_eq!(buffer[..], (i as u32).to_le_bytes());
                all.set(all.get() + 1);
                done.notify();
            });
        }
        while all.get() < TASKS {
            done.wait().await;
        }
    });
}

#[test]
fn a_full_disk_is_reported() {
    run(async {
        let mut options = OpenOptions::new();
        options.write(true);
        let full = File::from_std(options.open("/dev/full").unwrap());
        for write_path in [RingOrInlineWriteMode::Ring, RingOrInlineWriteMode::Inline] {
            let file = full.clone().with_write_path(write_path);
            let pieces = vec![Bytes::from_static(b"more"), Bytes::from_static(b"data")];
            let error = file
                .clone()
                .write_vectored_all_at(pieces, 0)
                .await
                .unwrap_err();
            assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
            assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        }
    });
}

#[test]
fn writing_to_a_read_only_file_fails() {
    run(async {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let read_only = File::from_std(OpenOptions::new().read(true).open(path).unwrap());
        for write_path in [RingOrInlineWriteMode::Ring, RingOrInlineWriteMode::Inline] {
            let file = read_only.clone().with_write_path(write_path);
            let error = file
                .clone()
                .write_vectored_all_at(vec![Bytes::from_static(b"x")], 0)
                .await;
            assert_eq!(error.unwrap_err().raw_os_error(), Some(libc::EBADF));
            file.clone()
                .write_vectored_all_at(vec![Bytes::new()], 0)
                .await
                .unwrap();
        }
        assert_eq!(
            read_only.truncate(0).await.unwrap_err().raw_os_error(),
            Some(libc::EINVAL)
        );
    });
}

#[test]
fn a_slice_beyond_the_end_of_a_file_is_an_error() {
    run(async {
        let mut file = tempfile::tempfile().unwrap();
        io::Write::write_all(&mut file, b"short").unwrap();
        let (server, _client) = pair().await;
        let piece = Piece::File {
            file: File::from_std(file),
            position: 2,
            len: 10,
        };
        let error = server.send_pieces(vec![piece]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    });
}

#[test]
fn sending_to_a_closed_peer_is_an_error() {
    run(async {
        let file = tempfile::tempfile().unwrap();
        file.set_len(1 << 20).unwrap();
        let slice = Piece::File {
            file: File::from_std(file),
            position: 0,
            len: 1 << 20,
        };
        for piece in [Piece::Bytes(Bytes::from(vec![1; 1 << 20])), slice] {
            let (server, client) = pair().await;
            drop(client);
            let mut sent = Ok(());
            for _ in 0..100 {
                sent = server.send_pieces(vec![piece.clone()]).await;
                if sent.is_err() {
                    break;
                }
            }
            let kind = sent.unwrap_err().kind();
            assert!(
                matches!(
                    kind,
                    io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
                ),
                "{kind}"
            );
        }
    });
}

#[test]
fn a_slow_reader_does_not_block_the_thread() {
    run(async {
        let (server, client) = pair().await;
        server.set_send_buffer_bytes(256 << 10).unwrap();
        let data = Bytes::from((0..4 << 20).map(|i| (i % 251) as u8).collect::<Vec<u8>>());
        let (sent, all_sent) = oneshot();
        let sending = data.clone();
        spawn(async move {
            let half = sending.len() / 2;
            let pieces = vec![sending.slice(..half), sending.slice(half..)];
            let pieces = pieces.into_iter().map(Piece::Bytes).collect();
            server.send_pieces(pieces).await.unwrap();
            sent.send(());
        });
        // This thread continues while the sender waits.
        timer::sleep(Duration::from_millis(2)).await;
        let mut at = 0;
        while at < data.len() {
            let (received, buffer) = client.recv(PooledBuffer::with_capacity(64 << 10)).await;
            assert_ne!(received.unwrap(), 0);
            assert_eq!(buffer[..], data[at..at + buffer.len()]);
            at += buffer.len();
        }
        assert_eq!(all_sent.await, Some(()));
    });
}

#[test]
fn shutdown_ends_a_receive_in_flight() {
    run(async {
        let (server, client) = pair().await;
        let (ended, end) = oneshot();
        let receiving = server.clone();
        spawn(async move { ended.send(receiving.recv(PooledBuffer::new()).await.0.unwrap()) });
        ring::yield_to_end_of_turn().await;
        server.shutdown();
        assert_eq!(end.await, Some(0));
        assert_eq!(client.recv(PooledBuffer::new()).await.0.unwrap(), 0);
    });
}

#[test]
fn an_abandoned_accept_closes_its_connection() {
    run(async {
        let unused = TcpListener::bind(local(), 16).unwrap();
        let accepting = timer::timeout(Duration::from_micros(200), unused.accept());
        assert!(accepting.await.is_err(), "nobody connects");
        let listener = TcpListener::bind(local(), 16).unwrap();
        // Dropped after the kernel has completed the accept, before the future is polled again.
        let mut accepting = Box::pin(listener.accept());
        std::future::poll_fn(|cx| {
            assert!(accepting.as_mut().poll(cx).is_pending());
            std::task::Poll::Ready(())
        })
        .await;
        let client = net::connect(listener.local_addr().unwrap()).await.unwrap();
        timer::sleep(Duration::from_micros(200)).await;
        drop(accepting);
        drop(listener);
        let (received, _) = client.recv(PooledBuffer::new()).await;
        assert!(
            matches!(received, Ok(0) | Err(_)),
            "the accepted socket was closed"
        );
    });
}

#[test]
fn connecting_without_a_listener_is_refused() {
    run(async {
        let listener = TcpListener::bind(local(), 1).unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(
            TcpListener::bind(address, 1).unwrap_err().kind(),
            io::ErrorKind::AddrInUse
        );
        drop(listener);
        let rejected = net::connect(address).await.unwrap_err();
        assert_eq!(rejected.kind(), io::ErrorKind::ConnectionRefused);
    });
}
