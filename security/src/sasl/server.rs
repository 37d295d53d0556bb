//! The mechanisms of a listener, and the server's part of one exchange of messages with any of them.

use std::sync::Arc;

use protocol::scram_formatter::ScramMechanism;

use super::error::{AuthenticationFailure, SaslSettingsError};
use super::plain::PlainUsers;
use super::scram::{PendingScramLookup, ScramAwaitingClientFinal};
use super::server_settings::{EnabledMechanism, MechanismVerifierSettings, SaslServerSettings};
use crate::oauth::{OAuthServer, OAuthStep, OAuthTokenValidator};
use crate::principal::KafkaPrincipal;

/// What all connections of a listener share. Cloning it does not allocate.
#[derive(Clone, Debug)]
pub struct SaslServer(Arc<LoadedMechanisms>);

#[derive(Debug)]
struct LoadedMechanisms {
    settings: SaslServerSettings,
    /// One for each enabled mechanism.
    verifiers: Vec<MechanismVerifier>,
}

#[derive(Debug)]
enum MechanismVerifier {
    Plain(Arc<PlainUsers>),
    Scram(ScramMechanism),
    OAuthBearer(OAuthTokenValidator),
}

/// An exchange that waits for the client's next message.
pub(super) enum ServerExchange {
    Plain(Arc<PlainUsers>),
    ScramFirst(ScramMechanism),
    ScramFinal(Box<ScramAwaitingClientFinal>),
    OAuthBearer(Box<OAuthServer>),
    /// Fails, whatever the message is.
    Rejecting(AuthenticationFailure),
}

/// The result of a message that is not rejected.
pub(super) enum ExchangeStep {
    /// The message has the cause of the rejection, and the exchange fails after the client's next one.
    Rejection(Vec<u8>, ServerExchange, AuthenticationFailure),
    NeedsCredential(PendingScramLookup),
    Complete(Vec<u8>, AuthenticatedClient),
}

pub(super) struct AuthenticatedClient {
    pub principal: KafkaPrincipal,
    /// When the credential expires, by the wall clock.
    pub expires_at_ms: Option<i64>,
}

impl SaslServer {
    /// Prepares the mechanisms. Blocks while the keys of OAUTHBEARER are read.
    pub fn load(settings: &SaslServerSettings) -> Result<SaslServer, SaslSettingsError> {
        let load = |enabled: &EnabledMechanism| match &enabled.verifier {
            MechanismVerifierSettings::Plain(users) => {
                Ok(MechanismVerifier::Plain(Arc::new(users.clone())))
            }
            MechanismVerifierSettings::Scram(mechanism) => Ok(MechanismVerifier::Scram(*mechanism)),
            MechanismVerifierSettings::OAuthBearer(settings) => {
                OAuthTokenValidator::load(settings).map(MechanismVerifier::OAuthBearer)
            }
        };
        let verifiers: Result<_, _> = settings.enabled.iter().map(load).collect();
        Ok(SaslServer(Arc::new(LoadedMechanisms {
            settings: settings.clone(),
            verifiers: verifiers.map_err(SaslSettingsError)?,
        })))
    }

    /// The settings that it was loaded with.
    pub fn settings(&self) -> &SaslServerSettings {
        &self.0.settings
    }

    /// Begins an exchange, if the mechanism of this name is enabled.
    pub(super) fn begin(&self, name: &str) -> Option<(&EnabledMechanism, ServerExchange)> {
        let mut all = self.0.settings.enabled.iter().zip(&self.0.verifiers);
        let (enabled, verifier) = all.find(|(it, _)| it.mechanism.name() == name)?;
        let exchange = match verifier {
            MechanismVerifier::Plain(users) => ServerExchange::Plain(users.clone()),
            MechanismVerifier::Scram(mechanism) => ServerExchange::ScramFirst(*mechanism),
            MechanismVerifier::OAuthBearer(validator) => {
                ServerExchange::OAuthBearer(Box::new(OAuthServer::new(validator.clone())))
            }
        };
        Some((enabled, exchange))
    }
}

impl ServerExchange {
    pub fn on_message(
        self,
        message: &[u8],
        now_ms: i64,
    ) -> Result<ExchangeStep, AuthenticationFailure> {
        let complete = |message, principal, expires_at_ms| {
            let identity = AuthenticatedClient {
                principal,
                expires_at_ms,
            };
            Ok(ExchangeStep::Complete(message, identity))
        };
        match self {
            Self::Plain(users) => complete(Vec::new(), users.verify(message)?, None),
            Self::ScramFirst(mechanism) => {
                PendingScramLookup::parse(mechanism, message).map(ExchangeStep::NeedsCredential)
            }
            Self::ScramFinal(challenge) => {
                let (message, credential) = challenge.verify(message)?;
                complete(message, credential.principal, credential.expires_at_ms)
            }
            Self::OAuthBearer(mut server) => match server.step(message, now_ms) {
                OAuthStep::Authenticated {
                    user,
                    expires_at_ms,
                } => complete(Vec::new(), KafkaPrincipal::user(&user), Some(expires_at_ms)),
                OAuthStep::Challenge(message) => {
                    let cause = server.rejection_reason().unwrap_or_default();
                    let failure = AuthenticationFailure::because(cause);
                    let next = Self::OAuthBearer(server);
                    Ok(ExchangeStep::Rejection(message, next, failure))
                }
                OAuthStep::Failed { message, reason } => Err(AuthenticationFailure {
                    message,
                    cause: reason,
                    user: None,
                }),
            },
            Self::Rejecting(failure) => Err(failure),
        }
    }
}
