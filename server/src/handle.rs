//! The request handlers, one in each file, and the table that assigns them to APIs.

mod apis;
pub(crate) mod authorized_operations;
mod change_chunks;
mod cluster;
mod configs;
mod duplicates;
mod error_fields;
mod groups;
mod partition_walker;
pub(crate) mod records;
mod security;
pub mod topics;
mod transactions;

#[cfg(test)]
mod tests;

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

pub use apis::{
    ApiDescriptor, RequestHandler, RequestMemoryEstimate, RequestOrdering, api, is_enabled,
};

use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

/// Handles an ApiVersions request of an unsupported version.
pub fn api_versions_unsupported(
    _shard: Rc<Shard>,
    request: ApiRequest,
) -> Pin<Box<dyn Future<Output = RequestOutcome>>> {
    Box::pin(async move { cluster::api_versions::unsupported(request) })
}
