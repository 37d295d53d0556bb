//! Checks the certificate policies of a path (RFC 5280, section 6.1).
//!
//! Every policy is acceptable, and one is needed only if an authority of the path requires that. The lowest
//! level of the RFC's tree, as a set, therefore decides the result.

use std::collections::BTreeSet;

use super::certificate::Certificate;

/// 2.5.29.32.0
pub(super) const ANY_POLICY: &[u8] = b"\x55\x1d\x20\x00";

/// The policy extensions of a certificate. A policy is the content of its identifier.
#[derive(Debug, Default)]
pub(super) struct CertificatePolicies {
    pub listed: Vec<Vec<u8>>,
    /// Whether the list is critical, and a policy other than `anyPolicy` has a qualifier.
    pub has_critical_qualifier: bool,
    /// Pairs of the issuer's policy and the one that stands for it below the subject.
    pub mappings: Vec<[Vec<u8>; 2]>,
    /// After how many more certificates a policy is required.
    pub required_after: Option<u32>,
    /// After how many more certificates a mapping removes its policy.
    pub mappings_end_after: Option<u32>,
    /// After how many more certificates `anyPolicy` is ignored.
    pub any_ends_after: Option<u32>,
}

/// Checks a path, which begins with the peer's certificate and lacks the trusted one. The error has the index of
/// a certificate, and continues a sentence about it.
pub(super) fn check(path: &[&Certificate]) -> Result<(), (usize, &'static str)> {
    let mut expected = BTreeSet::from([ANY_POLICY]);
    let [
        mut required_after,
        mut mappings_end_after,
        mut any_ends_after,
    ] = [u32::MAX; 3];
    for (at, certificate) in path.iter().enumerate().rev() {
        let policies = &certificate.extensions.policies;
        if policies.has_critical_qualifier && !expected.is_empty() {
            return Err((at, "has a critical certificate policy with a qualifier"));
        }
        let counts = at == 0 || !certificate.is_self_issued();
        let mut valid: BTreeSet<&[u8]> = policies.listed.iter().map(Vec::as_slice).collect();
        let has_any = valid.remove(ANY_POLICY);
        valid.retain(|policy| covers(&expected, policy));
        if has_any && (any_ends_after > 0 || !counts) {
            valid.append(&mut expected);
        }
        expected.clone_from(&valid);
        if at > 0 && !valid.is_empty() {
            if policies
                .mappings
                .iter()
                .flatten()
                .any(|it| it == ANY_POLICY)
            {
                return Err((at, "maps anyPolicy"));
            }
            for [from, _] in &policies.mappings {
                expected.remove(from.as_slice());
            }
            for [from, to] in &policies.mappings {
                if mappings_end_after > 0 && covers(&valid, from) {
                    expected.insert(to.as_slice());
                }
            }
        }
        for (left, limit) in [
            (&mut required_after, policies.required_after),
            (&mut mappings_end_after, policies.mappings_end_after),
            (&mut any_ends_after, policies.any_ends_after),
        ] {
            *left = (left.saturating_sub(counts.into())).min(limit.unwrap_or(u32::MAX));
        }
    }
    match required_after == 0 && expected.is_empty() {
        true => Err((0, "lacks a certificate policy that its issuers require")),
        false => Ok(()),
    }
}

fn covers(policies: &BTreeSet<&[u8]>, policy: &[u8]) -> bool {
    policies.contains(policy) || policies.contains(ANY_POLICY)
}
