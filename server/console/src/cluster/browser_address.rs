//! Has brokers apply ACLs with a host to the browser's address, and not to the node's.
//!
//! Invariant: a broker that sees the node's address gets no request of a user who may have more rights there.

use client::{ClientResult, ToolBrokerConnection, ToolClientError, ToolResponseTimeouts};
use controller::acls::AclSubject;
use protocol::error::ErrorCode;
use security::principal::KafkaPrincipal;

use super::WebConsoleClusterAccessContext;

impl WebConsoleClusterAccessContext<'_> {
    /// Presents a ticket on a new connection. Returns whether the broker has accepted it, which Kafka does not.
    pub(super) fn present_address(
        &self,
        broker: i32,
        connection: &mut ToolBrokerConnection,
        timeouts: ToolResponseTimeouts,
    ) -> ClientResult<bool> {
        let Some((tickets, browser)) = self.listener.tickets.as_ref().zip(self.browser) else {
            return Ok(false);
        };
        let ticket = tickets.issue(self.listener.node_id, browser);
        let response = connection.send_within(timeouts, &ticket.request(), 0)?;
        let redeemer = ticket
            .redeemed_by()
            .filter(|_| response.error_code == ErrorCode::None.code());
        if broker == self.listener.node_id
            && let Some(user) = &redeemer
        {
            self.client.principal.get_or_init(|| user.clone());
        }
        Ok(redeemer.is_some())
    }

    /// Fails unless the broker at `server` may decide without the browser's address.
    pub(super) fn check_any_address_will_do(&self, server: &str) -> ClientResult {
        let user = self
            .client
            .principal
            .get()
            .cloned()
            .unwrap_or_else(KafkaPrincipal::anonymous);
        let principal = user.as_str();
        match self.listener.acls_for(&user).zip(self.browser) {
            Some((acls, address)) if acls.restricts_address(AclSubject { principal, address }) => {
                let text = format!(
                    "ACLs with a host limit your rights at {address}, and the broker at {server} cannot apply them to \
                     this console: it runs Kafka or an older chiplog, or does not reach this node. Use a Kafka client."
                );
                Err(ToolClientError::with_message(
                    ErrorCode::UnsupportedVersion,
                    text,
                ))
            }
            _ => Ok(()),
        }
    }
}
