//! Lists a bucket page by page. Invariant: a listing is complete, or an error.
//!
//! object_store's listing ends at a page without a token although the page is truncated, takes any XML for an empty
//! page, and fails at another program's key such as `a//b`.

use chrono::{DateTime, Utc};
use object_store::client::HttpRequestBody;
use serde::Deserialize;
use url::Url;

use super::requests::{Requests, Signer};
use super::{Cause, Object};

pub(super) struct Listing {
    pub bucket: Url,
    pub requests: Requests,
    pub signer: Signer,
}

/// How a request asks for its page.
#[derive(Clone, PartialEq)]
enum Position {
    First,
    Token(String),
    /// After this key, for a service that sends no token.
    StartAfter(String),
    /// The same in version 1 of the request. Older releases of Ceph know no other, and ignore what version 2 adds.
    Marker(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    name: Option<String>,
    /// Services spell its value in several ways.
    is_truncated: Option<String>,
    key_count: Option<String>,
    next_continuation_token: Option<String>,
    #[serde(default)]
    contents: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    key: String,
    size: u64,
    last_modified: DateTime<Utc>,
}

impl Listing {
    pub async fn all(&self, prefix: &str) -> Result<Vec<Object>, Cause> {
        let (mut objects, mut position) = (Vec::new(), Position::First);
        loop {
            let page = self.page(prefix, &position, None).await?;
            let begins_again = |key: &String| page.contents.iter().any(|it| it.key <= *key);
            match &position {
                Position::StartAfter(key) if begins_again(key) => {
                    position = Position::Marker(key.clone());
                    continue;
                }
                Position::Marker(key) if begins_again(key) => {
                    return Err(incomplete(&objects, "ignores start-after and marker"));
                }
                _ => {}
            }
            let is_truncated = page.is_truncated();
            objects.extend(page.contents.into_iter().map(|it| Object {
                key: it.key,
                size: it.size,
                modified_ms: it.last_modified.timestamp_millis(),
                name: None,
            }));
            let token = page.next_continuation_token.filter(|it| !it.is_empty());
            let next = match token {
                Some(token) => Position::Token(token),
                None if is_truncated => position.after(&objects)?,
                None => return Ok(objects),
            };
            if next == position {
                return Err(incomplete(&objects, "does not go on to the next page"));
            }
            position = next;
        }
    }

    /// Checks that the bucket can be listed.
    pub async fn probe(&self, prefix: &str) -> Result<(), Cause> {
        let page = self.page(prefix, &Position::First, Some("1")).await;
        page.map(drop)
    }

    /// Also true if the service ignores `start-after`.
    pub async fn has_key_after(&self, prefix: &str, key: &str) -> Result<bool, Cause> {
        let position = Position::StartAfter(key.to_owned());
        let page = self.page(prefix, &position, Some("1")).await?;
        Ok(page.is_truncated() || !page.contents.is_empty())
    }

    async fn page(
        &self,
        prefix: &str,
        position: &Position,
        keys_max: Option<&str>,
    ) -> Result<Page, Cause> {
        let version = ("list-type", "2");
        let mut query = match position {
            Position::First => vec![version],
            Position::Token(token) => vec![("continuation-token", token.as_str()), version],
            Position::StartAfter(key) => vec![version, ("start-after", key.as_str())],
            Position::Marker(key) => vec![("marker", key.as_str())],
        };
        query.push(("prefix", prefix));
        query.extend(keys_max.map(|it| ("max-keys", it)));
        let mut url = self.bucket.clone();
        url.query_pairs_mut().extend_pairs(query);
        // Not every service takes a plus for a space.
        let query = url.query().unwrap_or_default().replace('+', "%20");
        url.set_query(Some(&query));
        let mut request = http::Request::get(url.as_str()).body(HttpRequestBody::empty())?;
        self.signer.sign(&mut request).await?;
        let body = self.requests.fetch(&request).await?;
        match quick_xml::de::from_reader::<_, Page>(&body[..]) {
            Ok(page) if page.is_listing() => Ok(page),
            Ok(_) => {
                Err("the response is no listing: check rsm.config.storage.s3.endpoint.url".into())
            }
            Err(error) => Err(format!("the listing cannot be read: {error}").into()),
        }
    }
}

impl Position {
    /// Follows a truncated page without a token.
    fn after(&self, objects: &[Object]) -> Result<Position, Cause> {
        // In another order, keys before the last one may still be missing.
        if !objects.is_sorted_by_key(|it| &it.key) {
            return Err(incomplete(objects, "does not sort its keys"));
        }
        match (objects.last(), self) {
            (None, _) => Err(incomplete(objects, "names no key to continue from")),
            (Some(last), Position::Marker(_)) => Ok(Position::Marker(last.key.clone())),
            (Some(last), _) => Ok(Position::StartAfter(last.key.clone())),
        }
    }
}

impl Page {
    fn is_truncated(&self) -> bool {
        let value = self.is_truncated.as_deref().unwrap_or_default().trim();
        value == "1" || value.eq_ignore_ascii_case("true")
    }

    fn is_listing(&self) -> bool {
        self.name.is_some()
            || self.is_truncated.is_some()
            || self.key_count.is_some()
            || !self.contents.is_empty()
    }
}

fn incomplete(objects: &[Object], cause: &str) -> Cause {
    let count = objects.len();
    format!("the listing is truncated after {count} objects without a new continuation token, and the service {cause}")
        .into()
}
