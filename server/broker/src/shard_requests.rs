//! The requests to the shards that own partitions, one in each file. `split_by_shard` divides a client's
//! request, and `partition/result_collector` collects the results on each shard.

pub mod append_records;
pub mod fetch_records;
pub(crate) mod leader_throttle;
pub mod offset_lookup;
pub mod readable_replicas;
pub mod remote_reads;
pub mod segment_offsets;
pub mod split_by_shard;
