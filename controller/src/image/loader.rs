//! Applies the metadata log to an image. The records of a metadata transaction (KIP-868) become
//! visible when the transaction ends.
//!
//! Invariant: `image()` never contains part of a transaction.

use super::{KRAFT_VERSION, MetadataImage, MetadataRecordReplayError};
use crate::record::MetadataRecord;

/// An image and the transaction in progress, if there is one.
#[derive(Clone, Debug)]
pub struct TransactionalMetadataImageReplayer {
    image: MetadataImage,
    before_transaction: Option<MetadataImage>,
}

impl TransactionalMetadataImageReplayer {
    /// Creates a loader for an image, usually an empty one.
    pub fn new(image: MetadataImage) -> Self {
        Self {
            image,
            before_transaction: None,
        }
    }

    /// Applies a record. After an error the image is unchanged.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), MetadataRecordReplayError> {
        match record {
            MetadataRecord::BeginTransaction(_) if self.in_transaction() => {
                return Err(MetadataRecordReplayError::NestedTransaction);
            }
            MetadataRecord::BeginTransaction(_) => {
                self.before_transaction = Some(self.image.clone())
            }
            MetadataRecord::EndTransaction(_) => drop(self.end_transaction()?),
            MetadataRecord::AbortTransaction(_) => self.image = self.end_transaction()?,
            record => self.image.apply(record)?,
        }
        Ok(())
    }

    /// Returns the image from before the transaction.
    fn end_transaction(&mut self) -> Result<MetadataImage, MetadataRecordReplayError> {
        let before = self.before_transaction.take();
        before.ok_or(MetadataRecordReplayError::NoTransaction)
    }

    /// Applies the control record with the level of `kraft.version`, which no transaction takes back.
    pub fn set_kraft_version(&mut self, level: i16) {
        for image in self.before_transaction.iter_mut().chain([&mut self.image]) {
            image.set_feature(KRAFT_VERSION, level);
        }
    }

    /// Whether a transaction is in progress. One that is open at the end of the log is aborted by
    /// the next leader.
    pub fn in_transaction(&self) -> bool {
        self.before_transaction.is_some()
    }

    /// The image without records of the open transaction.
    pub fn image(&self) -> &MetadataImage {
        self.before_transaction.as_ref().unwrap_or(&self.image)
    }
}
