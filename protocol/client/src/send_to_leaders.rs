//! Sends requests about many partitions to their leaders, and retries the partitions that fail with
//! retriable errors.

use std::collections::BTreeMap;
use std::time::Instant;

use protocol::error::ErrorCode;

use super::backoff::ExponentialBackoff;
use super::{
    ClientResult, ClientTopicMetadata, ClientTopicPartition, RETRIES_REPORTED_AFTER,
    ToolClientError, ToolClusterClient,
};
use crate::note;

/// The result for each partition.
pub type ResultsByPartition<T> = BTreeMap<ClientTopicPartition, ClientResult<T>>;

/// The results of the partitions in a request, unless the whole request failed.
type LeaderPartitionResults<T> = ClientResult<ResultsByPartition<T>>;

impl ToolClusterClient {
    /// Calls `send` for each leader with its partitions, and collects the results of the
    /// partitions. The returned map contains every partition. Partitions without a leader are waited
    /// for only as long as an election takes; a leader that does not respond may still be replaced.
    pub fn send_to_leaders<T>(
        &mut self,
        partitions: impl IntoIterator<Item = ClientTopicPartition>,
        mut send: impl FnMut(&mut Self, i32, &[ClientTopicPartition]) -> LeaderPartitionResults<T>,
    ) -> ClientResult<ResultsByPartition<T>> {
        let begin = Instant::now();
        let deadline = self.deadline();
        let mut backoff = ExponentialBackoff::new(&self.settings);
        let mut left: Vec<ClientTopicPartition> = partitions.into_iter().collect();
        let mut responses = ResultsByPartition::new();
        let mut has_warned = false;
        loop {
            responses.extend(self.send_to_leaders_once(&left, &mut send)?);
            left.retain(|at| matches!(&responses[at], Err(error) if error.is_retriable()));
            if left.is_empty() {
                return Ok(responses);
            }
            let has_no_leader = |at: &ClientTopicPartition| {
                let error = responses[at].as_ref().err();
                error.and_then(ToolClientError::code) == Some(ErrorCode::LeaderNotAvailable)
            };
            if left.iter().all(has_no_leader) && !self.may_wait_for_election() {
                return Ok(responses);
            }
            if !has_warned
                && begin.elapsed() >= RETRIES_REPORTED_AFTER
                && let Some(at) = left.iter().find(|at| !has_no_leader(at))
                && let Err(error) = &responses[at]
            {
                has_warned = true;
                let millis = (deadline - begin).as_millis();
                note!("WARN Partition {at}: {error}; trying again for up to {millis} ms");
            }
            if !backoff.pause_before(deadline) {
                for at in left {
                    if let Some(Err(last)) = responses.remove(&at) {
                        let after = deadline - begin;
                        let last = Box::new(last);
                        responses.insert(at, Err(ToolClientError::TimedOut { after, last }));
                    }
                }
                return Ok(responses);
            }
        }
    }

    /// Like [`ToolClusterClient::send_to_leaders`], without retrying.
    pub fn send_to_leaders_once<T>(
        &mut self,
        partitions: &[ClientTopicPartition],
        mut send: impl FnMut(&mut Self, i32, &[ClientTopicPartition]) -> LeaderPartitionResults<T>,
    ) -> ClientResult<ResultsByPartition<T>> {
        // Partitions without a result are retried.
        let mut responses = failed(
            partitions,
            &ToolClientError::of(ErrorCode::NetworkException),
        );
        let (leaders, without) = match self.leaders(partitions) {
            Err(error) if error.is_retriable() => return Ok(failed(partitions, &error)),
            found => found?,
        };
        responses.extend(without.into_iter().map(|(at, error)| (at, Err(error))));
        for (leader, partitions) in leaders {
            match send(self, leader, &partitions) {
                Ok(leader_results) => responses.extend(leader_results),
                // Results of other leaders are kept.
                Err(error) if error.is_retriable() => responses.extend(failed(&partitions, &error)),
                Err(error) => return Err(error),
            }
        }
        Ok(responses)
    }

    /// Groups the partitions by leader, and returns an error for each partition without a leader.
    fn leaders(&mut self, partitions: &[ClientTopicPartition]) -> ClientResult<PartitionsByLeader> {
        let mut leaders: BTreeMap<i32, Vec<ClientTopicPartition>> = BTreeMap::new();
        let mut without = Vec::new();
        let mut topics: BTreeMap<&str, Result<ClientTopicMetadata, ErrorCode>> = BTreeMap::new();
        for at in partitions {
            let name = at.topic.as_str();
            if !topics.contains_key(name) {
                let topic = match self.topic(name) {
                    Ok(topic) => Ok(topic),
                    Err(error) => Err(error.code().ok_or(error)?),
                };
                topics.insert(name, topic);
            }
            let topic = topics[name].as_ref().map_err(|code| *code);
            let leader = topic.and_then(|topic| {
                let known = topic.partition(at.partition);
                let known = known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
                known.leader.ok_or(ErrorCode::LeaderNotAvailable)
            });
            match leader {
                Ok(leader) => leaders.entry(leader).or_default().push(at.clone()),
                Err(code) => without.push((at.clone(), ToolClientError::of(code))),
            }
        }
        Ok((leaders, without))
    }
}

fn failed<T>(
    partitions: &[ClientTopicPartition],
    error: &ToolClientError,
) -> ResultsByPartition<T> {
    let partitions = partitions.iter().cloned();
    partitions.map(|at| (at, Err(error.clone()))).collect()
}

type PartitionsByLeader = (
    BTreeMap<i32, Vec<ClientTopicPartition>>,
    Vec<(ClientTopicPartition, ToolClientError)>,
);
