//! The quota state of one shard: the quotas of its image, and whose time is being measured.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Instant;

use config::QuotaWindowDurations;
use controller::MetadataImage;

use super::bucket_registry::QuotaBucketRegistry;
use super::client_quotas::ResolvedQuotasOfClient;
use super::request_time::RequestTimeNotYetCharged;

/// The quotas on one shard.
pub struct ShardQuotas {
    buckets: Arc<QuotaBucketRegistry>,
    windows: QuotaWindowDurations,
    /// The shard's image, if it has quotas.
    image: RefCell<Option<Arc<MetadataImage>>>,
    /// Counts the images, so that a connection notices a new one.
    image_number: Cell<u64>,
    /// Set while the handler of a request runs whose time is measured.
    measured: RefCell<Option<RequestTimeNotYetCharged>>,
}

impl ShardQuotas {
    pub fn new(
        buckets: Arc<QuotaBucketRegistry>,
        windows: QuotaWindowDurations,
        image: &Arc<MetadataImage>,
    ) -> ShardQuotas {
        let quotas = ShardQuotas {
            buckets,
            windows,
            image: RefCell::new(None),
            image_number: Cell::new(0),
            measured: RefCell::new(None),
        };
        quotas.set_image(image);
        quotas
    }

    pub fn set_image(&self, image: &Arc<MetadataImage>) {
        let has_quotas = image.quotas().next().is_some();
        *self.image.borrow_mut() = has_quotas.then(|| image.clone());
        self.image_number.set(self.image_number.get() + 1);
    }

    /// Where another shard adds the time of a message that is sent now, if it is measured.
    pub fn measured_time(&self) -> Option<RequestTimeNotYetCharged> {
        self.measured.borrow().clone()
    }

    /// Runs `work`, whose messages to other shards add to `time`.
    pub(super) fn while_measuring<T>(
        &self,
        time: &RequestTimeNotYetCharged,
        work: impl FnOnce() -> T,
    ) -> T {
        let outer = self.measured.replace(Some(time.clone()));
        let result = work();
        self.measured.replace(outer);
        result
    }

    pub(super) fn is_empty(&self) -> bool {
        self.image.borrow().is_none()
    }

    pub(super) fn image_number(&self) -> u64 {
        self.image_number.get()
    }

    /// Looks up the quotas of a client; `None` if the node has none.
    pub(super) fn of_client(
        &self,
        user: &str,
        id: &str,
        now: Instant,
    ) -> Option<ResolvedQuotasOfClient> {
        let image = self.image.borrow();
        let (image, client) = (image.as_ref()?, (user, id));
        Some(ResolvedQuotasOfClient::new(
            image,
            &self.buckets,
            self.windows,
            client,
            now,
        ))
    }
}
