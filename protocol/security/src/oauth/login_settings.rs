//! Where a client gets its tokens and when it renews them, as Kafka's two login callback handlers
//! read it from the settings and the JAAS entry.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use serde_json::Value;

use super::endpoint::OAuthProviderUrlOrFile;
use super::http::{self, HttpTimeouts};
use super::initial_response;
use super::jwt::JsonObject;
use super::retry::OAuthProviderRetryBackoff;
use super::setting_lookup::{
    OAuthCallbackHandlerClass, OAuthCallbackHandlerRole, OAuthSettingLookupFn,
};
use crate::secret::Secret;

pub const URL_KEY: &str = "sasl.oauthbearer.token.endpoint.url";
const BACKOFF_KEYS: [&str; 2] = [
    "sasl.login.retry.backoff.ms",
    "sasl.login.retry.backoff.max.ms",
];

/// How a client logs in with OAUTHBEARER.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuthLoginSettings {
    pub(super) origin: OAuthTokenSourceSettings,
    pub(super) subject_claim: String,
    pub(super) extensions: BTreeMap<String, Secret>,
    pub(super) backoff: OAuthProviderRetryBackoff,
    pub(super) refresh: OAuthTokenRefreshSettings,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OAuthTokenSourceSettings {
    /// The client writes its own tokens, with these claims besides the times.
    Unsigned {
        claims: JsonObject,
        lifetime_seconds: u32,
    },
    /// A file has the token, or a server grants it for client credentials (RFC 6749, section 4.4).
    Provider {
        endpoint: OAuthProviderUrlOrFile,
        /// The header `Authorization`; empty for a file.
        authorization: Secret,
        form: String,
        timeouts: HttpTimeouts,
    },
}

/// The settings `sasl.login.refresh.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OAuthTokenRefreshSettings {
    /// The share of a token's lifetime after which it is renewed.
    factor_permille: i64,
    /// The most that is added to that share at random.
    jitter_permille: i64,
    period_ms_min: i64,
    /// The least time between the renewal and the token's end.
    buffer_ms: i64,
}

impl OAuthLoginSettings {
    /// Parses the settings of a client or of a listener's mechanism, and the options of the JAAS entry.
    pub fn parse(
        lookup: &dyn Fn(&str) -> Option<String>,
        options: &BTreeMap<String, String>,
    ) -> Result<OAuthLoginSettings, String> {
        let settings = OAuthSettingLookupFn(lookup);
        let option = |name: &str| options.get(name).cloned();
        let (origin, subject_claim, extensions) =
            match settings.handler(OAuthCallbackHandlerRole::Login)? {
                OAuthCallbackHandlerClass::Signed => (
                    of_provider(settings, options)?,
                    settings.text_or("sasl.oauthbearer.sub.claim.name", "sub"),
                    extensions(options, "extension_")?,
                ),
                OAuthCallbackHandlerClass::Default | OAuthCallbackHandlerClass::Unsigned => {
                    let subject = OAuthSettingLookupFn(&option)
                        .text_or("unsecuredLoginPrincipalClaimName", "sub");
                    let origin = unsigned(options, &subject)?;
                    (
                        origin,
                        subject,
                        extensions(options, "unsecuredLoginExtension_")?,
                    )
                }
            };
        Ok(OAuthLoginSettings {
            origin,
            subject_claim,
            extensions,
            backoff: OAuthProviderRetryBackoff::parse(settings, BACKOFF_KEYS)?,
            refresh: OAuthTokenRefreshSettings::parse(settings)?,
        })
    }
}

fn of_provider(
    settings: OAuthSettingLookupFn<'_>,
    options: &BTreeMap<String, String>,
) -> Result<OAuthTokenSourceSettings, String> {
    let endpoint = OAuthProviderUrlOrFile::parse(settings, URL_KEY, options)?;
    let option = |name: &str| options.get(name).cloned();
    let options = OAuthSettingLookupFn(&option);
    let encodes = settings.text_or("sasl.oauthbearer.header.urlencode", "false");
    let credential = |name: &str| match options.text(name) {
        Some(text) if encodes.eq_ignore_ascii_case("true") => Ok(form_encoded(&text)),
        Some(text) => Ok(text),
        None => Err(format!(
            "the JAAS entry needs the option {name} for {URL_KEY}"
        )),
    };
    let authorization = match endpoint {
        OAuthProviderUrlOrFile::File(_) => String::new(),
        OAuthProviderUrlOrFile::Http(..) => {
            let both = format!(
                "{}:{}",
                credential("clientId")?,
                credential("clientSecret")?
            );
            format!("Basic {}", protocol::base64::encode(both.as_bytes()))
        }
    };
    let scope = options.text("scope");
    let scope = scope.map_or(String::new(), |it| format!("&scope={}", form_encoded(&it)));
    // Java's 0 is no limit, with which a server that never responds would stop all renewals.
    let timeout = |key: &str| match settings.number(key, 0)? {
        0 => Ok::<_, String>(Duration::from_millis(http::TIMEOUT_MS)),
        ms => Ok(Duration::from_millis(ms)),
    };
    Ok(OAuthTokenSourceSettings::Provider {
        endpoint,
        authorization: Secret(authorization),
        form: format!("grant_type=client_credentials{scope}"),
        timeouts: HttpTimeouts {
            connect: timeout("sasl.login.connect.timeout.ms")?,
            response: timeout("sasl.login.read.timeout.ms")?,
        },
    })
}

