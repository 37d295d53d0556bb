//! Reads the typed values of OAUTHBEARER's settings, and recognizes Kafka's callback handlers.

use std::str::FromStr;
use std::time::Duration;

/// The package of Kafka's handlers.
const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";

/// The settings of a listener's mechanism or of a client, or the options of a JAAS entry.
#[derive(Clone, Copy)]
pub struct OAuthSettingLookupFn<'a>(pub &'a dyn Fn(&str) -> Option<String>);

/// The side of a login that a callback handler serves.
#[derive(Clone, Copy)]
pub enum OAuthCallbackHandlerRole {
    Validator,
    Login,
}

/// Which of Kafka's handlers is set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OAuthCallbackHandlerClass {
    /// None is set, which means unsigned tokens.
    Default,
    Unsigned,
    Signed,
}

impl OAuthCallbackHandlerRole {
    pub fn key(self) -> &'static str {
        match self {
            Self::Validator => "sasl.server.callback.handler.class",
            Self::Login => "sasl.login.callback.handler.class",
        }
    }

    /// The class of the handler for signed tokens.
    pub fn signed_class(self) -> String {
        format!("{PACKAGE}OAuthBearer{}CallbackHandler", self.name())
    }

    /// The class of the handler for unsigned tokens.
    pub fn unsigned_class(self) -> String {
        let name = self.name();
        format!("{PACKAGE}internals.unsecured.OAuthBearerUnsecured{name}CallbackHandler")
    }

    fn name(self) -> &'static str {
        match self {
            Self::Validator => "Validator",
            Self::Login => "Login",
        }
    }
}

impl OAuthSettingLookupFn<'_> {
    /// The trimmed value; `None` if it is not set or blank.
    pub fn text(self, key: &str) -> Option<String> {
        let text = (self.0)(key)?;
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    pub fn text_or(self, key: &str, default: &str) -> String {
        self.text(key).unwrap_or_else(|| default.to_owned())
    }

    pub fn number<T: FromStr>(self, key: &str, default: T) -> Result<T, String> {
        let Some(text) = self.text(key) else {
            return Ok(default);
        };
        let number = text.parse();
        number.map_err(|_| format!("{key}={text}: expected a whole number that is not negative"))
    }

    pub fn millis(self, key: &str, default_ms: u64) -> Result<Duration, String> {
        self.number(key, default_ms).map(Duration::from_millis)
    }

    pub fn handler(
        self,
        role: OAuthCallbackHandlerRole,
    ) -> Result<OAuthCallbackHandlerClass, String> {
        let Some(class) = self.text(role.key()) else {
            return Ok(OAuthCallbackHandlerClass::Default);
        };
        let signed = role.signed_class();
        // Up to Kafka 3.3 the class was in a package of its own.
        if class.replacen(".oauthbearer.secured.", ".oauthbearer.", 1) == signed {
            return Ok(OAuthCallbackHandlerClass::Signed);
        }
        if class == role.unsigned_class() {
            return Ok(OAuthCallbackHandlerClass::Unsigned);
        }
        Err(format!(
            "{}={class}: Java classes cannot be loaded; for signed tokens use {signed}",
            role.key()
        ))
    }
}
