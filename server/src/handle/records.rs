//! APIs for finding and deleting records, and for describing their producers. The crate `broker` has Produce and Fetch.

pub(crate) mod delete_records;
pub(crate) mod describe_producers;
pub(crate) mod list_offsets;
pub(crate) mod list_offsets_v0;
pub(crate) mod offset_for_leader_epoch;
