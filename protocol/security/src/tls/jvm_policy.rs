//! What the options of Kafka's JVM leave of TLS, for the client's or the server's end of a connection.

use rustls::crypto::{SupportedKxGroup, aws_lc_rs};
use rustls::{NamedGroup, SignatureScheme, SupportedCipherSuite};

use super::TlsPeerRole;
use super::certificate::{ALGORITHMS, Certificate};
use super::cipher_suites::{name_in_java, version_of};
use super::disabled_algorithms::{AlgorithmUse, DisabledAlgorithms};
use crate::jvm::{Jvm, Property};

/// How many certificates a peer may send, as in Java.
const CHAIN_CERTIFICATES_MAX: usize = 10;
const TLS_DISABLED: &str = "jdk.tls.disabledAlgorithms";
const PATH_DISABLED: &str = "jdk.certpath.disabledAlgorithms";

/// Java's name for each scheme, followed by those of its algorithm and of the parts of that.
#[rustfmt::skip]
const SCHEMES: [(SignatureScheme, &str); 11] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, "ecdsa_secp256r1_sha256 SHA256withECDSA SHA256 ECDSA EC"),
    (SignatureScheme::ECDSA_NISTP384_SHA384, "ecdsa_secp384r1_sha384 SHA384withECDSA SHA384 ECDSA EC"),
    (SignatureScheme::ECDSA_NISTP521_SHA512, "ecdsa_secp521r1_sha512 SHA512withECDSA SHA512 ECDSA EC"),
    (SignatureScheme::ED25519, "ed25519 EdDSA"),
    (SignatureScheme::RSA_PSS_SHA256, "rsa_pss_rsae_sha256 RSASSA-PSS SHA256 RSA"),
    (SignatureScheme::RSA_PSS_SHA384, "rsa_pss_rsae_sha384 RSASSA-PSS SHA384 RSA"),
    (SignatureScheme::RSA_PSS_SHA512, "rsa_pss_rsae_sha512 RSASSA-PSS SHA512 RSA"),
    (SignatureScheme::RSA_PKCS1_SHA1, "rsa_pkcs1_sha1 SHA1withRSA SHA1 RSA"),
    (SignatureScheme::RSA_PKCS1_SHA256, "rsa_pkcs1_sha256 SHA256withRSA SHA256 RSA"),
    (SignatureScheme::RSA_PKCS1_SHA384, "rsa_pkcs1_sha384 SHA384withRSA SHA384 RSA"),
    (SignatureScheme::RSA_PKCS1_SHA512, "rsa_pkcs1_sha512 SHA512withRSA SHA512 RSA"),
];

/// The restrictions of one end. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JvmPolicy {
    disabled: DisabledAlgorithms,
    disabled_in_paths: DisabledAlgorithms,
    default_suites: Option<Allowed>,
    default_versions: Option<Allowed>,
    groups: Option<Allowed>,
    schemes: Option<Allowed>,
    chain_certificates_max: Option<usize>,
    /// The option that requires the extended master secret of TLS 1.2.
    pub(super) requires_ems: Option<String>,
    /// The option that requires revocation to be checked.
    pub(super) requires_revocation: Option<String>,
    pub(super) exempts_authorities_from_revocation: bool,
}

/// An option that lists the only names that may be used.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Allowed {
    names: Vec<String>,
    origin: String,
}

impl JvmPolicy {
    /// The policy of the end that has such a peer. `protocol` is the value of `ssl.protocol`.
    pub fn of(jvm: &Jvm, peer: TlsPeerRole, protocol: &str) -> Result<JvmPolicy, String> {
        let provider = jvm
            .security("security.provider.1")
            .filter(|it| it.value.to_lowercase().contains("fips"));
        if let Some(fips) = jvm.enabled("com.redhat.fips").or(provider) {
            return Err(fips.unsupported(
                "choose the algorithms with ssl.cipher.suites and -Djdk.tls.namedGroups",
            ));
        }
        let of_end = |name: &str| match peer {
            TlsPeerRole::Client => jvm.given(&format!("jdk.tls.server.{name}")),
            TlsPeerRole::Server => jvm.given(&format!("jdk.tls.client.{name}")),
        };
        let chain = of_end("maxInboundCertificateChainLength")
            .or(jvm.given("jdk.tls.maxCertificateChainLength"));
        let legacy_secret = jvm.given("jdk.tls.allowLegacyMasterSecret");
        let only_peers = jvm.security("com.sun.security.onlyCheckRevocationOfEECert");
        let origin = |property: &Property| property.origin.clone();
        Ok(JvmPolicy {
            disabled: DisabledAlgorithms::of(jvm, TLS_DISABLED)?,
            disabled_in_paths: DisabledAlgorithms::of(jvm, PATH_DISABLED)?,
            default_suites: of_end("cipherSuites").map(Allowed::of),
            default_versions: of_end("protocols")
                .filter(|_| has_default_versions(protocol))
                .map(Allowed::of),
            groups: jvm.given("jdk.tls.namedGroups").map(Allowed::of),
            schemes: of_end("SignatureSchemes").map(Allowed::of),
            chain_certificates_max: chain.and_then(|it| it.value.parse().ok()),
            requires_ems: legacy_secret.filter(|it| it.is("false")).map(origin),
            requires_revocation: jvm.enabled("com.sun.net.ssl.checkRevocation").map(origin),
            exempts_authorities_from_revocation: only_peers.is_some_and(|it| it.is("true")),
        })
    }

