//! What is demanded of a peer besides a path to the trust store: allowed algorithms, and no revocation.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::pki_types::UnixTime;

use super::certificate::Certificate;
use super::revocation_file::RevocationFile;
use super::stores::LoadedKeyAndTrustStores;
use super::{CRL_LOCATION, JvmPolicy, TlsConfigError, TlsPeerRole, reject};

/// How revocation is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Revocation {
    /// Not at all: the handshake that tests a new key store must succeed although the old one is revoked.
    #[default]
    Ignored,
    /// Certificates on a list are rejected.
    Listed,
    /// So are those whose issuer has no current list, as in Java.
    Strict,
}

#[derive(Debug, Default)]
pub(super) struct PeerChecks {
    pub policy: JvmPolicy,
    /// Those of handshakes.
    pub schemes: Vec<SignatureScheme>,
    file: Option<Arc<RevocationFile>>,
    revocation: Revocation,
}

impl PeerChecks {
    pub fn new(
        stores: &LoadedKeyAndTrustStores,
        peer: TlsPeerRole,
        revocation: Revocation,
    ) -> Result<PeerChecks, TlsConfigError> {
        let policy = match peer {
            TlsPeerRole::Client => &stores.settings.server_policy,
            TlsPeerRole::Server => &stores.settings.client_policy,
        };
        if let (Some(option), None, Revocation::Strict) = (
            &policy.requires_revocation,
            &stores.revocation_file,
            revocation,
        ) {
            return reject(format!(
                "{option} requires that revoked certificates are rejected, but chiplog asks neither \
                 distribution points nor OCSP: set {CRL_LOCATION} to a file with the revocation lists"
            ));
        }
        Ok(PeerChecks {
            policy: policy.clone(),
            schemes: policy.schemes().map_err(TlsConfigError)?,
            file: stores
                .revocation_file
                .clone()
                .filter(|_| revocation != Revocation::Ignored),
            revocation,
        })
    }

    /// Checks the certificate at this index of a path from the peer's to a trusted one. The error continues a
    /// sentence about it.
    pub fn check(
        &self,
        path: &[&Certificate],
        at: usize,
        usages: &[&str],
        now: UnixTime,
    ) -> Result<(), String> {
        let (certificate, issuer) = (path[at], path.get(at + 1).copied());
        self.policy.check_key(certificate, usages)?;
        if issuer.is_some() {
            self.policy.check_signature(certificate, usages)?;
        }
        let Some(lists) = self.file.as_ref().map(|file| file.lists()) else {
            return Ok(());
        };
        if issuer.is_some() || !certificate.is_root() {
            lists.check_not_listed(certificate, issuer)?;
        }
        let is_exempt = at > 0 && self.policy.exempts_authorities_from_revocation;
        match issuer {
            Some(issuer) if self.revocation == Revocation::Strict && !is_exempt => {
                lists.check_covered(certificate, issuer, now)
            }
            _ => Ok(()),
        }
    }
}
