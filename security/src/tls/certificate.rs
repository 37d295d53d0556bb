//! The fields of an X.509 certificate that decide whether it is accepted. Parses all three versions.

use std::fmt;
use std::net::IpAddr;
use std::sync::LazyLock;

use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use data_encoding::HEXLOWER;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime, alg_id};
use x509_parser::extensions::{GeneralName, GeneralSubtree, ParsedExtension, X509Extension};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};
use x509_parser::public_key::PublicKey as ParsedPublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::distinguished_name::X500Name;
use super::{PeerRole, printable};
use crate::der_element::{DerElement, identifier_text};

/// The algorithms of signatures in handshakes and certificates.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms
});

/// `sha1WithRSAEncryption` without parameters.
const RSA_WITH_SHA1: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05\x05\x00";

/// Extensions that restrict a certificate. It is invalid if one of them cannot be parsed.
const RESTRICTIONS: [&str; 7] = [
    "2.5.29.15",
    "2.5.29.17",
    "2.5.29.19",
    "2.5.29.30",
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
    pub public_key: PublicKey,
    pub extensions: CertificateExtensions,
    not_before: ASN1Time,
    not_after: ASN1Time,
    /// The bytes that the issuer has signed.
    signed: Vec<u8>,
    signature_algorithm: Vec<u8>,
    signature: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct PublicKey {
    /// The whole `SubjectPublicKeyInfo`.
    pub der: Vec<u8>,
    algorithm: Vec<u8>,
    bytes: Vec<u8>,
    /// What kind of key this is, if it is not supported.
    pub unsupported: Option<String>,
}

/// What the extensions say. The default is a certificate without any.
#[derive(Debug, Default)]
pub(super) struct CertificateExtensions {
    pub is_authority: bool,
    /// How many authorities may be between this one and a peer's certificate.
    pub authorities_below_max: Option<u32>,
    pub forbids_issuing: bool,
    /// The extension that forbids the use as a client's certificate.
    pub forbids_client: Option<&'static str>,
    pub forbids_server: Option<&'static str>,
    pub alternative_names: Vec<AlternativeName>,
    /// Present if there are name constraints of any type.
    pub name_constraints: Option<DnsConstraints>,
    /// The number of an extension that must be obeyed and is not supported.
    pub unsupported: Option<String>,
}

/// The name constraints of type DNS, in lower case.
#[derive(Debug)]
pub(super) struct DnsConstraints {
    /// Empty if all are permitted.
    pub permitted: Vec<String>,
    pub excluded: Vec<String>,
}

/// A subject alternative name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AlternativeName {
    /// In lower case.
    Dns(String),
    Ip(IpAddr),
    /// A name of another type, with that type.
    Other(String),
}

/// The result of checking a certificate's signature against a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignatureCheck {
    Valid,
    ValidWithSha1,
    Invalid,
    UnsupportedAlgorithm,
}

impl Certificate {
    /// Returns `None` if the certificate is malformed.
    pub fn parse(der: &[u8]) -> Option<Certificate> {
        let [signed, signature_algorithm, _] = DerElement::sequence(der)?[..] else {
            return None;
        };
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let content = &parsed.tbs_certificate;
        let is_version_3 = content.version.0 == 2;
        if content.as_ref() != signed.encoded
            || content.signature.algorithm != parsed.signature_algorithm.algorithm
            || (!is_version_3 && !content.extensions().is_empty())
            || parsed.signature_value.unused_bits != 0
        {
            return None;
        }
        Some(Certificate {
            der: der.to_vec().into(),
            is_version_3,
            subject: X500Name::parse(content.subject.as_raw())?,
            issuer: X500Name::parse(content.issuer.as_raw())?,
            public_key: PublicKey::of(&content.subject_pki)?,
            extensions: CertificateExtensions::of(content.extensions())?,
            not_before: content.validity.not_before,
            not_after: content.validity.not_after,
            signed: signed.encoded.to_vec(),
            signature_algorithm: signature_algorithm.content.to_vec(),
            signature: parsed.signature_value.data.to_vec(),
        })
    }

    /// The subject, for messages.
    pub fn name(&self) -> String {
        printable(&self.subject.text)
    }

    pub fn is_self_issued(&self) -> bool {
        self.subject.is_same(&self.issuer)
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
    pub fn forbids(&self, peer: PeerRole) -> Option<&'static str> {
        match peer {
            PeerRole::Client => self.extensions.forbids_client,
            PeerRole::Server => self.extensions.forbids_server,
        }
    }

