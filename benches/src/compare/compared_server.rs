//! A server under comparison: a broker that runs for the whole comparison, or the bare loops,
//! which are started for each run.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use benches::Result;
use benches::admin_client::BenchAdminClient;
use benches::consume::{self, ConsumeBenchOptions, ConsumeReport};
use benches::produce::{self, ProduceBenchOptions, ProduceReport};

use crate::broker::BenchBroker;
use crate::child_process::CpuAffinity;
use crate::floor_process::{BareLoopKind, BareLoopProcess};
use crate::options::{ComparisonOptions, ComparisonSide};
use crate::workloads::{CONSUME_PASSES, PARTITIONS};

/// A participant of the comparison.
pub struct ComparedServer {
    pub side: ComparisonSide,
    /// `None` for the bare loops.
    broker: Option<BenchBroker>,
    dir: PathBuf,
    placement: CpuAffinity,
}

impl ComparedServer {
    /// Starts the broker of a side, if it has one, with its data in `dir`.
    pub fn start(side: ComparisonSide, options: &ComparisonOptions, dir: &Path) -> Result<Self> {
        let placement = options.server_placement();
        let start = |make| BenchBroker::start(&make, &dir.join(side.name()), placement);
        Ok(Self {
            side,
            broker: options.make(side)?.map(start).transpose()?,
            dir: dir.to_owned(),
            placement,
        })
    }

    /// The process id of the broker; `None` for the bare loops.
    pub fn pid(&self) -> Option<u32> {
        self.broker.as_ref().map(BenchBroker::pid)
    }

    /// Produces to a new topic. The files of a bare loop are deleted afterwards.
    pub fn produce(&self, topic: &str, load: ProduceBenchOptions) -> Result<ProduceReport> {
        if let Some(broker) = &self.broker {
            return produce::run(ProduceBenchOptions {
                bootstrap_server: broker.address.to_string(),
                broker_pid: vec![broker.pid()],
                topic: topic.to_owned(),
                create_topic: true,
                partitions: PARTITIONS,
                verify_offsets: true,
                ..load
            });
        }
        let dir = self.dir.join("floor-receive");
        let floor = BareLoopProcess::start(BareLoopKind::Receive, &dir, self.placement)?;
        let report = produce::run(ProduceBenchOptions {
            bootstrap_server: floor.address.to_string(),
            broker_pid: vec![floor.pid()],
            raw_target: true,
            ..load
        })?;
        floor.remove()?;
        Ok(report)
    }

    /// Consumes a topic, or the prepared files of the bare loop.
    pub fn consume(&self, topic: &str) -> Result<ConsumeReport> {
        let load = |address: SocketAddr, pid| ConsumeBenchOptions {
            bootstrap_server: address.to_string(),
            broker_pid: vec![pid],
            topic: topic.to_owned(),
            passes: CONSUME_PASSES,
            ..ConsumeBenchOptions::default()
        };
        if let Some(broker) = &self.broker {
            return consume::run(load(broker.address, broker.pid()));
        }
        let dir = self.dir.join("floor-sendfile");
        let floor = BareLoopProcess::start(BareLoopKind::Sendfile, &dir, self.placement)?;
        let report = consume::run(load(floor.address, floor.pid()))?;
        floor.remove()?;
        Ok(report)
    }

    /// Changes the configuration of a topic; has no effect on bare loops.
    pub fn set(&self, topic: &str, name: &str, value: &str) -> Result<()> {
        let Some(broker) = &self.broker else {
            return Ok(());
        };
        BenchAdminClient::connect_to(broker.address)?.set_topic_config(topic, name, value)
    }

    /// Deletes a topic and its files; has no effect on bare loops.
    pub fn delete(&self, topic: &str) -> Result<()> {
        let Some(broker) = &self.broker else {
            return Ok(());
        };
        BenchAdminClient::connect_to(broker.address)?.delete_topic(topic)?;
        broker.wait_for_removal(topic)
    }

    /// Stops the broker and deletes its data.
    pub fn remove(self) -> Result<()> {
        self.broker.map_or(Ok(()), BenchBroker::remove)
    }
}
