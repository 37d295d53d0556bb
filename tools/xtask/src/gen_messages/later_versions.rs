//! Adds the versions of later releases of Kafka that chiplog has to the schemas of 3.9.

/// Version 2 of Vote (KIP-996, Kafka 4.0) ends each partition of the request with this field.
const PRE_VOTE: &str = r#", { "name": "PreVote", "type": "bool", "versions": "2+" }"#;

/// The text of the schema at `path`, with its later versions.
pub fn added_to(path: &str, text: &str) -> String {
    let mut text = text.to_owned();
    if path.ends_with("/VoteRequest.json") || path.ends_with("/VoteResponse.json") {
        text = text.replace(r#""validVersions": "0-1""#, r#""validVersions": "0-2""#);
        let last_field = text.find(r#""name": "LastOffset","#);
        if let Some(end) = last_field.and_then(|at| Some(at + text[at..].find('}')?)) {
            text.insert_str(end + 1, PRE_VOTE);
        }
    }
    text
}
