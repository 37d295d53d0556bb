//! The requests to the shards that own partitions, one in each file. `split_by_shard` divides a client's
//! request, and `partition/result_collector` collects the results on each shard.

pub(crate) mod append_records;
pub(crate) mod delayed_fetch;
pub(crate) mod delete_records;
mod fetch_after_writes;
pub(crate) mod fetch_records;
pub(crate) mod fetch_wakeups;
pub(crate) mod fetch_watchers;
pub(crate) mod follower_fetch_sessions;
pub(crate) mod isr_changes;
pub(crate) mod leader_throttle;
pub(crate) mod offset_lookup;
pub(crate) mod readable_replicas;
pub(crate) mod record_slice;
pub(crate) mod remote_reads;
pub(crate) mod segment_offsets;
pub(crate) mod split_by_shard;
