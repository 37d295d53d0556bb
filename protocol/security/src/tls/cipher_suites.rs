//! The cipher suites of rustls under the names that Java gives them and the versions of TLS.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{CipherSuite, SupportedCipherSuite, SupportedProtocolVersion};

use super::{JvmPolicy, TlsConfigError};

/// A setting with a list of names.
#[derive(Clone, Copy, Debug)]
pub struct TlsCipherOrProtocolListSetting<'l> {
    /// The key of the setting, for messages.
    pub key: &'l str,
    /// The elements of its value.
    pub names: &'l [String],
}

/// The cipher suites that both settings allow, in the order of `suites`; all of those versions if `suites`
/// is empty. The settings may also name suites and versions that only Java has: they are older.
pub fn select(
    versions: TlsCipherOrProtocolListSetting<'_>,
    suites: TlsCipherOrProtocolListSetting<'_>,
) -> Result<Vec<SupportedCipherSuite>, String> {
    let given_versions = format!("{}={}", versions.key, versions.names.join(","));
    let mut available = aws_lc_rs::ALL_CIPHER_SUITES.to_vec();
    available.retain(|suite| versions.names.iter().any(|name| name == version_of(suite)));
    if available.is_empty() {
        return Err(format!("{given_versions}: it must have TLSv1.2 or TLSv1.3"));
    }
    if suites.names.is_empty() {
        return Ok(available);
    }
    let position = |suite: &SupportedCipherSuite| {
        let wanted = name_in_java(suite);
        suites.names.iter().position(|name| *name == wanted)
    };
    let mut selected = available.clone();
    selected.retain(|suite| position(suite).is_some());
    selected.sort_by_key(position);
    if selected.is_empty() {
        let available: Vec<String> = available.iter().map(name_in_java).collect();
        return Err(format!(
            "{}={}: with {given_versions} one of these is needed: {}",
            suites.key,
            suites.names.join(","),
            available.join(", ")
        ));
    }
    Ok(selected)
}

/// The version of TLS that a suite belongs to, such as `TLSv1.3`.
pub fn version_of(suite: &SupportedCipherSuite) -> &'static str {
    match suite {
        SupportedCipherSuite::Tls12(_) => "TLSv1.2",
        SupportedCipherSuite::Tls13(_) => "TLSv1.3",
    }
}

/// The standard name of a suite, such as `TLS_AES_256_GCM_SHA384`.
pub fn name_in_java(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

pub(super) fn is_supported(name: &str) -> bool {
    let mut all = aws_lc_rs::ALL_CIPHER_SUITES.iter();
    all.any(|suite| name_in_java(suite) == name)
}

/// The cryptography with those of the suites that the policy allows, and their versions of TLS.
pub(super) fn provider(
    suites: &[CipherSuite],
    named: &[String],
    policy: &JvmPolicy,
) -> Result<(Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>), TlsConfigError> {
    let all = aws_lc_rs::ALL_CIPHER_SUITES;
    let find = |id: &CipherSuite| all.iter().find(|suite| suite.suite() == *id).copied();
    let suites: Vec<_> = suites.iter().filter_map(find).collect();
    let provider = CryptoProvider {
        cipher_suites: policy.suites(&suites, named).map_err(TlsConfigError)?,
        kx_groups: policy.groups().map_err(TlsConfigError)?,
        ..aws_lc_rs::default_provider()
    };
    let versions = provider.cipher_suites.iter().map(|suite| suite.version());
    let versions = versions.collect();
    Ok((Arc::new(provider), versions))
}
