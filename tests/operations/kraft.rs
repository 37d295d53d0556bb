//! Shows: `storage`, `cluster`, `metadata-quorum` and `features` do and print what Kafka's tools do; metrics,
//! probes and the console follow the quorum of a KRaft cluster.

mod mistaken_settings;
mod own_quorum;
mod quorum;
mod storage;
mod voters;

pub use own_quorum::start_combined_nodes;
