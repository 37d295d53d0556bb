//! Sends the changes of in-sync replicas that all shards propose to the controller (AlterPartition, KIP-497):
//! one request at a time, with all changes that have no response yet.
//!
//! Owned by the metadata shard. Invariant: a change is repeated unchanged until the controller has decided on
//! it or its leader proposes another one.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use broker::outbound::backoff::RetryBackoff;
use broker::outbound::connection::error_of;
use broker::shard::services::OptionalService;
use broker::shard::{Shard, ShardId};
use config::request_versions::ALTER_PARTITION_MAX;
use controller::zk_broker::wire_topic_id;
use node::TopicIdPartition;
use node::state::integer_hash_map::TrustedKeyMap;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, PartitionIndex, Uuid};
use protocol::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, RequestPartitionData,
    RequestTopicData, ResponsePartitionData,
};
use replication::{CommittedIsr, IsrProposal};
use ring::event::LocalNotify;

use super::{ControllerClient, ControllerRequestError, PAUSE_MAX, isr_updates};

/// The first version that identifies topics by id.
const BY_ID_SINCE: i16 = 2;
/// The first version with the epochs of brokers (KIP-903).
const BROKER_EPOCHS_SINCE: i16 = 3;
/// How long changes wait for a notification: ZooKeeper may be unavailable.
const NOTIFICATION_TIMEOUT: Duration = Duration::from_secs(1);

/// The changes that the controller has not decided on.
pub struct AlterPartitionManager {
    pending: RefCell<TrustedKeyMap<TopicIdPartition, PendingIsrChange>>,
    /// Notified when there is a new change.
    added: LocalNotify,
    notifier: Option<ControllerIsrChangeNotifier>,
}

impl OptionalService for AlterPartitionManager {}

#[derive(Debug, Clone)]
struct PendingIsrChange {
    change: IsrProposal,
    owner: ShardId,
    /// The notification that [`IsrProposal::needs_notification`] requires is not written yet.
    is_unnotified: bool,
}

/// Makes the controller read the state of these partitions again. Returns whether that is on its way.
pub struct ControllerIsrChangeNotifier(pub Box<IsrNotifyFn>);

type IsrNotifyFn = dyn Fn(Vec<(String, PartitionIndex)>) -> Pin<Box<dyn Future<Output = bool>>>;

impl AlterPartitionManager {
    /// Without a notifier, changes are sent without a notification before them.
    pub fn new(notifier: Option<ControllerIsrChangeNotifier>) -> AlterPartitionManager {
        AlterPartitionManager {
            pending: RefCell::default(),
            added: LocalNotify::new(),
            notifier,
        }
    }

    /// Takes the changes of a shard's partitions. They replace earlier ones of the same partitions.
    pub fn add(&self, owner: ShardId, changes: Vec<(TopicIdPartition, IsrProposal)>) {
        let changes = changes.into_iter().map(|(key, change)| {
            let pending = PendingIsrChange {
                is_unnotified: change.needs_notification,
                change,
                owner,
            };
            (key, pending)
        });
        self.pending.borrow_mut().extend(changes);
        self.added.notify();
    }
}

/// Sends changes for as long as the metadata shard runs. Returns at once on other shards.
pub async fn send_forever(shard: Rc<Shard>) {
    let Some(changes) = shard.service::<Option<AlterPartitionManager>>() else {
        return;
    };
    let mut controller = None;
    let mut retry = RetryBackoff::default();
    loop {
        while changes.pending.borrow().is_empty() {
            changes.added.wait().await;
        }
        match send(&shard, changes, &mut controller).await {
            Ok(()) => drop(retry.on_success()),
            Err(error) => {
                let pause = retry.on_failure(PAUSE_MAX);
                if retry.is_first_failure() && !shard.is_stopping() {
                    tracing::warn!(
                        partitions = changes.pending.borrow().len(),
                        %error,
                        "could not report changes of in-sync replicas to the controller; retrying"
                    );
                }
                controller = None;
                let status = shard.node.kraft_control().map(|it| &**it);
                retry.pause_for_controller(status, pause).await;
            }
        }
    }
}

async fn send(
    shard: &Rc<Shard>,
    changes: &AlterPartitionManager,
    controller: &mut Option<ControllerClient>,
) -> Result<(), ControllerRequestError> {
    let controller = ControllerClient::reuse_or_connect(shard, controller).await?;
    notify(shard, changes).await;
    let sent = changes.pending.borrow().clone();
    // The cluster may know some topics by name only.
    let has_ids = !sent.keys().any(|key| wire_topic_id(key.topic_id).is_zero());
    let version_max = if has_ids {
        ALTER_PARTITION_MAX
    } else {
        BY_ID_SINCE - 1
    };
    let encode = |encoder: &mut _, version| request(shard, &sent, version).encode(encoder, version);
    let result = controller.send_request(shard, ApiKey::AlterPartition, version_max, encode);
    let result = result.await?;
    let response = result.decode(AlterPartitionResponse::decode)?;
    let error = error_of(response.error_code);
    if error != ErrorCode::None {
        return Err(ControllerRequestError::Rejected(error));
    }
    let (image, mut has_results) = (shard.image(), false);
    for topic in &response.topics {
        let topic_id = match topic.topic_id.is_zero() {
            true => image.topic(&topic.topic_name).map(|known| known.id),
            false => Some(topic.topic_id),
        };
        for partition in &topic.partitions {
            let key = topic_id.map(|topic_id| TopicIdPartition {
                topic_id,
                partition: PartitionIndex(partition.partition_index),
            });
            if let Some((key, sent)) = key.and_then(|key| Some((key, sent.get(&key)?))) {
                pass_on(shard, changes, key, sent, result_of(partition));
                has_results = true;
            }
        }
    }
    // What is missing in the response is sent again.
    if !has_results {
        let error = ErrorCode::UnknownServerError;
        return Err(ControllerRequestError::Rejected(error));
    }
    Ok(())
}

