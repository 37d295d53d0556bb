//! Single fetches at chosen offsets. The crate `client` would copy the records of each response, on the cores that
//! the measured broker uses too.

use std::net::SocketAddr;

use generator::endpoint::BrokerConnector;
use generator::frames::VersionedApi;
use generator::{BenchError, IoErrorContextExt, Result};
use protocol::api::ApiKey;
use protocol::batch::{BatchError, BatchIter, BatchView};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use security::connector::PlaintextOrTlsClientStream;

/// The last version that names topics.
const FETCH: VersionedApi = VersionedApi {
    key: ApiKey::Fetch,
    version: 12,
};
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// A blocking connection with one fetch at a time.
pub struct FetchConnection {
    stream: PlaintextOrTlsClientStream,
    correlation: i32,
}

impl FetchConnection {
    pub fn open(address: SocketAddr) -> Result<Self> {
        let stream = BrokerConnector::from(address).connect();
        Ok(Self {
            stream: stream.context(format!("connecting to {address}"))?,
            correlation: 0,
        })
    }

    /// Fetches from pairs of a partition and an offset with the default limits of Java's consumer, and passes each
    /// whole batch to `each` with its partition. Fails at any error of a partition.
    pub fn fetch(
        &mut self,
        topic: &str,
        positions: &[(usize, i64)],
        mut each: impl FnMut(usize, &BatchView<'_>) -> Result<()>,
    ) -> Result<()> {
        let partitions = positions
            .iter()
            .map(|&(partition, fetch_offset)| FetchPartition {
                partition: partition as i32,
                fetch_offset,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            });
        let request = FetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 50 << 20,
            topics: vec![FetchTopic {
                topic: topic.into(),
                partitions: partitions.collect(),
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        self.correlation += 1;
        let sent =
            FETCH.write_request(self.correlation, |out| request.encode(out, FETCH.version))?;
        let frame = self
            .stream
            .send_frame(&sent.bytes)
            .and_then(|()| self.stream.receive_frame(RESPONSE_BYTES_MAX, &|_| false));
        let frame = frame.context(format!("fetching {topic}"))?;
        let response = FETCH.read_response(&frame, self.correlation, FetchResponse::decode)?;
        BenchError::rejected(|| format!("fetching {topic}"), response.error_code)?;
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            let doing = || format!("fetching {topic}-{}", data.partition_index);
            BenchError::rejected(doing, data.error_code)?;
            let bytes = data.records.as_ref().and_then(|it| it.bytes());
            for batch in BatchIter::new(bytes.unwrap_or_default()) {
                match batch {
                    Ok(batch) => each(data.partition_index as usize, &batch)?,
                    Err(BatchError::Truncated { .. }) => break,
                    Err(error) => return Err(BenchError::Broken(format!("{}: {error}", doing()))),
                }
            }
        }
        Ok(())
    }
}
