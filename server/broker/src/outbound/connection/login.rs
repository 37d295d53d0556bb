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

use super::{BrokerConnectionState, InFlightRequest, OutboundError};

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

    /// If the login is due, waits for the responses to the requests that were sent, and repeats it. The timeouts of the
    /// requests that wait limit the time.
    pub(super) async fn log_in_again_if_due(&self) -> Result<(), OutboundError> {
        let is_due = |it: &mut LoginState| it.repeat_at <= ring::timer::now();
        let Some(last) = self.login.borrow_mut().take_if(is_due) else {
            return Ok(());
        };
        while self.in_flight.borrow().len() > self.unsent.borrow().len() {
            self.responded.wait().await;
        }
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
            let (frame, response) = oneshot();
            let step = InFlightRequest {
                correlation_id: None,
                frame,
            };
            self.in_flight.borrow_mut().push_front(step);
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
