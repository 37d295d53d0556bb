//! Single fetches at chosen offsets.

use protocol::api::ApiKey;
use protocol::batch::{BatchError, BatchIter, BatchView};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};

use super::BenchAdminClient;
use crate::{BenchError, Result};

impl BenchAdminClient {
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
        let api = self.negotiate(ApiKey::Fetch, 4..=12)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(FetchResponse::decode)?;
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
