//! Clients with right and wrong security settings, and how each ends at a [`SecuredNode`](super::SecuredNode).
//! They end in the same way at Kafka.

use std::time::Duration;

use super::{USER_PASSWORD, login_module};
use crate::certificates::{key_store, path, trust_store};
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
    /// The broker closes its connections, and it learns no reason.
    NotConnected,
}

/// The security settings of a client.
#[derive(Clone, Copy, Debug)]
pub struct SecuredClient<'a> {
    /// `security.protocol`.
    pub protocol: &'static str,
    /// The shared PEM file with the authority that it trusts.
    pub trusted: &'static str,
    /// The shared identity whose certificate it has.
    pub identity: Option<&'static str>,
    /// The SASL mechanism, the user and the password. OAUTHBEARER sends an unsigned token of the user.
    pub login: Option<[&'a str; 3]>,
}

/// A client at a listener.
#[derive(Clone, Copy, Debug)]
pub struct ClientCase {
    /// What it is about.
    pub name: &'static str,
    /// The name of the listener.
    pub listener: &'static str,
    /// Its settings.
    pub client: SecuredClient<'static>,
    /// How it ends.
    pub outcome: ClientOutcome,
}

impl ClientOutcome {
    /// How long the client should try. Clients that learn no reason try until then.
    pub fn timeout(self) -> Duration {
        match self {
            ClientOutcome::NotConnected => Duration::from_secs(1),
            _ => SOON,
        }
    }
}

impl<'a> SecuredClient<'a> {
    /// A client with this protocol, without a certificate and a login.
    pub fn of(protocol: &'static str) -> Self {
        SecuredClient {
            protocol,
            trusted: "ca.pem",
            identity: None,
            login: None,
        }
    }

    /// A client of SSL with a certificate.
    pub fn with_certificate(identity: &'static str) -> Self {
        SecuredClient {
            identity: Some(identity),
            ..SecuredClient::of("SSL")
        }
    }

    /// A client of SASL_SSL.
    pub fn with_login(mechanism: &'a str, user: &'a str, password: &'a str) -> Self {
        SecuredClient {
            login: Some([mechanism, user, password]),
            ..SecuredClient::of("SASL_SSL")
        }
    }

    /// The properties of Java's clients and of chiplog's tools.
    pub fn java_settings(&self) -> Vec<(String, String)> {
        let mut settings = owned(&[("security.protocol", self.protocol)]);
        settings.extend(trust_store(self.trusted));
        if let Some(identity) = self.identity {
            settings.extend(key_store(&format!("{identity}.p12")));
        }
        if let Some([mechanism, user, password]) = self.login {
            let options = match mechanism {
                "OAUTHBEARER" => format!(r#"unsecuredLoginStringClaim_sub="{user}""#),
                _ => format!(r#"username="{user}" password="{password}""#),
            };
            let jaas = format!("{} required {options};", login_module(mechanism));
            let login = [("sasl.mechanism", mechanism), ("sasl.jaas.config", &jaas)];
            settings.extend(owned(&login));
        }
        settings
    }

    /// The same as the text of a properties file.
    pub fn java_properties(&self) -> String {
        let lines = self.java_settings().into_iter();
        lines
            .map(|(key, value)| key + "=" + &value + "\n")
            .collect()
    }

    /// The settings under librdkafka's names.
    pub fn librdkafka_settings(&self) -> Vec<(String, String)> {
        let mut settings = owned(&[
            ("security.protocol", self.protocol),
            ("ssl.ca.location", &path(self.trusted)),
        ]);
        if let Some(identity) = self.identity {
            settings.extend(owned(&[
                (
                    "ssl.certificate.location",
                    &path(&format!("{identity}.crt")),
                ),
                ("ssl.key.location", &path(&format!("{identity}.key"))),
            ]));
        }
        if let Some([mechanism, user, password]) = self.login {
            settings.extend(owned(&[
                ("sasl.mechanism", mechanism),
                ("sasl.username", user),
                ("sasl.password", password),
            ]));
        }
        settings
    }
}

impl ClientCase {
    /// All cases.
    #[rustfmt::skip]
    pub fn all() -> Vec<ClientCase> {
        use ClientOutcome::{Accepted, HandshakeFailed, LoginRefused, NotAuthorized, NotConnected};
        let (of, certified, login) = (SecuredClient::of, SecuredClient::with_certificate, SecuredClient::with_login);
        let alice = |mechanism| login(mechanism, "alice", USER_PASSWORD);
        let without_tls = SecuredClient { protocol: "SASL_PLAINTEXT", ..alice("SCRAM-SHA-256") };
        let distrusting = SecuredClient { trusted: "other-ca.pem", ..certified("alice") };
        let cases = [
            ("a client's certificate", "SSL", certified("alice"), Accepted),
            ("PLAIN", "SASL_SSL", alice("PLAIN"), Accepted),
            ("SCRAM-SHA-256", "SASL_SSL", alice("SCRAM-SHA-256"), Accepted),
            ("SCRAM-SHA-512", "SASL_SSL", alice("SCRAM-SHA-512"), Accepted),
            ("OAUTHBEARER", "SASL_SSL", alice("OAUTHBEARER"), Accepted),
            ("SCRAM without TLS", "SASL_PLAINTEXT", without_tls, Accepted),
            ("another user", "SASL_SSL", login("PLAIN", "bob", USER_PASSWORD), NotAuthorized),
            ("another user's certificate", "SSL", certified("bob"), NotAuthorized),
            ("wrong password of PLAIN", "SASL_SSL", login("PLAIN", "alice", "wrong"), LoginRefused),
            ("wrong password of SCRAM", "SASL_SSL", login("SCRAM-SHA-512", "alice", "wrong"), LoginRefused),
            ("unknown user of PLAIN", "SASL_SSL", login("PLAIN", "nobody", USER_PASSWORD), LoginRefused),
            ("unknown user of SCRAM", "SASL_SSL", login("SCRAM-SHA-256", "nobody", USER_PASSWORD), LoginRefused),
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
}

fn owned(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let pair = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    pairs.iter().map(pair).collect()
}
