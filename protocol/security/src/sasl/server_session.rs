//! The SASL state of one connection on the server: decides for each frame whether it is served.
//!
//! | state | accepts | next state |
//! |---|---|---|
//! | new | ApiVersions, SaslHandshake | versions sent, exchange |
//! | versions sent | SaslHandshake | exchange |
//! | exchange | SaslAuthenticate; after a handshake of version 0, bare messages | exchange, open |
//! | open | all until the session expires; SaslHandshake to re-authenticate (KIP-368) | open, exchange |
//!
//! Anything else is a failure, which is final. Invariant: only an open session that has not expired
//! serves a frame, and no other request's body is decoded before that.

use std::time::{Duration, Instant};

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use protocol::messages::header::RequestHeader;
use protocol::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use protocol::wire::{DecodeError, WireDecoder};

use super::error::SaslServerRejectionReason;
use super::frames::{self, ApiKeyVersionAndCorrelationId};
use super::mechanism::SaslMechanism;
use super::scram::{PendingScramLookup, ScramCredential, ScramCredentialQuery};
use super::server::{
    PrincipalWithCredentialExpiry, SaslServerExchangeState, SaslServerExchangeStepResult,
    SharedSaslListenerMechanisms,
};
use crate::principal::KafkaPrincipal;

/// The time between the beginnings of two re-authentications, as in Kafka.
const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The time for a re-authentication, which is that of a first login. It is checked at each frame.
const REAUTHENTICATION_WITHIN: Duration = Duration::from_secs(30);
/// The longest session: a hundred years. Clients compute with its nanoseconds in 64 bits.
const SESSION_MS_MAX: i64 = 100 * 365 * 24 * 60 * 60 * 1000;
/// Clients try a second version if the first is not supported.
const REJECTED_API_VERSIONS_MAX: u8 = 4;

/// What a session needs of its node.
pub trait SaslClockAndApiVersionsSource {
    /// The monotonic clock. It is read for each request of a session that expires.
    fn now(&self) -> Instant;
    /// The wall clock, by which tokens expire.
    fn wall_clock_ms(&self) -> i64;
    /// The response to ApiVersions of a supported version.
    fn api_versions(
        &self,
        request: &ApiVersionsRequest<'_>,
        version: i16,
    ) -> ApiVersionsResponse<'static>;
}

/// What the connection does with a frame. Responses are whole frames with their size.
#[derive(Debug, PartialEq, Eq)]
pub enum SaslServerFrameAction {
    /// Serves it as a request.
    Serve,
    /// Sends the response.
    Respond(Vec<u8>),
    /// Sends the response, which rejects a bearer token. The client may send one more message, or disconnect.
    Reject(Vec<u8>, SaslServerRejectionReason),
    /// Looks the credential up, and calls [`SaslServerSession::on_credential`].
    LookUp(ScramCredentialQuery),
    /// Sends the response. Later requests have this principal.
    Authenticated(Vec<u8>, KafkaPrincipal),
    /// Waits for the listener's delay, sends the response if there is one, and closes.
    Fail(Option<Vec<u8>>, SaslServerRejectionReason),
    /// Closes, since the session of this principal has expired.
    Expired(KafkaPrincipal),
}

/// The state of one connection.
pub struct SaslServerSession {
    server: SharedSaslListenerMechanisms,
    state: SaslServerState,
    /// That of the last handshake, with its `connections.max.reauth.ms`.
    mechanism: Option<(SaslMechanism, Option<i64>)>,
    /// The last login that was completed.
    login: Option<PrincipalWithSessionExpiry>,
    reauthentication_began: Option<Instant>,
}

enum SaslServerState {
    New { rejected_api_versions: u8 },
    VersionsSent,
    Exchange(SaslServerExchangeState, SaslFraming),
    LookingUp(Box<PendingScramLookup>, AuthenticateRequestId),
    Open,
    Failed,
}

/// How the messages of a mechanism are framed.
#[derive(Clone, Copy)]
enum SaslFraming {
    Bare,
    InRequests,
}

/// The SaslAuthenticate request of a message; `None` for a bare one.
type AuthenticateRequestId = Option<ApiKeyVersionAndCorrelationId>;

struct PrincipalWithSessionExpiry {
    principal: KafkaPrincipal,
    expires: Option<Instant>,
}

/// An `Err` closes the connection without a response.
type StepResult = Result<SaslServerFrameAction, SaslServerRejectionReason>;

impl SaslServerSession {
    /// The session of a new connection.
    pub fn new(server: SharedSaslListenerMechanisms) -> SaslServerSession {
        SaslServerSession {
            server,
            state: SaslServerState::New {
                rejected_api_versions: 0,
            },
            mechanism: None,
            login: None,
            reauthentication_began: None,
        }
    }

