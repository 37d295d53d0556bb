//! Fetches the batches for damaged bytes from another in-sync replica, and has them written in place
//! (`engine/verify/patch`). It reads as a consumer does, so that replica may be a follower, or Kafka's.

use std::rc::Rc;
use std::sync::mpsc;

use broker::outbound::connection::error_of;
use broker::peers::Peers;
use broker::shard::Shard;
use engine::TopicPartition;
use engine::verify::Patch;
use node::TopicIdPartition;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use protocol::wire::Records;
use ring::mailbox::MailboxReceiver;

/// The first version with topic ids, by which a topic of the same name cannot be taken for this one.
const FETCH_VERSION: i16 = 13;
const FETCH_BYTES: i32 = 1 << 20;

/// The broker that had the batches, or why the damage stays.
pub type Outcome = Result<BrokerId, String>;

/// From the thread that verifies a log directory.
pub struct Request {
    pub patch: Patch,
    /// The position of that directory.
    pub directory: usize,
    pub done: mpsc::Sender<Outcome>,
}

/// Passes each request to the shard that owns its partition.
pub async fn serve_forever(shard: Rc<Shard>, mut requests: MailboxReceiver<Request>) {
    let mut received = Vec::new();
    while requests.recv_batch(&mut received).await > 0 {
        for Request {
            patch,
            directory,
            done,
        } in received.drain(..)
        {
            let Some((key, owner)) = owner_of(&shard, &patch) else {
                let _ = done.send(Err("this node does not have the partition".to_owned()));
                continue;
            };
            shard.post_to(owner, move |there| {
                let there = there.clone();
                ring::spawn(
                    async move { _ = done.send(mend(&there, key, patch, directory).await) },
                );
            });
        }
    }
}

fn owner_of(shard: &Shard, patch: &Patch) -> Option<(TopicIdPartition, broker::shard::ShardId)> {
    let (name, _) = TopicPartition::from_directory_name(patch.directory().file_name()?.to_str()?)?;
    let key = TopicIdPartition::new(shard.image().topic(&name.topic)?.id, name.partition);
    Some((key, shard.owner_if_placed(&key)?))
}

async fn mend(shard: &Rc<Shard>, key: TopicIdPartition, patch: Patch, directory: usize) -> Outcome {
    let partition = shard.partition(&key).ok_or("the partition is offline")?;
    // Replicas may differ beyond it.
    if patch.missing().end > partition.high_watermark() {
        return Err("the records are not committed".to_owned());
    }
    let in_sync = key.state_in(&shard.image()).map(|it| it.isr.clone());
    let mut failure = "no other replica is in sync".to_owned();
    for source in (in_sync.into_iter().flatten()).filter(|it| *it != shard.node.broker_id) {
        let filled = match fill(shard, key, source, patch.clone()).await {
            Ok(filled) => filled,
            Err(cause) => {
                failure = format!("broker {source}: {cause}");
                continue;
            }
        };
        let directories = shard.node.directories.clone();
        let write = move || filled.write(directories.health_at(directory));
        let written = partition.change_segments(patch.directory(), write).await;
        let written = written.ok_or("the log has moved or is closed")?;
        return written.map(|()| source).map_err(|it| it.to_string());
    }
    Err(failure)
}

async fn fill(
    shard: &Rc<Shard>,
    key: TopicIdPartition,
    source: BrokerId,
    mut patch: Patch,
) -> Result<Patch, String> {
    while !patch.missing().is_empty() {
        let request = FetchRequest {
            topics: vec![FetchTopic {
                topic_id: key.topic_id,
                partitions: vec![FetchPartition {
                    partition: key.partition.0,
                    fetch_offset: patch.missing().start.0,
                    partition_max_bytes: FETCH_BYTES,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let api = (ApiKey::Fetch, FETCH_VERSION..=FETCH_VERSION);
        let sent = Peers::Common.send_request(shard, source, api, move |out, version| {
            request.encode(out, version)
        });
        let frame = sent.await.map_err(|it| it.to_string())?;
        let response = frame
            .decode(FetchResponse::decode)
            .map_err(|it| it.to_string())?;
        let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let fetched = partitions.next().ok_or("its response has no partition")?;
        match (error_of(fetched.error_code), &fetched.records) {
            (ErrorCode::None, Some(Records::Bytes(records))) => patch.add(records)?,
            (ErrorCode::None, _) => patch.add(&[])?,
            (error, _) => return Err(error.name().to_owned()),
        }
    }
    Ok(patch)
}
