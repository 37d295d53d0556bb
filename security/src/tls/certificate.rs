//! The fields of an X.509 certificate that decide whether it is accepted. Parses all three versions.

use std::sync::LazyLock;

use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime, alg_id};
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};
use x509_parser::public_key::PublicKey as ParsedPublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::alternative_name::X509SubjectAlternativeName;
use super::certificate_policies::{ANY_POLICY, CertificatePolicies};
use super::distinguished_name::X500Name;
use super::name_constraints::X509NameConstraints;
use super::{TlsPeerRole, printable};
use crate::der_element::{BIT_STRING, DerElement, SEQUENCE, identifier_text};

/// The algorithms of signatures in handshakes and certificates.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms
});

/// `sha1WithRSAEncryption` without parameters.
const RSA_WITH_SHA1: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05\x05\x00";

const NAME_CONSTRAINTS: &str = "2.5.29.30";

/// Extensions that restrict a certificate. It is invalid if one of them cannot be parsed.
const RESTRICTIONS: [&str; 6] = [
    "2.5.29.15",
    "2.5.29.17",
    "2.5.29.19",
    "2.5.29.36",
    "2.5.29.37",
    "2.16.840.1.113730.1.1",
];

#[derive(Debug)]
pub(super) struct Certificate {
    pub der: CertificateDer<'static>,
    /// Versions 1 and 2 have no extensions.
    pub is_version_3: bool,
    pub subject: X500Name,
    pub issuer: X500Name,
    pub public_key: CertificatePublicKey,
    pub extensions: CertificateExtensions,
    not_before: ASN1Time,
    not_after: ASN1Time,
    /// The bytes that the issuer has signed.
    signed: Vec<u8>,
    signature_algorithm: Vec<u8>,
    signature: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct CertificatePublicKey {
    /// The whole `SubjectPublicKeyInfo`.
    pub der: Vec<u8>,
    algorithm: Vec<u8>,
    bytes: Vec<u8>,
    /// What kind of key this is, if it is not supported.
    pub unsupported: Option<String>,
}

/// The values of the extensions. The default is a certificate without any.
#[derive(Debug, Default)]
pub(super) struct CertificateExtensions {
    pub is_authority: bool,
    /// How many authorities may be between this one and a peer's certificate.
    pub authorities_below_max: Option<u32>,
    pub forbids_issuing: bool,
    /// The extension that forbids the use as a client's certificate.
    pub forbids_client: Option<&'static str>,
    pub forbids_server: Option<&'static str>,
    pub alternative_names: Vec<X509SubjectAlternativeName>,
    has_critical_names: bool,
    pub name_constraints: Option<X509NameConstraints>,
    pub policies: CertificatePolicies,
    /// The number of a critical extension that is not supported.
    pub unsupported: Option<String>,
}

/// The result of checking a certificate's signature against a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CertificateSignatureCheckResult {
    Valid,
    ValidWithSha1,
    Invalid,
    UnsupportedAlgorithm,
}

impl Certificate {
    /// Returns `None` if the certificate is malformed.
    pub fn parse(der: &[u8]) -> Option<Certificate> {
        let [signed, signature_algorithm, signature] = DerElement::sequence(der)?[..] else {
            return None;
        };
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let content = &parsed.tbs_certificate;
        let is_version_3 = content.version.0 == 2;
        let mut fields = signed.children(SEQUENCE)?.into_iter();
        let signed_algorithm = fields.find(|field| field.tag == SEQUENCE)?;
        // x509-parser ignores the class of a tag, and the signature does not cover these two.
        if [signature_algorithm.tag, signature.tag] != [SEQUENCE, BIT_STRING]
            || content.as_ref() != signed.encoded
            || without_null(signed_algorithm.content) != without_null(signature_algorithm.content)
            || (!is_version_3 && !content.extensions().is_empty())
            || parsed.signature_value.unused_bits != 0
        {
            return None;
        }
        let certificate = Certificate {
            der: der.to_vec().into(),
            is_version_3,
            subject: X500Name::parse(content.subject.as_raw())?,
            issuer: X500Name::parse(content.issuer.as_raw())?,
            public_key: CertificatePublicKey::of(&content.subject_pki)?,
            extensions: CertificateExtensions::of(content.extensions())?,
            not_before: content.validity.not_before,
            not_after: content.validity.not_after,
            signed: signed.encoded.to_vec(),
            signature_algorithm: signature_algorithm.content.to_vec(),
            signature: parsed.signature_value.data.to_vec(),
        };
        let has_name = !certificate.subject.is_empty() || certificate.extensions.has_critical_names;
        (has_name && !certificate.issuer.is_empty()).then_some(certificate)
    }