    /// Decides on the next frame, which is given without its size.
    pub fn on_frame(
        &mut self,
        frame: &[u8],
        context: &impl SaslClockAndApiVersionsSource,
    ) -> SaslServerFrameAction {
        if let (SaslServerState::Open, Some(login)) = (&self.state, &self.login) {
            let Some(expires) = login.expires else {
                return SaslServerFrameAction::Serve;
            };
            let now = context.now();
            if !self.begins_reauthentication(frame, now) {
                if now < expires {
                    return SaslServerFrameAction::Serve;
                }
                self.state = SaslServerState::Failed;
                return SaslServerFrameAction::Expired(login.principal.clone());
            }
            self.reauthentication_began = Some(now);
            self.state = SaslServerState::VersionsSent;
        } else if let Some(began) = self.reauthentication_began
            && context.now().duration_since(began) > REAUTHENTICATION_WITHIN
        {
            self.state = SaslServerState::Failed;
            let ms = REAUTHENTICATION_WITHIN.as_millis();
            let cause = format!("the re-authentication took longer than {ms} ms");
            return SaslServerFrameAction::Fail(None, SaslServerRejectionReason::because(cause));
        }
        // A step that succeeds sets the next state.
        let step = match std::mem::replace(&mut self.state, SaslServerState::Failed) {
            SaslServerState::New {
                rejected_api_versions,
            } if has_api(frame, ApiKey::ApiVersions) => {
                self.on_api_versions(frame, rejected_api_versions, context)
            }
            SaslServerState::New { .. } | SaslServerState::VersionsSent => self.on_handshake(frame),
            SaslServerState::Exchange(exchange, SaslFraming::Bare) => {
                Ok(self.on_message(exchange, frame, None, context))
            }
            SaslServerState::Exchange(exchange, SaslFraming::InRequests) => {
                self.on_authenticate(exchange, frame, context)
            }
            SaslServerState::LookingUp(..) | SaslServerState::Open | SaslServerState::Failed => {
                Err(SaslServerRejectionReason::because("no request is expected"))
            }
        };
        step.unwrap_or_else(|failure| SaslServerFrameAction::Fail(None, failure))
    }

    /// Continues after [`SaslServerFrameAction::LookUp`], and returns the response to send.
    ///
    /// # Panics
    ///
    /// If the last step was another one.
    pub fn on_credential(&mut self, credential: Option<ScramCredential>) -> Vec<u8> {
        let state = std::mem::replace(&mut self.state, SaslServerState::Failed);
        let SaslServerState::LookingUp(request, request_id) = state else {
            panic!("no credential was requested");
        };
        let challenge = request.challenge(credential);
        let message = challenge.message();
        let exchange = SaslServerExchangeState::ScramFinal(Box::new(challenge));
        self.challenge(exchange, &message, request_id)
    }

    /// Whether a login is complete, and no re-authentication is in progress.
    pub fn is_open(&self) -> bool {
        matches!(self.state, SaslServerState::Open)
    }

    /// Whether the client has logged in at least once.
    pub fn has_logged_in(&self) -> bool {
        self.login.is_some()
    }

    /// The mechanism that the client has chosen.
    pub fn mechanism(&self) -> Option<SaslMechanism> {
        self.mechanism.map(|(mechanism, _)| mechanism)
    }

    /// The listener's mechanisms.
    pub fn server(&self) -> &SharedSaslListenerMechanisms {
        &self.server
    }

    /// A handshake that comes too soon is served, and its handler responds with ILLEGAL_SASL_STATE.
    fn begins_reauthentication(&self, frame: &[u8], now: Instant) -> bool {
        let is_due = |began| now.duration_since(began) >= REAUTHENTICATION_INTERVAL_MIN;
        has_api(frame, ApiKey::SaslHandshake) && self.reauthentication_began.is_none_or(is_due)
    }

    fn on_api_versions(
        &mut self,
        frame: &[u8],
        rejected_before: u8,
        context: &impl SaslClockAndApiVersionsSource,
    ) -> StepResult {
        if rejected_before == REJECTED_API_VERSIONS_MAX {
            let cause = "too many ApiVersions requests were invalid";
            return Err(SaslServerRejectionReason::because(cause));
        }
        let (mut id, mut body) = parse_header(frame)?;
        let response = if id.api.spec().has_version(id.version) {
            let request = ApiVersionsRequest::decode(&mut body, id.version);
            context.api_versions(&request.map_err(undecodable)?, id.version)
        } else {
            id.version = 0;
            unsupported_api_versions()
        };
        self.state = match response.error_code {
            0 => SaslServerState::VersionsSent,
            _ => SaslServerState::New {
                rejected_api_versions: rejected_before + 1,
            },
        };
        let response = id.response(&response, ApiVersionsResponse::encode);
        Ok(SaslServerFrameAction::Respond(response))
    }

