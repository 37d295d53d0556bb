//! The image and the configuration that all shards use, for threads that are no shards. Shards have their own
//! copies.

use std::sync::{Arc, Mutex, MutexGuard};

use config::ServerConfig;
use controller::MetadataImage;

/// Replaced by the metadata shard. The lock is only held to copy a pointer.
pub struct PublishedMetadataAndConfig(Mutex<(Arc<MetadataImage>, Arc<ServerConfig>)>);

impl PublishedMetadataAndConfig {
    /// `live` has the dynamic settings of `image`.
    pub fn new(image: Arc<MetadataImage>, live: Arc<ServerConfig>) -> PublishedMetadataAndConfig {
        PublishedMetadataAndConfig(Mutex::new((image, live)))
    }

    pub fn replace(&self, image: Arc<MetadataImage>, live: Arc<ServerConfig>) {
        // The former image may be large, and is dropped after the lock.
        let _former = std::mem::replace(&mut *self.lock(), (image, live));
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.lock().0.clone()
    }

    /// The configuration with dynamic settings.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.lock().1.clone()
    }

    fn lock(&self) -> MutexGuard<'_, (Arc<MetadataImage>, Arc<ServerConfig>)> {
        self.0.lock().expect("lock poisoned")
    }
}
