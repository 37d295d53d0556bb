//! The identity of a client, which ACLs, quotas and delegation tokens name.

use std::fmt;
use std::sync::Arc;

/// The type of all principals that authenticate.
const USER: &str = "User:";

/// An authenticated client, such as `User:alice`. Cloning it does not allocate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaPrincipal {
    text: Arc<str>,
    is_token_authenticated: bool,
}

impl KafkaPrincipal {
    /// The principal of a user name.
    pub fn user(name: &str) -> KafkaPrincipal {
        KafkaPrincipal {
            text: format!("{USER}{name}").into(),
            is_token_authenticated: false,
        }
    }

    /// The principal of a client that has not authenticated.
    pub fn anonymous() -> KafkaPrincipal {
        KafkaPrincipal::user("ANONYMOUS")
    }

    /// The principal of a client that has authenticated with a delegation token of `owner`.
    pub fn token_owner(owner: &str) -> KafkaPrincipal {
        KafkaPrincipal {
            is_token_authenticated: true,
            ..KafkaPrincipal::user(owner)
        }
    }

    /// Type and name, as ACLs have them.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The name without the type, as quotas have it.
    pub fn name(&self) -> &str {
        &self.text[USER.len()..]
    }

    /// Whether the client has authenticated with a delegation token.
    pub fn is_token_authenticated(&self) -> bool {
        self.is_token_authenticated
    }
}

impl fmt::Display for KafkaPrincipal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
