//! Broker keys for delegation tokens and for the encryption of dynamic passwords.

use protocol::config_key::ConfigKey;
use protocol::config_key::ConfigType::{Int, Long, Password, String as Text};
use protocol::config_key::ConfigValidator::{Any, AtLeast};

use super::{READ_ONLY, row};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("delegation.token.secret.key", Password, None, Any, READ_ONLY,
        "Enables delegation tokens: the key that they are signed with, the same on all brokers. A new key invalidates all HMACs that clients have."),
    row("delegation.token.master.key", Password, None, Any, READ_ONLY,
        "The former name of delegation.token.secret.key."),
    row("delegation.token.max.lifetime.ms", Long, Some("604800000"), AtLeast(1), READ_ONLY,
        "How long after its creation a token may be renewed."),
    row("delegation.token.expiry.time.ms", Long, Some("86400000"), AtLeast(1), READ_ONLY,
        "How long a token is valid without renewal."),
    row("delegation.token.expiry.check.interval.ms", Long, Some("3600000"), AtLeast(1), READ_ONLY,
        "How often expired tokens are removed."),
    row("password.encoder.secret", Password, None, Any, READ_ONLY,
        "The secret with which this broker's dynamic passwords are encrypted in ZooKeeper. Without it none can be set."),
    row("password.encoder.old.secret", Password, None, Any, READ_ONLY,
        "The former secret. At the start its passwords are encrypted with the new one."),
    row("password.encoder.keyfactory.algorithm", Text, None, Any, READ_ONLY,
        "How keys are derived from the secret: PBKDF2WithHmacSHA512 (if not set), or the same with SHA1, SHA256 or SHA384."),
    row("password.encoder.cipher.algorithm", Text, Some("AES/CBC/PKCS5Padding"), Any, READ_ONLY,
        "The cipher for passwords: AES/CBC/PKCS5Padding or AES/GCM/NoPadding."),
    row("password.encoder.key.length", Int, Some("128"), AtLeast(8), READ_ONLY,
        "The bits of its keys: 128, 192 or 256."),
    row("password.encoder.iterations", Int, Some("4096"), AtLeast(1024), READ_ONLY,
        "The iterations with which a key is derived, up to 10000000."),
];