fn unsigned(
    options: &BTreeMap<String, String>,
    subject: &str,
) -> Result<OAuthTokenSourceSettings, String> {
    let mut claims = JsonObject::new();
    for (option, text) in options {
        let named = option.strip_prefix("unsecuredLogin");
        let Some((kind, name)) = named.and_then(|rest| rest.split_once("Claim_")) else {
            continue;
        };
        let value = match kind {
            _ if ["iat", "exp"].contains(&name) => None,
            "String" => Some(Value::from(text.as_str())),
            "Number" => text.trim().parse::<f64>().ok().map(Value::from),
            // The first character separates the elements.
            "List" => Some(match text.chars().next() {
                Some(first) if text.len() > 1 => text.split(first).skip(1).collect(),
                _ => Value::Array(Vec::new()),
            }),
            _ => continue,
        };
        let value = value.ok_or_else(|| format!("the JAAS option {option} is not valid"))?;
        claims.insert(name.to_owned(), value);
    }
    if !claims.get(subject).is_some_and(Value::is_string) {
        let role = OAuthCallbackHandlerRole::Login;
        return Err(format!(
            "OAUTHBEARER has no token: set {}={} and {URL_KEY}, or for an unsigned one the JAAS option \
             unsecuredLoginStringClaim_{subject}",
            role.key(),
            role.signed_class()
        ));
    }
    let option = |name: &str| options.get(name).cloned();
    Ok(OAuthTokenSourceSettings::Unsigned {
        claims,
        lifetime_seconds: OAuthSettingLookupFn(&option)
            .number("unsecuredLoginLifetimeSeconds", 3600)?,
    })
}

fn extensions(
    options: &BTreeMap<String, String>,
    prefix: &str,
) -> Result<BTreeMap<String, Secret>, String> {
    let mut extensions = BTreeMap::new();
    for (option, value) in options {
        let Some(key) = option.strip_prefix(prefix) else {
            continue;
        };
        if !initial_response::is_extension(key, value) {
            return Err(format!(
                "the JAAS option {option} is not valid: an extension has a name of letters other than \
                 auth, and a value in ASCII"
            ));
        }
        extensions.insert(key.to_owned(), Secret(value.clone()));
    }
    Ok(extensions)
}

/// Encodes a value as Java's `URLEncoder` does.
fn form_encoded(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        match byte {
            b' ' => encoded.push('+'),
            _ if byte.is_ascii_alphanumeric() || b".-*_".contains(&byte) => {
                encoded.push(byte.into())
            }
            _ => write!(encoded, "%{byte:02X}").expect("a string can be written to"),
        }
    }
    encoded
}

impl OAuthTokenRefreshSettings {
    fn parse(settings: OAuthSettingLookupFn<'_>) -> Result<OAuthTokenRefreshSettings, String> {
        let permille = |key: &str, default: &str| {
            let share = settings.text_or(key, default).parse::<f64>().ok();
            let share = share.filter(|share| (0.0..=1.0).contains(share));
            let share = share.ok_or_else(|| format!("{key} must be a number from 0 to 1"))?;
            Ok::<_, String>((share * 1000.0).round() as i64)
        };
        let millis = |key: &str, default: u16| {
            let seconds = settings.number(key, default);
            seconds.map(|seconds| i64::from(seconds) * 1000)
        };
        Ok(OAuthTokenRefreshSettings {
            factor_permille: permille("sasl.login.refresh.window.factor", "0.8")?,
            jitter_permille: permille("sasl.login.refresh.window.jitter", "0.05")?,
            period_ms_min: millis("sasl.login.refresh.min.period.seconds", 60)?,
            buffer_ms: millis("sasl.login.refresh.buffer.seconds", 300)?,
        })
    }

    /// The time until a token is renewed that has this age and this time left. `random` selects the jitter.
    pub fn delay_ms(&self, age_ms: i64, left_ms: i64, random: u8) -> i64 {
        let permille = self.factor_permille + self.jitter_permille * i64::from(random) / 255;
        let share = |ms: i64| ms.saturating_mul(permille.min(1000)) / 1000;
        if left_ms < self.period_ms_min + self.buffer_ms {
            return share(left_ms);
        }
        let delay_ms = share(age_ms.saturating_add(left_ms)).saturating_sub(age_ms);
        delay_ms.clamp(self.period_ms_min, left_ms - self.buffer_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_renewed_within_the_window() {
        let window = OAuthTokenRefreshSettings::parse(OAuthSettingLookupFn(&|_| None)).unwrap();
        for (age_s, left_s, random, delay_s) in [
            (0, 3600, 0, 2880),
            (0, 3600, 255, 3060),
            (600, 3000, 0, 2280),
            (0, 1000, 0, 700),
            (9000, 400, 0, 60),
            (0, 100, 0, 80),
        ] {
            let delay_ms = window.delay_ms(age_s * 1000, left_s * 1000, random);
            assert_eq!(delay_ms, delay_s * 1000, "{age_s} {left_s}");
        }
        assert!(window.delay_ms(i64::MAX, i64::MAX, 9) > 0);
    }
}
