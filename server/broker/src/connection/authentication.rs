//! Logs the client of a SASL listener in, and lets only requests of a valid session pass.
//!
//! [`SaslServerSession`] decides. This file looks credentials up, has tickets checked, sends the responses, waits after a
//! failure and logs it. Invariant: after a failure no frame of the connection is read.

pub mod stale_login;

use std::time::Instant;

use bytes::Bytes;
use controller::MetadataImage;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::metrics::connections::ListenerCounters;
use node::{clock, delegation_tokens};
use protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::scram_formatter::ScramKeys;
use ring::net::Piece;
use security::principal::KafkaPrincipal;
use security::sasl::{
    SaslClockAndApiVersionsSource, SaslMechanism, SaslServerFrameAction, SaslServerRejectionReason,
    SaslServerSession, ScramCredential, ScramCredentialQuery, SharedSaslListenerMechanisms,
};

use self::stale_login::StaleLogin;
use crate::audit;
use crate::connection::ClientConnection;
use crate::handlers;
use crate::request::EncodedResponse;
use crate::shard::Shard;

/// The SASL state of a connection. It moves with the connection to another shard.
pub struct SaslAuthenticator {
    session: SaslServerSession,
    /// A rejected token is followed by the failure of the login, and both are one failed login.
    has_failed: bool,
    stale: Option<StaleLogin>,
}

/// What the connection does with a frame.
pub enum Verdict {
    /// It is a request of a valid session.
    Serve,
    /// It belongs to a login, and its response is queued.
    Handled,
    /// It has completed a login, and its response is queued.
    Authenticated(KafkaPrincipal),
}

impl SaslAuthenticator {
    pub fn new(server: SharedSaslListenerMechanisms) -> SaslAuthenticator {
        SaslAuthenticator {
            session: SaslServerSession::new(server),
            has_failed: false,
            stale: None,
        }
    }

    /// Takes each frame of the connection, in order. After a failure it queues the end of the connection
    /// and does not return.
    pub async fn on_frame(
        &mut self,
        shard: &Shard,
        connection: &ClientConnection,
        frame: &[u8],
    ) -> Verdict {
        let (responses, peer) = (&connection.responses, connection.peer);
        let respond = |response: Vec<u8>| {
            let response = vec![Piece::Bytes(Bytes::from(response))];
            responses.reserve().fill(Ok(EncodedResponse::new(response)));
        };
        let action = match self.session.on_frame(frame, shard) {
            SaslServerFrameAction::Check(check) => {
                let result = ring::offload_concurrent(|| check.run()).await;
                self.session.on_checked(result, shard)
            }
            action => action,
        };
        let reason = match action {
            SaslServerFrameAction::Check(_) => unreachable!("a message is checked once"),
            SaslServerFrameAction::Serve => {
                match StaleLogin::check(&mut self.stale, shard, frame) {
                    Ok(()) => return Verdict::Serve,
                    Err(reason) => reason.to_owned(),
                }
            }
            SaslServerFrameAction::Respond(response) => {
                respond(response);
                return Verdict::Handled;
            }
            SaslServerFrameAction::Reject(response, failure) => {
                self.report_failure(connection, &failure);
                respond(response);
                return Verdict::Handled;
            }
            SaslServerFrameAction::LookUp(query) => {
                self.stale = StaleLogin::of(shard, &query);
                let credential = find_credential(shard, &query).await;
                respond(self.session.on_credential(credential));
                return Verdict::Handled;
            }
            SaslServerFrameAction::Authenticated(response, principal) => {
                let name = Quoted(principal.as_str());
                tracing::debug!(%peer, principal = %name, "a client has authenticated");
                ListenerCounters::of(connection.listener).on_login_succeeded();
                if !response.is_empty() {
                    respond(response);
                }
                return Verdict::Authenticated(principal);
            }
            SaslServerFrameAction::Fail(response, failure) => {
                self.report_failure(connection, &failure);
                // The delay slows down guessing, and clients that reconnect at once.
                ring::timer::sleep(self.session.server().settings().failure_delay).await;
                response.into_iter().for_each(respond);
                "authentication failed".to_owned()
            }
            SaslServerFrameAction::Expired(principal) => format!(
                "the SASL session of {} has expired, and the client did not re-authenticate",
                Quoted(principal.as_str())
            ),
        };
        responses.reserve().close(reason);
        std::future::pending().await
    }

    /// Whether a login is complete, and no re-authentication is in progress.
    pub fn is_complete(&self) -> bool {
        self.session.is_open()
    }

    /// The mechanism that the client has chosen, if any.
    pub fn mechanism(&self) -> &'static str {
        self.session.mechanism().map_or("SASL", SaslMechanism::name)
    }

    /// The largest frame, during a login.
    pub fn frame_bytes_max(&self) -> Option<usize> {
        let settings = self.session.server().settings();
        (!self.is_complete()).then_some(settings.frame_bytes_max)
    }

    fn report_failure(
        &mut self,
        connection: &ClientConnection,
        failure: &SaslServerRejectionReason,
    ) {
        static LINES: LineLimit = LineLimit::new(50, 1);
        if !std::mem::replace(&mut self.has_failed, true) {
            ListenerCounters::of(connection.listener).on_login_failed();
            let user = failure.user.as_deref();
            audit::login_failed(connection.peer, self.mechanism(), user, &failure.cause);
        }
        let peer = connection.peer;
        let Some(more) = LINES.due((peer.ip(), &failure.user, &failure.cause)) else {
            return;
        };
        let user = failure.user.as_deref().map(Quoted);
        tracing::info!(
            %peer,
            listener = self.session.server().settings().listener,
            mechanism = self.session.mechanism().map(SaslMechanism::name),
            user = user.map(tracing::field::display),
            cause = %Quoted(&failure.cause),
            "a client failed to authenticate{more}"
        );
    }
}

impl SaslClockAndApiVersionsSource for Shard {
    fn now(&self) -> Instant {
        ring::timer::now()
    }

    fn wall_clock_ms(&self) -> i64 {
        clock::now_ms().0
    }

    fn api_versions(
        &self,
        request: &ApiVersionsRequest<'_>,
        version: i16,
    ) -> ApiVersionsResponse<'static> {
        handlers::of(self).api_versions(self, request, version)
    }
}

/// The SCRAM credential of a user or of a delegation token in the shard's image.
async fn find_credential(shard: &Shard, query: &ScramCredentialQuery) -> Option<ScramCredential> {
    let image = stale_login::users(shard);
    if !query.is_token {
        return user_credential(&image, query);
    }
    let token = delegation_tokens::login(&shard.config, &image, &query.name, query.mechanism);
    token.await.map(|token| ScramCredential {
        principal: token.owner,
        expires_at_ms: Some(token.expires_at_ms),
        salt: token.salt,
        iterations: token.iterations,
        keys: token.keys,
    })
}

fn user_credential(image: &MetadataImage, query: &ScramCredentialQuery) -> Option<ScramCredential> {
    let stored = image.scram_credential(&query.name, query.mechanism)?;
    Some(ScramCredential {
        principal: KafkaPrincipal::user(&query.name),
        expires_at_ms: None,
        salt: stored.salt.to_vec(),
        iterations: u32::try_from(stored.iterations).unwrap_or(0),
        keys: ScramKeys {
            stored_key: stored.stored_key.to_vec(),
            server_key: stored.server_key.to_vec(),
        },
    })
}
