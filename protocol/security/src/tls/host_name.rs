//! Checks that a server's certificate has the name or address that the client has connected to, as Java does.

use std::net::IpAddr;

use super::alternative_name::X509SubjectAlternativeName;
use super::certificate::Certificate;
use super::printable;

/// The error continues a sentence about the certificate.
pub(super) fn check(certificate: &Certificate, host: &str) -> Result<(), String> {
    let names = &certificate.extensions.alternative_names;
    let has_host = match host.parse::<IpAddr>() {
        Ok(address) => names.iter().any(|name| match name {
            X509SubjectAlternativeName::Ip(other) => other.to_canonical() == address.to_canonical(),
            _ => false,
        }),
        Err(_) => {
            let mut patterns = dns_names(certificate).chain(common_name(certificate));
            patterns.any(|pattern| matches(pattern, host))
        }
    };
    if has_host {
        return Ok(());
    }
    let names = match names.is_empty() {
        true => "it has no subject alternative name".to_owned(),
        false => format!(
            "its subject alternative names are {}",
            X509SubjectAlternativeName::list(names)
        ),
    };
    Err(format!(
        "is not for {}: {names}. An empty ssl.endpoint.identification.algorithm accepts every name",
        printable(host)
    ))
}

/// Whether a CN has the form of a host name, with or without wildcards.
pub(super) fn is_pattern(name: &str) -> bool {
    let is_of_a_host = |char: char| char.is_ascii_alphanumeric() || "-_.*".contains(char);
    name.chars().all(is_of_a_host)
}

fn dns_names(certificate: &Certificate) -> impl Iterator<Item = &str> {
    let names = certificate.extensions.alternative_names.iter();
    names.filter_map(|name| match name {
        X509SubjectAlternativeName::Dns(name) => Some(name.as_str()),
        _ => None,
    })
}

/// The CN if it has the form of a host name, and the certificate has no alternative name of type DNS.
fn common_name(certificate: &Certificate) -> Option<&str> {
    let name = certificate.subject.common_name.as_deref()?;
    (dns_names(certificate).next().is_none() && is_pattern(name)).then_some(name)
}

/// Whether a name of a certificate is for the host. Its first label may have `*` for any characters of one
/// label: `*.example.com`, `broker-*.example.com`. An internationalized label is matched only as a whole.
pub(super) fn matches(pattern: &str, host: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
    let (Some((first_pattern, domain)), Some((first, host_domain))) =
        (pattern.split_once('.'), host.split_once('.'))
    else {
        return pattern == host;
    };
    let Some((prefix, others)) = first_pattern.split_once('*') else {
        return pattern == host;
    };
    let (middle, suffix) = others.rsplit_once('*').unwrap_or(("", others));
    let between = first.strip_prefix(prefix);
    let between = between.and_then(|rest| rest.strip_suffix(suffix));
    let after_pieces = between.and_then(|between| {
        let mut pieces = middle.split('*');
        pieces.try_fold(between, |rest, piece| Some(rest.split_once(piece)?.1))
    });
    let is_split = first.starts_with("xn--") && first_pattern != "*";
    domain == host_domain && !is_split && after_pieces.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_stand_for_part_of_the_first_label() {
        for (pattern, matched, others) in [
            (
                "Kafka",
                &["kafka", "KAFKA", "kafka."][..],
                &["kafka.a", "k"][..],
            ),
            ("*.a.b", &["x.a.b", "X.A.b."], &["a.b", "x.y.a.b", "x.a.bc"]),
            ("k-*.a", &["k-1.a", "k-.a"], &["k.a", "xk-1.a"]),
            ("a*b*a.c", &["aba.c", "axbxa.c"], &["aa.c", "ab.c", "a.c"]),
            ("*", &[], &["a", "a.b"]),
            ("*.", &[], &["a", "a."]),
            ("a.*", &[], &["a.b"]),
            ("*.*.c", &[], &["a.b.c"]),
        ] {
            for host in matched {
                assert!(matches(pattern, host), "{pattern} {host}");
            }
            for host in others {
                assert!(!matches(pattern, host), "{pattern} {host}");
            }
        }
    }
}
