//! Notifies other modules of the server of changes to a shard's partitions.

use std::pin::Pin;
use std::rc::Rc;

use crate::partition::Partition;
use crate::shard::Shard;

/// Receives the changes. Observers are called in the order in which the shard has them.
pub trait ReplicaRoleChangeListener: Sync {
    /// The shard now leads the partition.
    fn leadership_began(&self, _shard: &Rc<Shard>, _partition: &Rc<Partition>) {}

    /// The shard is to lead the partition once its log is restored (`partition/restoration`).
    fn leadership_deferred(&self, _shard: &Rc<Shard>, _partition: &Rc<Partition>) {}

    /// The shard no longer leads the partition, or never did.
    fn leadership_ended(&self, _shard: &Shard, _partition: &Partition) {}

    /// The shard now follows the partition's leader, if it has one. Called for each leader epoch.
    fn following_began(&self, _shard: &Rc<Shard>, _partition: &Rc<Partition>) {}

    /// The shard fetches nothing more from the partition's leader in this epoch, or never did.
    fn following_ended(&self, _shard: &Shard, _partition: &Partition) {}

    /// Ends work on the log of a partition that is being deleted.
    fn release_log<'a>(
        &'a self,
        _shard: &'a Rc<Shard>,
        _partition: &'a Partition,
    ) -> Pin<Box<dyn Future<Output = ()> + 'a>> {
        Box::pin(async {})
    }

    fn topics_deleted(&self, _shard: &Shard, _names: &[String]) {}
}
