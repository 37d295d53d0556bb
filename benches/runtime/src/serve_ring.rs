//! The append server on `ring`, structured like chiplog: one task per connection, and one writer
//! that combines the frames of all connections.

use crate::RuntimeBenchServerOptions;
use crate::append_frame::{RESPONSE_BYTES, check_complete};
use bytes::Bytes;
use ring::buffer::PooledBuffer;
use ring::event::LocalNotify;
use ring::file::File;
use ring::net::{TcpListener, TcpStream};
use std::cell::{Cell, RefCell};
use std::error::Error;
use std::net::SocketAddr;
use std::rc::Rc;

/// The queue of the writer, and its progress.
#[derive(Default)]
struct IoUringBenchServerWriteQueue {
    queue: RefCell<Vec<Bytes>>,
    queued: Cell<u64>,
    written: Cell<u64>,
    wake_writer: LocalNotify,
    wake_writers_clients: LocalNotify,
}

pub fn serve(
    options: &RuntimeBenchServerOptions,
    announce: fn(SocketAddr),
) -> Result<(), Box<dyn Error>> {
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default())?;
    let file = File::from_std(std::fs::File::create(&options.file)?);
    let receive_bytes = (options.frame_bytes * 4).max(4096);
    runtime.block_on(async move {
        let listener = TcpListener::bind("127.0.0.1:0".parse()?, 1024)?;
        announce(listener.local_addr()?);
        let appends = Rc::new(IoUringBenchServerWriteQueue::default());
        ring::spawn(write(file, appends.clone()));
        loop {
            let (stream, _) = listener.accept().await?;
            stream.set_nodelay()?;
            ring::spawn(connection(stream, appends.clone(), receive_bytes));
        }
    })
}

async fn connection(
    stream: TcpStream,
    appends: Rc<IoUringBenchServerWriteQueue>,
    receive_bytes: usize,
) {
    let mut buffer = PooledBuffer::with_capacity(receive_bytes);
    loop {
        let received;
        (received, buffer) = stream.recv(buffer).await;
        if !matches!(received, Ok(1..)) {
            return;
        }
        let mut responses = Vec::with_capacity(RESPONSE_BYTES);
        let complete = check_complete(&buffer, &mut responses);
        if complete == 0 {
            continue;
        }
        let rest = PooledBuffer::with_capacity(receive_bytes);
        let mut full = std::mem::replace(&mut buffer, rest);
        buffer.extend_from_slice(&full[complete..]);
        full.truncate(complete);
        appends.append(full.freeze()).await;
        if stream.send(Bytes::from(responses)).await.is_err() {
            return;
        }
    }
}

impl IoUringBenchServerWriteQueue {
    async fn append(&self, frames: Bytes) {
        self.queue.borrow_mut().push(frames);
        let ticket = self.queued.get() + 1;
        self.queued.set(ticket);
        if self.queue.borrow().len() == 1 {
            self.wake_writer.notify();
        }
        while self.written.get() < ticket {
            self.wake_writers_clients.wait().await;
        }
    }
}

async fn write(file: File, appends: Rc<IoUringBenchServerWriteQueue>) {
    let mut position = 0;
    loop {
        appends.wake_writer.wait().await;
        ring::yield_to_end_of_turn().await;
        let count = appends.queue.borrow().len();
        let pieces = appends.queue.replace(Vec::with_capacity(count));
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        file.clone()
            .write_vectored_all_at(pieces, position)
            .await
            .expect("the disk has room");
        position += bytes as u64;
        appends.written.set(appends.written.get() + count as u64);
        appends.wake_writers_clients.notify();
    }
}
