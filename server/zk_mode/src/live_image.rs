//! The newest metadata that a broker in ZooKeeper mode knows. It is changed by the controller's requests,
//! by notifications from ZooKeeper, and by this node's own writes to ZooKeeper.
//!
//! After a change, `metadata::publish` brings the newest image to all shards.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};

use controller::image::MetadataRecordReplayError;
use controller::zk_broker::epoch_records;
use controller::{MetadataImage, MetadataRecord};
use protocol::ids::{BrokerEpoch, BrokerId, Uuid};

/// The newest image, shared by everything that changes it.
pub struct LiveMetadataImage {
    state: Mutex<LiveMetadataImageState>,
}

#[derive(Default)]
struct LiveMetadataImageState {
    newest: Arc<MetadataImage>,
    /// The epochs of all registered brokers, which the controller's requests do not have.
    broker_epochs: BTreeMap<BrokerId, BrokerEpoch>,
    /// Topics that were created since [`LiveMetadataImage::new_topics`] returned the last ones.
    new_topics: Vec<String>,
    /// The task that waits for new topics.
    waiting: Option<Waker>,
    /// The task that waits for any change.
    waiting_for_change: Option<Waker>,
}

impl LiveMetadataImage {
    /// Begins with an image, usually the one that was read at startup.
    pub fn new(image: MetadataImage) -> LiveMetadataImage {
        LiveMetadataImage {
            state: Mutex::new(LiveMetadataImageState {
                newest: Arc::new(image),
                ..LiveMetadataImageState::default()
            }),
        }
    }

    pub fn newest(&self) -> Arc<MetadataImage> {
        self.lock().newest.clone()
    }

    /// Applies the records that `decide` returns for the newest image. No other caller changes the image
    /// in between. After an error the image is unchanged. The settings of new topics count as unread.
    pub fn change(
        &self,
        decide: impl FnOnce(&MetadataImage) -> Vec<MetadataRecord>,
    ) -> Result<(), MetadataRecordReplayError> {
        let mut state = self.lock();
        let mut records = decide(&state.newest);
        add_epochs(&mut records, &state.broker_epochs);
        if records.is_empty() {
            return Ok(());
        }
        let mut next = MetadataImage::clone(&state.newest);
        for record in &records {
            next.apply(record)?;
        }
        let created = mark_new_topics(&mut next, &state.newest);
        state.new_topics.extend(created);
        state.newest = Arc::new(next);
        if let Some(waker) = state.waiting_for_change.take() {
            waker.wake();
        }
        if !state.new_topics.is_empty()
            && let Some(waker) = state.waiting.take()
        {
            waker.wake();
        }
        Ok(())
    }

    /// The settings of a topic were read after the image got the topic.
    pub fn on_settings_read(&self, topic: Uuid) {
        let mut state = self.lock();
        let mut next = MetadataImage::clone(&state.newest);
        next.set_settings_unread(topic, false);
        state.newest = Arc::new(next);
    }

    /// See [`MetadataImage::set_hashed_partitions`].
    pub fn set_hashed_partitions(&self, topic: &str, count: usize) {
        let mut state = self.lock();
        if state.newest.hashed_partitions(topic) != Some(count) {
            let mut next = MetadataImage::clone(&state.newest);
            next.set_hashed_partitions(topic, count);
            state.newest = Arc::new(next);
        }
    }

    /// These brokers are registered, with these epochs.
    pub fn set_broker_epochs(&self, registered: BTreeMap<BrokerId, BrokerEpoch>) {
        self.lock().broker_epochs = registered.clone();
        let changed = self.change(|image| epoch_records(image, &registered));
        changed.expect("a known broker can register again");
    }

    /// Waits for new topics, whose settings are in ZooKeeper only. One task may wait.
    pub async fn new_topics(&self) -> Vec<String> {
        poll_fn(|cx| {
            let mut state = self.lock();
            if state.new_topics.is_empty() {
                state.waiting = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(take(&mut state.new_topics))
        })
        .await
    }

    /// Waits until `image` is no longer the newest. One task may wait.
    pub async fn changed_from(&self, image: &Arc<MetadataImage>) {
        poll_fn(|cx| {
            let mut state = self.lock();
            if !Arc::ptr_eq(&state.newest, image) {
                return Poll::Ready(());
            }
            state.waiting_for_change = Some(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, LiveMetadataImageState> {
        self.state.lock().expect("lock poisoned")
    }
}

/// Marks the settings of the topics that `before` does not have as unread, and returns their names.
fn mark_new_topics(image: &mut MetadataImage, before: &MetadataImage) -> Vec<String> {
    let unmarked = image.clone();
    let mut names = Vec::new();
    for topic in unmarked.differences(before).topics {
        if topic.before.map(|it| it.id) == topic.after.map(|it| it.id) {
            continue;
        }
        if let Some(deleted) = topic.before {
            image.set_settings_unread(deleted.id, false);
        }
        if let Some(created) = topic.after {
            image.set_settings_unread(created.id, true);
            names.push(created.name.to_string());
        }
    }
    names
}

/// A broker may be in the controller's request before or after its registration is read.
fn add_epochs(records: &mut [MetadataRecord], registered: &BTreeMap<BrokerId, BrokerEpoch>) {
    for record in records {
        if let MetadataRecord::RegisterBroker(broker) = record
            && broker.broker_epoch == BrokerEpoch::NONE.0
            && let Some(epoch) = registered.get(&BrokerId(broker.broker_id))
        {
            broker.broker_epoch = epoch.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use controller::record::{RegisterBrokerRecord, RemoveTopicRecord, TopicRecord};

    use super::*;

    #[test]
    fn brokers_have_the_epochs_of_their_registrations() {
        let live = LiveMetadataImage::new(MetadataImage::new("cluster"));
        let published = |broker_id| {
            MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id,
                broker_epoch: -1,
                ..Default::default()
            })
        };
        let epochs = || -> Vec<i64> {
            let image = live.newest();
            image.brokers().map(|broker| broker.epoch.0).collect()
        };
        let registered = |of_first, of_second| {
            let epochs = [(1, of_first), (2, of_second)];
            let epochs = epochs.map(|(id, epoch)| (BrokerId(id), BrokerEpoch(epoch)));
            live.set_broker_epochs(epochs.into());
        };
        live.change(|_| vec![published(1)]).unwrap();
        assert_eq!(epochs(), [-1]);
        registered(7, 8);
        assert_eq!(epochs(), [7]);
        live.change(|_| vec![published(2)]).unwrap();
        assert_eq!(epochs(), [7, 8]);
        registered(9, 8);
        assert_eq!(epochs(), [9, 8]);
    }

    #[test]
    fn all_records_of_a_change_are_applied_or_none() {
        let live = LiveMetadataImage::new(MetadataImage::new("cluster"));
        let topic = |id| {
            MetadataRecord::Topic(TopicRecord {
                name: format!("t{id}").into(),
                topic_id: Uuid([id; 16]),
            })
        };
        live.change(|_| vec![topic(1), topic(2)]).unwrap();
        let before = live.newest();
        assert_eq!(before.topics().len(), 2);
        let unknown = RemoveTopicRecord {
            topic_id: Uuid([9; 16]),
        };
        let failed = live.change(|_| vec![topic(3), MetadataRecord::RemoveTopic(unknown)]);
        assert!(matches!(
            failed,
            Err(MetadataRecordReplayError::UnknownTopic(_))
        ));
        assert!(Arc::ptr_eq(&before, &live.newest()));
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        assert_eq!(runtime.block_on(live.new_topics()), ["t1", "t2"]);
    }
}
