//! The server's side of TLS on one listener.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;

use super::certificate::Certificate;
use super::certified_keys::ServerCertificateResolver;
use super::peer_checks::{PeerChecks, Revocation};
use super::stores::LoadedKeyAndTrustStores;
use super::verifier::TlsClientCertificateVerifier;
use super::{
    SslClientAuth, SslPrincipalMappingError, TlsClientContext, TlsConfigError, TlsPeerRole,
    TlsSettings, cipher_suites, reject,
};
use crate::principal::KafkaPrincipal;

/// A listener's settings with the content of its stores. Immutable: a reload creates another one.
#[derive(Clone, Debug)]
pub struct TlsServerContext {
    config: Arc<ServerConfig>,
    pub(super) stores: Arc<LoadedKeyAndTrustStores>,
}

impl TlsServerContext {
    /// Reads the stores. Blocks.
    pub fn load(settings: &TlsSettings) -> Result<TlsServerContext, TlsConfigError> {
        let Some(key_store) = &settings.key_store else {
            return reject(
                "a listener with TLS needs a key store: set ssl.keystore.location, or ssl.keystore.key \
                 and ssl.keystore.certificate.chain",
            );
        };
        let stores = LoadedKeyAndTrustStores::load(settings)?;
        if stores.identities.usable.is_empty() {
            let setting = key_store.described();
            return reject(format!("{setting} has no private key with a certificate"));
        }
        Ok(TlsServerContext {
            config: config(&stores, Revocation::Strict)?,
            stores: Arc::new(stores),
        })
    }

    /// The configuration for a connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.config.clone()
    }

    /// The settings that this was loaded with.
    pub fn settings(&self) -> &TlsSettings {
        &self.stores.settings
    }

    /// Warnings about the settings and the stores, one line of the log each.
    pub fn warnings(&self) -> &[String] {
        &self.stores.warnings
    }

    /// The principal of a client by the certificates of its completed handshake; `User:ANONYMOUS` without any.
    pub fn principal(
        &self,
        chain: Option<&[CertificateDer<'_>]>,
    ) -> Result<KafkaPrincipal, SslPrincipalMappingError> {
        let Some([own, ..]) = chain else {
            return Ok(KafkaPrincipal::anonymous());
        };
        let own = Certificate::parse(own).ok_or(SslPrincipalMappingError::MalformedCertificate)?;
        let name = self.settings().principal_mapper.name(&own.subject.text)?;
        Ok(KafkaPrincipal::user(&name))
    }

    /// The same settings and stores for connections to other brokers. Blocks if no trust store is set.
    pub fn client(&self) -> Result<TlsClientContext, TlsConfigError> {
        TlsClientContext::new(self.stores.clone())
    }

    /// For connections to this listener, here or at other brokers, on behalf of a user: they do not have
    /// the broker's certificate. Blocks if no trust store is set.
    pub fn client_without_certificate(&self) -> TlsClientContext {
        TlsClientContext::without_certificate(self.stores.clone())
            .expect("the listener has the same algorithms")
    }

    /// Whether the content of a store's file is no longer the one that was loaded. Blocks.
    pub fn files_changed(&self) -> bool {
        self.settings().file_digest() != self.stores.digest
    }
}

pub(super) fn config(
    stores: &LoadedKeyAndTrustStores,
    revocation: Revocation,
) -> Result<Arc<ServerConfig>, TlsConfigError> {
    let (settings, policy) = (&stores.settings, &stores.settings.server_policy);
    let (provider, versions) =
        cipher_suites::provider(&settings.server_suites, &settings.named_suites, policy)?;
    let identities = ServerCertificateResolver {
        identities: stores.identities.clone(),
        suites: provider.cipher_suites.clone(),
        schemes: policy.schemes().map_err(TlsConfigError)?,
        chooses_by_host: settings.chooses_key_by_host,
    };
    if !identities.has_cipher_suite() {
        let key_store = settings.key_store.as_ref().expect("a server has one");
        return reject(format!(
            "ssl.cipher.suites has no suite for the type of the key in {}",
            key_store.described()
        ));
    }
    let builder = ServerConfig::builder_with_provider(provider);
    let builder = builder.with_protocol_versions(&versions);
    let builder = builder.map_err(|error| TlsConfigError(error.to_string()))?;
    let builder = match client_verifier(stores, revocation)? {
        Some(verifier) => builder.with_client_cert_verifier(Arc::new(verifier)),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(identities));
    config.ignore_client_order = true;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.enable_secret_extraction = true;
    config.require_ems |= policy.requires_ems.is_some();
    Ok(Arc::new(config))
}

fn client_verifier(
    stores: &LoadedKeyAndTrustStores,
    revocation: Revocation,
) -> Result<Option<TlsClientCertificateVerifier>, TlsConfigError> {
    if stores.settings.client_auth == SslClientAuth::None {
        return Ok(None);
    }
    // Kafka takes the authorities of its JVM, which may be others than the system's.
    let Some(trusted) = stores.trusted()? else {
        return reject(
            "ssl.client.auth needs the authorities of the clients: set ssl.truststore.location or \
             ssl.truststore.certificates",
        );
    };
    Ok(Some(TlsClientCertificateVerifier {
        subjects: trusted.subjects(),
        trusted,
        checks: PeerChecks::new(stores, TlsPeerRole::Client, revocation)?,
        requires_certificate: stores.settings.client_auth == SslClientAuth::Required,
    }))
}
