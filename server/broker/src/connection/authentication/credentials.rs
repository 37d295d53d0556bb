//! Finds the SCRAM credential of a user or of a delegation token in the shard's image.

use controller::MetadataImage;
use node::delegation_tokens;
use protocol::scram_formatter::ScramKeys;
use security::principal::KafkaPrincipal;
use security::sasl::{ScramCredential, ScramCredentialQuery};

use crate::shard::Shard;

pub async fn find(shard: &Shard, query: &ScramCredentialQuery) -> Option<ScramCredential> {
    let image = shard.image();
    if !query.is_token {
        return of_user(&image, query);
    }
    let token = delegation_tokens::login(&shard.config, &image, &query.name, query.mechanism);
    token.await.map(|token| ScramCredential {
        principal: token.owner,
        expires_at_ms: Some(token.expires_at_ms),
        salt: token.salt,
        iterations: token.iterations,
        keys: token.keys,
    })
}

fn of_user(image: &MetadataImage, query: &ScramCredentialQuery) -> Option<ScramCredential> {
    let stored = image.scram_credential(&query.name, query.mechanism)?;
    Some(ScramCredential {
        principal: KafkaPrincipal::user(&query.name),
        expires_at_ms: None,
        salt: stored.salt.to_vec(),
        iterations: u32::try_from(stored.iterations).unwrap_or(0),
        keys: ScramKeys {
            stored_key: stored.stored_key.to_vec(),
            server_key: stored.server_key.to_vec(),
        },
    })
}
