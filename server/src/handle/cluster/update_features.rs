//! UpdateFeatures: changes the finalized levels of features (KIP-584, KIP-778).

use std::borrow::Cow;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::execution_mode;
use broker::shard::Shard;
use controller::features::{FeatureUpdate, FeatureUpgradeType};
use protocol::messages::update_features::{
    UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use crate::admin::{self, FeatureUpdateScope};
use crate::handle::error_fields::{code_of, message_of};

/// From this version on the response has no results for single features.
const ALL_OR_NONE_SINCE: i16 = 2;

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(UpdateFeaturesRequest::decode)?;
    let mode = execution_mode(body.validate_only);
    let updates = body
        .feature_updates
        .into_iter()
        .map(|update| FeatureUpdate {
            feature: update.feature.into_owned(),
            level: update.max_version_level,
            upgrade_type: FeatureUpgradeType::from_wire(update.upgrade_type),
        });
    let version = request.version();
    let scope = match version {
        ALL_OR_NONE_SINCE.. => FeatureUpdateScope::AllOrNone,
        _ => FeatureUpdateScope::EachAloneBeforeKafka4,
    };
    let changed = admin::update_features(&shard, updates.collect(), scope, mode).await;
    let response = UpdateFeaturesResponse {
        error_code: code_of(&changed),
        error_message: match &changed {
            Err(rejection) => rejection.message.clone().map(Cow::Owned),
            Ok(_) => (version < ALL_OR_NONE_SINCE).then_some("".into()),
        },
        ..Default::default()
    };
    let results = changed.ok().filter(|_| version < ALL_OR_NONE_SINCE);
    let results = results.unwrap_or_default();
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
