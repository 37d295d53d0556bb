//! The own certificates with their keys, and the choice of one for a peer.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme, SupportedCipherSuite};

use super::certificate::Certificate;
use super::distinguished_name::X500Name;
use super::{TlsConfigError, TlsPeerRole, host_name, reject};
use crate::key_store::{KeyStore, PrivateKeyEntry};

/// The content of a key store.
#[derive(Debug, Default)]
pub(super) struct ParsedTlsKeyStore {
    /// RSA keys come last: their signatures cost the most.
    pub usable: Vec<PrivateKeyWithCertificateChain>,
    /// The certificates that the store has as entries of their own, usually those of authorities.
    pub other_certificates: Vec<Certificate>,
}

#[derive(Debug)]
pub(super) struct PrivateKeyWithCertificateChain {
    /// The own certificate, followed by those of its issuers.
    pub chain: Vec<Certificate>,
    certified: CertifiedKey,
}

/// Chooses a server's certificate.
#[derive(Debug)]
pub(super) struct ServerCertificateResolver {
    pub identities: Arc<ParsedTlsKeyStore>,
    pub suites: Vec<SupportedCipherSuite>,
    pub schemes: Vec<SignatureScheme>,
    /// Whether the name that a client asks for (SNI) counts.
    pub chooses_by_host: bool,
}

/// Chooses a client's certificate.
#[derive(Debug, Default)]
pub(super) struct ClientCertificateResolver {
    pub identities: Arc<ParsedTlsKeyStore>,
    pub schemes: Vec<SignatureScheme>,
}

/// A key that signs only with these schemes.
#[derive(Debug)]
struct RestrictedKey(Arc<dyn SigningKey>, Vec<SignatureScheme>);

impl ParsedTlsKeyStore {
    /// Prepares the keys of a store, which messages call `setting`. One that cannot be used is an error
    /// unless another one can.
    pub fn new(
        store: KeyStore,
        setting: &str,
        warnings: &mut Vec<String>,
    ) -> Result<ParsedTlsKeyStore, TlsConfigError> {
        let (mut usable, mut faults) = (Vec::new(), Vec::new());
        for entry in store.identities {
            match PrivateKeyWithCertificateChain::new(entry) {
                Ok(identity) => usable.push(identity),
                Err(cause) => faults.push(format!("{setting}: {cause}")),
            }
        }
        if usable.is_empty() && !faults.is_empty() {
            return reject(faults.swap_remove(0));
        }
        warnings.extend(
            faults
                .iter()
                .map(|it| format!("{it}. Its other keys are used")),
        );
        if store.locked_keys > 0 {
            warnings.push(format!(
                "{setting}: {} of its private keys have another password, and are not used",
                store.locked_keys
            ));
        }
        let now = UnixTime::now();
        for certificate in usable.iter().flat_map(|identity| &identity.chain) {
            if let Err(cause) = certificate.check_dates(now) {
                let name = certificate.name();
                warnings.push(format!("{setting}: the certificate of {name} {cause}"));
            }
        }
        // A store may keep an expired certificate beside its successor.
        usable.sort_by_key(|identity| {
            let is_rsa = identity.certified.key.algorithm() == SignatureAlgorithm::RSA;
            (identity.chain[0].check_dates(now).is_err(), is_rsa)
        });
        let others = store.trusted.iter().filter_map(|it| Certificate::parse(it));
        Ok(ParsedTlsKeyStore {
            usable,
            other_certificates: others.collect(),
        })
    }
}

impl PrivateKeyWithCertificateChain {
    fn new(
        PrivateKeyEntry { chain, key }: PrivateKeyEntry,
    ) -> Result<PrivateKeyWithCertificateChain, String> {
        let parsed: Option<Vec<_>> = chain.iter().map(|it| Certificate::parse(it)).collect();
        let parsed = parsed.ok_or("one of its certificates is malformed")?;
        let own = parsed.first().ok_or("a private key has no certificate")?;
        let name = own.name();
        if let Some(kind) = &own.public_key.unsupported {
            return Err(format!("the certificate of {name} has {kind}"));
        }
        let key = any_supported_type(&key).map_err(|_| {
            format!("the private key of {name} is damaged, or of another type than its certificate")
        })?;
        if key
            .public_key()
            .is_some_and(|it| *it != *own.public_key.der)
        {
            return Err(format!(
                "the private key does not belong to the first certificate, that of {name}"
            ));
        }
        Ok(PrivateKeyWithCertificateChain {
            chain: parsed,
            certified: CertifiedKey::new(chain, key),
        })
    }

