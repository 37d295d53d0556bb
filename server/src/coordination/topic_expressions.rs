//! Matches the regular expressions of consumer groups with the topics, on other threads than the shard's.
//!
//! They have RE2's syntax and must match a whole name. Matching takes linear time.

use std::collections::BTreeSet;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::shard::{STEPS_MAX, Shard};
use coordinator::group::consumer::Resolution;
use coordinator::group::request::GroupCoordinatorRequest;
use security::re2_pattern::whole as compile;

use crate::coordination::groups;

/// The reason why an expression cannot be used.
pub async fn check(text: String) -> Result<(), String> {
    ring::offload_concurrent(move || compile(&text).map(drop)).await
}

/// Sends the coordinator the matching topics that the client may describe. If that fails, a later heartbeat asks again.
pub async fn resolve(
    shard: Rc<Shard>,
    authorizer: RequestAuthorizer,
    [group, member]: [String; 2],
    texts: Vec<String>,
) {
    let (image, version) = (shard.image(), shard.metadata_offset.get().0);
    let matches = move |text: String| {
        // One that Kafka has accepted and that is refused here matches nothing.
        let compiled = compile(&text).inspect_err(|reason| {
            tracing::warn!(%reason, "a regular expression of a consumer group matches no topic");
        });
        let names = image.topics().map(|it| &*it.name);
        let names = names.filter(|name| compiled.as_ref().is_ok_and(|it| it.is_match(name)));
        (text, names.map(str::to_owned).collect::<Vec<_>>())
    };
    let matched: Vec<_> =
        ring::offload_concurrent(move || texts.into_iter().map(matches).collect()).await;
    let mut topics = Vec::new();
    for (text, names) in matched {
        let mut visible = BTreeSet::new();
        for some in names.chunks(STEPS_MAX) {
            let is_visible = |name: &&String| {
                authorizer.allows_quietly(AclOperation::Describe, AclResource::Topic(name))
            };
            visible.extend(some.iter().filter(is_visible).cloned());
            ring::yield_now().await;
        }
        topics.push((text, visible));
    }
    let resolution = Resolution {
        group: group.clone(),
        member,
        version,
        topics,
    };
    let _ = groups::send_request(
        &shard,
        &group,
        GroupCoordinatorRequest::Resolved(Box::new(resolution)),
    )
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expression_matches_whole_names() {
        for (text, yes, no) in [
            ("a|b.*", "bc", "ab"),
            (r"\Qa.b\E-\d+", "a.b-12", "axb-12"),
            (r"(?i)[a-z]\w{100}", &"A".repeat(101), "a"),
        ] {
            let compiled = compile(text).unwrap();
            assert!(compiled.is_match(yes) && !compiled.is_match(no), "{text}");
        }
    }

    #[test]
    fn invalid_and_large_expressions_are_refused() {
        for text in ["[", "a)|(b", "(?=a)", "a\\", "((a{1000}){1000}){1000}"] {
            assert!(compile(text).is_err());
        }
    }
}
