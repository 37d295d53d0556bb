//! The client's side of TLS: of a tool, or of a broker that connects to another one.

use std::net::Ipv4Addr;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CipherSuite, ClientConfig, ClientConnection};

use super::certified_keys::ClientCertificateResolver;
use super::peer_checks::{PeerChecks, Revocation};
use super::stores::{LoadedKeyAndTrustStores, system_authorities};
use super::verifier::TlsServerCertificateVerifier;
use super::{
    TlsConfigError, TlsPeerRole, TlsSettings, TrustedCertificates, cipher_suites, printable, reject,
};

/// A client's settings with the content of its stores.
#[derive(Clone, Debug)]
pub struct TlsClientContext {
    config: Arc<ClientConfig>,
    pub(super) stores: Arc<LoadedKeyAndTrustStores>,
    checks_host_names: bool,
}

impl TlsClientContext {
    /// Reads the stores. Without a trust store, the public authorities of the system are trusted. Blocks.
    pub fn load(settings: &TlsSettings) -> Result<TlsClientContext, TlsConfigError> {
        let mut stores = LoadedKeyAndTrustStores::load(settings)?;
        if let Some(key_store) = &settings.key_store
            && stores.identities.usable.is_empty()
        {
            let setting = key_store.described();
            let warning = format!("{setting} has no private key, so no certificate is sent");
            stores.warnings.push(warning);
        }
        TlsClientContext::new(Arc::new(stores))
    }

    pub(super) fn new(
        stores: Arc<LoadedKeyAndTrustStores>,
    ) -> Result<TlsClientContext, TlsConfigError> {
        let verifier = verifier(&stores, Revocation::Strict)?;
        TlsClientContext::with_verifier(&stores, &stores.settings.client_suites, verifier)
    }

    /// A client of the listener that has these stores, which sends no certificate. It trusts what the
    /// listener trusts, and the listener's own certificates with their issuers. It has the listener's algorithms.
    pub(super) fn without_certificate(
        stores: Arc<LoadedKeyAndTrustStores>,
    ) -> Result<TlsClientContext, TlsConfigError> {
        // A listener without client certificates needs no usable trust store.
        let others = match stores.trusted() {
            Ok(Some(trusted)) => Some(trusted),
            _ => system_authorities().ok().map(Arc::new),
        };
        let others = others.iter().flat_map(|trusted| trusted.certificates());
        let own = stores.identities.usable.iter().flat_map(|key| &key.chain);
        let all = own
            .chain(&stores.identities.other_certificates)
            .chain(others);
        let all: Vec<CertificateDer<'_>> =
            all.map(|it| CertificateDer::from(&it.der[..])).collect();
        let verifier = TlsServerCertificateVerifier {
            trusted: Arc::new(TrustedCertificates::new(&all)),
            // The lists of a listener may be only those of its clients' authorities.
            checks: PeerChecks::new(&stores, TlsPeerRole::Client, Revocation::Listed)?,
            checks_host_names: stores.settings.checks_host_names,
        };
        let mut context =
            TlsClientContext::with_verifier(&stores, &stores.settings.server_suites, verifier)?;
        Arc::make_mut(&mut context.config).client_auth_cert_resolver =
            Arc::new(ClientCertificateResolver::default());
        Ok(context)
    }

    /// A client for a handshake in memory, in which the server has no name.
    pub(super) fn for_any_host(
        stores: Arc<LoadedKeyAndTrustStores>,
    ) -> Result<TlsClientContext, TlsConfigError> {
        let mut verifier = verifier(&stores, Revocation::Ignored)?;
        verifier.checks_host_names = false;
        TlsClientContext::with_verifier(&stores, &stores.settings.client_suites, verifier)
    }

    fn with_verifier(
        stores: &Arc<LoadedKeyAndTrustStores>,
        suites: &[CipherSuite],
        verifier: TlsServerCertificateVerifier,
    ) -> Result<TlsClientContext, TlsConfigError> {
        let checks_host_names = verifier.checks_host_names;
        let (settings, policy) = (&stores.settings, verifier.checks.policy.clone());
        let (provider, versions) =
            cipher_suites::provider(suites, &settings.named_suites, &policy)?;
        let identities = ClientCertificateResolver {
            identities: stores.identities.clone(),
            schemes: verifier.checks.schemes.clone(),
        };
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|error| TlsConfigError(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(identities));
        config.require_ems |= policy.requires_ems.is_some();
        config.resumption = Resumption::disabled();
        config.enable_secret_extraction = true;
        Ok(TlsClientContext {
            config: Arc::new(config),
            stores: stores.clone(),
            checks_host_names,
        })
    }

    /// The configuration for a connection.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.config.clone()
    }

    /// The name that the server's certificate is checked against, from the host that is connected to. An
    /// IPv6 address may have brackets and a zone.
    pub fn server_name(&self, host: &str) -> Result<ServerName<'static>, TlsConfigError> {
        let bare = match host.contains(':') {
            true => host.trim_start_matches('[').split(['%', ']']).next(),
            false => None,
        };
        match ServerName::try_from(bare.unwrap_or(host)) {
            Ok(name) => Ok(name.to_owned()),
            // An address is not sent to the server.
            Err(_) if !self.checks_host_names => Ok(Ipv4Addr::UNSPECIFIED.into()),
            Err(_) => reject(format!(
                "'{}' is no name that a certificate can have. An empty \
                 ssl.endpoint.identification.algorithm accepts every name",
                printable(host)
            )),
        }
    }

    /// Begins a handshake with `host`. The caller moves the bytes.
    pub fn connect(&self, host: &str) -> Result<ClientConnection, TlsConfigError> {
        let connection = ClientConnection::new(self.config(), self.server_name(host)?);
        connection.map_err(|error| TlsConfigError(format!("a handshake cannot begin: {error}")))
    }

    /// Warnings about the settings and the stores, one line of the log each.
    pub fn warnings(&self) -> &[String] {
        &self.stores.warnings
    }
}

fn verifier(
    stores: &LoadedKeyAndTrustStores,
    revocation: Revocation,
) -> Result<TlsServerCertificateVerifier, TlsConfigError> {
    if let Some(error) = &stores.settings.client_error {
        return Err(error.clone());
    }
    let trusted = match stores.trusted()? {
        Some(trusted) => trusted,
        None => Arc::new(system_authorities()?),
    };
    Ok(TlsServerCertificateVerifier {
        trusted,
        checks: PeerChecks::new(stores, TlsPeerRole::Server, revocation)?,
        checks_host_names: stores.settings.checks_host_names,
    })
}
