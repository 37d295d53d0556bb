//! Says which service has refused a request, why, and what to check.
//!
//! Of a response only the status and the code are printed. Its other parts can repeat the access key and tokens.

use std::error::Error;

use http::StatusCode;
use object_store::RetryError;

use super::requests::Refusal;
use crate::ErrorKind;

const NO_CODE: &str = "no S3 error code";

/// Amazon's message names the kind of policy that denies a request. These are not the rights of the key's user.
const OTHER_POLICIES: [&str; 5] = [
    "service control policy",
    "resource control policy",
    "VPC endpoint policy",
    "permissions boundary",
    "session policy",
];

/// Where an operator finds the id, the secret and the token of the key.
pub(super) struct KeyOrigin(pub [String; 3]);

/// A service of roles has given no key, so the bucket was not asked.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoKey(String);

impl NoKey {
    /// `advice` applies if the service has refused the request.
    pub fn new(service: &str, advice: &str, error: &(dyn Error + 'static)) -> NoKey {
        let cause = match innermost(error) {
            Ok((status, body)) => {
                let code = element(body, "Code").map(|code| format!(", {code:.64}"));
                let advice = status.is_client_error().then(|| format!(": {advice}"));
                let [code, advice] = [code, advice].map(Option::unwrap_or_default);
                format!("{status}{code}{advice}")
            }
            Err(cause) => cause,
        };
        NoKey(format!("no credentials from {service}: {cause}"))
    }
}

pub(super) fn of_bucket(error: &(dyn Error + 'static), key: &KeyOrigin) -> (ErrorKind, String) {
    let (status, body) = match innermost(error) {
        Ok(response) => response,
        Err(cause) => return (ErrorKind::Unavailable, cause),
    };
    let (code, [id, secret, token]) = (element(body, "Code").unwrap_or(NO_CODE), &key.0);
    let message = element(body, "Message").unwrap_or_default();
    let hint: &str = match (status.as_u16(), code) {
        (404, "NoSuchKey") => return (ErrorKind::Missing, String::new()),
        (416, _) => return (ErrorKind::Damaged, String::new()),
        (_, "NoSuchBucket") => ": create the bucket, or check rsm.config.storage.s3.bucket.name",
        (_, "InvalidAccessKeyId") => &format!(": check the access key ({id})"),
        (_, "SignatureDoesNotMatch") => &format!(": check the secret key ({secret})"),
        (_, "ExpiredToken" | "InvalidToken") => &format!(": check the token ({token})"),
        (_, "RequestTimeTooSkewed") => ": check this machine's clock",
        (_, "InvalidObjectState") => {
            ": the object is archived. Restore it, and remove the bucket's rule that archives objects"
        }
        (400 | 403, _) if is_of_kms(code, message) => {
            ": KMS refuses the key that encrypts the objects. That key must be enabled, and the credentials need \
             kms:GenerateDataKey and kms:Decrypt for it"
        }
        (300..400, _) | (_, "AuthorizationHeaderMalformed") => {
            ": check rsm.config.storage.s3.region and the endpoint"
        }
        (_, "AccessDenied") => match OTHER_POLICIES.iter().find(|it| message.contains(**it)) {
            Some(policy) => &format!(": a {policy} does not allow the request"),
            None => ": the credentials must allow to get, put, delete and list objects",
        },
        (401 | 403, NO_CODE) => {
            ": a proxy or a firewall may refuse the request; check rsm.config.storage.s3.endpoint.url"
        }
        (400..=405, NO_CODE) => ": check rsm.config.storage.s3.endpoint.url",
        _ => "",
    };
    (
        ErrorKind::Unavailable,
        format!("{status}, {code:.64}{hint}"),
    )
}

/// The status and the body of the response behind an error, or else the text of its first cause.
fn innermost<'a>(mut cause: &'a (dyn Error + 'static)) -> Result<(StatusCode, &'a str), String> {
    loop {
        if let Some(failed) = cause.downcast_ref::<RetryError>()
            && let Some(status) = failed.status()
        {
            return Ok((status, failed.body().unwrap_or_default()));
        }
        if let Some(refusal) = cause.downcast_ref::<Refusal>() {
            return Ok((refusal.status, &refusal.body));
        }
        cause = cause.source().ok_or_else(|| cause.to_string())?;
    }
}

/// S3 passes on some errors of KMS as its own `AccessDenied`.
fn is_of_kms(code: &str, message: &str) -> bool {
    let signs = ["perform: kms:", "AWS KMS", "KMS key", "customer master key"];
    code.starts_with("KMS") || signs.iter().any(|it| message.contains(it))
}

fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = body.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}
