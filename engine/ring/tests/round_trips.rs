//! The runtime's operations on real sockets and files.

use bytes::Bytes;
use ring::buffer::PooledBuffer;
use ring::file::{File, RingOrInlineWriteMode};
use ring::net::{self, Piece, TcpListener, TcpStream};
use ring::{Runtime, RuntimeOptions, spawn};
use std::fs::OpenOptions;
use std::future::Future;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::MetadataExt;
use std::rc::Rc;

fn run<F: Future>(future: F) -> F::Output {
    Runtime::new(RuntimeOptions::default())
        .unwrap()
        .block_on(future)
}

fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 16).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn pair() -> (TcpStream, TcpStream) {
    let (listener, address) = listen();
    let client = net::connect(address).await.unwrap();
    let (server, peer) = listener.accept().await.unwrap();
    assert_eq!(peer, client.local_addr().unwrap());
    (server, client)
}

async fn receive_all(stream: &TcpStream, len: usize) -> Vec<u8> {
    let mut all = Vec::new();
    while all.len() < len {
        let (received, buffer) = stream.recv(PooledBuffer::new()).await;
        assert_ne!(
            received.unwrap(),
            0,
            "ended after {} of {len} bytes",
            all.len()
        );
        all.extend_from_slice(&buffer);
    }
    all
}

fn pattern(len: usize, seed: u8) -> Vec<u8> {
    (0..len)
        .map(|i| (i as u8).wrapping_mul(31).wrapping_add((i >> 8) as u8) ^ seed)
        .collect()
}

#[test]
fn names_and_addresses_are_resolved() {
    run(async {
        for host in ["127.0.0.1", "::1", "localhost"] {
            let found = net::resolve(host, 9092).await.unwrap();
            assert!(
                found
                    .iter()
                    .all(|a| a.port() == 9092 && a.ip().is_loopback())
            );
            assert!(!found.is_empty(), "{host}");
        }
        assert!(net::resolve("not a name", 9092).await.is_err());
    });
}

#[test]
fn echo_over_many_connections() {
    run(async {
        let (listener, address) = listen();
        spawn(async move {
            for _ in 0..32 {
                let (stream, _) = listener.accept().await.unwrap();
                spawn(async move {
                    loop {
                        let (received, buffer) = stream.recv(PooledBuffer::new()).await;
                        if received.unwrap() == 0 {
                            return;
                        }
                        stream.send(buffer.freeze()).await.unwrap();
                    }
                });
            }
        });
        let done = Rc::new(ring::event::LocalNotify::new());
        let count = Rc::new(std::cell::Cell::new(0));
        for c in 0..32u8 {
            let (done, count) = (done.clone(), count.clone());
            spawn(async move {
                let stream = net::connect(address).await.unwrap();
                for i in 0..50u8 {
                    let message = pattern(1 + usize::from(i) * 97, c ^ i);
                    stream.send(Bytes::from(message.clone())).await.unwrap();
                    assert_eq!(receive_all(&stream, message.len()).await, message);
                }
                count.set(count.get() + 1);
                done.notify();
            });
        }
        while count.get() < 32 {
            done.wait().await;
        }
    });
}

#[test]
fn pieces_of_bytes_and_files_arrive_in_order() {
    run(async {
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let path = directory.path().join("slices");
        let contents = pattern(5 << 20, 9);
        std::fs::write(&path, &contents).unwrap();
        let file = File::from_std(OpenOptions::new().read(true).open(&path).unwrap());
        let (server, client) = pair().await;
        let slice = |position: usize, len: usize| Piece::File {
            file: file.clone(),
            position: position as u64,
            len: len as u32,
        };
        let header = Bytes::from_static(b"header");
        let pieces = vec![
            Piece::Bytes(header.clone()),
            slice(100, 3 << 20),
            Piece::Bytes(header.clone()),
            Piece::Bytes(Bytes::new()),
            Piece::Bytes(header.clone()),
            slice(4 << 20, 1 << 20),
            slice(0, 0),
            Piece::Bytes(header.clone()),
            Piece::Bytes(Bytes::from(pattern(1 << 20, 3))),
        ];
        let mut expected = Vec::new();
        expected.extend_from_slice(&header);
        expected.extend_from_slice(&contents[100..100 + (3 << 20)]);
        expected.extend_from_slice(&header);
        expected.extend_from_slice(&header);
        expected.extend_from_slice(&contents[4 << 20..]);
        expected.extend_from_slice(&header);
        expected.extend_from_slice(&pattern(1 << 20, 3));
        // Cold first: the kernel cannot evict pages that a socket still refers to after `sendfile`.
        for cold in [true, false] {
            if cold {
                drop_cache(&path);
                assert!(!file.is_cached(0, 5 << 20));
            }
            let (server, pieces) = (server.clone(), pieces.clone());
            spawn(async move { server.send_pieces(pieces).await.unwrap() });
            assert!(receive_all(&client, expected.len()).await == expected);
        }
    });
}

