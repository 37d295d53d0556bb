//! Clients with right and wrong security settings, and how each ends at a [`SecuredNode`](super::SecuredNode).
//! They end in the same way at Kafka.

use std::time::Duration;

use super::{ClientLogin, SecuredClient, USER_PASSWORD};
use crate::state::SOON;

/// How a client ends that writes a record and reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientOutcome {
    /// It has read its record.
    Accepted,
    /// It is connected, and may not use the topic.
    NotAuthorized,
    /// The broker has responded to SASL with an error.
    LoginRefused,
    /// One side has refused the other's certificate.
    HandshakeFailed,
    /// The broker closes its connections, and it gets no reason.
    NotConnected,
}

/// A client at a listener.
#[derive(Clone, Copy, Debug)]
pub struct ClientCase<'a> {
    /// What it is about.
    pub name: &'static str,
    /// The name of the listener.
    pub listener: &'static str,
    /// Its settings.
    pub client: SecuredClient<'a>,
    /// How it ends.
    pub outcome: ClientOutcome,
}

impl ClientOutcome {
    /// How long the client should try. Clients that get no reason try until then.
    pub fn timeout(self) -> Duration {
        match self {
            ClientOutcome::NotConnected => Duration::from_secs(1),
            _ => SOON,
        }
    }
}

impl<'a> ClientCase<'a> {
    /// The cases of all clients.
    #[rustfmt::skip]
    pub fn without_delegation_token() -> Vec<Self> {
        use ClientOutcome::{Accepted, HandshakeFailed, LoginRefused, NotAuthorized, NotConnected};
        let (of, certified, login) = (SecuredClient::of, SecuredClient::with_certificate, SecuredClient::with_login);
        let alice = |mechanism| login(mechanism, "alice", USER_PASSWORD);
        let unsigned = SecuredClient::with_sasl(ClientLogin::UnsignedToken("alice"));
        let signed = |file| SecuredClient::with_sasl(ClientLogin::SignedToken(file));
        let without_tls = SecuredClient { protocol: "SASL_PLAINTEXT", ..alice("SCRAM-SHA-256") };
        let distrusting = SecuredClient { trusted: "other-ca.pem", ..certified("alice") };
        let cases = [
            ("a client's certificate", "SSL", certified("alice"), Accepted),
            ("PLAIN", "SASL_SSL", alice("PLAIN"), Accepted),
            ("SCRAM-SHA-256", "SASL_SSL", alice("SCRAM-SHA-256"), Accepted),
            ("SCRAM-SHA-512", "SASL_SSL", alice("SCRAM-SHA-512"), Accepted),
            ("unsigned token", "SASL_SSL", unsigned, Accepted),
            ("signed token", "JWKS", signed("alice.jwt"), Accepted),
            ("SCRAM without TLS", "SASL_PLAINTEXT", without_tls, Accepted),
            ("another user", "SASL_SSL", login("PLAIN", "bob", USER_PASSWORD), NotAuthorized),
            ("another user's certificate", "SSL", certified("bob"), NotAuthorized),
            ("another user's signed token", "JWKS", signed("bob.jwt"), NotAuthorized),
            ("wrong password of PLAIN", "SASL_SSL", login("PLAIN", "alice", "wrong"), LoginRefused),
            ("wrong password of SCRAM", "SASL_SSL", login("SCRAM-SHA-512", "alice", "wrong"), LoginRefused),
            ("unknown user of PLAIN", "SASL_SSL", login("PLAIN", "nobody", USER_PASSWORD), LoginRefused),
            ("unknown user of SCRAM", "SASL_SSL", login("SCRAM-SHA-256", "nobody", USER_PASSWORD), LoginRefused),
            ("token without signature", "JWKS", unsigned, LoginRefused),
            ("token signed by another key", "JWKS", signed("forged.jwt"), LoginRefused),
            ("token expired", "JWKS", signed("expired.jwt"), LoginRefused),
            ("token of another audience", "JWKS", signed("other-audience.jwt"), LoginRefused),
            ("SASL at a plain listener", "PLAINTEXT", without_tls, LoginRefused),
            ("broker's certificate expired", "EXPIRED", of("SSL"), HandshakeFailed),
            ("broker's certificate of another host", "ELSEWHERE", of("SSL"), HandshakeFailed),
            ("broker's authority unknown", "SSL", distrusting, HandshakeFailed),
            ("client's certificate expired", "SSL", certified("expired"), HandshakeFailed),
            ("client's authority unknown", "SSL", certified("forged"), HandshakeFailed),
            ("client's certificate missing", "SSL", of("SSL"), HandshakeFailed),
            ("plain at a TLS listener", "SSL", of("PLAINTEXT"), NotConnected),
            ("TLS at a plain listener", "PLAINTEXT", of("SSL"), NotConnected),
            ("no SASL at a SASL listener", "SASL_SSL", of("SSL"), NotConnected),
        ];
        cases.map(|(name, listener, client, outcome)| ClientCase { name, listener, client, outcome }).to_vec()
    }

    /// The cases with a delegation token of alice. librdkafka and kafka-python cannot log in with one.
    #[rustfmt::skip]
    pub(super) fn with_delegation_token(id: &'a str, hmac: &'a str) -> Vec<Self> {
        use ClientLogin::{DelegationToken, Password};
        use ClientOutcome::{Accepted, LoginRefused};
        let cases = [
            ("delegation token by SCRAM-SHA-256", DelegationToken(["SCRAM-SHA-256", id, hmac]), Accepted),
            ("delegation token by SCRAM-SHA-512", DelegationToken(["SCRAM-SHA-512", id, hmac]), Accepted),
            ("wrong HMAC", DelegationToken(["SCRAM-SHA-256", id, "wrong"]), LoginRefused),
            ("unknown delegation token", DelegationToken(["SCRAM-SHA-256", "unknown", hmac]), LoginRefused),
            ("delegation token as a password", Password(["SCRAM-SHA-256", id, hmac]), LoginRefused),
        ];
        cases.map(|(name, login, outcome)| {
            ClientCase { name, listener: "SASL_SSL", client: SecuredClient::with_sasl(login), outcome }
        }).to_vec()
    }

    /// Checks that the output of a client program for each case has a line that begins with the expected outcome.
    pub fn assert_outcomes(cases: &[Self], mut outputs: impl Iterator<Item = impl AsRef<str>>) {
        let mut wrong = Vec::new();
        for case in cases {
            let output = outputs.next().expect("each case has an output");
            let (output, wanted) = (output.as_ref().trim_end(), format!("{:?}:", case.outcome));
            println!("{}: {output}", case.name);
            if !output.lines().any(|line| line.starts_with(&wanted)) {
                wrong.push(format!("{}: wanted {wanted} found {output}", case.name));
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}
