//! The passwords among a broker's dynamic settings in ZooKeeper mode, which are stored encrypted with
//! `password.encoder.secret` (KIP-226). A standalone node stores them as they are, as KRaft does.
//!
//! The image has the stored texts, and a `ServerConfig` the clear ones. Deriving a key takes milliseconds,
//! so results are kept: a helper thread encodes or decodes first, and shards then find the result.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};

use controller::MetadataImage;
use controller::config_source::dynamic_overrides;
use controller::image::ConfigOverrides;
use security::password_encoder::{
    self, PasswordEncoderError, PasswordEncoderParameters, is_encoded,
};
use security::secret::Secret;

use super::dynamic::DynamicConfigScope;
use super::listeners::SecurityProtocol;
use super::load::reject;
use super::{ConfigError, ServerConfig, ValidatedConfigValues, keys};

/// The number of passwords among the dynamic settings of a broker.
pub const PASSWORDS_MAX: usize = 100;
const KEPT_MAX: usize = 4 * PASSWORDS_MAX;
/// Kafka encrypts the settings whose names end with one of these.
const PASSWORD_KEYS: [&str; 7] = [
    "sasl.jaas.config",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.password",
    "ssl.truststore.certificates",
    "ssl.truststore.password",
];

/// Whether a dynamic setting is stored encrypted.
pub fn is_password(name: &str) -> bool {
    PASSWORD_KEYS.iter().any(|key| name.ends_with(key))
}

/// The warning about the settings `password.encoder.*`, if some have no effect.
pub(super) fn warning(values: &ValidatedConfigValues) -> Option<String> {
    if values.text("zookeeper.connect").is_none() {
        let mut given = values.given().keys();
        let mode = match super::kraft::is_in_kraft_mode(values.given()) {
            true => "in KRaft mode",
            false => "on a standalone node",
        };
        return given
            .any(|name| name.starts_with("password.encoder."))
            .then(|| format!("The settings password.encoder.* have no effect {mode}."));
    }
    let error = parameters(values).err()?;
    Some(format!(
        "{error}. The algorithms, key length and iterations of password.encoder.* have no effect: \
         passwords are encrypted with their defaults."
    ))
}

/// The error for unsupported settings `password.encoder.*` that ask for more than the defaults give.
pub(super) fn weaker_than_configured(values: &ValidatedConfigValues) -> Option<String> {
    values.text("zookeeper.connect")?;
    values.text("password.encoder.secret")?;
    let error = parameters(values).err()?;
    let defaults = ValidatedConfigValues::new(Default::default(), keys::find).ok()?;
    let is_raised = |key: &str| values.whole(key) > defaults.whole(key);
    let cipher = values.text("password.encoder.cipher.algorithm");
    let cipher = cipher.unwrap_or_default().to_uppercase();
    let is_authenticated = cipher.contains("GCM") || cipher.contains("POLY1305");
    let is_weaker = is_authenticated
        || is_raised("password.encoder.key.length")
        || is_raised("password.encoder.iterations");
    is_weaker.then(|| {
        format!("{error}. Its dynamic passwords need other settings, since the defaults are weaker")
    })
}

fn parameters(
    values: &ValidatedConfigValues,
) -> Result<PasswordEncoderParameters, PasswordEncoderError> {
    let key_factory = values.text("password.encoder.keyfactory.algorithm");
    let cipher = values.text("password.encoder.cipher.algorithm");
    PasswordEncoderParameters::new(
        key_factory.as_deref(),
        &cipher.unwrap_or_default(),
        values.whole("password.encoder.key.length"),
        values.whole("password.encoder.iterations"),
    )
}

/// A stored password names its parameters, so Kafka decodes it whatever its own settings are.
fn default_parameters() -> PasswordEncoderParameters {
    let defaults = ValidatedConfigValues::new(Default::default(), keys::find);
    parameters(&defaults.expect("no value is given")).expect("the defaults are supported")
}

/// Encodes and decodes the passwords of a broker in ZooKeeper mode.
pub struct DynamicConfigPasswordCodec {
    secret: Option<(Secret, PasswordEncoderParameters)>,
    old_secret: Option<Secret>,
    /// Stored texts with their results, the most recently used last.
    kept: Mutex<VecDeque<(String, Result<DecryptedConfigPassword, String>)>>,
}

#[derive(Clone)]
struct DecryptedConfigPassword {
    clear: Secret,
    /// Whether it is encrypted with the present secret.
    is_current: bool,
}

impl DynamicConfigPasswordCodec {
    /// `None` on a standalone node.
    pub(super) fn of(values: &ValidatedConfigValues) -> Option<Arc<Self>> {
        values.text("zookeeper.connect")?;
        let parameters = parameters(values).unwrap_or_else(|_| default_parameters());
        let secret = values.text("password.encoder.secret");
        Some(Arc::new(DynamicConfigPasswordCodec {
            secret: secret.map(|secret| (Secret(secret), parameters)),
            old_secret: values.text("password.encoder.old.secret").map(Secret),
            kept: Mutex::default(),
        }))
    }

