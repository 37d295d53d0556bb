//! The signature of a certificate or of a revocation list.

use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use rustls::pki_types::alg_id;

use super::certificate::{ALGORITHMS, CertificatePublicKey};
use crate::der_element::{BIT_STRING, CONSTRUCTED, DerElement, SEQUENCE, encode};

const RSA_WITH_SHA1: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05";
const NULL: &[u8] = b"\x05\x00";
/// The parameters of RSA-PSS are nested 5 deep.
const DEPTH_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct Signature {
    /// The bytes that the issuer has signed.
    pub signed: Vec<u8>,
    /// Without NULL parameters.
    algorithm: Vec<u8>,
    value: Vec<u8>,
}

/// The result of checking a signature against a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignatureCheck {
    Valid,
    ValidWithSha1,
    Invalid,
    UnsupportedAlgorithm,
}

impl Signature {
    /// Returns `None` if the certificate or list is malformed.
    pub fn of(der: &[u8]) -> Option<Signature> {
        let [signed, algorithm, value] = DerElement::sequence(der)?[..] else {
            return None;
        };
        let mut fields = signed.children(SEQUENCE)?.into_iter();
        let signed_algorithm = fields.find(|field| field.tag == SEQUENCE)?;
        let signature = Signature {
            signed: signed.encoded.to_vec(),
            algorithm: without_nulls(signed_algorithm.content, DEPTH_MAX)?,
            value: value.content.strip_prefix(&[0])?.to_vec(),
        };
        // x509-parser ignores the class of a tag, and the signature does not cover these two.
        let has_tags = [algorithm.tag, value.tag] == [SEQUENCE, BIT_STRING];
        (has_tags && signature.has_algorithm(algorithm.content)).then_some(signature)
    }

    pub fn check(&self, key: &CertificatePublicKey) -> SignatureCheck {
        if self.algorithm == RSA_WITH_SHA1 {
            let algorithm = &RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY;
            let rsa = UnparsedPublicKey::new(algorithm, &key.bytes);
            let is_rsa = key.algorithm == *alg_id::RSA_ENCRYPTION;
            return match is_rsa && rsa.verify(&self.signed, &self.value).is_ok() {
                true => SignatureCheck::ValidWithSha1,
                false => SignatureCheck::Invalid,
            };
        }
        let mut algorithms = ALGORITHMS.all.to_vec();
        algorithms.retain(|algorithm| self.has_algorithm(&algorithm.signature_alg_id()));
        if algorithms.is_empty() {
            return SignatureCheck::UnsupportedAlgorithm;
        }
        match key.has_signed(&algorithms, &self.signed, &self.value) {
            true => SignatureCheck::Valid,
            false => SignatureCheck::Invalid,
        }
    }

    /// The signature scheme of TLS with the same algorithm and digest.
    pub fn scheme(&self) -> Option<rustls::SignatureScheme> {
        if self.algorithm == RSA_WITH_SHA1 {
            return Some(rustls::SignatureScheme::RSA_PKCS1_SHA1);
        }
        let mut all = ALGORITHMS.mapping.iter();
        let found = all.find(|(_, it)| self.has_algorithm(&it[0].signature_alg_id()));
        found.map(|(scheme, _)| *scheme)
    }

    fn has_algorithm(&self, algorithm: &[u8]) -> bool {
        without_nulls(algorithm, DEPTH_MAX).is_some_and(|it| it == self.algorithm)
    }
}

/// To Java a NULL parameter is the same as none, and its older versions write one for ECDSA.
fn without_nulls(mut elements: &[u8], depth_left: usize) -> Option<Vec<u8>> {
    let mut kept = Vec::new();
    while !elements.is_empty() && elements != NULL {
        let element = DerElement::first(elements)?;
        elements = &elements[element.encoded.len()..];
        if element.tag & CONSTRUCTED == 0 {
            kept.extend(element.encoded);
        } else {
            let content = without_nulls(element.content, depth_left.checked_sub(1)?)?;
            kept.extend(encode(element.tag, &content));
        }
    }
    Some(kept)
}
