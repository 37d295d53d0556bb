//! Gives rustls the checks of a peer's certificate and of the signature that proves its ownership.
//!
//! The signature is checked against the bare public key, because rustls cannot parse certificates of version 1.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved,
    SignatureScheme,
};

use super::certificate::{ALGORITHMS, Certificate};
use super::peer_checks::PeerChecks;
use super::{TlsPeerRole, TrustedCertificates};

/// Checks the certificate of a server, on the client.
#[derive(Debug)]
pub(super) struct TlsServerCertificateVerifier {
    pub trusted: Arc<TrustedCertificates>,
    pub checks: PeerChecks,
    pub checks_host_names: bool,
}

/// Checks the certificate of a client, on the server. A client's host name is never checked.
#[derive(Debug)]
pub(super) struct TlsClientCertificateVerifier {
    pub trusted: Arc<TrustedCertificates>,
    pub checks: PeerChecks,
    pub subjects: Vec<DistinguishedName>,
    pub requires_certificate: bool,
}

/// Defines the methods that the two traits of rustls have in common.
macro_rules! handshake_signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            check_scheme(&self.checks, signature)?;
            verify_tls12(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            check_scheme(&self.checks, signature)?;
            verify_tls13(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.checks.schemes.clone()
        }
    };
}

impl ServerCertVerifier for TlsServerCertificateVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let host = self.checks_host_names.then(|| name.to_str());
        let Self {
            trusted, checks, ..
        } = self;
        trusted.verify_with(
            checks,
            (own, others),
            TlsPeerRole::Server,
            host.as_deref(),
            now,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_signature_methods!();
}

impl ClientCertVerifier for TlsClientCertificateVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let Self {
            trusted, checks, ..
        } = self;
        trusted.verify_with(checks, (own, others), TlsPeerRole::Client, None, now)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signature_methods!();
}

fn check_scheme(checks: &PeerChecks, signature: &DigitallySignedStruct) -> Result<(), Error> {
    match checks.schemes.contains(&signature.scheme) {
        true => Ok(()),
        false => Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into()),
    }
}

fn verify_tls12(
    message: &[u8],
    certificate: &[u8],
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let mut schemes = ALGORITHMS.mapping.iter();
    let found = schemes.find(|(scheme, _)| *scheme == signature.scheme);
    let (_, algorithms) = found.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let certificate = Certificate::parse(certificate).ok_or(CertificateError::BadEncoding)?;
    let key = certificate.public_key;
    match key.has_signed(algorithms, message, signature.signature()) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

fn verify_tls13(
    message: &[u8],
    certificate: &[u8],
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = Certificate::parse(certificate).ok_or(CertificateError::BadEncoding)?;
    let key = certificate.public_key.der.into();
    verify_tls13_signature_with_raw_key(message, &key, signature, &ALGORITHMS)
}