    /// The subject, for messages.
    pub fn name(&self) -> String {
        printable(&self.subject.text)
    }

    pub fn is_self_issued(&self) -> bool {
        self.subject.is_same(&self.issuer)
    }

    /// The end of the validity, in seconds since the epoch.
    pub fn expires_at_s(&self) -> i64 {
        self.not_after.timestamp()
    }

    /// Checks the dates. The error continues a sentence about the certificate.
    pub fn check_dates(&self, now: UnixTime) -> Result<(), String> {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if now > self.not_after.timestamp() {
            return Err(format!("expired on {}", printed(self.not_after)));
        }
        if now < self.not_before.timestamp() {
            return Err(format!("is not valid before {}", printed(self.not_before)));
        }
        Ok(())
    }

    /// The extension that forbids the certificate to such a peer.
    pub fn forbids(&self, peer: TlsPeerRole) -> Option<&'static str> {
        match peer {
            TlsPeerRole::Client => self.extensions.forbids_client,
            TlsPeerRole::Server => self.extensions.forbids_server,
        }
    }

    pub fn check_signature(&self, key: &CertificatePublicKey) -> CertificateSignatureCheckResult {
        if self.signature_algorithm == RSA_WITH_SHA1 {
            let algorithm = &RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY;
            let rsa = UnparsedPublicKey::new(algorithm, &key.bytes);
            let is_rsa = key.algorithm == *alg_id::RSA_ENCRYPTION;
            return match is_rsa && rsa.verify(&self.signed, &self.signature).is_ok() {
                true => CertificateSignatureCheckResult::ValidWithSha1,
                false => CertificateSignatureCheckResult::Invalid,
            };
        }
        let mut algorithms = ALGORITHMS.all.to_vec();
        algorithms.retain(|algorithm| *algorithm.signature_alg_id() == *self.signature_algorithm);
        if algorithms.is_empty() {
            return CertificateSignatureCheckResult::UnsupportedAlgorithm;
        }
        match key.has_signed(&algorithms, &self.signed, &self.signature) {
            true => CertificateSignatureCheckResult::Valid,
            false => CertificateSignatureCheckResult::Invalid,
        }
    }
}

impl CertificatePublicKey {
    fn of(info: &SubjectPublicKeyInfo<'_>) -> Option<CertificatePublicKey> {
        let [algorithm, _] = DerElement::sequence(info.raw)?[..] else {
            return None;
        };
        let mut algorithms = ALGORITHMS.all.iter();
        let is_known = algorithms.any(|it| *it.public_key_alg_id() == *algorithm.content);
        let unsupported = match info.parsed() {
            Ok(ParsedPublicKey::RSA(key)) => {
                let bits = key.modulus.iter().skip_while(|byte| **byte == 0).count() * 8;
                let is_supported = is_known && (2048..=8192).contains(&bits);
                (!is_supported).then(|| format!("an RSA key of {bits} bits"))
            }
            _ if is_known => None,
            Ok(ParsedPublicKey::DSA(_)) => Some("a DSA key".to_owned()),
            Ok(ParsedPublicKey::EC(_)) => Some("an EC key of another curve".to_owned()),
            _ => {
                let number = printable(&identifier_text(info.algorithm.algorithm.as_bytes())?);
                Some(format!("a key of type {number}"))
            }
        };
        let supported = "RSA of 2048 to 8192 bits, EC P-256, P-384 and P-521, and Ed25519";
        Some(CertificatePublicKey {
            der: info.raw.to_vec(),
            algorithm: algorithm.content.to_vec(),
            bytes: info.subject_public_key.data.to_vec(),
            unsupported: unsupported.map(|kind| format!("{kind} (supported are {supported})")),
        })
    }

    /// Whether the signature is this key's, by the one of the algorithms that is for such keys.
    pub fn has_signed(
        &self,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let mut algorithms = algorithms.iter();
        let algorithm = algorithms.find(|it| *it.public_key_alg_id() == *self.algorithm);
        algorithm.is_some_and(|it| it.verify_signature(&self.bytes, message, signature).is_ok())
    }
}

