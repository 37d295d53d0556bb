//! The fields of an X.509 certificate that decide whether it is accepted. Parses all three versions.

use std::sync::LazyLock;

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
use super::revocation_list::point_names;
use super::signature::{Signature, SignatureCheck};
use super::{TlsPeerRole, printable};
use crate::der_element::{DerElement, identifier_text};

/// The algorithms of signatures in handshakes and certificates.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms
});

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
    pub serial: Vec<u8>,
    pub signature: Signature,
}

#[derive(Debug)]
pub(super) struct CertificatePublicKey {
    /// The whole `SubjectPublicKeyInfo`.
    pub der: Vec<u8>,
    pub algorithm: Vec<u8>,
    pub bytes: Vec<u8>,
    /// Java's names for its type, and its size in bits.
    pub in_java: (&'static str, Option<usize>),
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
    /// Where its revocation would be published.
    pub distribution_points: Vec<String>,
    pub policies: CertificatePolicies,
    /// The number of a critical extension that is not supported.
    pub unsupported: Option<String>,
}

impl Certificate {
    /// Returns `None` if the certificate is malformed.
    pub fn parse(der: &[u8]) -> Option<Certificate> {
        let signature = Signature::of(der)?;
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let content = &parsed.tbs_certificate;
        let is_version_3 = content.version.0 == 2;
        if content.as_ref() != signature.signed
            || (!is_version_3 && !content.extensions().is_empty())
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
            serial: content.serial.to_bytes_be(),
            signature,
        };
        let has_name = !certificate.subject.is_empty() || certificate.extensions.has_critical_names;
        (has_name && !certificate.issuer.is_empty()).then_some(certificate)
    }

    /// The subject, for messages.
    pub fn name(&self) -> String {
        printable(&self.subject.text)
    }

    /// Whether it gives an authority another key, which exempts it from path lengths and name constraints.
    pub fn is_self_issued(&self) -> bool {
        self.subject.is_same_in_java(&self.issuer)
    }

    /// Whether it names no other issuer.
    pub fn is_root(&self) -> bool {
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
}

/// The certificate `own`, followed by its issuers among `others`. After an authority has changed its key,
/// several have its name.
pub(crate) fn chain_of(own: &[u8], others: &[&[u8]]) -> Vec<CertificateDer<'static>> {
    let mut others: Vec<_> = others
        .iter()
        .filter_map(|it| Certificate::parse(it))
        .collect();
    let mut chain = vec![own.to_vec().into()];
    let mut next = Certificate::parse(own);
    while let Some(last) = next {
        let is_other = |issuer: &Certificate| {
            last.signature.check(&issuer.public_key) == SignatureCheck::Invalid
        };
        if last.is_root() && !is_other(&last) {
            break;
        }
        others.retain(|it| it.der != last.der);
        let named = others
            .iter()
            .enumerate()
            .filter(|(_, it)| it.subject.is_same(&last.issuer));
        let best =
            named.min_by_key(|(_, it)| (is_other(it), it.check_dates(UnixTime::now()).is_err()));
        next = best.map(|(at, _)| at).map(|at| others.remove(at));
        chain.extend(next.iter().map(|it| it.der.clone()));
    }
    chain
}

impl CertificatePublicKey {
    fn of(info: &SubjectPublicKeyInfo<'_>) -> Option<CertificatePublicKey> {
        let [algorithm, _] = DerElement::sequence(info.raw)?[..] else {
            return None;
        };
        let mut algorithms = ALGORITHMS.all.iter();
        let is_known = algorithms.any(|it| *it.public_key_alg_id() == *algorithm.content);
        let mut in_java = match algorithm.content {
            id if *id == *alg_id::ECDSA_P256 => ("EC secp256r1", Some(256)),
            id if *id == *alg_id::ECDSA_P384 => ("EC secp384r1", Some(384)),
            id if *id == *alg_id::ECDSA_P521 => ("EC secp521r1", Some(521)),
            id if *id == *alg_id::ED25519 => ("EdDSA Ed25519", Some(255)),
            _ => ("", None),
        };
        let unsupported = match info.parsed() {
            Ok(ParsedPublicKey::RSA(key)) => {
                let bits = key.modulus.iter().skip_while(|byte| **byte == 0).count() * 8;
                in_java = ("RSA", Some(bits));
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
            in_java,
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
            ParsedExtension::CRLDistributionPoints(points) if !extension.critical => {
                let points = points.iter().map(|it| it.distribution_point.as_ref());
                self.distribution_points = points.flat_map(point_names).collect();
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

/// A time as `2021-01-01 00:00:00 UTC`, which is the zone of certificates.
pub(super) fn printed(time: ASN1Time) -> String {
    let time = time.to_datetime();
    let (hour, minute, second) = time.time().as_hms();
    format!("{} {hour:02}:{minute:02}:{second:02} UTC", time.date())
}
