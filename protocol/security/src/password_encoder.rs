//! Encrypts the passwords of dynamic broker settings for ZooKeeper, in the format of Kafka's
//! `PasswordEncoder` (KIP-226).
//!
//! An encoded password is a list such as `salt:…,iterations:4096,encryptedPassword:…` with all
//! parameters, so only the secret is needed to decode it. Each call derives a key, which takes
//! milliseconds.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use aws_lc_rs::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::cipher::{
    self, DecryptionContext, EncryptionContext, PaddedBlockDecryptingKey, PaddedBlockEncryptingKey,
    UnboundCipherKey,
};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::pbkdf2;
use protocol::base64;

use crate::random::random_bytes;
use crate::secret::Secret;

const SALT_BYTES: usize = 256;
const GCM_TAG_BITS: &str = "128";
/// A damaged number must not occupy a thread for hours.
const ITERATIONS_MAX: u32 = 10_000_000;

/// The first one is the default.
const KEY_FACTORIES: [(&str, pbkdf2::Algorithm); 4] = [
    ("PBKDF2WithHmacSHA512", pbkdf2::PBKDF2_HMAC_SHA512),
    ("PBKDF2WithHmacSHA384", pbkdf2::PBKDF2_HMAC_SHA384),
    ("PBKDF2WithHmacSHA256", pbkdf2::PBKDF2_HMAC_SHA256),
    ("PBKDF2WithHmacSHA1", pbkdf2::PBKDF2_HMAC_SHA1),
];

/// The settings `password.encoder.*` besides the secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PasswordEncoderParameters {
    /// The index in [`KEY_FACTORIES`].
    key_factory: usize,
    mode: AesMode,
    key_bits: usize,
    iterations: NonZeroU32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AesMode {
    Cbc,
    Gcm,
}

/// Why a password cannot be encoded or decoded. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PasswordEncoderError {
    /// An algorithm or a size is not available.
    #[error("password.encoder.{key} must be {supported}")]
    Unsupported {
        /// The end of the setting's name.
        key: &'static str,
        /// The values that it may have.
        supported: &'static str,
    },
    /// The text is not an encoded password.
    #[error("its field {0} is missing or not valid")]
    Malformed(&'static str),
    /// The secret does not decrypt it.
    #[error("it was encrypted with another secret, or is damaged")]
    WrongSecret,
}

/// Whether a text has the form of an encoded password.
pub fn is_encoded(text: &str) -> bool {
    let fields = fields(text);
    fields.contains_key("encryptedPassword") && fields.contains_key("cipherAlgorithm")
}

/// Decrypts what [`PasswordEncoderParameters::encode`] or a Kafka broker has encoded.
pub fn decode(secret: &Secret, encoded: &str) -> Result<Secret, PasswordEncoderError> {
    use PasswordEncoderError::{Malformed, WrongSecret};
    let fields = fields(encoded);
    let text = |name| fields.get(name).copied().ok_or(Malformed(name));
    let number = |name| text(name)?.parse::<i64>().map_err(|_| Malformed(name));
    let bytes = |name| base64::decode(text(name)?).ok_or(Malformed(name));
    let parameters = PasswordEncoderParameters::new(
        Some(text("keyFactoryAlgorithm")?),
        text("cipherAlgorithm")?,
        number("keyLength")?,
        number("iterations")?,
    )?;
    let iv = bytes("initializationVector")?;
    if iv.len() != parameters.mode.iv_bytes() {
        return Err(Malformed("initializationVector"));
    }
    let (mut data, length) = (bytes("encryptedPassword")?, number("passwordLength")?);
    let key = parameters.derive_key(secret, &bytes("salt")?);
    let clear = parameters.mode.decrypt(&key, &iv, &mut data);
    let clear = clear.ok().and_then(|clear| str::from_utf8(clear).ok());
    // With CBC a wrong key gives valid padding once in 256 times.
    let password = clear.filter(|clear| clear.encode_utf16().count() as i64 == length);
    password.map(|it| Secret(it.to_owned())).ok_or(WrongSecret)
}

