//! Serves a produce request in a task: a large one a chunk of partitions at a time, and one with a transactional id
//! through `transactional_append`.

use std::rc::Rc;

use protocol::messages::produce::in_frame::{ProduceRequest, TopicProduceData};

use super::check::{Checker, Head};
use super::respond::Response;
use super::{Produces, Topic};
use crate::authorizer::RequestAuthorizer;
use crate::partition_walker::{PartitionWalker, Step, yield_between_steps};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;
use crate::shard_requests::append_records::AppendShardRequest;
use crate::shard_requests::split_by_shard::PartitionsByShard;
use crate::transactional_append;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(ProduceRequest::decode)?;
    let head = Head {
        transactional_id: body.transactional_id.as_deref(),
        acks: body.acks,
        timeout_ms: body.timeout_ms,
    };
    let mut checker = Checker::new(&shard, &request, &authorizer, head);
    let mut walker = PartitionWalker::new(&body.topic_data, |topic| topic.partition_data);
    for (n, step) in walker.clone().enumerate() {
        if let Step::Partition(part) = step {
            checker.find_transaction(&part);
        }
        yield_between_steps(n).await;
    }
    let channel = &**Produces::of(&shard);
    let mut response = Response::begin(&shard, &request, body.acks, body.topic_data.len(), 0);
    let mut topic = None;
    loop {
        let chunk = walker.clone();
        let mut partitions = PartitionsByShard::default();
        for step in walker.chunk() {
            match step {
                Step::Topic(next) => topic = Some(checker.topic(topic_of(next))),
                Step::Partition(part) => {
                    match checker.partition(topic.as_ref().expect("it has a topic"), &part) {
                        Ok((owner, part)) => partitions.add(owner, part),
                        Err(rejected) => partitions.add_result(rejected),
                    }
                }
                Step::End => {}
            }
        }
        let shard_request = |partitions| AppendShardRequest {
            params: checker.params(),
            partitions,
        };
        let outcomes = match &checker.transaction {
            None => partitions.gather_by(channel, &shard, shard_request).await,
            Some(transaction) => {
                // A request of several chunks is served alone.
                let placed = || request.let_next_begin();
                transactional_append::append(
                    &shard,
                    channel,
                    transaction,
                    partitions,
                    shard_request,
                    placed,
                )
                .await
            }
        };
        for step in chunk.with_results(outcomes) {
            response.add(match step {
                Step::Topic(topic) => Step::Topic(topic_of(topic)),
                Step::Partition((part, outcome)) => Step::Partition((part.index, outcome)),
                Step::End => Step::End,
            });
        }
        if walker.is_done() {
            return response.finish();
        }
        ring::yield_now().await;
        // The owners may have changed meanwhile.
        topic = topic.map(|it| checker.route_again(it));
    }
}

fn topic_of(data: TopicProduceData<'_>) -> Topic<'_> {
    Topic {
        name: data.name,
        id: data.topic_id,
        partitions: data.partition_data.len(),
    }
}