/// Like files on ZFS, or on FUSE without a cache.
#[test]
fn files_that_are_never_cached_can_be_sent() {
    run(async {
        let path = "/proc/version";
        let contents = std::fs::read(path).unwrap();
        let file = File::from_std(OpenOptions::new().read(true).open(path).unwrap());
        let (server, client) = pair().await;
        for _ in 0..2 {
            let len = contents.len() as u32 - 1;
            let (file, position) = (file.clone(), 1);
            let slice = Piece::File {
                file,
                position,
                len,
            };
            server.send_pieces(vec![slice]).await.unwrap();
            assert_eq!(receive_all(&client, len as usize).await, contents[1..]);
        }
    });
}

fn drop_cache(path: &std::path::Path) {
    use std::os::fd::AsRawFd;
    let file = std::fs::File::open(path).unwrap();
    file.sync_all().unwrap();
    // SAFETY: fadvise takes no pointers.
    let rc = unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
    assert_eq!(rc, 0);
}

#[test]
fn files_work_with_both_write_paths() {
    run(async {
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        for write_path in [RingOrInlineWriteMode::Ring, RingOrInlineWriteMode::Inline] {
            let path = directory.path().join(format!("{write_path:?}"));
            let mut options = OpenOptions::new();
            options.read(true).write(true).create_new(true);
            let file = File::from_std(options.open(&path).unwrap()).with_write_path(write_path);
            // More pieces than one system call takes.
            let pieces: Vec<_> = (0..3000)
                .map(|i| Bytes::from(pattern(i % 50, i as u8)))
                .collect();
            let expected: Vec<_> = pieces.iter().flatten().copied().collect();
            file.clone()
                .write_vectored_all_at(pieces, 10)
                .await
                .unwrap();
            file.fdatasync().await.unwrap();
            assert_eq!(file.len().unwrap(), 10 + expected.len() as u64);
            let (read, buffer) = file
                .read_exact_at(PooledBuffer::new(), expected.len(), 10)
                .await;
            read.unwrap();
            assert_eq!(&buffer[..], expected);
            let mut start = [0; 4];
            assert_eq!(file.try_read_at(&mut start, 10).unwrap(), Some(4));
            assert_eq!(start, expected[..4]);
            file.sync_range(0, 4096).await.unwrap();
            file.truncate(7).await.unwrap();
            file.fdatasync().await.unwrap();
            let (read, buffer) = file.read_exact_at(PooledBuffer::new(), 7, 0).await;
            assert_eq!((read.unwrap(), &buffer[..]), ((), &[0; 7][..]));
            let (read, _) = file.read_exact_at(PooledBuffer::new(), 8, 0).await;
            assert_eq!(read.unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
        }
    });
}

#[test]
fn a_stream_that_was_handed_over_is_not_watched_until_it_returns() {
    run(async {
        let (server, client) = pair().await;
        let descriptor = server.as_fd().as_raw_fd().to_string();
        let inode = std::fs::metadata(format!("/proc/self/fd/{descriptor}")).unwrap();
        let watched = format!(" ino:{:x} ", inode.ino());
        let is_watched = || {
            let all = std::fs::read_dir("/proc/self/fdinfo").unwrap().flatten();
            let mut all = all.filter_map(|it| std::fs::read_to_string(it.path()).ok());
            all.any(|info| info.contains(&watched))
        };
        for _ in 0..2 {
            let bytes = Piece::Bytes(Bytes::from_static(b"ship"));
            client.send_pieces(vec![bytes]).await.unwrap();
            assert_eq!(receive_all(&server, 4).await, b"ship");
            drop(server.hand_over());
            assert!(!is_watched());
        }
    });
}

#[test]
fn a_file_that_is_being_truncated_is_read_by_helper_threads() {
    let mut file = tempfile::tempfile().unwrap();
    std::io::Write::write_all(&mut file, b"cached").unwrap();
    let file = ring::file::File::from_std(file);
    file.truncate_with(|| {
        assert_eq!(file.try_read_at(&mut [0; 6], 0).unwrap(), None);
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        let (read, buffer) = runtime.block_on(file.read_exact_at(PooledBuffer::new(), 6, 0));
        read.unwrap();
        assert_eq!(&buffer[..], b"cached");
    });
    assert_eq!(file.try_read_at(&mut [0; 6], 0).unwrap(), Some(6));
}
