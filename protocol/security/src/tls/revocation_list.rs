//! Certificate revocation lists (RFC 5280, sections 5 and 6.3), which an issuer signs with its own key.

use std::collections::HashSet;
use std::sync::OnceLock;

use rustls::pki_types::UnixTime;
use x509_parser::extensions::{DistributionPointName, ParsedExtension};
use x509_parser::prelude::{ASN1Time, CertificateRevocationList, FromDer, ReasonCode};

use super::certificate::{Certificate, printed};
use super::distinguished_name::X500Name;
use super::printable;
use super::signature::{Signature, SignatureCheck};
use crate::der_element::{DerElement, identifier_text};
use crate::key_store::pem;

/// How far the issuer's clock may differ, as in Java.
const CLOCK_SKEW_S: i64 = 15 * 60;
const DELTA_INDICATOR: &str = "2.5.29.27";
const MALFORMED: &str = "one of its revocation lists is malformed";

/// The revocation lists of a file.
#[derive(Debug)]
pub struct RevocationLists(Vec<RevocationList>);

#[derive(Debug)]
struct RevocationList {
    issuer: X500Name,
    serials: HashSet<Vec<u8>>,
    this_update: ASN1Time,
    next_update: Option<ASN1Time>,
    /// Whether it has all revoked certificates of this kind. A delta list has not.
    covers_peers: bool,
    covers_authorities: bool,
    /// If there are any, it covers only certificates that name one of them.
    distribution_points: Vec<String>,
    signature: Signature,
    /// The issuer's key, once it is known: a list may have megabytes.
    signed_by: OnceLock<Vec<u8>>,
}

impl RevocationLists {
    /// Reads any number of lists in PEM, or one in DER. The error is a sentence about "it", the file.
    pub fn parse(bytes: &[u8]) -> Result<RevocationLists, String> {
        let all = match DerElement::sequence(bytes) {
            Some(_) => vec![bytes.to_vec()],
            None => pem::revocation_lists(bytes).map_err(|error| error.to_string())?,
        };
        let all = all.iter().map(|der| RevocationList::parse(der));
        all.collect::<Result<_, _>>().map(RevocationLists)
    }

    /// Checks that no list has the certificate. Without its issuer, the name of that suffices. Errors continue
    /// a sentence about the certificate.
    pub(super) fn check_not_listed(
        &self,
        certificate: &Certificate,
        issuer: Option<&Certificate>,
    ) -> Result<(), String> {
        let mut lists = self.0.iter().filter(|it| {
            it.issuer.is_same(&certificate.issuer) && it.serials.contains(&certificate.serial)
        });
        match lists.any(|list| issuer.is_none_or(|it| list.is_signed_by(it))) {
            true => Err("is revoked".to_owned()),
            false => Ok(()),
        }
    }

    /// Checks that a current list would have the certificate if it were revoked.
    pub(super) fn check_covered(
        &self,
        certificate: &Certificate,
        issuer: &Certificate,
        now: UnixTime,
    ) -> Result<(), String> {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let mut cause = "is missing".to_owned();
        for list in self.0.iter().filter(|list| list.covers(certificate)) {
            cause = match list.next_update {
                _ if !list.is_signed_by(issuer) => "is not signed with its key".to_owned(),
                Some(end) if end.timestamp() + CLOCK_SKEW_S < now => {
                    format!("expired on {}", printed(end))
                }
                _ if list.this_update.timestamp() - CLOCK_SKEW_S > now => {
                    format!("is not valid before {}", printed(list.this_update))
                }
                _ => return Ok(()),
            };
        }
        let (issuer, key) = (issuer.name(), super::CRL_LOCATION);
        Err(format!(
            "may be revoked: in {key}, the list of {issuer} {cause}"
        ))
    }
}

impl RevocationList {
    fn parse(der: &[u8]) -> Result<RevocationList, String> {
        let (_, parsed) = CertificateRevocationList::from_der(der).map_err(|_| MALFORMED)?;
        let revoked = parsed.iter_revoked_certificates().filter(|entry| {
            entry
                .reason_code()
                .is_none_or(|(_, it)| it != ReasonCode::RemoveFromCRL)
        });
        let mut list = RevocationList {
            issuer: X500Name::parse(parsed.issuer().as_raw()).ok_or(MALFORMED)?,
            serials: revoked.map(|entry| entry.serial().to_bytes_be()).collect(),
            this_update: parsed.last_update(),
            next_update: parsed.next_update(),
            covers_peers: true,
            covers_authorities: true,
            distribution_points: Vec::new(),
            signature: Signature::of(der).ok_or(MALFORMED)?,
            signed_by: OnceLock::new(),
        };
        for extension in parsed.extensions() {
            let number = identifier_text(extension.oid.as_bytes()).ok_or(MALFORMED)?;
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(scope) if !scope.indirect_crl => {
                    let is_whole =
                        scope.only_some_reasons.is_none() && !scope.only_contains_attribute_certs;
                    list.covers_peers &= is_whole && !scope.only_contains_ca_certs;
                    list.covers_authorities &= is_whole && !scope.only_contains_user_certs;
                    list.distribution_points = point_names(scope.distribution_point.as_ref());
                }
                _ if number == DELTA_INDICATOR => {
                    (list.covers_peers, list.covers_authorities) = (false, false)
                }
                _ if extension.critical => {
                    return Err(format!(
                        "the list of {} has the unsupported critical extension {number}: use the issuer's own, \
                         complete list",
                        printable(&list.issuer.text)
                    ));
                }
                _ => {}
            }
        }
        Ok(list)
    }

    fn covers(&self, certificate: &Certificate) -> bool {
        let (own, extensions) = (&self.distribution_points, &certificate.extensions);
        let has_kind = match extensions.is_authority {
            true => self.covers_authorities,
            false => self.covers_peers,
        };
        let has_point = own
            .iter()
            .any(|it| extensions.distribution_points.contains(it));
        self.issuer.is_same(&certificate.issuer) && has_kind && (own.is_empty() || has_point)
    }

    fn is_signed_by(&self, issuer: &Certificate) -> bool {
        let key = &issuer.public_key;
        if self.signed_by.get() == Some(&key.der) {
            return true;
        }
        let check = self.signature.check(key);
        let is_valid = matches!(check, SignatureCheck::Valid | SignatureCheck::ValidWithSha1);
        if is_valid {
            self.signed_by.get_or_init(|| key.der.clone());
        }
        is_valid
    }
}

/// The URLs and directory names of a distribution point, for comparing.
pub(super) fn point_names(point: Option<&DistributionPointName<'_>>) -> Vec<String> {
    use x509_parser::extensions::GeneralName::{DirectoryName, URI};
    let Some(DistributionPointName::FullName(names)) = point else {
        return Vec::new();
    };
    let texts = names.iter().filter_map(|name| match name {
        URI(url) => Some((*url).to_owned()),
        DirectoryName(name) => Some(X500Name::parse(name.as_raw())?.text),
        _ => None,
    });
    texts.collect()
}
