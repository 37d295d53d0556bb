//! CreatePartitions: adds partitions to existing topics (KIP-195).

use std::borrow::Cow;
use std::collections::HashMap;
use std::rc::Rc;

use controller::Refusal;
use controller::topics::grow::{PartitionIncrease, Results, grow};
use controller::topics::{Mode, RECORDS_PER_REQUEST_MAX};
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::create_partitions::in_frame::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use protocol::messages::create_partitions::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};

use crate::cluster::controller::administration::busy_topics;
use crate::cluster::controller::requests::publish;
use crate::handle::chunks::ChangeChunks;
use crate::handle::refusal::{code_of, message_of};
use crate::handle::topics::completion::Deadline;

use crate::entropy::random_u64;
use crate::metadata::change::Change;
use crate::request::Outcome;
use crate::request::Request;
use crate::shard::{METADATA_SHARD, Shard};

pub async fn create_partitions(shard: Rc<Shard>, request: Request) -> Outcome {
    let body = match request.body(CreatePartitionsRequest::decode) {
        Ok(body) => body,
        Err(outcome) => return outcome,
    };
    let mode = if body.validate_only {
        Mode::ValidateOnly
    } else {
        Mode::Commit
    };
    let (version, deadline) = (request.version(), Deadline::after(body.timeout_ms));
    let mut encoder = request.begin_reply();
    let response = CreatePartitionsResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let (begins_at, mut answered) = (encoder.len(), 0);
    let mut chunks = ChangeChunks::new(
        &body.topics,
        |topic| topic.name,
        |topic| 1 + topic.assignments.map_or(0, |assignments| assignments.len()),
    )
    .await;
    while let Some(topics) = chunks.next().await {
        for (name, result) in grow_chunk(&shard, &topics, mode, deadline).await {
            let result = CreatePartitionsTopicResult {
                name: Cow::Owned(name),
                error_code: code_of(&result),
                error_message: message_of(result).filter(|_| request.has_room_for_texts(&encoder)),
            };
            result.write(&mut encoder, version);
            answered += 1;
        }
    }
    encoder.recount(begins_at, body.topics.len(), answered);
    response.end_results(&mut encoder, version);
    request.finish_reply(encoder)
}

async fn grow_chunk(
    shard: &Rc<Shard>,
    topics: &[CreatePartitionsTopic<'_>],
    mode: Mode,
    deadline: Deadline,
) -> Results {
    let busy = busy_topics(shard, topics.iter().map(|topic| &*topic.name)).await;
    let (mut results, mut allowed) = (Results::new(), Vec::new());
    for topic in topics {
        let name = &*topic.name;
        let refusal = if busy.deleted.contains(name) {
            Refusal::new(
                ErrorCode::InvalidTopicException,
                "The topic is queued for deletion.",
            )
        } else if busy.reassigned.contains(name) {
            let text = format!("A partition reassignment is in progress for the topic '{name}'.");
            Refusal::new(ErrorCode::ReassignmentInProgress, text)
        } else {
            allowed.push(topic);
            continue;
        };
        results.push((name.to_owned(), Err(refusal)));
    }
    let before = shard.image();
    let increases: Vec<PartitionIncrease> = allowed.iter().copied().map(increase).collect();
    let change = Change::new(move |image| grow(image, &increases, mode, &mut random_u64));
    match shard.ask(METADATA_SHARD, change.by_controller()).await {
        Ok(decided) => results.extend(decided),
        Err(refusal) => results.extend(
            allowed
                .iter()
                .map(|topic| (topic.name.to_string(), Err(refusal.clone()))),
        ),
    }
    if mode == Mode::Commit {
        let grown = results.iter().filter(|(_, result)| result.is_ok());
        publish(shard, grown.map(|(name, _)| name.as_str())).await;
        let counts: HashMap<&str, i32> = allowed.iter().map(|it| (&*it.name, it.count)).collect();
        for (name, result) in results.iter_mut().filter(|(_, result)| result.is_ok()) {
            let first = before
                .topic(name)
                .map_or(0, |it| it.partitions.len() as i32);
            *result = deadline
                .created(shard, name, first..counts[name.as_str()])
                .await;
        }
    }
    results
}

fn increase(topic: &CreatePartitionsTopic<'_>) -> PartitionIncrease {
    // A longer list is rejected because of its length.
    let assignments = topic.assignments.as_ref().map(|assignments| {
        let considered = assignments.iter().take(RECORDS_PER_REQUEST_MAX + 1);
        let brokers = considered.map(|assignment| {
            let ids = assignment.broker_ids.iter();
            ids.map(BrokerId).collect::<Vec<_>>()
        });
        brokers.collect::<Vec<_>>()
    });
    PartitionIncrease {
        name: topic.name.to_string(),
        count: topic.count,
        assignments,
    }
}
