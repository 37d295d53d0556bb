//! A chain of certificates, each after two bytes with its length. The last one is also the trust store.

#![no_main]

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use rustls_pki_types::{CertificateDer, UnixTime};
use security::tls::{PeerRole, TrustedCertificates};

/// A time in 2033.
const NOW: Duration = Duration::from_secs(2_000_000_000);

fuzz_target!(|input: &[u8]| {
    let (mut rest, mut chain) = (input, Vec::new());
    while let Some((length, after)) = rest.split_first_chunk() {
        let length = usize::from(u16::from_be_bytes(*length)).min(after.len());
        chain.push(CertificateDer::from(&after[..length]));
        rest = &after[length..];
    }
    let Some((own, others)) = chain.split_first() else {
        return;
    };
    let trusted = TrustedCertificates::new(&chain[chain.len() - 1..]);
    let now = UnixTime::since_unix_epoch(NOW);
    let _ = trusted.verify((own, others), PeerRole::Server, Some("kafka.test"), now);
});
