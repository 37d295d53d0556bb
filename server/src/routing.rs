//! The requests to the shards that own partitions, one in each file. `split_by_shard` divides a client's
//! request, and `partition/result_collector` collects the results on each shard.

pub(crate) mod append;
pub(crate) mod delete_records;
pub(crate) mod isr_changes;
pub(crate) mod offsets;
pub(crate) mod read;
pub(crate) mod readable_replicas;
pub(crate) mod scatter;
pub(crate) mod segment_offsets;
pub(crate) mod session_shares;
pub(crate) mod throttling;
pub(crate) mod waits;
pub(crate) mod watches;
