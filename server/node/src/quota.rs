//! Enforces the quotas of users, client ids and addresses (KIP-13, 124, 219, 599, 612).
//!
//! A client that exceeds a quota gets its response at once, with the time to wait. Its connection is not read
//! during that time, since not all clients wait by themselves.
//!
//! 1. `connection_throttle` finds the quotas of a connection's client (`client_quotas`) and keeps them until the
//!    image, the principal or the client id changes. It also has the time until which the connection is held.
//! 2. `request_quotas` counts a request: produced bytes when it begins, fetched bytes before they are sent, and its
//!    time (`request_time`) with the response. `mutation_quota` counts partitions on the metadata shard.
//! 3. `address_rates` counts new connections.
//!
//! All of them count in a `bucket`, which the shards share without a lock. `bucket_registry` has the buckets of the
//! node. A node without quotas does none of this.

pub(crate) mod address_rates;
mod bucket;
pub(crate) mod bucket_registry;
mod client_quotas;
pub mod connection_throttle;
pub(crate) mod mutation_quota;
pub mod request_quotas;
pub mod request_time;
pub mod shard_quotas;
#[cfg(test)]
mod tests;