    fn on_handshake(&mut self, frame: &[u8]) -> StepResult {
        let (id, mut body) = parse_header(frame)?;
        if id.api != ApiKey::SaslHandshake {
            return Err(SaslServerRejectionReason::because(format!(
                "the client sent {} instead of SaslHandshake: does its security.protocol have SASL?",
                id.api.name()
            )));
        }
        let request = SaslHandshakeRequest::decode(&mut body, id.version).map_err(undecodable)?;
        let respond = |error: ErrorCode| {
            let enabled = self.server.settings().mechanisms();
            let response = SaslHandshakeResponse {
                error_code: error.code(),
                mechanisms: enabled.map(|mechanism| mechanism.name().into()).collect(),
            };
            id.response(&response, SaslHandshakeResponse::encode)
        };
        let name = &*request.mechanism;
        let Some((enabled, mut exchange)) = self.server.begin(name) else {
            let cause = format!("sasl.enabled.mechanisms does not have the client's {name}");
            let response = respond(ErrorCode::UnsupportedSaslMechanism);
            let failure = SaslServerRejectionReason::because(cause);
            return Ok(SaslServerFrameAction::Fail(Some(response), failure));
        };
        if let Some(before) = self.mechanism().filter(|it| *it != enabled.mechanism) {
            let message = format!(
                "SASL mechanism '{name}' requested by client is not supported for \
                 re-authentication of mechanism '{before}'"
            );
            let failure = SaslServerRejectionReason::because(&message).with_message(message);
            exchange = SaslServerExchangeState::Rejecting(failure);
        }
        let response = respond(ErrorCode::None);
        self.mechanism = Some((enabled.mechanism, enabled.session_ms_max));
        self.state = match id.version {
            0 => SaslServerState::Exchange(exchange, SaslFraming::Bare),
            _ => SaslServerState::Exchange(exchange, SaslFraming::InRequests),
        };
        Ok(SaslServerFrameAction::Respond(response))
    }

    fn on_authenticate(
        &mut self,
        exchange: SaslServerExchangeState,
        frame: &[u8],
        context: &impl SaslClockAndApiVersionsSource,
    ) -> StepResult {
        let (id, mut body) = parse_header(frame)?;
        if id.api != ApiKey::SaslAuthenticate {
            let api = id.api.name();
            let cause = format!("the client sent {api} instead of SaslAuthenticate");
            let failure = SaslServerRejectionReason::because(cause);
            return Ok(SaslServerFrameAction::Fail(illegal_state(id), failure));
        }
        let request = SaslAuthenticateRequest::decode(&mut body, id.version);
        let message = request.map_err(undecodable)?.auth_bytes;
        Ok(self.on_message(exchange, &message, Some(id), context))
    }

    fn on_message(
        &mut self,
        exchange: SaslServerExchangeState,
        message: &[u8],
        request_id: AuthenticateRequestId,
        context: &impl SaslClockAndApiVersionsSource,
    ) -> SaslServerFrameAction {
        let step = exchange.on_message(message, context.wall_clock_ms());
        let step = step.and_then(|step| match step {
            SaslServerExchangeStepResult::Rejection(message, next, failure) => {
                let response = self.challenge(next, &message, request_id);
                Ok(SaslServerFrameAction::Reject(response, failure))
            }
            SaslServerExchangeStepResult::NeedsCredential(request) => {
                let query = request.query.clone();
                self.state = SaslServerState::LookingUp(Box::new(request), request_id);
                Ok(SaslServerFrameAction::LookUp(query))
            }
            SaslServerExchangeStepResult::Complete(message, identity) => {
                let lifetime_ms = self.complete(&identity, context)?;
                let response = success(request_id, &message, lifetime_ms.unwrap_or(0));
                Ok(SaslServerFrameAction::Authenticated(
                    response,
                    identity.principal,
                ))
            }
        });
        step.unwrap_or_else(|failure| {
            SaslServerFrameAction::Fail(request_id.map(|id| self.rejection(id, &failure)), failure)
        })
    }

    fn challenge(
        &mut self,
        next: SaslServerExchangeState,
        message: &[u8],
        request_id: AuthenticateRequestId,
    ) -> Vec<u8> {
        let framing = request_id.map_or(SaslFraming::Bare, |_| SaslFraming::InRequests);
        self.state = SaslServerState::Exchange(next, framing);
        success(request_id, message, 0)
    }