    /// The cipher suites of TLS 1.2 are each for one type of key.
    fn can_use(&self, suite: &SupportedCipherSuite) -> bool {
        suite.usable_for_signature_algorithm(self.certified.key.algorithm())
    }

    /// What speaks against the key, the worst first, in the order of Java's key manager PKIX.
    fn drawbacks(&self, role: TlsPeerRole, host: Option<&str>) -> [bool; 3] {
        let own = &self.chain[0];
        [
            own.forbids(role).is_some(),
            own.check_dates(UnixTime::now()).is_err(),
            host.is_some_and(|host| host_name::check(own, host).is_err()),
        ]
    }

    fn signing_with(&self, schemes: Vec<SignatureScheme>) -> Arc<CertifiedKey> {
        let key = Arc::new(RestrictedKey(self.certified.key.clone(), schemes));
        Arc::new(CertifiedKey::new(self.certified.cert.clone(), key))
    }

    fn can_sign(&self, schemes: &[SignatureScheme]) -> bool {
        self.certified.key.choose_scheme(schemes).is_some()
    }
}

impl ServerCertificateResolver {
    /// Whether any of the cipher suites can be used with any of the keys.
    pub fn has_cipher_suite(&self) -> bool {
        let mut usable = self.identities.usable.iter();
        usable.any(|identity| self.suites.iter().any(|suite| identity.can_use(suite)))
    }
}

impl ResolvesServerCert for ServerCertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let has_suite = |identity: &PrivateKeyWithCertificateChain| {
            let mut suites = self.suites.iter().filter(|suite| identity.can_use(suite));
            suites.any(|suite| hello.cipher_suites().contains(&suite.suite()))
        };
        let all = &self.identities.usable;
        let schemes = common(hello.signature_schemes(), &self.schemes);
        let host = hello.server_name().filter(|_| self.chooses_by_host);
        let fits = |it: &&PrivateKeyWithCertificateChain| it.can_sign(&schemes) && has_suite(it);
        let best = all
            .iter()
            .filter(fits)
            .min_by_key(|it| it.drawbacks(TlsPeerRole::Server, host));
        // With a key that does not fit, rustls reports what is missing.
        Some(best.or(all.first())?.signing_with(schemes))
    }
}

impl ResolvesClientCert for ClientCertificateResolver {
    /// As Java does, sends no certificate if the server has named its authorities and none has issued the chain.
    fn resolve(
        &self,
        authorities: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let names: Vec<X500Name> = authorities
            .iter()
            .filter_map(|it| X500Name::parse(it))
            .collect();
        let is_named = |certificate: &Certificate| {
            let mut names = names.iter();
            names.any(|name| name.is_same(&certificate.issuer))
        };
        let schemes = common(schemes, &self.schemes);
        let usable = self
            .identities
            .usable
            .iter()
            .filter(|it| it.can_sign(&schemes));
        let named = usable.filter(|it| authorities.is_empty() || it.chain.iter().any(is_named));
        let chosen = named.min_by_key(|it| it.drawbacks(TlsPeerRole::Client, None))?;
        Some(chosen.signing_with(schemes))
    }

    fn has_certs(&self) -> bool {
        !self.identities.usable.is_empty()
    }
}

impl SigningKey for RestrictedKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        self.0.choose_scheme(&common(offered, &self.1))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.0.algorithm()
    }
}

fn common(offered: &[SignatureScheme], own: &[SignatureScheme]) -> Vec<SignatureScheme> {
    own.iter()
        .copied()
        .filter(|it| offered.contains(it))
        .collect()
}
