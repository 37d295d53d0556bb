//! `bench consume`: reads a topic and reports the rate and the broker's cost.

mod options;
mod report;

pub use options::ConsumeBenchOptions;
pub use report::ConsumeBenchReport;

use crate::admin_client::BenchAdminClient;
use crate::clock::Nanos;
use crate::driver::strict::{ProgressObserver, StrictRun};
use crate::measurement_window::BenchMeasurementWindow;
use crate::{BenchError, Result, client_properties};

/// Runs `bench consume`, and reports its progress.
pub fn run(
    options: ConsumeBenchOptions,
    observer: ProgressObserver<'_>,
) -> Result<ConsumeBenchReport> {
    options.check()?;
    let connector = client_properties::read(options.command_config.as_deref())?.connector;
    let mut cluster = BenchAdminClient::connect(&options.bootstrap_server, &connector)?;
    cluster.existing_topic(&options.topic, "")?;
    let mut run = StrictRun::start(&options.plan(), &options.bootstrap_server, &connector)?;
    let of_pass = options.records.unwrap_or(u64::MAX).min(run.stored());
    let window = BenchMeasurementWindow::open(&options.broker_pid)?;
    for done in 0..options.passes {
        run.read();
        run.wait(Nanos::NEVER, |run| {
            let Some(observer) = observer else { return };
            let share = run.fetched() as f64 / of_pass.max(1) as f64;
            observer((f64::from(done) + share.min(1.0)) / f64::from(options.passes));
        })?;
    }
    let total = run.take_sample().fetches;
    let (records, there) = (total.records, run.stored() * u64::from(options.passes));
    if options.records.is_none() && records < there {
        return Err(BenchError::Broken(format!(
            "{records} records came, and the offsets say {there}"
        )));
    }
    let costs = window.close(total.last_at, records, total.bytes)?;
    Ok(ConsumeBenchReport::new(
        &options,
        run.partitions(),
        &total,
        costs,
    ))
}
