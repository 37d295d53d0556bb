//! The security settings of a client, under the names of Java's clients and of librdkafka.

use super::{OAUTH_PACKAGE, login_module};
use crate::certificates::{key_store, path, trust_store};

/// The security settings of a client.
#[derive(Clone, Copy, Debug)]
pub struct SecuredClient<'a> {
    /// `security.protocol`.
    pub protocol: &'static str,
    /// The shared PEM file with the authority that it trusts.
    pub trusted: &'static str,
    /// The shared identity whose certificate it has.
    pub identity: Option<&'static str>,
    /// How it logs in.
    pub login: Option<ClientLogin<'a>>,
}

/// The credentials that a client sends by SASL.
#[derive(Clone, Copy, Debug)]
pub enum ClientLogin<'a> {
    /// The mechanism, the user and the password.
    Password([&'a str; 3]),
    /// The mechanism of SCRAM, the token's id and its HMAC.
    DelegationToken([&'a str; 3]),
    /// OAUTHBEARER with a token that the client creates for this user.
    UnsignedToken(&'a str),
    /// OAUTHBEARER with the token in this shared file.
    SignedToken(&'a str),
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

    /// A client of SASL_SSL with a password.
    pub fn with_login(mechanism: &'a str, user: &'a str, password: &'a str) -> Self {
        SecuredClient::with_sasl(ClientLogin::Password([mechanism, user, password]))
    }

    /// A client of SASL_SSL.
    pub fn with_sasl(login: ClientLogin<'a>) -> Self {
        SecuredClient {
            login: Some(login),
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
        settings.extend(self.login.into_iter().flat_map(ClientLogin::java_settings));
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
        settings.extend(
            self.login
                .into_iter()
                .flat_map(ClientLogin::librdkafka_settings),
        );
        settings
    }
}

impl<'a> ClientLogin<'a> {
    fn mechanism(self) -> &'a str {
        match self {
            ClientLogin::Password([mechanism, ..])
            | ClientLogin::DelegationToken([mechanism, ..]) => mechanism,
            ClientLogin::UnsignedToken(_) | ClientLogin::SignedToken(_) => "OAUTHBEARER",
        }
    }

    fn java_settings(self) -> Vec<(String, String)> {
        let mut settings = owned(&[("sasl.mechanism", self.mechanism())]);
        let options = match self {
            ClientLogin::Password([_, user, password]) => {
                format!(r#"username="{user}" password="{password}""#)
            }
            ClientLogin::DelegationToken([_, id, hmac]) => {
                format!(r#"username="{id}" password="{hmac}" tokenauth="true""#)
            }
            ClientLogin::UnsignedToken(user) => {
                format!(r#"unsecuredLoginStringClaim_sub="{user}""#)
            }
            ClientLogin::SignedToken(file) => {
                let handler = format!("{OAUTH_PACKAGE}.OAuthBearerLoginCallbackHandler");
                let url = format!("file:{}", path(file));
                settings.extend(owned(&[
                    ("sasl.login.callback.handler.class", &handler),
                    ("sasl.oauthbearer.token.endpoint.url", &url),
                ]));
                String::new()
            }
        };
        let jaas = format!("{} required {options};", login_module(self.mechanism()));
        settings.push(("sasl.jaas.config".to_owned(), jaas));
        settings
    }

    /// The keys `tokenauth` and `token.file` are those of the client programs: librdkafka has none for them.
    fn librdkafka_settings(self) -> Vec<(String, String)> {
        let mut settings = match self {
            ClientLogin::Password([_, user, password]) => {
                owned(&[("sasl.username", user), ("sasl.password", password)])
            }
            ClientLogin::DelegationToken([_, id, hmac]) => owned(&[
                ("sasl.username", id),
                ("sasl.password", hmac),
                ("tokenauth", "true"),
            ]),
            ClientLogin::UnsignedToken(user) => owned(&[("sasl.username", user)]),
            ClientLogin::SignedToken(file) => owned(&[("token.file", &path(file))]),
        };
        settings.extend(owned(&[("sasl.mechanism", self.mechanism())]));
        settings
    }
}

fn owned(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let pair = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    pairs.iter().map(pair).collect()
}