    /// Warnings about options that seem to restrict TLS, but do not in Kafka either.
    pub(super) fn warnings(jvm: &Jvm, protocol: &str) -> Vec<String> {
        let in_file = "set it in the file of -Djava.security.properties";
        let overridden = "ssl.enabled.protocols decides";
        let mut unused = vec![(TLS_DISABLED, in_file), (PATH_DISABLED, in_file)];
        if !has_default_versions(protocol) {
            unused.extend(
                ["jdk.tls.server.protocols", "jdk.tls.client.protocols"].map(|it| (it, overridden)),
            );
        }
        let unused = unused.into_iter().filter_map(|(name, instead)| {
            let origin = &jvm.given(name)?.origin;
            Some(format!(
                "{origin} has no effect on these connections, as in Kafka: {instead}"
            ))
        });
        unused.chain(jvm.warnings.iter().cloned()).collect()
    }

    /// Those of `suites` that may be used. `named` is the setting's list, which replaces the JVM's default.
    pub fn suites(
        &self,
        suites: &[SupportedCipherSuite],
        named: &[String],
    ) -> Result<Vec<SupportedCipherSuite>, String> {
        let allowed = self.default_suites.as_ref().filter(|_| named.is_empty());
        remaining("cipher suite", suites, |suite| {
            if let Some(versions) = &self.default_versions
                && named.is_empty()
                && !versions.names.contains(&version_of(suite).to_lowercase())
            {
                return Some(&*versions.origin);
            }
            let names = &suite_names(suite);
            self.forbidding(
                allowed,
                AlgorithmUse {
                    names,
                    ..AlgorithmUse::default()
                },
            )
        })
    }

