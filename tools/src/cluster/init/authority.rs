//! The certificate authority of `cluster init`, which signs the certificates of the nodes.

use std::error::Error;
use std::path::Path;

use chrono::{DateTime, Datelike, Days, NaiveDate, Utc};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SigningKey,
};
use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use security::key_store::{KeyStore, KeyStoreFormat};

use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};

const AUTHORITY_DAYS: u64 = 20 * 365;
const NODE_DAYS: u64 = 5 * 365;

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its name in DER.
    name: Vec<u8>,
    trusted: RootCertStore,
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
        let (key, path) = (key.serialize_pem(), Path::new(""));
        let authority = Self::parse((&certificate.pem(), path), (&key, path))?;
        Ok((authority, key))
    }

    pub fn read(certificate_file: &Path, key_file: &Path) -> ToolResult<Authority> {
        let (certificates, key) = (
            input_file::text(certificate_file)?,
            input_file::text(key_file)?,
        );
        Self::parse((&certificates, certificate_file), (&key, key_file))
    }

    fn parse(
        (certificates, certificate_file): (&str, &Path),
        (key, key_file): (&str, &Path),
    ) -> ToolResult<Authority> {
        let error = |path: &Path, cause: &dyn std::fmt::Display| {
            ToolError::message(format!("{}: {cause}", path.display()))
        };
        let of_certificate = |cause: &dyn std::fmt::Display| error(certificate_file, cause);
        if key.contains("ENCRYPTED") {
            return Err(error(
                key_file,
                &"the key has a password; `openssl pkey` writes it without",
            ));
        }
        // That file may have the key too, which must not get into the files of nodes and clients.
        let store = KeyStore::read_trusted(certificates.as_bytes(), KeyStoreFormat::Pem, None);
        let trusted = store.map_err(|it| of_certificate(&it))?.trusted;
        let both = format!("{key}\n{}", pem_of(&trusted));
        let store = KeyStore::read_keys(both.as_bytes(), KeyStoreFormat::Pem, None, None);
        let store = store.map_err(|it| error(key_file, &it))?;
        let entry = store
            .identities
            .first()
            .ok_or_else(|| error(key_file, &"it has no private key"))?;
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
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(trusted.iter().cloned());
        Ok(Authority {
            name: own.subject().as_raw().to_vec(),
            trusted: store,
            issuer: Issuer::from_ca_cert_der(der, key).map_err(|it| of_certificate(&it))?,
            certificates: pem_of(&trusted),
            last_day,
        })
    }

    pub fn certificates(&self) -> &str {
        &self.certificates
    }

    /// Makes a key and a certificate for a host name or an address. Fails unless clients would accept that.
    pub fn certify(&self, host: &str) -> ToolResult<Identity> {
        let last_day = self.last_day.min(today() + Days::new(NODE_DAYS));
        let certify = || -> Result<_, Box<dyn Error>> {
            let mut parameters = parameters("chiplog node", last_day);
            parameters.subject_alt_names =
                CertificateParams::new([host.to_owned()])?.subject_alt_names;
            parameters.is_ca = IsCa::ExplicitNoCa;
            parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            parameters.use_authority_key_identifier_extension = true;
            let key = KeyPair::generate()?;
            let signed = parameters.signed_by(&key, &self.issuer)?;
            let certificate = CertificateDer::from(self.with_exact_issuer(signed.der())?);
            verify_server_cert_signed_by_trust_anchor(
                &ParsedCertificate::try_from(&certificate)?,
                &self.trusted,
                &[],
                UnixTime::now(),
                aws_lc_rs::default_provider()
                    .signature_verification_algorithms
                    .all,
            )?;
            Ok(Identity {
                key: key.serialize_pem(),
                chain: pem_of(&[certificate]) + &self.certificates,
                last_day,
            })
        };
        certify().map_err(|error| {
            ToolError::message(format!("The authority cannot certify {host}: {error}"))
        })
    }

    /// Signs a certificate again. rcgen keeps one value for each attribute of a name, and so loses a part of
    /// `DC=example,DC=com`.
    fn with_exact_issuer(&self, certificate: &[u8]) -> Result<Vec<u8>, Box<dyn Error>> {
        let split =
            |der: &[u8]| yasna::parse_der(der, |it| it.collect_sequence_of(|it| it.read_der()));
        let join = |fields: &[Vec<u8>]| {
            yasna::construct_der(|it| {
                it.write_sequence(|it| fields.iter().for_each(|field| it.next().write_der(field)));
            })
        };
        // RFC 5280, 4.1.
        let (content, signature, issuer) = (0, 2, 3);
        let mut parts = split(certificate)?;
        let mut fields = split(&parts[content])?;
        fields[issuer].clone_from(&self.name);
        parts[content] = join(&fields);
        let bits = self.issuer.key().sign(&parts[content])?;
        parts[signature] = yasna::construct_der(|it| it.write_bitvec_bytes(&bits, bits.len() * 8));
        Ok(join(&parts))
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
