//! Writes a decision about delegation tokens to ZooKeeper, with a notification for each token.
//!
//! Unlike in Kafka, a write replaces the version that was decided on: a renewal does not bring back a
//! token that another broker has just removed.

use cluster::metadata::store::MetadataWriteOutcome;
use controller::delegation_tokens::DelegationToken;
use controller::zookeeper::{ZkNotificationKind, ZnodeContent, ZnodePath};
use controller::{ApiError, MetadataImage, MetadataRecord};
use zookeeper::ZkWriteOp;

use super::ZkMetadataStore;
use crate::delegation_tokens::{read, read_stored};
use crate::migration::write_fence::write_metadata;

/// A token's id, and what it becomes; `None` removes it.
pub type TokenChange<'a> = (&'a str, Option<&'a DelegationToken>);

/// The changes of a decision that is only about tokens.
pub fn token_changes(records: &[MetadataRecord]) -> Option<Vec<TokenChange<'_>>> {
    let changes = records.iter().map(|record| match record {
        MetadataRecord::DelegationToken(token) => Some((&*token.token_id, Some(token))),
        MetadataRecord::RemoveDelegationToken(removed) => Some((&*removed.token_id, None)),
        _ => None,
    });
    changes
        .collect::<Option<Vec<_>>>()
        .filter(|all| !all.is_empty())
}

impl ZkMetadataStore {
    /// Carries out all changes of a decision on `image`, or none.
    pub(super) async fn write_tokens(
        &self,
        image: &MetadataImage,
        changes: &[TokenChange<'_>],
    ) -> Result<MetadataWriteOutcome, ApiError> {
        let outcome = self.write_tokens_unless_changed(image, changes).await?;
        let ids: Vec<String> = changes.iter().map(|(id, _)| (*id).to_owned()).collect();
        read(&self.reader(), &ids).await?;
        Ok(outcome)
    }

    async fn write_tokens_unless_changed(
        &self,
        image: &MetadataImage,
        changes: &[TokenChange<'_>],
    ) -> Result<MetadataWriteOutcome, ApiError> {
        let stored = read_stored(&self.reader(), changes.iter().map(|(id, _)| *id)).await?;
        let mut steps = Vec::new();
        for &(id, next) in changes {
            let present = stored.get(id).and_then(|stored| stored.token.as_ref());
            if present == next {
                // An earlier attempt, whose response was lost, has written it.
                continue;
            }
            if present != image.delegation_token(id) {
                return Ok(MetadataWriteOutcome::Outdated);
            }
            let znode = ZnodePath::DelegationToken(id.to_owned());
            let version = stored.get(id).map(|stored| stored.version);
            match next {
                Some(token) => steps.push(ZkWriteOp::put(znode, token.to_bytes(), version)),
                None => {
                    steps.extend(version.map(|it| ZkWriteOp::Check(znode.clone(), it)));
                    steps.push(ZkWriteOp::Delete(znode));
                }
            }
            steps.push(ZkWriteOp::Notify(
                ZkNotificationKind::TokenChanges,
                id.into(),
            ));
        }
        if steps.is_empty() {
            return Ok(MetadataWriteOutcome::Stored);
        }
        match write_metadata(&*self.zookeeper, steps).await {
            Ok(()) => Ok(MetadataWriteOutcome::Stored),
            Err(error) if error.is_conflict() => Ok(MetadataWriteOutcome::Outdated),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster::metadata::store::MetadataStore;
    use controller::delegation_tokens::removal;
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::*;
    use crate::live_image::LiveMetadataImage;

    fn token(expiration_timestamp: i64) -> [MetadataRecord; 1] {
        [MetadataRecord::DelegationToken(DelegationToken {
            owner: "User:a".into(),
            requester: "User:a".into(),
            token_id: "t".into(),
            expiration_timestamp,
            ..Default::default()
        })]
    }

    #[test]
    fn a_removed_token_is_not_renewed_and_lost_responses_do_no_harm() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let zookeeper = InMemoryZooKeeper::new();
            let [one, other] = [(); 2].map(|()| {
                let live = Arc::new(LiveMetadataImage::new(MetadataImage::new("cluster")));
                ZkMetadataStore::new(Arc::new(zookeeper.clone()), live, 10)
            });
            let stored = Ok(MetadataWriteOutcome::Stored);
            zookeeper.lose_next_response();
            assert_eq!(one.write(&token(1)).await, stored);
            let notification = "/delegation_token/token_changes/token_change_0000000000";
            assert_eq!(zookeeper.contents()[notification], "t");
            read(&other.reader(), &["t".to_owned()]).await.unwrap();
            zookeeper.lose_next_response();
            assert_eq!(other.write(&[removal("t")]).await, stored);

            assert_eq!(
                one.write(&token(2)).await,
                Ok(MetadataWriteOutcome::Outdated)
            );
            assert_eq!(one.image().delegation_tokens().len(), 0);
            assert!(
                !zookeeper
                    .contents()
                    .contains_key("/delegation_token/tokens/t")
            );
        });
    }
}