impl PasswordEncoderParameters {
    /// Checks Java's names of the algorithms, and the sizes.
    pub fn new(
        key_factory: Option<&str>,
        cipher: &str,
        key_bits: i64,
        iterations: i64,
    ) -> Result<Self, PasswordEncoderError> {
        let unsupported = |key, supported| PasswordEncoderError::Unsupported { key, supported };
        let is_named = |name: &str| key_factory.is_none_or(|it| it.eq_ignore_ascii_case(name));
        let key_factory = KEY_FACTORIES.iter().position(|(name, _)| is_named(name));
        let key_factory = key_factory.ok_or(unsupported(
            "keyfactory.algorithm",
            "PBKDF2WithHmac with SHA1, SHA256, SHA384 or SHA512",
        ))?;
        let mut modes = [AesMode::Cbc, AesMode::Gcm].into_iter();
        let mode = modes.find(|mode| mode.name().eq_ignore_ascii_case(cipher));
        let mode = mode.ok_or(unsupported(
            "cipher.algorithm",
            "AES/CBC/PKCS5Padding or AES/GCM/NoPadding",
        ))?;
        if ![128, 192, 256].contains(&key_bits) {
            return Err(unsupported("key.length", "128, 192 or 256"));
        }
        let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new);
        let iterations = iterations.filter(|count| count.get() <= ITERATIONS_MAX);
        Ok(PasswordEncoderParameters {
            key_factory,
            mode,
            key_bits: key_bits as usize,
            iterations: iterations.ok_or(unsupported("iterations", "at most 10000000"))?,
        })
    }

    /// Encrypts a password with a new salt.
    pub fn encode(&self, secret: &Secret, password: &Secret) -> String {
        let salt = random_bytes(SALT_BYTES);
        let iv = random_bytes(self.mode.iv_bytes());
        let key = self.derive_key(secret, &salt);
        let mut data = password.0.as_bytes().to_vec();
        let encrypted = self.mode.encrypt(&key, &iv, &mut data);
        encrypted.expect("key and vector have valid sizes");
        let mut fields = vec![
            format!("encryptedPassword:{}", base64::encode(&data)),
            format!("keyLength:{}", self.key_bits),
            format!("cipherAlgorithm:{}", self.mode.name()),
            format!("initializationVector:{}", base64::encode(&iv)),
            format!("keyFactoryAlgorithm:{}", KEY_FACTORIES[self.key_factory].0),
            format!("salt:{}", base64::encode(&salt)),
            format!("iterations:{}", self.iterations),
            format!("passwordLength:{}", password.0.encode_utf16().count()),
        ];
        if self.mode == AesMode::Gcm {
            fields.push(format!("authenticationTagLength:{GCM_TAG_BITS}"));
        }
        fields.join(",")
    }

    fn derive_key(&self, secret: &Secret, salt: &[u8]) -> Vec<u8> {
        let mut key = vec![0; self.key_bits / 8];
        let (algorithm, secret) = (KEY_FACTORIES[self.key_factory].1, secret.0.as_bytes());
        pbkdf2::derive(algorithm, self.iterations, salt, secret, &mut key);
        key
    }
}

impl AesMode {
    fn name(self) -> &'static str {
        match self {
            Self::Cbc => "AES/CBC/PKCS5Padding",
            Self::Gcm => "AES/GCM/NoPadding",
        }
    }

    fn iv_bytes(self) -> usize {
        match self {
            Self::Cbc => 16,
            Self::Gcm => 12,
        }
    }

    fn encrypt(self, key: &[u8], iv: &[u8], data: &mut Vec<u8>) -> Result<(), Unspecified> {
        match self {
            Self::Cbc => {
                let key = PaddedBlockEncryptingKey::cbc_pkcs7(cbc_key(key)?)?;
                let iv = EncryptionContext::Iv128(iv.try_into()?);
                key.less_safe_encrypt(data, iv).map(drop)
            }
            Self::Gcm => {
                let nonce = Nonce::try_assume_unique_for_key(iv)?;
                gcm_key(key)?.seal_in_place_append_tag(nonce, Aad::empty(), data)
            }
        }
    }

    fn decrypt<'a>(
        self,
        key: &[u8],
        iv: &[u8],
        data: &'a mut [u8],
    ) -> Result<&'a mut [u8], Unspecified> {
        match self {
            Self::Cbc if data.is_empty() => Err(Unspecified),
            Self::Cbc => {
                let key = PaddedBlockDecryptingKey::cbc_pkcs7(cbc_key(key)?)?;
                key.decrypt(data, DecryptionContext::Iv128(iv.try_into()?))
            }
            Self::Gcm => {
                let nonce = Nonce::try_assume_unique_for_key(iv)?;
                gcm_key(key)?.open_in_place(nonce, Aad::empty(), data)
            }
        }
    }
}

