//! The credentials of a client, and the client's part of one exchange of messages with any mechanism.

use std::fmt;
use std::sync::Arc;

use super::client_settings::{CredentialSettings, SaslClientSettings, UserAndPassword};
use super::error::{LoginError, SaslSettingsError};
use super::mechanism::SaslMechanism;
use super::plain;
use super::scram::{ScramClient, ScramClientCredentials};
use crate::oauth::{self, OAuthTokenSource};

/// What all connections of a client share. Its clones do not copy the credentials.
#[derive(Clone)]
pub struct SaslClient {
    mechanism: SaslMechanism,
    credentials: ClientCredentials,
}

#[derive(Clone)]
enum ClientCredentials {
    Plain(Arc<UserAndPassword>),
    Scram(Arc<ScramClientCredentials>),
    OAuthBearer(OAuthTokenSource),
}

/// An exchange that waits for the server's next message.
pub(super) enum ClientExchange {
    Plain,
    Scram(ScramClient),
    OAuthBearer,
    /// The server has reported why it rejects the token, and fails the next request.
    OAuthBearerRejected,
}

impl SaslClient {
    /// Prepares the credentials. Blocks until OAUTHBEARER has its first token.
    pub fn load(settings: &SaslClientSettings) -> Result<SaslClient, SaslSettingsError> {
        let credentials = match &settings.0 {
            CredentialSettings::Plain(login) => ClientCredentials::Plain(Arc::new(login.clone())),
            CredentialSettings::Scram(mechanism, login) => ClientCredentials::Scram(Arc::new(
                ScramClientCredentials::new(*mechanism, login.clone()),
            )),
            CredentialSettings::OAuthBearer(settings) => ClientCredentials::OAuthBearer(
                OAuthTokenSource::load(settings).map_err(SaslSettingsError)?,
            ),
        };
        Ok(SaslClient {
            mechanism: settings.mechanism(),
            credentials,
        })
    }

    /// The mechanism that SaslHandshake requests.
    pub fn mechanism(&self) -> SaslMechanism {
        self.mechanism
    }

    /// Returns an exchange and its first message.
    pub(super) fn begin(&self) -> (ClientExchange, Vec<u8>) {
        match &self.credentials {
            ClientCredentials::Plain(login) => (ClientExchange::Plain, plain::message(login)),
            ClientCredentials::Scram(login) => {
                let (client, message) = ScramClient::begin(login.clone());
                (ClientExchange::Scram(client), message)
            }
            ClientCredentials::OAuthBearer(source) => {
                (ClientExchange::OAuthBearer, source.first_message())
            }
        }
    }
}

impl fmt::Debug for SaslClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SaslClient({})", self.mechanism)
    }
}

impl ClientExchange {
    /// Returns the next message, or `None` if the exchange is complete.
    pub fn on_message(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        match self {
            Self::Scram(client) => client.on_message(message),
            Self::Plain | Self::OAuthBearer if message.is_empty() => Ok(None),
            Self::OAuthBearer => {
                *self = Self::OAuthBearerRejected;
                Ok(Some(oauth::FAILURE_ACKNOWLEDGEMENT.to_vec()))
            }
            Self::Plain | Self::OAuthBearerRejected => {
                Err(LoginError::invalid("the mechanism has no further message"))
            }
        }
    }
}
