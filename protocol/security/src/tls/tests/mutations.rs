//! Damaged certificates and rules cause no panic, and a damaged certificate is never accepted.

use rustls::pki_types::UnixTime;
use test_rng::Rng;

use super::*;
use crate::mutation::mutated;

#[test]
fn changed_certificates_are_rejected() {
    let trusted = TrustedCertificates::new(&["root", "rsa-root", "self-signed"].map(der));
    let server = TestSettings::stores("plain", "root").server().unwrap();
    let chains = [
        "plain",
        "v1",
        "sha1",
        "self-signed",
        "of-constrained,constrained",
    ];
    let chains = chains.map(|names| names.split(',').map(der).collect::<Vec<_>>());
    for seed in 0..2000 {
        let mut rng = Rng::scrambled(seed);
        let original = rng.of(&chains);
        let mut chain = original.clone();
        let at = rng.below(chain.len());
        chain[at] = mutated(&chain[at], &mut rng).into();
        let (host, now) = (Some("kafka.test"), UnixTime::now());
        let verdict = trusted.verify((&chain[0], &chain[1..]), TlsPeerRole::Server, host, now);
        assert_eq!(verdict.is_ok(), chain == *original, "seed {seed}");
        let _ = server.principal(Some(&chain));
    }
}

#[test]
fn changed_rules_cause_no_panic() {
    let rules: Vec<[&str; 3]> = rows(include_str!("../../../samples/tls/rules.txt")).collect();
    for seed in 0..300 {
        let mut rng = Rng::scrambled(seed);
        let [rules, subject, _] = rng.one_of(&rules);
        let rules = mutated(rules.as_bytes(), &mut rng);
        if let Ok(mapper) = SslPrincipalMapper::parse(&String::from_utf8_lossy(&rules)) {
            let _ = mapper.name(subject);
        }
    }
}
