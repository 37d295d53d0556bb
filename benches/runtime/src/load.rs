//! The load generator. Its connections keep a number of frames in flight, or send frames on a fixed
//! schedule, in which case latencies are measured from the scheduled time.

use crate::append_frame::{RESPONSE_BYTES, build};
use crate::cpu_time;
use bytes::Bytes;
use hdrhistogram::Histogram;
use ring::buffer::PooledBuffer;
use ring::net::{TcpStream, connect};
use ring::{spawn, timer};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::error::Error;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

#[derive(Clone, Debug, clap::Args)]
pub struct RuntimeBenchLoadGeneratorOptions {
    /// Address of the server.
    #[arg(long)]
    pub to: SocketAddr,
    /// Process id of the server, to read its CPU time.
    #[arg(long)]
    pub server_pid: u32,
    /// Core to run on.
    #[arg(long, default_value_t = 1)]
    pub core: usize,
    /// Size of a frame in bytes, without its length field.
    #[arg(long, default_value_t = 1024)]
    pub frame_bytes: usize,
    /// Number of connections.
    #[arg(long, default_value_t = 64)]
    pub connections: usize,
    /// Frames in flight on each connection (without --rate).
    #[arg(long, default_value_t = 1)]
    pub depth: usize,
    /// Total frames per second, on a fixed schedule.
    #[arg(long)]
    pub rate: Option<u64>,
    /// Total number of frames.
    #[arg(long, default_value_t = 100_000)]
    pub frames: u64,
}

struct RuntimeBenchLoadGeneratorState {
    frame: Bytes,
    expected_response: [u8; RESPONSE_BYTES],
    left_to_send: Cell<u64>,
    responses_left: Cell<u64>,
    latency_ns: RefCell<Histogram<u64>>,
    done: ring::event::LocalNotify,
}

pub fn run(options: &RuntimeBenchLoadGeneratorOptions) -> Result<(), Box<dyn Error>> {
    ring::affinity::pin_to_core(options.core)?;
    let frame = build(options.frame_bytes);
    let run = Rc::new(RuntimeBenchLoadGeneratorState {
        expected_response: *frame.last_chunk().expect("a frame ends with its CRC"),
        frame: Bytes::from(frame),
        left_to_send: Cell::new(options.frames),
        responses_left: Cell::new(options.frames),
        latency_ns: RefCell::new(Histogram::new(3)?),
        done: ring::event::LocalNotify::new(),
    });
    ring::Runtime::new(ring::RuntimeOptions::default())?.block_on(drive(options, run))
}

async fn drive(
    options: &RuntimeBenchLoadGeneratorOptions,
    run: Rc<RuntimeBenchLoadGeneratorState>,
) -> Result<(), Box<dyn Error>> {
    let mut streams = Vec::new();
    for _ in 0..options.connections {
        let stream = connect(options.to).await?;
        stream.set_nodelay()?;
        streams.push(stream);
    }
    let (before, start) = (CpuSecondsByProcess::now(options)?, Instant::now());
    for (i, stream) in streams.into_iter().enumerate() {
        match options.rate {
            Some(rate) => {
                let every = Duration::from_secs(1).mul_f64(1.0 / rate as f64);
                let first = start + every * i as u32;
                let sent = Rc::new(RefCell::new(VecDeque::new()));
                let every = every * options.connections as u32;
                spawn(
                    run.clone()
                        .send_on_schedule(stream.clone(), first, every, sent.clone()),
                );
                spawn(run.clone().take_responses(stream, sent));
            }
            None => spawn(run.clone().keep_in_flight(stream, options.depth)),
        }
    }
    if options.rate.is_none() {
        // Waking a sleeping process costs its waker, here the server, an interrupt of another core
        // for most responses. This would not happen over a network, so the load generator never
        // sleeps.
        spawn(run.clone().stay_awake());
    }
    run.done.wait().await;
    let seconds = start.elapsed().as_secs_f64();
    let cpu = CpuSecondsByProcess::now(options)? - before;
    let latency = run.latency_ns.borrow();
    println!(
        "frames={} seconds={seconds:.3} server_cpu_seconds={:.3} server_us_per_frame={:.3} \
         server_s_per_gb={:.3} mb_per_second={:.1} p50_us={} p99_us={} p999_us={} \
         others_percent={:.0} answer={:08x}",
        options.frames,
        cpu.server,
        cpu.server * 1e6 / options.frames as f64,
        cpu.server * 1e9 / (options.frames * options.frame_bytes as u64) as f64,
        (options.frames * options.frame_bytes as u64) as f64 / 1e6 / seconds,
        latency.value_at_quantile(0.5) / 1000,
        latency.value_at_quantile(0.99) / 1000,
        latency.value_at_quantile(0.999) / 1000,
        (cpu.machine - cpu.server - cpu.load).max(0.0) / seconds * 100.0,
        u32::from_be_bytes(run.expected_response),
    );
    Ok(())
}