    /// Returns the text to store; `None` without a secret. Not for shards.
    pub fn encode(&self, password: &str) -> Option<String> {
        let (secret, parameters) = self.secret.as_ref()?;
        let clear = Secret(password.to_owned());
        let encoded = parameters.encode(secret, &clear);
        let is_current = true;
        self.keep(&encoded, Ok(DecryptedConfigPassword { clear, is_current }));
        Some(encoded)
    }

    /// Returns the text that replaces one which is clear, or encrypted with the old secret. Not for shards.
    pub fn encode_again(&self, stored: &str) -> Option<String> {
        let outdated = self.decode(stored).ok().filter(|it| !it.is_current)?;
        self.encode(&outdated.clear.0)
    }

    /// Checks that each new password is the result of [`DynamicConfigPasswordCodec::encode`]. The error is for the client.
    pub(super) fn check(
        &self,
        settings: &ConfigOverrides,
        stored: &ConfigOverrides,
        level: DynamicConfigScope,
    ) -> Result<(), String> {
        let passwords = || settings.iter().filter(|(name, _)| is_password(name));
        for (name, text) in passwords().filter(|(name, text)| stored.get(*name) != Some(*text)) {
            if level == DynamicConfigScope::ClusterDefault {
                return Err("Password config can be defined only at broker level".to_owned());
            }
            if self.secret.is_none() {
                return Err(format!(
                    "Password encoder secret not configured: {name} is stored encrypted, which needs \
                     password.encoder.secret in the broker's file"
                ));
            }
            let is_encrypted = matches!(self.find(text), Some(Ok(it)) if it.is_current);
            if !is_encrypted || passwords().count() > PASSWORDS_MAX {
                return Err(format!(
                    "A broker can have up to {PASSWORDS_MAX} dynamic passwords"
                ));
            }
        }
        Ok(())
    }

    /// A text that is not encoded is the password itself, as earlier releases stored it.
    fn decode(&self, stored: &str) -> Result<DecryptedConfigPassword, String> {
        if let Some(result) = self.find(stored) {
            return result;
        }
        let outdated = |clear| DecryptedConfigPassword {
            clear,
            is_current: false,
        };
        if !is_encoded(stored) {
            return Ok(outdated(Secret(stored.to_owned())));
        }
        let decode = |secret| password_encoder::decode(secret, stored).map_err(|it| it.to_string());
        let current = match &self.secret {
            Some((secret, _)) => decode(secret),
            None => Err("password.encoder.secret is not set".to_owned()),
        };
        let is_current = true;
        let result = match (current, &self.old_secret) {
            (Ok(clear), _) => Ok(DecryptedConfigPassword { clear, is_current }),
            (Err(_), Some(old_secret)) => decode(old_secret).map(outdated),
            (Err(reason), None) => Err(reason),
        };
        self.keep(stored, result.clone());
        result
    }

    fn find(&self, stored: &str) -> Option<Result<DecryptedConfigPassword, String>> {
        let mut kept = self.kept.lock().expect("lock poisoned");
        let at = kept.iter().rposition(|(text, _)| text == stored)?;
        let entry = kept.remove(at)?;
        let result = entry.1.clone();
        kept.push_back(entry);
        Some(result)
    }

    fn keep(&self, stored: &str, result: Result<DecryptedConfigPassword, String>) {
        let mut kept = self.kept.lock().expect("lock poisoned");
        if kept.len() >= KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back((stored.to_owned(), result));
    }
}

impl fmt::Debug for DynamicConfigPasswordCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DynamicConfigPasswordCodec")
            .finish_non_exhaustive()
    }
}

impl ServerConfig {
    /// Returns dynamic settings with their passwords decoded, and without those that cannot be decoded.
    pub fn clear_passwords(&self, settings: &ConfigOverrides) -> ConfigOverrides {
        let clear = |(name, text): (&String, &String)| match &self.password_codec {
            Some(codec) if is_password(name) => {
                Some((name.clone(), codec.decode(text).ok()?.clear.0))
            }
            _ => Some((name.clone(), text.clone())),
        };
        settings.iter().filter_map(clear).collect()
    }

    /// Decodes this broker's passwords on a helper thread, so that a shard can apply the image.
    pub async fn decode_passwords(&self, image: &MetadataImage) {
        let (own, _) = dynamic_overrides(image, self.node_id);
        if let Some(codec) = self.password_codec.clone()
            && own.keys().any(|name| is_password(name))
        {
            ring::compute(move || drop(undecodable(&codec, &own))).await;
        }
    }

