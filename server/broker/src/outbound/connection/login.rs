//! Logs in at another broker with SASL, and again before the session's lifetime ends (KIP-368).
//!
//! As in Kafka's clients, a login is repeated only when there is a request to send: a broker closes an expired
//! connection at its next request, unless that begins a login. Invariant: no request is in flight during a login.

use std::time::Instant;

use ring::event::oneshot;
use ring::net::Piece;
use security::sasl::{
    SaslClientLoginStateMachine, SaslClientLoginStepResult, SaslClientSessionLifetime,
    SaslMechanismAndCredentials,
};

use super::{BrokerConnectionState, OutboundError};

/// A login that has a lifetime.
pub(super) struct LoginState {
    client: SaslMechanismAndCredentials,
    session: SaslClientSessionLifetime,
    repeat_at: Instant,
}

impl BrokerConnectionState {
    /// The first login of the connection.
    pub(super) async fn log_in(
        &self,
        client: &SaslMechanismAndCredentials,
    ) -> Result<(), OutboundError> {
        let begun =
            SaslClientLoginStateMachine::begin(client, &self.endpoint.host, &self.client_id);
        self.exchange(client.clone(), begun).await
    }

    /// Whether the login must be repeated before the next request.
    pub(super) fn is_login_due(&self) -> bool {
        let login = self.login.borrow();
        login
            .as_ref()
            .is_some_and(|it| it.repeat_at <= ring::timer::now())
    }

    /// Waits for the responses to the requests that were sent, and repeats the login. The timeouts of the
    /// requests that wait limit the time.
    pub(super) async fn log_in_again(&self) -> Result<(), OutboundError> {
        while self.in_flight.borrow().len() > self.unsent.borrow().len() {
            self.responded.wait().await;
        }
        let Some(last) = self.login.take() else {
            return Ok(());
        };
        let begun = SaslClientLoginStateMachine::reauthenticate(
            &last.client,
            &self.endpoint.host,
            &self.client_id,
            &last.session,
        );
        self.exchange(last.client, begun).await
    }

    async fn exchange(
        &self,
        client: SaslMechanismAndCredentials,
        (mut login, mut request): (SaslClientLoginStateMachine, Vec<u8>),
    ) -> Result<(), OutboundError> {
        loop {
            if self.is_closed.get() {
                return Err(self.closed());
            }
            let (sender, response) = oneshot();
            self.login_response.set(Some(sender));
            let pieces = vec![Piece::Bytes(request.into())];
            // The lifetime begins when the broker gets the request, or later.
            let sent_at = ring::timer::now();
            // If this fails, the task that receives finds the cause, such as a TLS alert.
            let _ = self.transport.send_pieces(pieces).await;
            let response = response.await.ok_or_else(|| self.closed())?;
            // A step may derive keys or wait for the KDC, which must not delay the logins of clients.
            let step = ring::offload_remote(move || (login.on_response(&response), login));
            let result;
            (result, login) = step.await;
            match result.map_err(|error| self.fail(format!("SASL failed: {error}")))? {
                SaslClientLoginStepResult::Send(next) => request = next,
                SaslClientLoginStepResult::Done(session) => {
                    let repeat_at = session.reauthenticate_after;
                    let repeat_at = repeat_at.and_then(|after| sent_at.checked_add(after));
                    self.login.replace(repeat_at.map(|repeat_at| LoginState {
                        client,
                        session,
                        repeat_at,
                    }));
                    return Ok(());
                }
            }
        }
    }
}
