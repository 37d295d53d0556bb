//! DescribeUserScramCredentials: returns the users with SCRAM credentials (KIP-554).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use controller::{ApiError, ErrorMessageBudget, MetadataImage};
use protocol::error::ErrorCode;
use protocol::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};

use crate::handle::error_fields::message_of;

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(DescribeUserScramCredentialsRequest::decode)?;
    let image = shard.image();
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    match body.users.as_deref() {
        None | Some([]) => {
            let users = image.scram_credentials().map(|(user, ..)| (user, 1));
            times.extend(users);
        }
        Some(users) => {
            for user in users {
                *times.entry(&user.name).or_default() += 1;
            }
        }
    }
    let mut messages = ErrorMessageBudget::default();
    let results = times.into_iter();
    let response = DescribeUserScramCredentialsResponse {
        results: results
            .map(|(user, times)| described(&image, user, times, &mut messages))
            .collect(),
        ..Default::default()
    };
    request.respond(&response, DescribeUserScramCredentialsResponse::encode)
}

fn described<'a>(
    image: &MetadataImage,
    user: &'a str,
    times: usize,
    messages: &mut ErrorMessageBudget,
) -> DescribeUserScramCredentialsResult<'a> {
    let found = image.scram_credentials_of(user).into_iter();
    let found: Vec<_> = found
        .map(|(mechanism, iterations)| CredentialInfo {
            mechanism,
            iterations,
        })
        .collect();
    let mut result = DescribeUserScramCredentialsResult {
        user: Cow::Borrowed(user),
        ..Default::default()
    };
    let (code, text) = match times {
        1 if !found.is_empty() => {
            result.credential_infos = found;
            return result;
        }
        1 => (
            ErrorCode::ResourceNotFound,
            "Attempt to describe a user credential that does not exist: ",
        ),
        _ => (
            ErrorCode::DuplicateResource,
            "Cannot describe SCRAM credentials for the same user twice in a single request: ",
        ),
    };
    let rejected = messages.admit::<()>(Err(ApiError::new(code, format!("{text}{user}"))));
    result.error_code = code.code();
    result.error_message = message_of(rejected);
    result
}
