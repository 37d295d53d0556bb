//! Checks that a peer's secret is compared in constant time (CVE-2021-38153). A test cannot measure a difference of
//! nanoseconds, so this one reads the functions.

use crate::sources::{Source, all, assert_none};

/// Each function that compares a secret: its file, its name, and the call that compares.
const COMPARISONS: [(&str, &str, &str); 6] = [
    ("protocol/security/src/sasl/plain.rs", "verify", ".ct_eq("),
    (
        "protocol/security/src/sasl/scram/server.rs",
        "is_proof",
        ".ct_eq(",
    ),
    (
        "protocol/security/src/sasl/scram/client.rs",
        "on_message",
        ".ct_eq(",
    ),
    (
        "protocol/security/src/oauth/key_set.rs",
        "verify",
        "hmac::verify(",
    ),
    (
        "protocol/security/src/delegation_token.rs",
        "verify",
        "hmac::verify(",
    ),
    (
        "server/node/src/delegation_tokens.rs",
        "id_of_hmac",
        "signer.verify(",
    ),
];

/// Words in the names of secrets and of what is derived from them.
const SECRETS: [&str; 8] = [
    "password",
    "secret",
    "expected",
    "hash",
    "hmac",
    "proof",
    "signature",
    "_key",
];

#[test]
fn secrets_are_compared_in_constant_time() {
    let sources = all(".rs");
    let mut faults = Vec::new();
    for (path, function, call) in COMPARISONS {
        let source = sources.iter().find(|source| source.path == path);
        let lines = source.map_or_else(Vec::new, |source| lines_of(source, function));
        if !lines.iter().any(|(_, code)| code.contains(call)) {
            faults.push(format!("{path}: {function} must compare with {call}"));
        }
        for (number, code) in lines {
            if code.split("&&").any(compares_a_secret) {
                faults.push(format!("{path}:{number}: compare with {call}"));
            }
        }
    }
    assert_none("comparisons of secrets", &faults);
}

/// The lines of the file's functions with this name.
fn lines_of<'s>(source: &'s Source, function: &str) -> Vec<(usize, &'s str)> {
    let head = format!("fn {function}(");
    let (mut lines, mut last_line) = (Vec::new(), None);
    for (number, code) in Source::code(source.without_tests()) {
        if code.contains(&head) {
            let indent = code.len() - code.trim_start().len();
            last_line = Some(format!("{}}}", &code[..indent]));
        }
        last_line.take_if(|last| *last == code);
        if last_line.is_some() {
            lines.push((number, code));
        }
    }
    lines
}

/// The length of a hash is no secret.
fn compares_a_secret(condition: &str) -> bool {
    let compares = [" == ", " != ", ".eq(", ".starts_with("]
        .iter()
        .any(|it| condition.contains(it));
    compares && !condition.contains(".len()") && SECRETS.iter().any(|it| condition.contains(it))
}
