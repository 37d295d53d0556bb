//! AlterUserScramCredentials: sets and deletes SCRAM credentials of users (KIP-554). They are
//! stored and described, but not used for authentication yet.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::image::METADATA_VERSION;
use controller::scram::{self, SaltedPassword, ScramAlteration, alter, credential};
use controller::topics::{RECORDS_PER_REQUEST_MAX, too_large};
use controller::{ApiError, ErrorMessageBudget};
use logging::feature_off;
use protocol::error::ErrorCode;
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
};

use crate::handle::error_fields::{code_of, message_of};

/// The cost of deriving the keys of one credential, in steps.
const HASHING_STEPS: usize = 64;

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(AlterUserScramCredentialsRequest::decode)?;
    let response = AlterUserScramCredentialsResponse {
        results: match altered(&shard, &body).await {
            Ok(results) => results,
            Err(rejection) => all_rejected(&body, &rejection).await,
        },
        ..Default::default()
    };
    request.respond(&response, AlterUserScramCredentialsResponse::encode)
}

type ScramAlterationResults<'a> = Vec<AlterUserScramCredentialsResult<'a>>;

async fn altered<'a>(
    shard: &Rc<Shard>,
    body: &'a AlterUserScramCredentialsRequest<'_>,
) -> Result<ScramAlterationResults<'a>, ApiError> {
    // Each needs a record and an expensive key derivation.
    if body.upsertions.len() > RECORDS_PER_REQUEST_MAX {
        return Err(too_large());
    }
    let alterations = alterations(body).await;
    let change =
        MetadataChangeShardRequest::new(move |image| alter(image, &alterations)).by_controller();
    let results = shard.send_request(METADATA_SHARD, change).await;
    let results = results.inspect_err(|error| {
        if error.code == ErrorCode::UnsupportedVersion {
            feature_off::log_refusal(
                "a change of SCRAM credentials",
                METADATA_VERSION,
                scram::LEVEL_MIN,
            );
        }
    });
    let results = results?.into_iter();
    let results = results.map(|(at, result)| user_result(user(body, at), result));
    Ok(results.collect())
}

fn user_result(user: &str, result: Result<(), ApiError>) -> AlterUserScramCredentialsResult<'_> {
    AlterUserScramCredentialsResult {
        user: Cow::Borrowed(user),
        error_code: code_of(&result),
        error_message: message_of(result),
    }
}

async fn all_rejected<'a>(
    body: &'a AlterUserScramCredentialsRequest<'_>,
    rejection: &ApiError,
) -> ScramAlterationResults<'a> {
    let mut users = BTreeSet::new();
    for at in 0..body.deletions.len() + body.upsertions.len() {
        users.insert(user(body, at));
        yield_between_steps(at).await;
    }
    let mut messages = ErrorMessageBudget::default();
    let rejected = |user| user_result(user, messages.admit(Err(rejection.clone())));
    users.into_iter().map(rejected).collect()
}

/// Returns the deletions, followed by the upsertions.
async fn alterations(body: &AlterUserScramCredentialsRequest<'_>) -> Vec<ScramAlteration> {
    let mut alterations = Vec::with_capacity(body.deletions.len() + body.upsertions.len());
    for (n, deletion) in body.deletions.iter().enumerate() {
        let user = Box::from(&*deletion.name);
        alterations.push(ScramAlteration::Remove(user, deletion.mechanism));
        yield_between_steps(n).await;
    }
    for (n, upsertion) in body.upsertions.iter().enumerate() {
        let password = SaltedPassword {
            iterations: upsertion.iterations,
            salt: &upsertion.salt,
            salted_password: &upsertion.salted_password,
        };
        let credential = credential(&upsertion.name, upsertion.mechanism, &password);
        let user = Box::from(&*upsertion.name);
        alterations.push(ScramAlteration::Set(user, credential));
        yield_between_steps(HASHING_STEPS * n + HASHING_STEPS - 1).await;
    }
    alterations
}

/// The user of the alteration with this index.
fn user<'a>(body: &'a AlterUserScramCredentialsRequest<'_>, at: usize) -> &'a str {
    match at.checked_sub(body.deletions.len()) {
        None => &body.deletions[at].name,
        Some(at) => &body.upsertions[at].name,
    }
}