    /// Opens the session, and returns its lifetime in milliseconds if it has one.
    fn complete(
        &mut self,
        identity: &PrincipalWithCredentialExpiry,
        context: &impl SaslClockAndApiVersionsSource,
    ) -> Result<Option<i64>, SaslServerRejectionReason> {
        let principal = &identity.principal;
        if let Some(before) = self.login.as_ref().map(|login| &login.principal)
            && before.as_str() != principal.as_str()
        {
            let message = format!(
                "Cannot change principals during re-authentication from User.{}: User.{}",
                before.name(),
                principal.name()
            );
            return Err(SaslServerRejectionReason::because(&message).with_message(message));
        }
        let now_ms = context.wall_clock_ms();
        // A token that has just expired gives a session that ends at the next request, as in Kafka.
        // Clients retry after that, but not after an error.
        let left_ms = identity.expires_at_ms.map(|at| at.saturating_sub(now_ms));
        let configured_ms = self.mechanism.and_then(|(_, ms)| ms);
        let lifetime_ms = left_ms.into_iter().chain(configured_ms).min();
        let lifetime_ms = lifetime_ms.map(|ms| ms.clamp(0, SESSION_MS_MAX));
        let expires = |ms: i64| context.now() + Duration::from_millis(ms.unsigned_abs());
        self.login = Some(PrincipalWithSessionExpiry {
            principal: principal.clone(),
            expires: lifetime_ms.map(expires),
        });
        self.state = SaslServerState::Open;
        Ok(lifetime_ms)
    }

    fn rejection(
        &self,
        id: ApiKeyVersionAndCorrelationId,
        failure: &SaslServerRejectionReason,
    ) -> Vec<u8> {
        let message = failure.message.clone().unwrap_or_else(|| {
            let again = if self.has_logged_in() { "re-" } else { "" };
            let mechanism = self.mechanism().map_or("", SaslMechanism::name);
            format!(
                "Authentication failed during {again}authentication due to invalid credentials \
                 with SASL mechanism {mechanism}"
            )
        });
        let response = SaslAuthenticateResponse {
            error_code: ErrorCode::SaslAuthenticationFailed.code(),
            error_message: Some(frames::as_string_field(&message).into()),
            ..Default::default()
        };
        id.response(&response, SaslAuthenticateResponse::encode)
    }
}

fn has_api(frame: &[u8], api: ApiKey) -> bool {
    frame.starts_with(&api.code().to_be_bytes())
}

/// Returns the header of a request, and the decoder of its body.
fn parse_header(
    frame: &[u8],
) -> Result<(ApiKeyVersionAndCorrelationId, WireDecoder<'_>), SaslServerRejectionReason> {
    let mut start = WireDecoder::new(frame);
    let (code, version) = (start.i16(), start.i16());
    let api = ApiKey::from_code(code).filter(|_| start.status().is_ok());
    let api =
        api.ok_or_else(|| SaslServerRejectionReason::because("a frame is not a Kafka request"))?;
    let mut decoder = WireDecoder::new(frame);
    let header = RequestHeader::decode(&mut decoder, api.spec().request_header_version(version));
    let id = ApiKeyVersionAndCorrelationId {
        api,
        version,
        correlation_id: header.map_err(undecodable)?.correlation_id,
    };
    Ok((id, decoder))
}

fn undecodable(error: DecodeError) -> SaslServerRejectionReason {
    SaslServerRejectionReason::because(format!("a request cannot be decoded: {error}"))
}

fn success(request_id: AuthenticateRequestId, message: &[u8], session_lifetime_ms: i64) -> Vec<u8> {
    let Some(id) = request_id else {
        return frames::bare(message);
    };
    let response = SaslAuthenticateResponse {
        auth_bytes: message.into(),
        session_lifetime_ms,
        ..Default::default()
    };
    id.response(&response, SaslAuthenticateResponse::encode)
}

fn unsupported_api_versions() -> ApiVersionsResponse<'static> {
    let spec = ApiKey::ApiVersions.spec();
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![ApiVersion {
            api_key: spec.key.code(),
            min_version: spec.version_min,
            max_version: spec.version_max,
        }],
        ..Default::default()
    }
}

/// The response to a request of the login that is out of order. Those of other APIs would need the
/// request's body.
fn illegal_state(id: ApiKeyVersionAndCorrelationId) -> Option<Vec<u8>> {
    let error_code = ErrorCode::IllegalSaslState.code();
    match id.api {
        api if !api.spec().has_version(id.version) => None,
        ApiKey::ApiVersions => {
            let response = ApiVersionsResponse {
                error_code,
                ..Default::default()
            };
            Some(id.response(&response, ApiVersionsResponse::encode))
        }
        ApiKey::SaslHandshake => {
            let response = SaslHandshakeResponse {
                error_code,
                ..Default::default()
            };
            Some(id.response(&response, SaslHandshakeResponse::encode))
        }
        _ => None,
    }
}
