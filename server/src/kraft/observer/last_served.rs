//! Finds the newest registration of this broker that was unfenced, among the images that the observer applies.

use std::sync::Arc;

use controller::MetadataImage;
use controller::image::RegisteredBroker;
use protocol::ids::{BrokerId, Offset};

/// A registration that some image has shown to have been unfenced.
#[derive(Clone)]
pub struct ServedBrokerRegistration {
    pub registration: Arc<RegisteredBroker>,
    /// The offset of its controlled shutdown if that is known, or else of the registration.
    pub ran_at: Offset,
}

pub(super) struct LastServedBrokerRegistration {
    pub broker: BrokerId,
    pub found: Option<ServedBrokerRegistration>,
}

impl LastServedBrokerRegistration {
    /// `batch` is the offset of the batch that has made the image; `None` for a snapshot.
    pub fn update(&mut self, image: &MetadataImage, batch: Option<Offset>) {
        // Only an unfenced broker begins a controlled shutdown, and a snapshot still shows that after its end.
        let own = image.broker(self.broker);
        let Some(own) = own.filter(|it| !it.fenced || it.in_controlled_shutdown) else {
            return;
        };
        let same = (self.found.as_ref()).filter(|it| it.registration.epoch == own.epoch);
        let ran_at = match (same, batch) {
            (Some(same), Some(batch))
                if own.in_controlled_shutdown && !same.registration.in_controlled_shutdown =>
            {
                batch
            }
            (Some(same), _) => same.ran_at,
            (None, _) => Offset(own.epoch.0),
        };
        self.found = Some(ServedBrokerRegistration {
            registration: own.clone(),
            ran_at,
        });
    }
}
