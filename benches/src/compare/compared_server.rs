//! A server under comparison: a broker that runs for the whole comparison, or the bare loops,
//! which are started for each run.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use benches::BenchError;
use benches::cluster::BenchAdminClient;
use benches::{consume, produce};

use crate::broker::BenchBroker;
use crate::child_process::CpuAffinity;
use crate::floor_process::{BareLoopKind, BareLoopProcess};
use crate::options::{ComparisonOptions, ComparisonSide};
use crate::workloads::{CONSUME_PASSES, PARTITIONS};

/// A participant of the comparison.
pub struct ComparedServer {
    side: ComparisonSide,
    server: ComparedServerBackend,
    placement: CpuAffinity,
}

enum ComparedServerBackend {
    Broker(Box<BenchBroker>),
    /// The directories of the bare receive loop and of the sendfile loop.
    Floor {
        written: PathBuf,
        prepared: PathBuf,
    },
}

impl ComparedServer {
    /// Starts the broker of a side, if it has one, with its data in `dir`.
    pub fn start(
        side: ComparisonSide,
        options: &ComparisonOptions,
        dir: &Path,
    ) -> Result<ComparedServer, BenchError> {
        let placement = options.server_placement();
        let server = match options.make(side)? {
            Some(make) => {
                let own = dir.join(side.name());
                ComparedServerBackend::Broker(Box::new(BenchBroker::start(&make, &own, placement)?))
            }
            None => ComparedServerBackend::Floor {
                written: dir.join("floor-receive"),
                prepared: dir.join("floor-sendfile"),
            },
        };
        Ok(ComparedServer {
            side,
            server,
            placement,
        })
    }

    /// The side of this participant.
    pub fn side(&self) -> ComparisonSide {
        self.side
    }

    /// The process id of the broker; `None` for the bare loops.
    pub fn pid(&self) -> Option<u32> {
        match &self.server {
            ComparedServerBackend::Broker(broker) => Some(broker.pid()),
            ComparedServerBackend::Floor { .. } => None,
        }
    }

    /// Produces to a new topic. The files of a bare loop are deleted afterwards.
    pub fn produce(
        &self,
        topic: &str,
        load: produce::ProduceBenchOptions,
    ) -> Result<produce::ProduceReport, BenchError> {
        match &self.server {
            ComparedServerBackend::Broker(broker) => produce::run(produce::ProduceBenchOptions {
                bootstrap_server: broker.address().to_string(),
                broker_pid: vec![broker.pid()],
                topic: topic.to_owned(),
                create_topic: true,
                partitions: PARTITIONS,
                verify_offsets: true,
                ..load
            }),
            ComparedServerBackend::Floor { written, .. } => {
                let floor = BareLoopProcess::start(BareLoopKind::Receive, written, self.placement)?;
                let report = produce::run(produce::ProduceBenchOptions {
                    bootstrap_server: floor.address().to_string(),
                    broker_pid: vec![floor.pid()],
                    raw_target: true,
                    ..load
                })?;
                floor.remove()?;
                Ok(report)
            }
        }
    }

    /// Consumes a topic, or the prepared files of the bare loop.
    pub fn consume(&self, topic: &str) -> Result<consume::ConsumeReport, BenchError> {
        let load = |address: SocketAddr, pid| consume::ConsumeBenchOptions {
            bootstrap_server: address.to_string(),
            broker_pid: vec![pid],
            topic: topic.to_owned(),
            passes: CONSUME_PASSES,
            ..consume::ConsumeBenchOptions::default()
        };
        match &self.server {
            ComparedServerBackend::Broker(broker) => {
                consume::run(load(broker.address(), broker.pid()))
            }
            ComparedServerBackend::Floor { prepared, .. } => {
                let floor =
                    BareLoopProcess::start(BareLoopKind::Sendfile, prepared, self.placement)?;
                let report = consume::run(load(floor.address(), floor.pid()))?;
                floor.remove()?;
                Ok(report)
            }
        }
    }

    /// Changes the configuration of a topic; has no effect on bare loops.
    pub fn set(&self, topic: &str, name: &str, value: &str) -> Result<(), BenchError> {
        match &self.server {
            ComparedServerBackend::Broker(broker) => {
                BenchAdminClient::connect_to(broker.address())?.set_topic_config(topic, name, value)
            }
            ComparedServerBackend::Floor { .. } => Ok(()),
        }
    }

    /// Deletes a topic and its files; has no effect on bare loops.
    pub fn delete(&self, topic: &str) -> Result<(), BenchError> {
        match &self.server {
            ComparedServerBackend::Broker(broker) => {
                BenchAdminClient::connect_to(broker.address())?.delete_topic(topic)?;
                broker.wait_for_removal(topic)
            }
            ComparedServerBackend::Floor { .. } => Ok(()),
        }
    }

    /// Stops the broker and deletes its data.
    pub fn remove(self) -> Result<(), BenchError> {
        match self.server {
            ComparedServerBackend::Broker(broker) => broker.remove(),
            ComparedServerBackend::Floor { .. } => Ok(()),
        }
    }
}
