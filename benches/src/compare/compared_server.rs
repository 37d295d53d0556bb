//! A server under comparison: a broker that runs for the whole comparison, or the bare loops,
//! which are started for each run.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use benches::floor::receive::MinimalBenchServerReceiveOptions;
use generator::Result;
use generator::admin_client::BenchAdminClient;
use generator::consume::{self, ConsumeBenchOptions, ConsumeBenchReport};
use generator::produce::{self, ProduceBenchOptions, ProduceBenchReport};

use crate::broker::{BenchBroker, BenchBrokerExtraConfig};
use crate::child_process::CpuAffinity;
use crate::floor_process::{MinimalBenchServerKind, MinimalBenchServerProcess};
use crate::load_client::{ComparedLoadClient, ComparedProduceResult};
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::topic_requests::TopicRequests;
use crate::workloads::{CONSUME_PASSES, NamedMetrics, PARTITIONS};

/// A participant of the comparison.
pub struct BenchServerUnderTest {
    pub side: BrokerComparisonBenchParticipant,
    /// `None` for the bare loops.
    broker: Option<BenchBroker>,
    dir: PathBuf,
    placement: CpuAffinity,
}

/// How a client reaches a listener.
pub struct BenchClientConnectionSettings {
    pub address: SocketAddr,
    /// The file with the client's properties; `None` for a plain listener.
    pub properties: Option<PathBuf>,
}

impl BenchServerUnderTest {
    /// Starts the broker of a side, if it has one, with its data in `dir`.
    pub fn start(
        side: BrokerComparisonBenchParticipant,
        options: &BrokerComparisonBenchOptions,
        dir: &Path,
    ) -> Result<Self> {
        Self::start_with(side, options, dir, &BenchBrokerExtraConfig::default())
    }

    /// Like [`BenchServerUnderTest::start`], with `additions`.
    pub fn start_with(
        side: BrokerComparisonBenchParticipant,
        options: &BrokerComparisonBenchOptions,
        dir: &Path,
        additions: &BenchBrokerExtraConfig,
    ) -> Result<Self> {
        let placement = options.server_placement();
        let own_dir = dir.join(side.name());
        let start = |make| BenchBroker::start_with(&make, additions, &own_dir, placement);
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

    /// Produces to a new topic with the generator.
    pub fn produce(&self, topic: &str, load: ProduceBenchOptions) -> Result<ProduceBenchReport> {
        self.direct(topic, load, Default::default(), produce::run)
    }

    /// Produces to a new topic with any client.
    pub fn produce_with(
        &self,
        client: &ComparedLoadClient,
        topic: &str,
        load: ProduceBenchOptions,
    ) -> Result<ComparedProduceResult> {
        let bare_loop = MinimalBenchServerReceiveOptions {
            has_whole_responses: client.jvm_pid().is_some(),
            retention: None,
        };
        self.direct(topic, load, bare_loop, |load| client.produce(load))
    }

    /// Directs a load to a new topic, and passes it to `run`. A bare loop runs meanwhile with the options `bare_loop`,
    /// and its files are deleted afterwards.
    pub fn direct<T>(
        &self,
        topic: &str,
        load: ProduceBenchOptions,
        bare_loop: MinimalBenchServerReceiveOptions,
        run: impl FnOnce(ProduceBenchOptions) -> Result<T>,
    ) -> Result<T> {
        if let Some(broker) = &self.broker {
            return run(self.load_by(&broker.address.into(), topic, load));
        }
        let (kind, dir) = (
            MinimalBenchServerKind::Receive(bare_loop),
            self.dir.join("floor-receive"),
        );
        let floor = MinimalBenchServerProcess::start(kind, &dir, self.placement)?;
        let result = run(ProduceBenchOptions {
            bootstrap_server: floor.address.to_string(),
            broker_pid: vec![floor.pid()],
            raw_target: !bare_loop.has_whole_responses,
            ..load
        })?;
        floor.remove()?;
        Ok(result)
    }

    /// Produces to a new topic of the broker through one of its listeners.
    pub fn produce_by(
        &self,
        access: &BenchClientConnectionSettings,
        topic: &str,
        load: ProduceBenchOptions,
    ) -> Result<ProduceBenchReport> {
        produce::run(self.load_by(access, topic, load))
    }

    /// Directs a load to a new topic of the broker through one of its listeners.
    pub fn load_by(
        &self,
        access: &BenchClientConnectionSettings,
        topic: &str,
        load: ProduceBenchOptions,
    ) -> ProduceBenchOptions {
        ProduceBenchOptions {
            bootstrap_server: access.address.to_string(),
            command_config: access.properties.clone(),
            broker_pid: self.pid().into_iter().collect(),
            topic: topic.to_owned(),
            create_topic: true,
            partitions: PARTITIONS,
            verify_offsets: true,
            ..load
        }
    }

    /// Consumes a topic, or the prepared files of the bare loop, and returns the values of the scenario consume.
    pub fn consume_with(&self, client: &ComparedLoadClient, topic: &str) -> Result<NamedMetrics> {
        if let Some(broker) = &self.broker {
            return client.consume(consume_load(&broker.address.into(), self.pid(), topic));
        }
        let (kind, dir) = (
            MinimalBenchServerKind::Sendfile,
            self.dir.join("floor-sendfile"),
        );
        let floor = MinimalBenchServerProcess::start(kind, &dir, self.placement)?;
        let figures = client.consume(consume_load(
            &floor.address.into(),
            Some(floor.pid()),
            topic,
        ))?;
        floor.remove()?;
        Ok(figures)
    }

    /// Consumes a topic of the broker through one of its listeners.
    pub fn consume_by(
        &self,
        access: &BenchClientConnectionSettings,
        topic: &str,
    ) -> Result<ConsumeBenchReport> {
        consume::run(consume_load(access, self.pid(), topic))
    }

    /// The plain listener. Panics for the bare loops.
    pub fn plain(&self) -> BenchClientConnectionSettings {
        let broker = self.broker.as_ref().expect("the server is a broker");
        broker.address.into()
    }

    /// Connects to the plain listener. Panics for the bare loops.
    pub fn admin(&self) -> Result<BenchAdminClient> {
        BenchAdminClient::connect_to(self.plain().address)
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

impl From<SocketAddr> for BenchClientConnectionSettings {
    fn from(address: SocketAddr) -> Self {
        Self {
            address,
            properties: None,
        }
    }
}

fn consume_load(
    access: &BenchClientConnectionSettings,
    pid: Option<u32>,
    topic: &str,
) -> ConsumeBenchOptions {
    ConsumeBenchOptions {
        bootstrap_server: access.address.to_string(),
        command_config: access.properties.clone(),
        broker_pid: pid.into_iter().collect(),
        topic: topic.to_owned(),
        passes: CONSUME_PASSES,
        ..ConsumeBenchOptions::default()
    }
}
