//! UpdateFeatures: changes the finalized levels of features (KIP-584, KIP-778).

use std::borrow::Cow;
use std::rc::Rc;

use controller::features::{FeatureUpdate, FeatureUpdateResults, FeatureUpgradeType, update};
use controller::{ErrorMessageBudget, MetadataRecordsAndResponse};
use protocol::ids::{BrokerId, Uuid};
use protocol::messages::update_features::{
    UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use crate::handle::error_fields::{code_of, invalid_request, message_of};
use crate::handle::request_fields::execution_mode;
use crate::kraft::voter::KraftVoterHandle;
use crate::metadata::change::MetadataChangeShardRequest;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::{METADATA_SHARD, Shard};

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(UpdateFeaturesRequest::decode)?;
    let mode = execution_mode(body.validate_only);
    let updates = body.feature_updates.iter().map(|update| FeatureUpdate {
        feature: update.feature.to_string(),
        level: update.max_version_level,
        upgrade_type: FeatureUpgradeType::from_wire(update.upgrade_type),
    });
    let updates: Vec<FeatureUpdate> = updates.collect();
    let me = shard.node.broker_id;
    let change = match shard.node.zk_broker() {
        Some(_) => MetadataChangeShardRequest::new(move |_| Ok(reject_all(&updates))),
        None => {
            let voters = static_voters(&shard).await;
            MetadataChangeShardRequest::new(move |image| {
                Ok(update(image, me, &voters, &updates, mode))
            })
        }
    };
    let change = change.by_controller();
    let changed = shard.send_request(METADATA_SHARD, change).await;
    let response = UpdateFeaturesResponse {
        error_code: code_of(&changed),
        error_message: match &changed {
            Err(rejection) => rejection.message.clone().map(Cow::Owned),
            Ok(_) => Some("".into()),
        },
        ..Default::default()
    };
    let results = changed.unwrap_or_default();
    let version = request.version();
    let mut encoder = request.begin_response();
    response.begin(&mut encoder, version, results.len());
    for (feature, result) in results {
        let result = UpdatableFeatureResult {
            feature: Cow::Owned(feature),
            error_code: code_of(&result),
            error_message: message_of(result),
        };
        result.write(&mut encoder, version);
    }
    response.end_results(&mut encoder, version);
    request.finish_response(encoder)
}

/// The voters of `controller.quorum.voters`, which are those without a directory id.
async fn static_voters(shard: &Shard) -> Vec<BrokerId> {
    if !shard.node.is_kraft_controller() {
        return Vec::new();
    }
    let ids = KraftVoterHandle::of(shard).inspect(|raft| {
        let keys = raft.voters().iter().map(|it| it.key);
        keys.filter(|it| it.directory == Uuid::ZERO)
            .map(|it| it.id)
            .collect()
    });
    ids.await.unwrap_or_default()
}

/// Clusters with ZooKeeper have no features.
fn reject_all(updates: &[FeatureUpdate]) -> MetadataRecordsAndResponse<FeatureUpdateResults> {
    let mut messages = ErrorMessageBudget::default();
    let results = updates.iter().map(|update| {
        let text = match update.level {
            1.. => "Could not apply finalized feature update because the provided feature is not supported.",
            _ => "Can not delete non-existing finalized feature.",
        };
        let rejected = Err(invalid_request(text));
        (update.feature.clone(), messages.admit(rejected))
    });
    MetadataRecordsAndResponse {
        records: Vec::new(),
        outcome: results.collect(),
    }
}
