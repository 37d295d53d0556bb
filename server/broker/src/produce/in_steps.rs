//! Serves a produce request in a task: a large one a chunk of partitions at a time, and one with a transactional id
//! through `transactional_append`.

use std::rc::Rc;

use protocol::messages::produce::in_frame::ProduceRequest;

use super::Produces;
use super::check::Checker;
use super::respond::Response;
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
    let mut checker = Checker::new(&shard, &request, &authorizer, &body);
    let mut walker = PartitionWalker::new(&body.topic_data, |topic| topic.partition_data);
    for (n, step) in walker.clone().enumerate() {
        if let Step::Partition(part) = step {
            checker.find_transaction(&part);
        }
        yield_between_steps(n).await;
    }
    // Its messages must not overtake the appends of earlier requests.
    Produces::of(&shard).lists.send();
    let (mut response, mut topic) = (Response::begin(&shard, &request, &body, 0), None);
    loop {
        let chunk = walker.clone();
        let mut partitions = PartitionsByShard::default();
        for step in walker.chunk() {
            match step {
                Step::Topic(next) => topic = Some(checker.topic(&next)),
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
            None => partitions.gather(&shard, shard_request).await,
            Some(transaction) => {
                // A request of several chunks is served alone.
                let placed = || request.let_next_begin();
                transactional_append::append(&shard, transaction, partitions, shard_request, placed)
                    .await
            }
        };
        chunk
            .with_results(outcomes)
            .for_each(|step| response.add(step));
        if walker.is_done() {
            return response.finish();
        }
        ring::yield_now().await;
        // The owners may have changed meanwhile.
        topic = topic.map(|it| checker.route_again(it));
    }
}
