//! Limits a login with a credential that a controller had before it caught up: the user may have been removed.
//!
//! Voters may log in with SCRAM, so the login succeeds. It serves only to form the quorum until it is confirmed.

use std::sync::Arc;

use controller::image::{METADATA_VERSION, MetadataImage};
use node::state::metadata_mode::MetadataMode;
use protocol::api::ApiKey;
use security::sasl::ScramCredentialQuery;

use crate::handlers;
use crate::request::peek_api;
use crate::shard::Shard;

/// Why a controller closes a connection after its start.
pub const NOT_CAUGHT_UP: &str = "this controller has not caught up with a leader since its start, so its ACLs and users \
                                 may be old. Use another controller, or start a majority of the voters";

pub struct StaleLogin {
    query: ScramCredentialQuery,
    stored_key: Option<Vec<u8>>,
}

impl StaleLogin {
    /// `None` if the shard's credentials are current.
    pub fn of(shard: &Shard, query: &ScramCredentialQuery) -> Option<StaleLogin> {
        is_stale(shard).then(|| StaleLogin {
            query: query.clone(),
            stored_key: stored_key(shard, query),
        })
    }

    /// Checks a request, and removes `login` once it is confirmed. An error closes the connection.
    pub fn check(
        login: &mut Option<Self>,
        shard: &Shard,
        frame: &[u8],
    ) -> Result<(), &'static str> {
        match login.take_if(|_| !is_stale(shard)) {
            Some(it) if it.query.is_token || stored_key(shard, &it.query) != it.stored_key => Err(
                "the client logged in before this controller had caught up, and must log in again",
            ),
            None if login.is_some() && !peek_api(frame).is_some_and(forms_quorum) => {
                Err(NOT_CAUGHT_UP)
            }
            _ => Ok(()),
        }
    }
}

/// Whether voters need an API to elect a leader and to copy its log.
pub fn forms_quorum(key: ApiKey) -> bool {
    is_open(key)
        || matches!(
            key,
            ApiKey::Vote
                | ApiKey::BeginQuorumEpoch
                | ApiKey::EndQuorumEpoch
                | ApiKey::Fetch
                | ApiKey::FetchSnapshot
                | ApiKey::UpdateRaftVoter
        )
}

/// Whether an API needs no login.
pub fn is_open(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    )
}

/// The image with the users that may log in.
pub(super) fn users(shard: &Shard) -> Arc<MetadataImage> {
    formatted_users(shard).unwrap_or_else(|| shard.image())
}

/// They count only on a controller that has no metadata yet.
fn formatted_users(shard: &Shard) -> Option<Arc<MetadataImage>> {
    let MetadataMode::KraftController(status) = &shard.node.metadata_mode else {
        return None;
    };
    let is_new = shard.image().feature(METADATA_VERSION).is_none();
    is_new.then(|| status.formatted_users.clone())
}

fn is_stale(shard: &Shard) -> bool {
    handlers::of(shard).is_stale(shard) || formatted_users(shard).is_some()
}

fn stored_key(shard: &Shard, query: &ScramCredentialQuery) -> Option<Vec<u8>> {
    let image = users(shard);
    let credential = image.scram_credential(&query.name, query.mechanism)?;
    Some(credential.stored_key.to_vec())
}
