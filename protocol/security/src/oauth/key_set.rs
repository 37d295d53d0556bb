//! The keys of an identity provider (JWKS, RFC 7517), and the verification of signatures (RFC 7518).
//!
//! A token names its algorithm, but a key is only used with the algorithms of its own type. Keys and
//! URLs in a token's header are never used.

use aws_lc_rs::hmac;
use aws_lc_rs::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;

use super::jwt::{JsonObject, Jwt, decode_base64};

/// The number of keys that are tried for a token without a key id.
const CANDIDATES_MAX: usize = 4;
const RSA_MODULUS_BYTES_MIN: usize = 256;
/// The beginnings of the names of algorithms that encrypt.
const ENCRYPTION: [&str; 6] = ["RSA-OAEP", "RSA1_5", "ECDH", "A1", "A2", "dir"];
/// The hashes of a key's certificate, by which a token without a key id may name it.
const THUMBPRINTS: [&str; 2] = ["x5t", "x5t#S256"];

/// The keys that verify signatures. A provider that has withdrawn all of them has none.
pub struct JsonWebKeySet(Vec<JwtVerificationKey>);

/// Why a signature is not accepted.
#[derive(Debug, PartialEq, Eq)]
pub enum JwtSignatureError {
    /// The algorithm is `none`, or is not known.
    Algorithm,
    /// No key has the token's key id and fits its algorithm.
    UnknownKey,
    Invalid,
}

struct JwtVerificationKey {
    id: Option<String>,
    thumbprints: [Option<String>; 2],
    /// As in Kafka, it only chooses among keys: providers write `RSA`, or sign with another hash.
    algorithm: Option<String>,
    material: JwtKeyMaterial,
}

enum JwtKeyMaterial {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// The name of a curve, and the encoded point.
    Point(String, Vec<u8>),
    Shared(Vec<u8>),
}

enum JwtSignatureAlgorithm {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
    Hmac(hmac::Algorithm),
}

impl JsonWebKeySet {
    /// Skips the keys for encryption, and those of unknown types.
    pub fn parse(json: &[u8]) -> Result<JsonWebKeySet, String> {
        let set = serde_json::from_str::<Value>(&String::from_utf8_lossy(json));
        let set = set.map_err(|error| format!("it is not JSON: {error}"))?;
        let keys = set.get("keys").and_then(Value::as_array);
        let keys = keys.ok_or("it is not a JSON Web Key Set: it has no list \"keys\"")?;
        let keys = keys.iter().filter_map(Value::as_object);
        Ok(JsonWebKeySet(
            keys.filter_map(JwtVerificationKey::parse).collect(),
        ))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn verify(&self, token: &Jwt<'_>) -> Result<(), JwtSignatureError> {
        let name = token.header_text("alg").unwrap_or_default();
        let algorithm = JwtSignatureAlgorithm::of(name).ok_or(JwtSignatureError::Algorithm)?;
        let mut named = Vec::from_iter(self.0.iter().filter(|key| key.may_have_signed(token)));
        named.sort_by_key(|key| !key.is_meant_for(name));
        let results = named
            .iter()
            .filter_map(|key| algorithm.verify(&key.material, token));
        let mut error = JwtSignatureError::UnknownKey;
        for is_valid in results.take(CANDIDATES_MAX) {
            if is_valid {
                return Ok(());
            }
            error = JwtSignatureError::Invalid;
        }
        Err(error)
    }
}

impl JwtVerificationKey {
    fn parse(key: &JsonObject) -> Option<JwtVerificationKey> {
        let text = |name: &str| key.get(name).and_then(Value::as_str);
        let bytes = |name: &str| decode_base64(&String::from_iter(text(name)?.split_whitespace()));
        // Some providers write Java's sign byte, or omit the leading zeroes of a coordinate.
        let number = |name: &str| -> Option<Vec<u8>> {
            let digits = bytes(name)?.into_iter();
            Some(digits.skip_while(|byte| *byte == 0).collect())
        };
        let coordinate = |name: &str, size: usize| {
            let digits = number(name)?;
            Some([vec![0; size.checked_sub(digits.len())?], digits].concat())
        };
        let operations = key.get("key_ops").and_then(Value::as_array);
        let may_verify = operations.is_none_or(|all| all.iter().any(|it| it == "verify"));
        let encrypts =
            text("alg").is_some_and(|name| ENCRYPTION.iter().any(|it| name.starts_with(it)));
        if !may_verify || encrypts || text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let material = match (text("kty")?, text("crv")) {
            ("RSA", _) => JwtKeyMaterial::Rsa(RsaPublicKeyComponents {
                n: number("n").filter(|modulus| modulus.len() >= RSA_MODULUS_BYTES_MIN)?,
                e: number("e")?,
            }),
            ("EC", Some(curve)) => {
                let size = match curve {
                    "P-256" | "secp256k1" => 32,
                    "P-384" => 48,
                    "P-521" => 66,
                    _ => return None,
                };
                let uncompressed = [vec![4], coordinate("x", size)?, coordinate("y", size)?];
                JwtKeyMaterial::Point(curve.to_owned(), uncompressed.concat())
            }
            ("OKP", Some(curve @ "Ed25519")) => {
                JwtKeyMaterial::Point(curve.to_owned(), bytes("x")?)
            }
            ("oct", _) => JwtKeyMaterial::Shared(bytes("k")?),
            _ => return None,
        };
        Some(JwtVerificationKey {
            id: text("kid").map(str::to_owned),
            thumbprints: THUMBPRINTS.map(|name| text(name).map(str::to_owned)),
            algorithm: text("alg").map(str::to_owned),
            material,
        })
    }

