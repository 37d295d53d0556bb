//! The settings of the client, from properties with Kafka's names. Properties that would be unsafe
//! to ignore are rejected.

use std::time::Duration;

use protocol::config_values::ValidatedConfigValues;
use security::connector::{ClientSecurityConnector, is_security_key};

use super::{ClientResult, ToolClientError};

/// An election takes a fraction of this once the cluster has noticed a failure. A partition that
/// has no leader for longer waits for a broker to return.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// How a client connects, and how long it waits.
#[derive(Clone, Debug)]
pub struct ToolClientSettings {
    /// `client.id`.
    pub client_id: String,
    /// `security.protocol`, `ssl.*` and `sasl.*`.
    pub connector: ClientSecurityConnector,
    /// `request.timeout.ms`: the timeout of a single request.
    pub request_timeout: Duration,
    /// `default.api.timeout.ms`: the timeout of a call with all its retries.
    pub api_timeout: Duration,
    /// How long a missing leader or controller is waited for.
    pub election_timeout: Duration,
    /// `socket.connection.setup.timeout.ms`.
    pub connect_timeout: Duration,
    /// `retry.backoff.ms`.
    pub retry_backoff: Duration,
    /// `retry.backoff.max.ms`.
    pub retry_backoff_longest: Duration,
}

impl ToolClientSettings {
    /// Reads the settings from `values`, and loads the stores that they name. `client_id` is the default of `client.id`.
    pub fn new(
        values: &ValidatedConfigValues,
        client_id: &str,
    ) -> ClientResult<ToolClientSettings> {
        let connector =
            ClientSecurityConnector::from_properties(&|key| values.given().get(key).cloned());
        Ok(ToolClientSettings {
            client_id: values.text("client.id").unwrap_or(client_id.to_owned()),
            connector: connector.map_err(|error| ToolClientError::Settings(error.to_string()))?,
            request_timeout: values.millis("request.timeout.ms"),
            api_timeout: values.millis("default.api.timeout.ms"),
            election_timeout: match values.is_given("default.api.timeout.ms") {
                true => values.millis("default.api.timeout.ms"),
                false => ELECTION_TIMEOUT,
            },
            connect_timeout: values.millis("socket.connection.setup.timeout.ms"),
            retry_backoff: values.millis("retry.backoff.ms"),
            retry_backoff_longest: values.millis("retry.backoff.max.ms"),
        })
    }
}

/// Returns the unknown keys, except those that the connector reads.
pub fn unknown(values: &ValidatedConfigValues) -> impl Iterator<Item = &str> {
    values.unknown().filter(|key| !is_security_key(key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::known_properties;

    fn values(pairs: &[(&str, &str)]) -> Result<ValidatedConfigValues, String> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let given = pairs.iter().map(owned).collect();
        ValidatedConfigValues::new(given, known_properties::producer).map_err(|error| error.message)
    }

    #[test]
    fn unusable_security_settings_are_refused() {
        let of = |protocol| {
            ToolClientSettings::new(&values(&[("security.protocol", protocol)]).unwrap(), "")
        };
        let rejection = of("SASL_PLAINTEXT").unwrap_err().to_string();
        assert!(rejection.contains("sasl.mechanism"), "{rejection}");
        assert!(of(" plaintext ").is_ok());
        assert!(values(&[("security.protocol", "TLS")]).is_err());
    }

    #[test]
    fn defaults_match_kafka_and_unknown_keys_are_listed() {
        let given = values(&[
            ("request.timeout.ms", "5000 "),
            ("retries", "3"),
            ("acks", "1"),
            ("no.such.key", "1"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.mechanisms", "PLAIN"),
            ("ssl.truststore.location", "a"),
            ("ssl.truststore.locaton", "a"),
        ]);
        let given = given.unwrap();
        let settings = ToolClientSettings::new(&given, "tool").unwrap();
        assert_eq!(settings.request_timeout, Duration::from_secs(5));
        assert_eq!(settings.api_timeout, Duration::from_secs(60));
        assert_eq!(settings.client_id, "tool");
        assert_eq!(
            unknown(&given).collect::<Vec<&str>>(),
            ["no.such.key", "sasl.mechanisms", "ssl.truststore.locaton"]
        );
    }

    #[test]
    fn invalid_values_are_refused_with_the_expected_type() {
        for (key, value, allowed) in [
            ("batch.size", "16k", "Not a number of type INT"),
            ("request.timeout.ms", "-1", "Value must be at least 0"),
            (
                "enable.idempotence",
                "yes",
                "Expected value to be either true or false",
            ),
            ("acks", "quorum", "String must be one of: all, -1, 0, 1"),
        ] {
            assert_eq!(
                values(&[(key, value)]).unwrap_err(),
                format!("Invalid value {value} for configuration {key}: {allowed}")
            );
        }
    }
}