    /// The names of this broker's passwords that cannot be decoded, each with the reason.
    pub(super) fn undecodable_passwords(&self, image: &MetadataImage) -> Vec<(String, String)> {
        let (own, _) = dynamic_overrides(image, self.node_id);
        let codec = self.password_codec.as_ref();
        codec.map_or(Vec::new(), |codec| undecodable(codec, &own))
    }

    /// Rejects a start if a secured listener has a password that cannot be decoded. Kafka uses the file's
    /// value then, which may accept users that were removed.
    pub fn check_stored_passwords(&self, image: &MetadataImage) -> Result<(), ConfigError> {
        for (name, reason) in self.undecodable_passwords(image) {
            let listeners = self.with_dynamic(image).listeners;
            let mut secured = listeners
                .iter()
                .filter(|it| it.protocol != SecurityProtocol::Plaintext);
            if secured
                .any(|it| name.starts_with(&format!("listener.name.{}.", it.name.to_lowercase())))
            {
                return reject(format!(
                    "{name} in /config/brokers/{} cannot be decrypted: {reason}. Set \
                     password.encoder.secret or password.encoder.old.secret to the secret that it was \
                     stored with, or delete it with kafka-configs --zookeeper",
                    self.node_id
                ));
            }
        }
        Ok(())
    }
}

fn undecodable(
    codec: &DynamicConfigPasswordCodec,
    settings: &ConfigOverrides,
) -> Vec<(String, String)> {
    let passwords = settings.iter().filter(|(name, _)| is_password(name));
    let errors =
        passwords.filter_map(|(name, text)| Some((name.clone(), codec.decode(text).err()?)));
    errors.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "listener.name.a.ssl.key.password";

    fn config(settings: &[(&str, &str)]) -> Result<ServerConfig, ConfigError> {
        let member = [("zookeeper.connect", "a:1"), ("broker.id", "0")];
        ServerConfig::local(member.into_iter().chain(settings.iter().copied()))
    }

    fn codec(settings: &[(&str, &str)]) -> Arc<DynamicConfigPasswordCodec> {
        config(settings).unwrap().password_codec.unwrap()
    }

    fn one(text: &str) -> ConfigOverrides {
        [(NAME.to_owned(), text.to_owned())].into()
    }

    #[test]
    fn old_and_clear_passwords_are_read_and_encoded_again() {
        let by_old = codec(&[("password.encoder.secret", "old")])
            .encode("p")
            .unwrap();
        let only_new = config(&[("password.encoder.secret", "new")]).unwrap();
        assert!(only_new.clear_passwords(&one(&by_old)).is_empty());
        let both = [
            ("password.encoder.secret", "new"),
            ("password.encoder.old.secret", "old"),
        ];
        let both = config(&both).unwrap();
        for stored in [&*by_old, "p"] {
            assert_eq!(both.clear_passwords(&one(stored)), one("p"));
            let codec = both.password_codec.as_ref().unwrap();
            let again = codec.encode_again(stored).unwrap();
            assert_eq!(only_new.clear_passwords(&one(&again)), one("p"));
            assert_eq!(codec.encode_again(&again), None);
        }
    }

    #[test]
    fn no_password_is_stored_in_clear() {
        let (none, level) = (ConfigOverrides::new(), DynamicConfigScope::Broker);
        let without_secret = codec(&[]).check(&one("p"), &none, level);
        assert!(without_secret.unwrap_err().contains("not configured"));
        assert_eq!(codec(&[]).check(&one("p"), &one("p"), level), Ok(()));
        let codec = codec(&[("password.encoder.secret", "s")]);
        assert!(codec.check(&one("p"), &none, level).is_err());
        let encoded = one(&codec.encode("p").unwrap());
        assert_eq!(codec.check(&encoded, &none, level), Ok(()));
        assert!(
            codec
                .check(&encoded, &none, DynamicConfigScope::ClusterDefault)
                .is_err()
        );
    }

    #[test]
    fn an_unknown_cipher_is_replaced_by_the_default() {
        let cipher = ("password.encoder.cipher.algorithm", "DES/CBC/PKCS5Padding");
        let config = config(&[cipher, ("password.encoder.secret", "s")]).unwrap();
        assert!(config.warnings.iter().any(|it| it.starts_with(cipher.0)));
        let encoded = config.password_codec.unwrap().encode("p").unwrap();
        assert!(encoded.contains("AES/CBC/PKCS5Padding"), "{encoded}");
        let standalone = ServerConfig::local([cipher]).unwrap();
        assert!(standalone.warnings[0].contains("no effect on a standalone node"));
    }

    #[test]
    fn debug_shows_no_secret() {
        let keys = [
            "password.encoder.secret",
            "delegation.token.secret.key",
            "of.a.plugin",
            NAME,
        ];
        let config = config(&keys.map(|key| (key, "hunter2"))).unwrap();
        assert!(!format!("{config:?}").contains("hunter2"));
    }
}
