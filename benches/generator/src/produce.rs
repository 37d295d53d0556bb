//! `bench produce`: produces to a topic and reports the rate, the latencies and the broker's cost.

mod options;
mod report;

pub use options::ProduceBenchOptions;
pub use report::ProduceBenchReport;

use crate::admin_client::{BenchAdminClient, BenchTopicSpec};
use crate::clock::Nanos;
use crate::driver::strict::{BenchThreadSample, ProgressObserver, StrictRun};
use crate::measurement_window::BenchMeasurementWindow;
use crate::{Result, client_properties};

/// Runs `bench produce`, and reports its progress.
pub fn run(
    options: ProduceBenchOptions,
    observer: ProgressObserver<'_>,
) -> Result<ProduceBenchReport> {
    let mut run = start(&options)?;
    let (warmup, duration) = options.spans();
    let mut window = BenchMeasurementWindow::open(&options.broker_pid)?;
    let (begin, span) = (Nanos::now(), warmup.plus(duration.unwrap_or(Nanos::NEVER)));
    let observe = |run: &StrictRun| {
        let Some(observer) = observer else { return };
        let of_records =
            run.acknowledged().unwrap_or(0) as f64 / options.records.unwrap_or(u64::MAX) as f64;
        observer(
            of_records
                .max(begin.elapsed().seconds() / span.seconds())
                .min(1.0),
        );
    };
    run.produce(begin, begin.plus(span));
    let mut measured = BenchThreadSample::default();
    if warmup > Nanos(0) {
        run.wait(begin.plus(warmup), observe)?;
        window = BenchMeasurementWindow::open(&options.broker_pid)?;
        measured.produces.checksum = run.take_sample().produces.checksum;
    }
    run.wait(Nanos::NEVER, observe)?;
    measured.add(&run.take_sample());
    if options.end_to_end {
        run.wait_for_tail()?;
        measured.add(&run.take_sample());
    }
    let totals = &measured.produces;
    let costs = window.close(
        totals.last_at,
        totals.records,
        totals.records * options.record_size as u64,
    );
    run.check_acknowledged()?;
    if options.verify_offsets {
        run.check_logs()?;
    }
    Ok(ProduceBenchReport::new(
        &options,
        run.partitions(),
        &measured,
        costs?,
    ))
}

/// Creates the topic if that option is set, and connects.
fn start(options: &ProduceBenchOptions) -> Result<StrictRun> {
    options.check()?;
    let connector = client_properties::read(options.command_config.as_deref())?.connector;
    let mut cluster = BenchAdminClient::connect(&options.bootstrap_server, &connector)?;
    if options.create_topic {
        cluster.controller()?.create_topic(&BenchTopicSpec {
            name: options.topic.clone(),
            partitions: options.partitions,
            replication_factor: options.replication_factor,
            settings: options.settings()?,
        })?;
    } else {
        cluster.existing_topic(&options.topic, "; add --create-topic")?;
    }
    StrictRun::start(&options.plan()?, &options.bootstrap_server, &connector)
}