    fn is_meant_for(&self, algorithm: &str) -> bool {
        self.algorithm.as_deref().is_none_or(|own| own == algorithm)
    }

    fn may_have_signed(&self, token: &Jwt<'_>) -> bool {
        if let Some(id) = token.header_text("kid") {
            return self.id.as_deref() == Some(id);
        }
        THUMBPRINTS
            .iter()
            .zip(&self.thumbprints)
            .all(|(name, own)| {
                let both = own.as_deref().zip(token.header_text(name));
                both.is_none_or(|(own, named)| decode_base64(own) == decode_base64(named))
            })
    }
}

impl JwtSignatureAlgorithm {
    fn of(name: &str) -> Option<JwtSignatureAlgorithm> {
        Some(match name {
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES256K" => Self::Curve("secp256k1", &signature::ECDSA_P256K1_SHA256_FIXED),
            "ES384" => Self::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            "ES512" => Self::Curve("P-521", &signature::ECDSA_P521_SHA512_FIXED),
            "EdDSA" => Self::Curve("Ed25519", &signature::ED25519),
            "HS256" => Self::Hmac(hmac::HMAC_SHA256),
            "HS384" => Self::Hmac(hmac::HMAC_SHA384),
            "HS512" => Self::Hmac(hmac::HMAC_SHA512),
            _ => return None,
        })
    }

    /// Whether the signature is valid; `None` if the key is not one for this algorithm.
    fn verify(&self, key: &JwtKeyMaterial, token: &Jwt<'_>) -> Option<bool> {
        let (message, signature) = (token.signed.as_bytes(), &*token.signature);
        let verified = match (self, key) {
            (Self::Rsa(parameters), JwtKeyMaterial::Rsa(key)) => {
                key.verify(parameters, message, signature)
            }
            (Self::Curve(name, algorithm), JwtKeyMaterial::Point(curve, point))
                if name == curve =>
            {
                UnparsedPublicKey::new(*algorithm, point).verify(message, signature)
            }
            (Self::Hmac(algorithm), JwtKeyMaterial::Shared(key))
                if key.len() >= algorithm.tag_len() =>
            {
                hmac::verify(&hmac::Key::new(*algorithm, key), message, signature)
            }
            _ => return None,
        };
        Some(verified.is_ok())
    }
}
