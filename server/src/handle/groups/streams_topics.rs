//! Creates the missing internal topics of a streams group, with the rights and the quota of the member that has asked.

use std::borrow::Cow;

use broker::audit;
use broker::authorizer::{AclOperation, AclResource};
use broker::shard::METADATA_SHARD;
use cluster::inter_broker::forwarding::auto_topic_creation::create_as_given;
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::topics::create::NewTopic;
use controller::topics::{CommitOrValidate, RECORDS_PER_REQUEST_MAX};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::error::ErrorCode;
use protocol::messages::create_topics::CreatableTopic;

use super::modern::Call;

/// The topics that a status names.
const LISTED_MAX: usize = 3;
/// A reason may quote a setting of any length.
const REASON_BYTES_MAX: usize = 1000;

/// Creates as many as fit into one change of the metadata; later heartbeats ask for the rest. The error is for the member's status.
pub async fn create(
    call: &Call,
    group: &str,
    mut topics: Vec<CreatableTopic<'static>>,
) -> Result<(), String> {
    static LINES: LineLimit = LineLimit::few();
    let mut records = 0;
    let fitting = topics.iter().take_while(|it| {
        // The topic's own record, and one that may follow its settings.
        records += 2 + it.configs.len() + it.num_partitions.max(0) as usize;
        records <= RECORDS_PER_REQUEST_MAX
    });
    topics.truncate(fitting.count().max(1));
    try_create(call, topics).await.inspect_err(|reason| {
        if let Some(more) = LINES.due(group) {
            tracing::warn!(
                group = %Quoted(group), reason = %Quoted(reason),
                "could not create the internal topics of a streams group, so it gets no tasks; retrying at the next heartbeat{more}"
            );
        }
    })
}

async fn try_create(call: &Call, topics: Vec<CreatableTopic<'static>>) -> Result<(), String> {
    let authorizer = call
        .authorizer
        .clone()
        .unless_cluster_allows(AclOperation::Create);
    let names = topics.iter().map(|it| it.name.to_string());
    let denied =
        names.filter(|it| !authorizer.allows(AclOperation::Create, AclResource::Topic(it)));
    if let Some(denied) = listed(denied) {
        return Err(format!("Unauthorized to CREATE on topics {denied}"));
    }
    let failures = match call.shard.node.kraft_control() {
        Some(status) => create_as_given(&call.shard, status, topics, Some(&call.request)).await,
        None => create_here(call, topics).await,
    };
    let failures = failures.iter().map(|(name, reason)| {
        let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
        format!("{name} ({reason})")
    });
    listed(failures).map_or(Ok(()), |it| Err(format!("Creation failed: {it}")))
}

/// On a standalone node. Returns the names that were refused, with the reasons.
async fn create_here(call: &Call, topics: Vec<CreatableTopic<'static>>) -> Vec<(String, String)> {
    let new = topics.iter().map(|it| {
        let configs = it.configs.iter().cloned();
        let configs = configs.map(|it| (it.name.into_owned(), it.value.map(Cow::into_owned)));
        NewTopic {
            name: it.name.to_string(),
            partitions: it.num_partitions,
            replication_factor: it.replication_factor,
            assignments: Default::default(),
            configs: configs.collect(),
            restore: None,
        }
    });
    let (shard, mode) = (&call.shard, CommitOrValidate::Commit);
    let change = MetadataChangeShardRequest::new_topics(&shard.node, new.collect(), mode);
    let results = shard.send_request(METADATA_SHARD, change.limited_by(&call.request.quotas));
    let results = results.await.unwrap_or_else(|error| {
        let names = topics.iter().map(|it| it.name.to_string());
        names.map(|it| (it, Err(error.clone()))).collect()
    });
    let created = results.iter().filter(|(_, result)| result.is_ok());
    audit::creator(&call.request)(&mut created.map(|(name, _)| name.as_str()));
    let failures = results.into_iter().filter_map(|(name, result)| {
        // The heartbeat of another member may have been faster.
        let error = result
            .err()
            .filter(|it| it.code != ErrorCode::TopicAlreadyExists)?;
        Some((
            name,
            error.message.unwrap_or_else(|| error.code.message().into()),
        ))
    });
    failures.collect()
}

fn listed(mut items: impl Iterator<Item = String>) -> Option<String> {
    let first: Vec<_> = items.by_ref().take(LISTED_MAX).collect();
    (!first.is_empty()).then(|| match items.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    })
}
