//! A host name and a chain of certificates, in parts. The chain is checked against the tests' root, which
//! has signed no changed certificate. Then each is signed again by the next one, and the last one is
//! trusted: so changes reach the checks that follow those of the signatures.

#![no_main]

use std::sync::LazyLock;
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use inputs::{SampleCertificate, der, find, parts, sample_certificates};
use libfuzzer_sys::fuzz_target;
use rustls_pki_types::{CertificateDer, UnixTime};
use security::tls::{TlsPeerRole, TrustedCertificates};
use x509_parser::prelude::{FromDer, X509Certificate};

/// A time in 2033.
const NOW_SECONDS: i64 = 2_000_000_000;
const ECDSA_WITH_SHA256: &[u8] = b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";

static SAMPLES: LazyLock<Vec<SampleCertificate>> =
    LazyLock::new(|| sample_certificates().collect());

static ROOT: LazyLock<TrustedCertificates> = LazyLock::new(|| {
    let root = SAMPLES.iter().find(|it| it.name == "root");
    TrustedCertificates::new(&[root.expect("it is a sample").der.clone().into()])
});

static KEYS: LazyLock<Vec<EcdsaKeyPair>> = LazyLock::new(|| {
    let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
    let keys = SAMPLES.iter().map(|it| &it.key);
    let keys = keys.filter_map(|key| EcdsaKeyPair::from_pkcs8(algorithm, key).ok());
    keys.collect()
});

fuzz_target!(|input: &[u8]| {
    let mut parts = parts(input);
    let host = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let mut chain: Vec<CertificateDer<'_>> = parts.map(Into::into).collect();
    if chain.len() < 2 {
        return;
    }
    if is_accepted(&ROOT, &chain, TlsPeerRole::Client, None) {
        let own = parsed(&chain[0]);
        let signed = own.tbs_certificate.as_ref();
        assert!(SAMPLES.iter().any(|it| find(&it.der, signed).is_some()));
    }
    for at in 1..chain.len() {
        if let Some(signed) = signed_by(&chain[at - 1], &chain[at]) {
            chain[at - 1] = signed.into();
        }
    }
    let (sent, anchor) = chain.split_at(chain.len() - 1);
    let trusted = TrustedCertificates::new(anchor);
    if !is_accepted(&trusted, sent, TlsPeerRole::Server, Some(&host)) {
        return;
    }
    let (own, anchor) = (parsed(&sent[0]), parsed(&anchor[0]));
    let validity = own.validity();
    let period = validity.not_before.timestamp()..=validity.not_after.timestamp();
    assert!(period.contains(&NOW_SECONDS));
    let is_pinned = own.tbs_certificate.as_ref() == anchor.tbs_certificate.as_ref();
    assert!(is_pinned || anchor.is_ca() || anchor.version.0 != 2);
});

fn is_accepted(
    trusted: &TrustedCertificates,
    chain: &[CertificateDer<'_>],
    peer: TlsPeerRole,
    host: Option<&str>,
) -> bool {
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW_SECONDS as u64));
    let verdict = trusted.verify((&chain[0], &chain[1..]), peer, host, now);
    verdict.is_ok()
}

fn parsed(der: &[u8]) -> X509Certificate<'_> {
    X509Certificate::from_der(der).expect("it was accepted").1
}

/// The certificate with a new signature, if its issuer has one of the tests' keys.
fn signed_by(certificate: &[u8], issuer: &[u8]) -> Option<Vec<u8>> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let (_, issuer) = X509Certificate::from_der(issuer).ok()?;
    let point = &*issuer.public_key().subject_public_key.data;
    let key = KEYS.iter().find(|it| it.public_key().as_ref() == point)?;
    let content = certificate.tbs_certificate.as_ref();
    let signature = key.sign(&SystemRandom::new(), content).ok()?;
    let signature = der(0x03, &[&[0], signature.as_ref()]);
    Some(der(0x30, &[content, ECDSA_WITH_SHA256, &signature]))
}