    pub fn check_signature(&self, key: &PublicKey) -> SignatureCheck {
        if self.signature_algorithm == RSA_WITH_SHA1 {
            let algorithm = &RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY;
            let rsa = UnparsedPublicKey::new(algorithm, &key.bytes);
            let is_rsa = key.algorithm == *alg_id::RSA_ENCRYPTION;
            return match is_rsa && rsa.verify(&self.signed, &self.signature).is_ok() {
                true => SignatureCheck::ValidWithSha1,
                false => SignatureCheck::Invalid,
            };
        }
        let mut algorithms = ALGORITHMS.all.to_vec();
        algorithms.retain(|algorithm| *algorithm.signature_alg_id() == *self.signature_algorithm);
        if algorithms.is_empty() {
            return SignatureCheck::UnsupportedAlgorithm;
        }
        match key.has_signed(&algorithms, &self.signed, &self.signature) {
            true => SignatureCheck::Valid,
            false => SignatureCheck::Invalid,
        }
    }
}

impl PublicKey {
    fn of(info: &SubjectPublicKeyInfo<'_>) -> Option<PublicKey> {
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
        Some(PublicKey {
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
            ParsedExtension::NSCertType(kind) => {
                let allowed = [kind.ssl_client(), kind.ssl_server()];
                self.restrict("Netscape certificate type", allowed);
            }
            ParsedExtension::SubjectAlternativeName(names) => {
                let names = names.general_names.iter();
                self.alternative_names = names.map(AlternativeName::of).collect();
            }
            ParsedExtension::NameConstraints(constraints) => {
                self.name_constraints = Some(DnsConstraints {
                    permitted: domains(&constraints.permitted_subtrees),
                    excluded: domains(&constraints.excluded_subtrees),
                });
            }
            ParsedExtension::PolicyConstraints(it) if it.require_explicit_policy.is_some() => {
                self.unsupported = Some(number);
            }
            // These have no effect as long as no policy is required.
            ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::PolicyConstraints(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::InhibitAnyPolicy(_) => {}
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

impl AlternativeName {
    fn of(name: &GeneralName<'_>) -> AlternativeName {
        let other = |kind: &str, bytes: &[u8]| {
            AlternativeName::Other(format!("{kind}:{}", HEXLOWER.encode(bytes)))
        };
        match name {
            GeneralName::DNSName(name) => AlternativeName::Dns(name.to_ascii_lowercase()),
            GeneralName::IPAddress(bytes) => {
                let version_4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                let address = version_4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
                address.map_or_else(|_| other("IP", bytes), AlternativeName::Ip)
            }
            GeneralName::RFC822Name(name) => AlternativeName::Other(format!("email:{name}")),
            GeneralName::URI(name) => AlternativeName::Other(format!("URI:{name}")),
            GeneralName::DirectoryName(name) => other("directory", name.as_raw()),
            GeneralName::OtherName(kind, bytes) => {
                let kind = identifier_text(kind.as_bytes());
                other(kind.as_deref().unwrap_or("invalid"), bytes)
            }
            GeneralName::RegisteredID(id) => other("id", id.as_bytes()),
            GeneralName::X400Address(it) | GeneralName::EDIPartyName(it) => other("other", it.data),
            GeneralName::Invalid(_, bytes) => other("invalid", bytes),
        }
    }

    /// The names, for messages.
    pub fn list<'n>(names: impl IntoIterator<Item = &'n AlternativeName>) -> String {
        let names: Vec<String> = names.into_iter().map(ToString::to_string).collect();
        printable(&names.join(", "))
    }
}

impl fmt::Display for AlternativeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AlternativeName::Dns(name) => write!(f, "DNS:{name}"),
            AlternativeName::Ip(address) => write!(f, "IP:{address}"),
            AlternativeName::Other(name) => f.write_str(name),
        }
    }
}

fn domains(subtrees: &Option<Vec<GeneralSubtree<'_>>>) -> Vec<String> {
    let domain = |subtree: &GeneralSubtree<'_>| match subtree.base {
        GeneralName::DNSName(domain) => Some(domain.to_ascii_lowercase()),
        _ => None,
    };
    subtrees.iter().flatten().filter_map(domain).collect()
}

/// A time as `2021-01-01 00:00:00 UTC`, which is the zone of certificates.
fn printed(time: ASN1Time) -> String {
    let time = time.to_datetime();
    let (hour, minute, second) = time.time().as_hms();
    format!("{} {hour:02}:{minute:02}:{second:02} UTC", time.date())
}