/// Writes the notifications that must precede changes. After a failure the changes are sent all the same,
/// and the next ones try again.
async fn notify(shard: &Shard, changes: &AlterPartitionManager) {
    let Some(ControllerIsrChangeNotifier(notify)) = &changes.notifier else {
        return;
    };
    let unnotified: Vec<TopicIdPartition> = {
        let pending = changes.pending.borrow();
        let unnotified = pending.iter().filter(|(_, pending)| pending.is_unnotified);
        unnotified.map(|(key, _)| *key).collect()
    };
    let image = shard.image();
    let names = unnotified.iter().filter_map(|key| {
        let topic = image.topic_by_id(key.topic_id)?;
        Some((topic.name.to_string(), key.partition))
    });
    let names: Vec<_> = names.collect();
    if names.is_empty() {
        return;
    }
    if let Ok(true) = ring::timer::timeout(NOTIFICATION_TIMEOUT, notify(names)).await {
        let mut pending = changes.pending.borrow_mut();
        for key in unnotified {
            if let Some(pending) = pending.get_mut(&key) {
                pending.is_unnotified = false;
            }
        }
    }
}

/// Passes the controller's result to the shard whose partition proposed the change.
fn pass_on(
    shard: &Rc<Shard>,
    changes: &AlterPartitionManager,
    key: TopicIdPartition,
    sent: &PendingIsrChange,
    result: Result<CommittedIsr, ErrorCode>,
) {
    let mut pending = changes.pending.borrow_mut();
    if pending.get(&key).is_some_and(|it| it.change == sent.change) {
        pending.remove(&key);
    }
    drop(pending);
    let change = sent.change.clone();
    shard.post_to(sent.owner, move |owner| {
        isr_updates::on_response(owner, key, change, result);
    });
}

fn request(
    shard: &Shard,
    changes: &TrustedKeyMap<TopicIdPartition, PendingIsrChange>,
    version: i16,
) -> AlterPartitionRequest<'static> {
    let image = shard.image();
    let (me, own_epoch) = (shard.node.broker_id, shard.node.broker_epoch(&image));
    let mut topics: BTreeMap<Uuid, Vec<RequestPartitionData>> = BTreeMap::new();
    for (key, PendingIsrChange { change, .. }) in changes {
        let partitions = topics.entry(key.topic_id).or_default();
        partitions.push(partition_data(
            key.partition,
            change,
            me,
            own_epoch,
            version,
        ));
    }
    let topics = topics.into_iter().map(|(topic_id, partitions)| {
        let named = match version {
            ..BY_ID_SINCE => image.topic_by_id(topic_id),
            _ => None,
        };
        RequestTopicData {
            topic_name: named.map_or(Cow::Borrowed(""), |topic| topic.name.to_string().into()),
            topic_id,
            partitions,
        }
    });
    AlterPartitionRequest {
        broker_id: me.0,
        broker_epoch: own_epoch.0,
        topics: topics.collect(),
    }
}

fn partition_data(
    partition: PartitionIndex,
    change: &IsrProposal,
    me: BrokerId,
    own_epoch: BrokerEpoch,
    version: i16,
) -> RequestPartitionData {
    let mut data = RequestPartitionData {
        partition_index: partition.0,
        leader_epoch: change.leader_epoch.0,
        partition_epoch: change.partition_epoch.0,
        ..Default::default()
    };
    match version {
        ..BROKER_EPOCHS_SINCE => data.new_isr = change.isr.iter().map(|(id, _)| id.0).collect(),
        _ => {
            let states = change.isr.iter().map(|(id, epoch)| BrokerState {
                broker_id: id.0,
                broker_epoch: if *id == me { own_epoch.0 } else { epoch.0 },
            });
            data.new_isr_with_epochs = states.collect();
        }
    }
    data
}

fn result_of(partition: &ResponsePartitionData) -> Result<CommittedIsr, ErrorCode> {
    match error_of(partition.error_code) {
        ErrorCode::None => Ok(CommittedIsr {
            leader_epoch: LeaderEpoch(partition.leader_epoch),
            partition_epoch: PartitionEpoch(partition.partition_epoch),
            isr: partition.isr.iter().copied().map(BrokerId).collect(),
        }),
        error => Err(error),
    }
}
