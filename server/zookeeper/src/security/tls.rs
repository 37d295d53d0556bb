//! The certificates and keys for encrypted connections, in the forms that the client library and
//! `tls_diagnosis` need.

use std::sync::Arc;

use config::ZooKeeperTlsSettings;
use config::zookeeper_tls::TlsStoreFile;
use pkcs8::LineEnding;
use pkcs8::der::pem::encode_string;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use zookeeper_client::TlsOptions;

use crate::connect_string::ZkServerAddress;
use security::key_store::{KeyStore, KeyStoreError, NO_TRUSTED_CERTIFICATE, PrivateKeyEntry};

/// How connections are encrypted.
#[derive(Debug)]
pub struct ZkTlsContext {
    pub(super) settings: ZooKeeperTlsSettings,
    /// For the client library.
    pub(super) options: TlsOptions,
    /// The same for a connection without the client library.
    pub(super) config: Arc<ClientConfig>,
}

impl ZkTlsContext {
    /// Reads the stores for connections to the servers of `zookeeper.connect`.
    pub fn read(
        settings: &ZooKeeperTlsSettings,
        servers: &[ZkServerAddress],
    ) -> Result<ZkTlsContext, String> {
        // The client library panics at such a name.
        let is_no_name = |it: &&ZkServerAddress| ServerName::try_from(&*it.host).is_err();
        if let Some(ZkServerAddress { host, .. }) = servers.iter().find(is_no_name) {
            return Err(format!(
                "zookeeper.connect: '{host}' is no name that a certificate can have"
            ));
        }
        let trusted = read_store(&settings.trust_store)?.trusted;
        let mut roots = RootCertStore::empty();
        let (usable, _) = roots.add_parsable_certificates(trusted.iter().cloned());
        if usable == 0 {
            return Err(format!(
                "{} {NO_TRUSTED_CERTIFICATE}",
                described(&settings.trust_store)
            ));
        }
        let identity = settings.key_store.as_ref().map(read_identity).transpose()?;
        let options = options(settings, &trusted, identity.as_ref());
        let options =
            options.map_err(|error| format!("{}: {error}", described(&settings.trust_store)))?;
        let provider = provider(settings)?;
        let config = config(settings, provider, roots, identity);
        let config = config.map_err(|error| match &settings.key_store {
            Some(file) => format!("{}: {error}", described(file)),
            None => error.to_string(),
        })?;
        Ok(ZkTlsContext {
            settings: settings.clone(),
            options,
            config: Arc::new(config),
        })
    }

    /// Whether the broker has a certificate, which is a user to ZooKeeper.
    pub fn has_certificate(&self) -> bool {
        self.settings.key_store.is_some()
    }
}

fn described(file: &TlsStoreFile) -> String {
    format!("{}={}", file.setting, file.path.display())
}

fn read_store(file: &TlsStoreFile) -> Result<KeyStore, String> {
    let bytes = super::read(&file.path);
    let bytes = bytes.map_err(|error| format!("{} names {error}", file.setting))?;
    let password = file.password.as_ref().map(|password| password.0.as_str());
    let store = KeyStore::read(&bytes, file.format, password);
    store.map_err(|error| match (error, password) {
        (KeyStoreError::Password, None) => {
            let key = file.setting.replace("location", "password");
            format!(
                "{}: it needs a password, and {key} is not set",
                described(file)
            )
        }
        (error, _) => format!("{}: {error}", described(file)),
    })
}

fn read_identity(file: &TlsStoreFile) -> Result<PrivateKeyEntry, String> {
    let identity = read_store(file)?.identities.into_iter().next();
    identity.ok_or_else(|| {
        let password = match file.password {
            Some(_) => "",
            None => ", or it needs a password",
        };
        let file = described(file);
        format!("{file} has no private key with a certificate{password}")
    })
}

/// The cryptography with the configured cipher suites. The client library takes that of the process.
fn provider(settings: &ZooKeeperTlsSettings) -> Result<Arc<CryptoProvider>, String> {
    let provider = CryptoProvider {
        cipher_suites: settings.cipher_suites.clone(),
        kx_groups: settings.policy.groups()?,
        ..aws_lc_rs::default_provider()
    };
    // If there is one already, it is that of another node in this process.
    let _ = provider.install_default();
    let installed = CryptoProvider::get_default().expect("it was installed");
    match installed.cipher_suites == settings.cipher_suites {
        true => Ok(installed.clone()),
        false => Err("this process uses other cipher suites".to_owned()),
    }
}

fn options(
    settings: &ZooKeeperTlsSettings,
    trusted: &[CertificateDer<'_>],
    identity: Option<&PrivateKeyEntry>,
) -> Result<TlsOptions, zookeeper_client::Error> {
    let mut options = TlsOptions::new().with_pem_ca(&certificates(trusted))?;
    if let Some(PrivateKeyEntry { chain, key }) = identity {
        let label = match key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        options = options.with_pem_identity(&certificates(chain), &pem(label, key.secret_der()))?;
    }
    if !settings.checks_names {
        // SAFETY: this concerns no memory. The operator has chosen not to check names.
        options = unsafe { options.with_no_hostname_verification() };
    }
    Ok(options)
}

fn certificates(certificates: &[CertificateDer<'_>]) -> String {
    let texts = certificates.iter().map(|der| pem("CERTIFICATE", der));
    texts.collect()
}

fn pem(label: &str, der: &[u8]) -> String {
    encode_string(label, LineEnding::LF, der).expect("the label is valid")
}

fn config(
    settings: &ZooKeeperTlsSettings,
    provider: Arc<CryptoProvider>,
    roots: RootCertStore,
    identity: Option<PrivateKeyEntry>,
) -> Result<ClientConfig, Error> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone());
    let verifier = verifier.build();
    let verifier = verifier.map_err(|error| Error::General(error.to_string()))?;
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let builder = match settings.checks_names {
        true => builder.with_webpki_verifier(verifier),
        false => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ZkAnyHostnameCertVerifier(verifier))),
    };
    match identity {
        Some(PrivateKeyEntry { chain, key }) => builder.with_client_auth_cert(chain, key),
        None => Ok(builder.with_no_client_auth()),
    }
}

/// Checks certificates, but not the name of their holders. It uses webpki as the client library does, because
/// `security::tls` accepts more certificates.
#[derive(Debug)]
struct ZkAnyHostnameCertVerifier(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for ZkAnyHostnameCertVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // The name is checked last.
        let Self(verifier) = self;
        match verifier.verify_server_cert(end_entity, intermediates, name, ocsp_response, now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(ServerCertVerified::assertion()),
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