impl CertificateExtensions {
    fn of(all: &[X509Extension<'_>]) -> Option<CertificateExtensions> {
        let mut numbers: Vec<&[u8]> = all.iter().map(|it| it.oid.as_bytes()).collect();
        numbers.sort_unstable();
        if numbers.windows(2).any(|pair| pair[0] == pair[1]) {
            return None;
        }
        let mut extensions = CertificateExtensions::default();
        for extension in all {
            extensions.add(extension)?;
        }
        Some(extensions)
    }

    fn add(&mut self, extension: &X509Extension<'_>) -> Option<()> {
        let number = identifier_text(extension.oid.as_bytes())?;
        match extension.parsed_extension() {
            // x509-parser leaves out the constraints that it cannot parse.
            _ if number == NAME_CONSTRAINTS => match X509NameConstraints::parse(extension.value) {
                Some(constraints) => self.name_constraints = Some(constraints),
                None => self.unsupported = Some(number),
            },
            ParsedExtension::BasicConstraints(constraints) => {
                self.is_authority = constraints.ca;
                self.authorities_below_max = constraints.path_len_constraint;
            }
            ParsedExtension::KeyUsage(usage) => {
                self.forbids_issuing = !usage.key_cert_sign();
                let signs = usage.digital_signature();
                self.restrict("key usage", [signs, signs]);
            }
            ParsedExtension::ExtendedKeyUsage(usage) => {
                let allowed = [usage.client_auth, usage.server_auth];
                self.restrict("extended key usage", allowed.map(|it| it || usage.any));
            }
            ParsedExtension::NSCertType(_) if extension.critical => self.unsupported = Some(number),
            ParsedExtension::NSCertType(kind) => {
                let allowed = [kind.ssl_client(), kind.ssl_server()];
                self.restrict("Netscape certificate type", allowed);
            }
            ParsedExtension::SubjectAlternativeName(_) => {
                let names = DerElement::sequence(extension.value)?.into_iter();
                self.alternative_names = names
                    .map(X509SubjectAlternativeName::parse)
                    .collect::<Option<_>>()?;
                self.has_critical_names = extension.critical && !self.alternative_names.is_empty();
            }
            ParsedExtension::CertificatePolicies(policies) => {
                for policy in policies {
                    let id = policy.policy_id.as_bytes();
                    let has_qualifier = id != ANY_POLICY && policy.policy_qualifiers.is_some();
                    self.policies.has_critical_qualifier |= extension.critical && has_qualifier;
                    self.policies.listed.push(id.to_vec());
                }
            }
            ParsedExtension::PolicyMappings(all) => {
                for mapping in &all.mappings {
                    let pair = [
                        &mapping.issuer_domain_policy,
                        &mapping.subject_domain_policy,
                    ];
                    let pair = pair.map(|policy| policy.as_bytes().to_vec());
                    self.policies.mappings.push(pair);
                }
            }
            ParsedExtension::PolicyConstraints(constraints) => {
                self.policies.required_after = constraints.require_explicit_policy;
                self.policies.mappings_end_after = constraints.inhibit_policy_mapping;
            }
            ParsedExtension::InhibitAnyPolicy(inhibit) => {
                self.policies.any_ends_after = Some(inhibit.skip_certs);
            }
            _ if RESTRICTIONS.contains(&number.as_str()) => return None,
            _ if extension.critical => self.unsupported = Some(printable(&number)),
            _ => {}
        }
        Some(())
    }

    fn restrict(&mut self, extension: &'static str, [allows_client, allows_server]: [bool; 2]) {
        if !allows_client {
            self.forbids_client = Some(extension);
        }
        if !allows_server {
            self.forbids_server = Some(extension);
        }
    }
}

/// An algorithm's identifier and parameters, for which NULL is the same as none.
fn without_null(algorithm: &[u8]) -> &[u8] {
    algorithm.strip_suffix(b"\x05\x00").unwrap_or(algorithm)
}

/// A time as `2021-01-01 00:00:00 UTC`, which is the zone of certificates.
fn printed(time: ASN1Time) -> String {
    let time = time.to_datetime();
    let (hour, minute, second) = time.time().as_hms();
    format!("{} {hour:02}:{minute:02}:{second:02} UTC", time.date())
}