fn cbc_key(key: &[u8]) -> Result<UnboundCipherKey, Unspecified> {
    let algorithm = match key.len() {
        16 => &cipher::AES_128,
        24 => &cipher::AES_192,
        _ => &cipher::AES_256,
    };
    UnboundCipherKey::new(algorithm, key)
}

fn gcm_key(key: &[u8]) -> Result<LessSafeKey, Unspecified> {
    let algorithm = match key.len() {
        16 => &aead::AES_128_GCM,
        24 => &aead::AES_192_GCM,
        _ => &aead::AES_256_GCM,
    };
    UnboundKey::new(algorithm, key).map(LessSafeKey::new)
}

fn fields(encoded: &str) -> BTreeMap<&str, &str> {
    let fields = encoded.split(',').filter_map(|it| it.rsplit_once(':'));
    let fields = fields.map(|(name, value)| (name.trim(), value.trim()));
    fields.collect()
}

#[cfg(test)]
mod tests {
    use test_rng::Rng;

    use super::*;

    /// By Kafka 3.9.1's `EncryptingPasswordEncoder`, one in a line.
    const BY_KAFKA: &str = include_str!("../samples/encoded_passwords.txt");

    fn secret(text: &str) -> Secret {
        Secret(text.to_owned())
    }

    #[test]
    fn passwords_of_kafka_are_decoded() {
        assert_eq!(BY_KAFKA.lines().count(), 4);
        for encoded in BY_KAFKA.lines() {
            assert!(is_encoded(encoded));
            let decoded = decode(&secret("sécret"), encoded);
            assert_eq!(decoded, Ok(secret("pass,wörd:𝄞")));
            let wrong = decode(&secret("secret"), encoded);
            assert_eq!(wrong, Err(PasswordEncoderError::WrongSecret));
        }
    }

    #[test]
    fn encoded_passwords_are_decoded() {
        for cipher in ["AES/CBC/PKCS5Padding", "aes/gcm/nopadding"] {
            for (bits, password) in [(128, ""), (192, "sixteen letters!"), (256, "ä𝄞")] {
                let parameters = PasswordEncoderParameters::new(None, cipher, bits, 2).unwrap();
                let encode = || parameters.encode(&secret("s"), &secret(password));
                assert_eq!(decode(&secret("s"), &encode()), Ok(secret(password)));
                assert_ne!(encode(), encode());
            }
        }
        assert!(!is_encoded("salt:1,encryptedPassword"));
    }

    #[test]
    fn unsupported_parameters_name_their_setting() {
        let cbc = "AES/CBC/PKCS5Padding";
        for (factory, cipher, bits, iterations, key) in [
            (Some("PBEWithMD5AndDES"), cbc, 128, 1, "keyfactory"),
            (None, "DES/CBC/PKCS5Padding", 128, 1, "cipher"),
            (None, cbc, 64, 1, "key.length"),
            (None, cbc, 128, i64::from(i32::MAX), "iterations"),
        ] {
            let error =
                PasswordEncoderParameters::new(factory, cipher, bits, iterations).unwrap_err();
            let expected = format!("password.encoder.{key}");
            assert!(error.to_string().starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn damaged_passwords_are_not_decoded_to_other_ones() {
        let parameters = PasswordEncoderParameters::new(None, "AES/GCM/NoPadding", 128, 1).unwrap();
        let gcm = parameters.encode(&secret("s"), &secret("password"));
        let parameters =
            PasswordEncoderParameters::new(None, "AES/CBC/PKCS5Padding", 128, 1).unwrap();
        let cbc = parameters.encode(&secret("s"), &secret("password"));
        let mut rng = Rng::new(1);
        for _ in 0..2000 {
            let mut damaged = |text: &str| {
                String::from_utf8_lossy(&crate::mutation::mutated_text(text, &mut rng)).into_owned()
            };
            if let Ok(decoded) = decode(&secret("s"), &damaged(&gcm)) {
                assert_eq!(decoded, secret("password"));
            }
            // CBC does not detect all damage.
            let _ = decode(&secret("s"), &damaged(&cbc));
        }
    }
}