/// CPU times in seconds.
struct CpuSecondsByProcess {
    server: f64,
    load: f64,
    machine: f64,
}

impl CpuSecondsByProcess {
    fn now(options: &RuntimeBenchLoadGeneratorOptions) -> std::io::Result<Self> {
        Ok(Self {
            server: cpu_time::of_process(options.server_pid)?.as_secs_f64(),
            load: cpu_time::of_process(std::process::id())?.as_secs_f64(),
            machine: cpu_time::of_machine()?.as_secs_f64(),
        })
    }
}

impl std::ops::Sub for CpuSecondsByProcess {
    type Output = Self;

    fn sub(self, before: Self) -> Self {
        Self {
            server: self.server - before.server,
            load: self.load - before.load,
            machine: self.machine - before.machine,
        }
    }
}

impl RuntimeBenchLoadGeneratorState {
    async fn stay_awake(self: Rc<Self>) {
        while self.responses_left.get() > 0 {
            ring::yield_to_end_of_turn().await;
        }
    }

    async fn keep_in_flight(self: Rc<Self>, stream: TcpStream, depth: usize) {
        let mut buffer = PooledBuffer::new();
        let mut in_flight = VecDeque::new();
        let mut may_send = depth;
        loop {
            while may_send > 0 && self.take_one() {
                may_send -= 1;
                in_flight.push_back(Instant::now());
                stream
                    .send(self.frame.clone())
                    .await
                    .expect("the server takes frames");
            }
            if in_flight.is_empty() {
                return;
            }
            let responses;
            (responses, buffer) = self.receive_responses(&stream, buffer).await;
            for _ in 0..responses {
                let sent = in_flight.pop_front().expect("one response a frame");
                self.record_response(sent);
            }
            may_send += responses;
        }
    }

    async fn send_on_schedule(
        self: Rc<Self>,
        stream: TcpStream,
        first: Instant,
        every: Duration,
        sent: Rc<RefCell<VecDeque<Instant>>>,
    ) {
        let mut due = first;
        while self.take_one() {
            timer::sleep_until(due).await;
            sent.borrow_mut().push_back(due);
            stream
                .send(self.frame.clone())
                .await
                .expect("the server takes frames");
            due += every;
        }
    }

    async fn take_responses(
        self: Rc<Self>,
        stream: TcpStream,
        sent: Rc<RefCell<VecDeque<Instant>>>,
    ) {
        let mut buffer = PooledBuffer::new();
        while self.responses_left.get() > 0 {
            let responses;
            (responses, buffer) = self.receive_responses(&stream, buffer).await;
            for _ in 0..responses {
                let due = sent.borrow_mut().pop_front().expect("one response a frame");
                self.record_response(due);
            }
        }
    }

    async fn receive_responses(
        &self,
        stream: &TcpStream,
        buffer: PooledBuffer,
    ) -> (usize, PooledBuffer) {
        let (received, mut buffer) = stream.recv(buffer).await;
        assert_ne!(
            received.expect("the server responds"),
            0,
            "the server closed the connection"
        );
        let whole = buffer.len() / RESPONSE_BYTES;
        for response in buffer[..whole * RESPONSE_BYTES].chunks(RESPONSE_BYTES) {
            assert_eq!(response, self.expected_response, "wrong checksum");
        }
        buffer.consume(whole * RESPONSE_BYTES);
        (whole, buffer)
    }

    fn take_one(&self) -> bool {
        let left = self.left_to_send.get();
        self.left_to_send.set(left.saturating_sub(1));
        left > 0
    }

    fn record_response(&self, sent: Instant) {
        let nanoseconds = sent.elapsed().as_nanos() as u64;
        self.latency_ns
            .borrow_mut()
            .record(nanoseconds)
            .expect("it grows as needed");
        self.responses_left.set(self.responses_left.get() - 1);
        if self.responses_left.get() == 0 {
            self.done.notify();
        }
    }
}
