//! Checks the names in a path against the name constraints of its authorities (RFC 5280, section 4.2.1.10).
//!
//! A name that cannot be compared with a constraint of its type is neither permitted by it nor outside of
//! what it excludes.

use std::net::IpAddr;

use super::alternative_name::X509SubjectAlternativeName;
use super::certificate::Certificate;
use super::{TlsPeerRole, host_name};
use crate::der_element::{DerElement, SEQUENCE};

/// How many pairs of a name and a constraint are compared for one peer. A constrained authority can issue
/// thousands of both.
pub(super) const COMPARISONS_MAX: usize = 100_000;

const PERMITTED: u8 = 0xa0;
const EXCLUDED: u8 = 0xa1;
/// A minimum distance of 0, which is the default.
const NO_MINIMUM: &[u8] = b"\x80\x01\x00";

/// The names that may be in the certificates below an authority.
#[derive(Debug)]
pub(super) struct X509NameConstraints {
    /// All names of a type are permitted if there is none of this type.
    permitted: Vec<X509SubjectAlternativeName>,
    excluded: Vec<X509SubjectAlternativeName>,
}

impl X509NameConstraints {
    /// Returns `None` if the extension is malformed or has distances, which RFC 5280 does not allow.
    pub fn parse(der: &[u8]) -> Option<X509NameConstraints> {
        let (permitted, excluded) = match DerElement::sequence(der)?[..] {
            [] => (Vec::new(), Vec::new()),
            [only] if only.tag == PERMITTED => (bases(only, PERMITTED)?, Vec::new()),
            [only] => (Vec::new(), bases(only, EXCLUDED)?),
            [first, second] => (bases(first, PERMITTED)?, bases(second, EXCLUDED)?),
            _ => return None,
        };
        Some(X509NameConstraints {
            permitted,
            excluded,
        })
    }

    fn allow(&self, name: &X509SubjectAlternativeName) -> bool {
        let has_type = |base: &&X509SubjectAlternativeName| base.has_type_of(name);
        let mut permitted = self.permitted.iter().filter(has_type).peekable();
        let mut excluded = self.excluded.iter().filter(has_type);
        (permitted.peek().is_none() || permitted.any(|base| contains(base, name) == Some(true)))
            && !excluded.any(|base| may_contain(base, name))
    }
}

/// Checks the certificate at this index of a path, which begins with the peer's and lacks the trusted one.
/// The error continues a sentence about that certificate.
pub(super) fn check(
    path: &[&Certificate],
    at: usize,
    peer: TlsPeerRole,
    comparisons_left: &mut usize,
) -> Result<(), String> {
    if at > 0 && path[at].is_self_issued() {
        return Ok(());
    }
    for issuer in &path[at + 1..] {
        let Some(constraints) = &issuer.extensions.name_constraints else {
            continue;
        };
        let names = names(path[at], (at == 0).then_some(peer));
        let count = names.len() * (constraints.permitted.len() + constraints.excluded.len());
        let left = comparisons_left.checked_sub(count);
        *comparisons_left = left.ok_or("has too many names for its issuers' name constraints")?;
        if let Some(name) = names.iter().find(|name| !constraints.allow(name)) {
            return Err(format!(
                "has the name {}, which the name constraints of {} forbid",
                X509SubjectAlternativeName::list([name]),
                issuer.name()
            ));
        }
    }
    Ok(())
}

fn bases(subtrees: DerElement<'_>, tag: u8) -> Option<Vec<X509SubjectAlternativeName>> {
    let base = |subtree: DerElement<'_>| match subtree.children(SEQUENCE)?[..] {
        [base] => X509SubjectAlternativeName::parse(base),
        [base, minimum] if minimum.encoded == NO_MINIMUM => X509SubjectAlternativeName::parse(base),
        _ => None,
    };
    subtrees.children(tag)?.into_iter().map(base).collect()
}

