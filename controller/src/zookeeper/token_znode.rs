//! A delegation token: `/delegation_token/tokens/<id>`. It has no HMAC, and its principals are URL-encoded.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::config_entity::{encoded, name};
use super::content::{ZnodeContent, ZnodeContentParseError, from_json, invalid, to_json};
use crate::delegation_tokens::DelegationToken;

/// The version that added the requester.
const VERSION: i32 = 3;

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct DelegationTokenJson {
    version: i32,
    owner: String,
    token_requester: Option<String>,
    renewers: Vec<String>,
    issue_timestamp: i64,
    max_timestamp: i64,
    expiry_timestamp: i64,
    token_id: String,
}

impl ZnodeContent for DelegationToken {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let json: DelegationTokenJson = from_json(data)?;
        let requester = match (json.version, &json.token_requester) {
            (1..VERSION, _) => &json.owner,
            (VERSION, Some(requester)) => requester,
            (VERSION, None) => return invalid("it has no tokenRequester"),
            (other, _) => return invalid(format!("version {other} is not supported")),
        };
        let renewers = json.renewers.iter().map(|renewer| principal(renewer));
        Ok(DelegationToken {
            owner: principal(&json.owner)?,
            requester: principal(requester)?,
            renewers: renewers.collect::<Result<_, _>>()?,
            issue_timestamp: json.issue_timestamp,
            max_timestamp: json.max_timestamp,
            expiration_timestamp: json.expiry_timestamp,
            token_id: json.token_id.into(),
        })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let encode = |principal: &str| encoded(&Some(principal.to_owned()));
        to_json(&DelegationTokenJson {
            version: VERSION,
            owner: encode(&self.owner),
            token_requester: Some(encode(&self.requester)),
            renewers: self.renewers.iter().map(|it| encode(it)).collect(),
            issue_timestamp: self.issue_timestamp,
            max_timestamp: self.max_timestamp,
            expiry_timestamp: self.expiration_timestamp,
            token_id: self.token_id.to_string(),
        })
    }
}

fn principal(encoded: &str) -> Result<Cow<'static, str>, ZnodeContentParseError> {
    match name(encoded).flatten() {
        Some(principal) if principal.contains(':') => Ok(principal.into()),
        _ => invalid(format!("{encoded} is not a principal")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_and_written() {
        let text = concat!(
            r#"{"version":3,"owner":"User%3ACN%3Da%20b","tokenRequester":"User%3Ab","renewers":["User%3Ac"],"#,
            r#""issueTimestamp":1,"maxTimestamp":3,"expiryTimestamp":2,"tokenId":"id"}"#
        );
        let parse = |text: &str| DelegationToken::parse(text.as_bytes());
        let token = parse(text).unwrap();
        assert_eq!(
            (&*token.owner, &*token.requester),
            ("User:CN=a b", "User:b")
        );
        assert_eq!((token.expiration_timestamp, token.max_timestamp), (2, 3));
        assert_eq!(token.to_bytes(), text.as_bytes());
        let older = parse(&text.replace(r#""version":3"#, r#""version":2"#)).unwrap();
        assert_eq!(older.requester, older.owner);
        for (valid, invalid) in [(r#""version":3"#, r#""version":4"#), ("User%3Ac", "c")] {
            assert!(parse(&text.replace(valid, invalid)).is_err());
        }
    }
}
