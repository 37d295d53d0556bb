//! Kerberos for both ends of a connection: the SASL mechanism GSSAPI (RFC 4752), by MIT's library.
//!
//! `library` loads that when it is first needed, and `gss` and `krb5` wrap its two interfaces. A server has an
//! [`Acceptor`], which needs only a key tab and maps names by `principal_rules`. A client has an [`Initiator`], whose
//! `tickets` a thread renews.
//!
//! The library and Java read the same files differently, so the library reads none of them as they are. `config_file`
//! finds `krb5.conf`, `config_syntax` parses it, and `config` and `encryption_types` give it Java's meaning. `keys` selects
//! a principal's keys from a key tab.
//!
//! Every step of an exchange may block: on a file, and a client's first one on the KDC.

mod acceptor;
mod config;
mod config_file;
mod config_syntax;
mod encryption_types;
mod error;
mod gss;
mod initiator;
mod keys;
mod krb5;
mod library;
mod principal_rules;
mod rejected_keys;
mod service;
mod settings;
mod tickets;

pub use acceptor::{Acceptor, AcceptorExchange, AcceptorStep};
pub use config_file::{adopt_configuration, restore_variable};
pub use error::KerberosError;
pub use initiator::{Initiator, InitiatorExchange};
pub use rejected_keys::{has_rejected_keys, keep_rejected_keys_in};
pub use service::{HostName, Service};
pub(crate) use settings::lacks_key_tab;
pub use settings::{AcceptorSettings, InitiatorSettings, LOGIN_MODULE};

/// The last two messages: the only security layer is "none", so no buffer has a size. Kafka wraps no request.
const WITHOUT_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Checks the other end's offer or choice of security layers. An authorization id may follow, which Kafka ignores.
fn check_security_layers(message: &[u8]) -> Result<(), KerberosError> {
    match message {
        [layers, _, _, _, ..] if layers & WITHOUT_SECURITY_LAYER[0] != 0 => Ok(()),
        _ => Err(KerberosError::new(
            "the other end requires a SASL security layer, which Kafka's protocol does not use",
        )),
    }
}
