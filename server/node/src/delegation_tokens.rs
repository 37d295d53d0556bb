//! Finds delegation tokens by what clients present: by id for a SCRAM login, by HMAC for a request.
//! Both compute on a helper thread.

use std::sync::Arc;

use config::ServerConfig;
use config::delegation_tokens::DelegationTokenSettings;
use controller::MetadataImage;
use controller::delegation_tokens::{expires_at, is_expired};
use protocol::scram_formatter::{ScramKeys, ScramMechanism};
use security::principal::KafkaPrincipal;

use crate::clock;

/// The SCRAM credential of a token, and the session that it opens.
pub struct DelegationTokenScramCredential {
    pub owner: KafkaPrincipal,
    pub expires_at_ms: i64,
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub keys: ScramKeys,
}

/// `None` if tokens are not enabled, or if the token is unknown or has expired. Kafka accepts an expired
/// token until it is removed.
pub async fn login(
    config: &ServerConfig,
    image: &MetadataImage,
    token_id: &str,
    mechanism: ScramMechanism,
) -> Option<DelegationTokenScramCredential> {
    let signer = config.delegation_tokens.as_ref()?.signer.clone();
    let token = image.delegation_token(token_id);
    let token = token.filter(|token| !is_expired(token, clock::now_ms()))?;
    // An owner of another type must not become the user of the same name.
    let owner = KafkaPrincipal::token_owner(token.owner.strip_prefix("User:")?);
    let token_id = token_id.to_owned();
    let credential = ring::compute(move || signer.credential(&token_id, mechanism)).await;
    Some(DelegationTokenScramCredential {
        owner,
        expires_at_ms: expires_at(token).0,
        salt: credential.salt,
        iterations: credential.iterations,
        keys: credential.keys,
    })
}

/// Returns the id of the token with this HMAC. HMACs are not stored, so each token is tried.
pub async fn find_by_hmac(
    settings: &DelegationTokenSettings,
    image: Arc<MetadataImage>,
    hmac: &[u8],
) -> Option<String> {
    let (settings, hmac) = (settings.clone(), <[u8; 64]>::try_from(hmac).ok()?);
    ring::compute(move || id_of_hmac(&settings, &image, &hmac)).await
}

/// The same on a helper thread.
pub fn id_of_hmac(
    settings: &DelegationTokenSettings,
    image: &MetadataImage,
    hmac: &[u8],
) -> Option<String> {
    let mut ids = image.delegation_tokens().map(|token| &token.token_id);
    let found = ids.find(|id| settings.signer.verify(id, hmac));
    found.map(|id| id.to_string())
}
