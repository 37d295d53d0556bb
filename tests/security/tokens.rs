//! Shows: OAUTHBEARER, delegation tokens and dynamic passwords work as at Kafka, and no secret is shown.

mod delegation;
mod oauth;
mod passwords;

use chiplog_tests::node::Node;

/// Checks that the node has printed none of the secrets.
#[track_caller]
fn assert_not_logged(node: &Node, secrets: &[&str]) {
    let output = node.output();
    for secret in secrets {
        assert!(!output.contains(secret), "{secret} is in\n{output}");
    }
}
