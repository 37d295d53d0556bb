//! Secures a new connection as its listener requires: the TLS handshake, the principal of a certificate, and the
//! state for a SASL login.

use std::rc::Rc;

use logging::text::Quoted;
use node::metrics::connections::ListenerCounters;
use security::principal::KafkaPrincipal;
use security::tls::TlsServerContext;

use crate::audit::{self, Login};
use crate::connection::ClientConnection;
use crate::connection::authentication::SaslAuthenticator;
use crate::connection::pending_logins::PendingLoginGuard;
use crate::connection::registry::ConnectionRegistry;
use crate::shard::Shard;
use crate::transport::TransportError;

/// The mechanism of a login by certificate, in the audit log.
const TLS: &str = "SSL";

/// What the task that reads requests needs for logins. The first two are `None` on listeners without SASL.
#[derive(Default)]
pub(super) struct SaslState<'a> {
    pub authentication: Option<Box<SaslAuthenticator>>,
    /// Held until the first login is complete.
    pub pending: Option<PendingLoginGuard<'a>>,
    /// Until the first request after a login.
    pub unrecorded: Option<Box<Login>>,
}

impl SaslState<'_> {
    /// Takes each frame, since the first one after a login has the client id for the audit log.
    pub fn record_login(&mut self, shard: &Shard, frame: &[u8]) {
        if let Some(mut login) = self.unrecorded.take() {
            login.on_request(shard, frame);
        }
    }

    /// Whether no login is in progress.
    pub fn is_complete(&self) -> bool {
        self.authentication
            .as_ref()
            .is_none_or(|it| it.is_complete())
    }
}

impl ClientConnection {
    /// Returns `None` if the connection has ended.
    pub(super) async fn secure<'a>(self: &Rc<Self>, shard: &'a Shard) -> Option<SaslState<'a>> {
        let name = shard.node.listener_names.name(self.listener);
        let Some(security) = shard.node.listener_security.of(&name) else {
            self.close("its listener was closed");
            return None;
        };
        let has_sasl = security.sasl.is_some();
        if security.tls.is_none() && !has_sasl {
            return Some(SaslState::default());
        }
        let logins = &ConnectionRegistry::of(shard).logins;
        let pending = logins.begin(self, shard.count());
        let mut unrecorded = None;
        if let Some(tls) = &security.tls {
            // Boxed, so that the tasks of all connections stay small.
            let accepted = Box::pin(self.accept_tls(shard, tls, &pending, has_sasl));
            let principal = accepted.await?;
            self.principal.replace(principal);
            if !has_sasl {
                ListenerCounters::of(self.listener).on_login_succeeded();
                unrecorded = Login::new(&self.principal(), TLS, self.peer, self.listener);
            }
        }
        let server = security.sasl.clone();
        Some(SaslState {
            authentication: server.map(|it| Box::new(SaslAuthenticator::new(it))),
            pending: has_sasl.then_some(pending),
            unrecorded,
        })
    }

    /// Returns the client's principal, which with SASL does not depend on its certificate.
    async fn accept_tls(
        &self,
        shard: &Shard,
        tls: &TlsServerContext,
        pending: &PendingLoginGuard<'_>,
        has_sasl: bool,
    ) -> Option<KafkaPrincipal> {
        let logins = &ConnectionRegistry::of(shard).logins;
        let queue = logins.handshakes_of(self.listener);
        let on_received = |bytes| {
            self.last_active.set(ring::timer::now());
            pending.on_received(bytes);
        };
        let certificates = match self.transport.accept_tls(tls, &queue, on_received).await {
            Ok(certificates) => certificates.filter(|_| !has_sasl),
            Err(TransportError::Tls(cause)) => {
                ListenerCounters::of(self.listener).on_login_failed();
                audit::login_failed(self.peer, TLS, None, &cause);
                self.close(&format!("the TLS handshake failed: {cause}"));
                return None;
            }
            Err(error) => {
                self.on_transport_error(&error);
                return None;
            }
        };
        let Some(certificates) = certificates else {
            return Some(KafkaPrincipal::anonymous());
        };
        // Mapping rules are regular expressions, whose time depends on the name.
        let tls = tls.clone();
        let mapped = queue.compute(move || tls.principal(Some(&certificates)));
        let rejected = |error: &_| {
            ListenerCounters::of(self.listener).on_login_failed();
            let cause = ToString::to_string(error);
            audit::login_failed(self.peer, TLS, None, &cause);
            self.close(&format!("it has no principal: {}", Quoted(&cause)));
        };
        mapped.await.inspect_err(rejected).ok()
    }
}
