//! Measures messages between two cores, with few or many round trips in progress.

use crate::cpu_time;
use ring::mailbox::{MailboxReceiver, MailboxSender, channel};
use std::error::Error;
use std::thread;
use std::time::Instant;

#[derive(Clone, Debug, clap::Args)]
pub struct MailboxBenchOptions {
    /// Number of round trips.
    #[arg(long, default_value_t = 200_000)]
    round_trips: u64,
    /// Number of round trips in progress at the same time.
    #[arg(long, default_value_t = 64)]
    outstanding: u64,
}

pub fn run(options: &MailboxBenchOptions) -> Result<(), Box<dyn Error>> {
    let (requests, incoming_requests) = channel(1024);
    let (response, responses) = channel(1024);
    let responder = thread::spawn(move || {
        on_core(1, async move { echo(incoming_requests, response).await }).expect("a runtime")
    });
    let (cpu, start) = (cpu_time::of_process(std::process::id())?, Instant::now());
    let (round_trips, outstanding) = (options.round_trips, options.outstanding);
    let sum = on_core(0, async move {
        send_requests(requests, responses, round_trips, outstanding).await
    })?;
    let seconds = start.elapsed().as_secs_f64();
    let cpu = cpu_time::of_process(std::process::id())? - cpu;
    responder
        .join()
        .map_err(|_| "the answering thread panicked")?;
    println!(
        "outstanding={outstanding} us_per_round_trip={:.3} cpu_us_per_round_trip={:.3} sum={sum}",
        seconds * 1e6 / round_trips as f64,
        cpu.as_secs_f64() * 1e6 / round_trips as f64,
    );
    Ok(())
}

fn on_core<T>(core: usize, future: impl Future<Output = T>) -> Result<T, Box<dyn Error>> {
    ring::affinity::pin_to_core(core)?;
    Ok(ring::Runtime::new(ring::RuntimeOptions::default())?.block_on(future))
}

async fn echo(mut incoming_requests: MailboxReceiver<u64>, response: MailboxSender<u64>) {
    let mut batch = Vec::new();
    while incoming_requests.recv_batch(&mut batch).await > 0 {
        for request in batch.drain(..) {
            response
                .try_send(request + 1)
                .expect("room for all that are under way");
        }
    }
}

async fn send_requests(
    requests: MailboxSender<u64>,
    mut responses: MailboxReceiver<u64>,
    round_trips: u64,
    outstanding: u64,
) -> u64 {
    let mut sent = 0;
    let mut sum = 0;
    let mut batch = Vec::new();
    let mut done = 0;
    while done < round_trips {
        while sent < round_trips && sent - done < outstanding {
            requests
                .try_send(sent)
                .expect("room for all that are under way");
            sent += 1;
        }
        done += responses.recv_batch(&mut batch).await as u64;
        sum += batch.drain(..).sum::<u64>();
    }
    sum
}