/// The subject, the alternative names, and the parts of the subject that stand for missing ones. `role` is
/// `None` for an authority.
fn names(certificate: &Certificate, role: Option<TlsPeerRole>) -> Vec<X509SubjectAlternativeName> {
    let subject = &certificate.subject;
    let mut names = certificate.extensions.alternative_names.clone();
    if names.is_empty() {
        names.extend(
            subject
                .emails
                .iter()
                .cloned()
                .map(X509SubjectAlternativeName::Email),
        );
    }
    let common_name = subject.common_name.as_deref().and_then(|name| {
        // Java exempts a CN with `*` or `_`, although it would accept the first as a server's name.
        let is_host = is_plain_host_name(name)
            || (role == Some(TlsPeerRole::Server) && host_name::is_pattern(name));
        match name.parse() {
            Ok(address) => Some(X509SubjectAlternativeName::Ip(address)),
            Err(_) => is_host.then(|| X509SubjectAlternativeName::Dns(name.to_ascii_lowercase())),
        }
    });
    let common_name = common_name.filter(|it| !names.iter().any(|name| name.has_type_of(it)));
    names.extend(common_name);
    if !subject.is_empty() {
        names.push(X509SubjectAlternativeName::Directory(subject.clone()));
    }
    names
}

fn is_plain_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        label.starts_with(|char: char| char.is_ascii_alphanumeric())
            && (label.chars()).all(|char| char.is_ascii_alphanumeric() || char == '-')
    };
    name.split('.').all(is_label) && name.parse::<u32>().is_err()
}

/// Whether the name, or a host that it is accepted for, can be in the subtree.
fn may_contain(base: &X509SubjectAlternativeName, name: &X509SubjectAlternativeName) -> bool {
    let stands_for_part = match (base, name) {
        (X509SubjectAlternativeName::Dns(domain), X509SubjectAlternativeName::Dns(pattern)) => {
            host_name::matches(pattern, domain)
        }
        (_, X509SubjectAlternativeName::Ip(IpAddr::V6(address))) => {
            contains(
                base,
                &X509SubjectAlternativeName::Ip(address.to_canonical()),
            ) == Some(true)
        }
        _ => false,
    };
    stands_for_part || contains(base, name) != Some(false)
}

/// Whether a name is in the subtree of a base of its type; `None` if they cannot be compared.
fn contains(base: &X509SubjectAlternativeName, name: &X509SubjectAlternativeName) -> Option<bool> {
    match (base, name) {
        (X509SubjectAlternativeName::Dns(domain), X509SubjectAlternativeName::Dns(name)) => {
            let has_dot = domain.is_empty() || domain.starts_with('.');
            let below = name.strip_suffix(domain.as_str());
            Some(below.is_some_and(|below| has_dot || below.is_empty() || below.ends_with('.')))
        }
        (X509SubjectAlternativeName::Email(base), X509SubjectAlternativeName::Email(address)) => {
            let (_, host) = address.rsplit_once('@')?;
            Some(match base.contains('@') {
                true => base.eq_ignore_ascii_case(address),
                false => has_host(base, host),
            })
        }
        (X509SubjectAlternativeName::Uri(base), X509SubjectAlternativeName::Uri(uri)) => {
            Some(has_host(base, host_of(uri)?))
        }
        (
            X509SubjectAlternativeName::Directory(base),
            X509SubjectAlternativeName::Directory(name),
        ) => Some(name.is_within(base)),
        (
            X509SubjectAlternativeName::Other(_, network),
            X509SubjectAlternativeName::Ip(address),
        ) => match address {
            IpAddr::V4(address) => has_address(network, &address.octets()),
            IpAddr::V6(address) => has_address(network, &address.octets()),
        },
        _ => None,
    }
}

/// `example.com` is one host, and `.example.com` all below it.
fn has_host(base: &str, host: &str) -> bool {
    let (base, host) = (base.to_ascii_lowercase(), host.to_ascii_lowercase());
    match base.is_empty() || base.starts_with('.') {
        true => host.ends_with(&base),
        false => host == base,
    }
}

/// The host of `scheme://user@host:port/path`, if it is a name.
fn host_of(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once(':')?;
    let authority = rest.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?;
    (is_plain_host_name(host) && host.parse::<IpAddr>().is_err()).then_some(host)
}

/// `network` is an address followed by its mask.
fn has_address(network: &[u8], address: &[u8]) -> Option<bool> {
    let (base, mask) = network.split_at(network.len() / 2);
    let masked = |bytes: &[u8]| -> Vec<u8> {
        let pairs = bytes.iter().zip(mask);
        pairs.map(|(byte, mask)| byte & mask).collect()
    };
    let is_valid = matches!(network.len(), 8 | 32) && masked(base) == base;
    is_valid.then(|| address.len() == base.len() && masked(address) == base)
}
