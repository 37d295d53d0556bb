//! The certificate authority of `cluster init`, which signs the certificates of the nodes.

use std::path::Path;

use chrono::{DateTime, Datelike, Days, NaiveDate, Utc};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use security::key_store::{KeyStore, KeyStoreFormat};

use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};

const AUTHORITY_DAYS: u64 = 20 * 365;
const NODE_DAYS: u64 = 5 * 365;

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its own certificate and those above it, in PEM.
    certificates: String,
    last_day: NaiveDate,
}

/// What a node shows to its clients, in PEM.
pub struct Identity {
    pub key: String,
    pub chain: String,
    pub last_day: NaiveDate,
}

impl Authority {
    /// Returns a new authority, and its key in PEM.
    pub fn create() -> ToolResult<(Authority, String)> {
        let key = KeyPair::generate().map_err(ToolError::message_of)?;
        let last_day = today() + Days::new(AUTHORITY_DAYS);
        // A client may trust the authorities of several clusters.
        let name = format!("chiplog authority {}", server::random_uuid());
        let mut parameters = parameters(&name, last_day);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = parameters
            .self_signed(&key)
            .map_err(ToolError::message_of)?;
        let key_text = key.serialize_pem();
        let authority = Authority {
            issuer: Issuer::new(parameters, key),
            certificates: certificate.pem(),
            last_day,
        };
        Ok((authority, key_text))
    }

    /// Fails unless clients would accept what it signs.
    pub fn read(certificate_file: &Path, key_file: &Path) -> ToolResult<Authority> {
        let error = |path: &Path, cause: &dyn std::fmt::Display| {
            ToolError::message(format!("{}: {cause}", path.display()))
        };
        let of_certificate = |cause: &dyn std::fmt::Display| error(certificate_file, cause);
        let (certificates, key) = (
            input_file::text(certificate_file)?,
            input_file::text(key_file)?,
        );
        // That file may have the key too, which must not get into the files of nodes and clients.
        let store = KeyStore::read_trusted(certificates.as_bytes(), KeyStoreFormat::Pem, None);
        let trusted = store.map_err(|it| of_certificate(&it))?.trusted;
        let both = format!("{key}\n{}", pem_of(&trusted));
        let store = KeyStore::read_keys(both.as_bytes(), KeyStoreFormat::Pem, None, None);
        let store = store.map_err(|it| error(key_file, &it))?;
        let entry = store
            .identities
            .first()
            .ok_or_else(|| error(key_file, &"it has no private key without a password"))?;
        let key = KeyPair::try_from(&entry.key).map_err(|it| error(key_file, &it))?;
        let mut parsed = trusted
            .iter()
            .filter_map(|der| Some((der, x509_parser::parse_x509_certificate(der).ok()?.1)));
        let Some((der, own)) = parsed
            .find(|(_, it)| *it.public_key().subject_public_key.data == *key.public_key_raw())
        else {
            let key_file = key_file.display();
            return Err(of_certificate(&format!(
                "it has no certificate for the key in {key_file}"
            )));
        };
        let usage = own.key_usage().ok().flatten();
        if !own.is_ca() || usage.is_some_and(|it| !it.value.key_cert_sign()) {
            return Err(of_certificate(
                &"the certificate is not that of an authority",
            ));
        }
        let last_day = DateTime::from_timestamp(own.validity().not_after.timestamp(), 0);
        let last_day = last_day.unwrap_or_default().date_naive();
        if last_day <= today() {
            return Err(of_certificate(&format!(
                "the certificate is valid only until {last_day}"
            )));
        }
        Ok(Authority {
            issuer: Issuer::from_ca_cert_der(der, key).map_err(|it| of_certificate(&it))?,
            certificates: pem_of(&trusted),
            last_day,
        })
    }

    pub fn certificates(&self) -> &str {
        &self.certificates
    }

    /// Makes a key and a certificate for a host name or an address.
    pub fn certify(&self, host: &str) -> ToolResult<Identity> {
        let last_day = self.last_day.min(today() + Days::new(NODE_DAYS));
        let certify = || {
            let mut parameters = parameters("chiplog node", last_day);
            parameters.subject_alt_names =
                CertificateParams::new([host.to_owned()])?.subject_alt_names;
            parameters.is_ca = IsCa::ExplicitNoCa;
            parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            parameters.use_authority_key_identifier_extension = true;
            let key = KeyPair::generate()?;
            let certificate = parameters.signed_by(&key, &self.issuer)?;
            Ok(Identity {
                key: key.serialize_pem(),
                chain: certificate.pem() + &self.certificates,
                last_day,
            })
        };
        certify().map_err(|error: rcgen::Error| ToolError::message_of(error))
    }
}

/// A certificate is valid from the day before on, since the clocks of machines differ.
fn parameters(name: &str, last_day: NaiveDate) -> CertificateParams {
    let [first, last] = [today() - Days::new(1), last_day]
        .map(|day| rcgen::date_time_ymd(day.year(), day.month() as u8, day.day() as u8));
    let mut parameters = CertificateParams::default();
    (parameters.not_before, parameters.not_after) = (first, last);
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters
}

fn pem_of(certificates: &[impl AsRef<[u8]>]) -> String {
    let blocks = certificates
        .iter()
        .map(|it| pem::Pem::new("CERTIFICATE", it.as_ref()));
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    String::from_iter(blocks.map(|it| pem::encode_config(&it, config)))
}

fn today() -> NaiveDate {
    Utc::now().date_naive()
}