    /// The key exchanges that may be used.
    pub fn groups(&self) -> Result<Vec<&'static dyn SupportedKxGroup>, String> {
        remaining("key exchange", aws_lc_rs::DEFAULT_KX_GROUPS, |group| {
            let (names, key_bits) = match group.name() {
                NamedGroup::secp256r1 => ("secp256r1 EC", Some(256)),
                NamedGroup::secp384r1 => ("secp384r1 EC", Some(384)),
                NamedGroup::X25519 => ("x25519 XDH", Some(255)),
                NamedGroup::X25519MLKEM768 => ("X25519MLKEM768 x25519 XDH", None),
                _ => ("", None),
            };
            self.forbidding(
                self.groups.as_ref(),
                AlgorithmUse {
                    names,
                    key_bits,
                    usages: &[],
                },
            )
        })
    }

    /// A restriction beyond cipher suites and key exchanges, which a client with webpki's checks would miss.
    pub fn beyond_webpki(&self) -> Option<&str> {
        let usages = &["TLSServer", "HandshakeSignature", "CertificateSignature"];
        let weakest_keys = [("RSA", Some(2048)), ("EC secp256r1", Some(256))];
        let schemes = ALGORITHMS
            .mapping
            .iter()
            .map(|it| (scheme_names(it.0), None));
        let mut all = schemes.chain(weakest_keys);
        all.find_map(|(names, key_bits)| {
            self.forbidding_in_path(
                None,
                AlgorithmUse {
                    names,
                    key_bits,
                    usages,
                },
            )
        })
        .or(self.schemes.as_ref().map(|it| &*it.origin))
        .or(self.requires_revocation.as_deref())
        .or(self.requires_ems.as_deref())
        .or((self.chain_certificates_max() < CHAIN_CERTIFICATES_MAX)
            .then_some("the JVM's limit on the length of chains"))
    }

    /// The signature schemes of handshakes.
    pub(super) fn schemes(&self) -> Result<Vec<SignatureScheme>, String> {
        remaining(
            "signature scheme",
            &ALGORITHMS.supported_schemes(),
            |scheme| {
                let used = AlgorithmUse {
                    names: scheme_names(*scheme),
                    key_bits: None,
                    usages: &["HandshakeSignature"],
                };
                self.forbidding(self.schemes.as_ref(), used)
            },
        )
    }

    pub(super) fn chain_certificates_max(&self) -> usize {
        self.chain_certificates_max
            .unwrap_or(CHAIN_CERTIFICATES_MAX)
    }

    /// Errors continue a sentence about the certificate.
    pub(super) fn check_key(
        &self,
        certificate: &Certificate,
        usages: &[&str],
    ) -> Result<(), String> {
        let (names, key_bits) = certificate.public_key.in_java;
        let rule = self.forbidding_in_path(
            None,
            AlgorithmUse {
                names,
                key_bits,
                usages,
            },
        );
        rule.map_or(Ok(()), |rule| Err(format!("has a key that {rule} forbids")))
    }

    pub(super) fn check_signature(
        &self,
        certificate: &Certificate,
        usages: &[&str],
    ) -> Result<(), String> {
        let names = certificate.signature.scheme().map_or("", scheme_names);
        let rule = self.forbidding_in_path(
            self.schemes.as_ref(),
            AlgorithmUse {
                names,
                key_bits: None,
                usages,
            },
        );
        rule.map_or(Ok(()), |rule| {
            Err(format!("has a signature that {rule} forbids"))
        })
    }

    fn forbidding_in_path<'p>(
        &'p self,
        allowed: Option<&'p Allowed>,
        used: AlgorithmUse<'_>,
    ) -> Option<&'p str> {
        self.forbidding(allowed, used)
            .or_else(|| self.disabled_in_paths.forbidding(used))
    }

    fn forbidding<'p>(
        &'p self,
        allowed: Option<&'p Allowed>,
        used: AlgorithmUse<'_>,
    ) -> Option<&'p str> {
        let name = used.names.split(' ').next().unwrap_or_default();
        match allowed {
            Some(allowed) if !allowed.names.contains(&name.to_lowercase()) => Some(&allowed.origin),
            _ => self.disabled.forbidding(used),
        }
    }
}

impl Allowed {
    fn of(option: &Property) -> Allowed {
        Allowed {
            names: option.list().map(str::to_lowercase).collect(),
            origin: option.origin.clone(),
        }
    }
}

/// Those of `all` that no rule forbids. At least one must remain.
fn remaining<'r, T: Copy>(
    kind: &str,
    all: &[T],
    forbidding: impl Fn(&T) -> Option<&'r str>,
) -> Result<Vec<T>, String> {
    let left: Vec<T> = all
        .iter()
        .copied()
        .filter(|it| forbidding(it).is_none())
        .collect();
    match all.iter().find_map(forbidding) {
        Some(rule) if left.is_empty() => Err(format!(
            "{rule} leaves no {kind} that chiplog has and the settings allow: docs/tls.md lists them"
        )),
        _ => Ok(left),
    }
}

/// Whether Java takes the default cipher suites from the versions in `jdk.tls.*.protocols`.
fn has_default_versions(protocol: &str) -> bool {
    ["TLS", "SSL"].contains(&&*protocol.to_uppercase())
}

fn scheme_names(scheme: SignatureScheme) -> &'static str {
    SCHEMES
        .iter()
        .find(|it| it.0 == scheme)
        .map_or("", |it| it.1)
}

/// The suite's name, followed by those of its version, key exchange, cipher and digest.
fn suite_names(suite: &SupportedCipherSuite) -> String {
    let (name, version) = (name_in_java(suite), version_of(suite));
    let parts = name.trim_start_matches("TLS_");
    let (exchange, rest) = parts.split_once("_WITH_").unwrap_or(("", parts));
    let (cipher, digest) = rest.rsplit_once('_').expect("it ends with its digest");
    let (words, hyphenated) = (parts.replace('_', " "), cipher.replace('_', "-"));
    format!("{name} {version} {exchange} {cipher} {hyphenated} Hmac{digest} {words}")
}
