//! Describes and alters SCRAM credentials of users. They are computed here, so that no password is
//! sent to the cluster.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

use protocol::error::ErrorCode;
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResult, UserName,
};
use protocol::scram_formatter::ScramMechanism;
use serde_json::{Value, json};

use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::terminal;
use client::{ToolClientError, ToolClusterClient};

const POLL_PAUSE: Duration = Duration::from_millis(50);

const ITERATIONS_MIN: i32 = 4096;
/// The length of a salt: 130 random bits, encoded in 32 letters and digits.
const SALT_LETTERS: usize = 26;
const LETTERS: &[u8; 32] = b"0123456789abcdefghijklmnopqrstuv";

/// Sets and deletes credentials of a user.
pub fn alter(
    client: &mut ToolClusterClient,
    user: &str,
    additions: &BTreeMap<String, String>,
    deletions: &[String],
) -> ToolResult {
    let deletions = deletions.iter().filter_map(|name| {
        Some(ScramCredentialDeletion {
            name: user.into(),
            mechanism: ScramMechanism::from_name(name)? as i8,
        })
    });
    let upsertions = additions.iter().filter_map(|(name, value)| {
        let mechanism = ScramMechanism::from_name(name)?;
        Some(upsertion(user, mechanism, value))
    });
    let request = AlterUserScramCredentialsRequest {
        deletions: deletions.collect(),
        upsertions: upsertions.collect::<ToolResult<_>>()?,
    };
    client.change(|client| {
        let results = client.send_to_controller(&request)?.results.into_iter();
        let outcomes = results.map(|result| (result.error_code, result.error_message));
        Ok(outcomes.collect())
    })?;
    Ok(())
}

fn upsertion<'a>(
    user: &'a str,
    mechanism: ScramMechanism,
    value: &str,
) -> ToolResult<ScramCredentialUpsertion<'a>> {
    let (iterations, password) = parse(mechanism, value)?;
    if user.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    if password.is_empty() {
        return Err(unacceptable("Password must not be empty"));
    }
    let salt = salt()?;
    let salted = mechanism.salted_password(password.as_bytes(), &salt, iterations.unsigned_abs());
    Ok(ScramCredentialUpsertion {
        name: user.into(),
        mechanism: mechanism as i8,
        iterations,
        salt: salt.into(),
        salted_password: salted.into(),
    })
}

/// Creates the error with which Kafka's client rejects a credential.
fn unacceptable(text: &str) -> ToolError {
    ToolClientError::with_message(ErrorCode::UnacceptableCredential, text.to_owned()).into()
}

/// Parses `[iterations=<n>,]password=<password>`. Without iterations or with -1, returns the
/// minimum.
fn parse(mechanism: ScramMechanism, value: &str) -> ToolResult<(i32, &str)> {
    let name = mechanism.name();
    let invalid = || {
        // Kafka prints the name of the Java constant.
        let constant = name.replace('-', "_");
        let shown = without_password(value);
        ToolError::usage(format!("Invalid credential property {constant}={shown}"))
    };
    let (iterations, password) = match value.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',').ok_or_else(invalid)?,
        None => ("-1", value),
    };
    let password = password.strip_prefix("password=").ok_or_else(invalid)?;
    let digits = iterations.strip_prefix('-').unwrap_or(iterations);
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid());
    }
    let number = iterations
        .parse::<i32>()
        .map_err(|_| ToolError::usage(format!("For input string: \"{iterations}\"")))?;
    let number = match number {
        -1 => ITERATIONS_MIN,
        number => number,
    };
    match number < ITERATIONS_MIN {
        true => Err(ToolError::usage(format!(
            "Iterations {number} is less than the minimum {ITERATIONS_MIN} required for {name}"
        ))),
        false => Ok((number, password)),
    }
}

/// An invalid credential for an error. Anything but the leading iterations may be the password.
fn without_password(value: &str) -> String {
    let (first, rest) = value.split_at(value.find(',').map_or(value.len(), |at| at + 1));
    let number = first.strip_prefix("iterations=");
    let is_number = |text: &str| text.trim_end_matches(',').parse::<i32>().is_ok();
    let (iterations, rest) = match number {
        Some(number) if is_number(number) || rest.starts_with("password=") => (first, rest),
        _ => ("", value),
    };
    match rest {
        "" => iterations.to_owned(),
        _ if rest.starts_with("password=") => format!("{iterations}password=[hidden]"),
        _ => format!("{iterations}[hidden]: the form is [iterations=NUMBER,password=PASSWORD]"),
    }
}

fn salt() -> ToolResult<Vec<u8>> {
    let mut salt = vec![0; SALT_LETTERS];
    getrandom::fill(&mut salt).map_err(|error| ToolError::message(error.to_string()))?;
    for byte in &mut salt {
        *byte = LETTERS[usize::from(*byte) % LETTERS.len()];
    }
    Ok(salt)
}

/// Prints the credentials of one user or of all users.
pub fn describe(
    client: &mut ToolClusterClient,
    user: Option<&str>,
    out: &mut dyn Write,
) -> ToolResult {
    for found in credentials(client, user)? {
        let infos = found.credential_infos.iter();
        let infos = infos.map(|it| format!("{}=iterations={}", name(it.mechanism), it.iterations));
        writeln!(
            out,
            "SCRAM credential configs for user-principal '{}' are {}",
            terminal::cell(&found.user),
            join(infos, ", ")
        )?;
    }
    Ok(())
}

/// Returns the credentials as JSON, with one value per user.
pub fn described(client: &mut ToolClusterClient, user: Option<&str>) -> ToolResult<Vec<Value>> {
    let found = credentials(client, user)?.into_iter();
    let rows = found.map(|found| {
        let infos = found.credential_infos.iter();
        let infos = infos.map(|it| (name(it.mechanism), json!({"iterations": it.iterations})));
        json!({"entity": {"user": found.user}, "scram": BTreeMap::from_iter(infos)})
    });
    Ok(rows.collect())
}

/// Returns when each broker that answers knows the user, or at the client's timeout.
pub fn wait_until_known(client: &mut ToolClusterClient, user: &str) {
    let request = DescribeUserScramCredentialsRequest {
        users: Some(vec![UserName { name: user.into() }]),
    };
    let deadline = client.deadline();
    for broker in client.broker_ids() {
        while let Ok(response) = client.send_to_broker(broker, &request)
            && response.results.iter().any(|it| it.error_code != 0)
            && Instant::now() < deadline
        {
            client::backoff::pause(POLL_PAUSE);
        }
    }
}

fn credentials(
    client: &mut ToolClusterClient,
    user: Option<&str>,
) -> ToolResult<Vec<DescribeUserScramCredentialsResult<'static>>> {
    let request = DescribeUserScramCredentialsRequest {
        users: user.map(|name| vec![UserName { name: name.into() }]),
    };
    let response = client.retry_at_any(&request)?;
    ToolClientError::check(response.error_code, response.error_message)?;
    // The result of a user without credentials has an error code.
    let found = response.results.into_iter();
    Ok(found.filter(|result| result.error_code == 0).collect())
}

fn name(mechanism: i8) -> &'static str {
    ScramMechanism::from_wire(mechanism).map_or("UNKNOWN", ScramMechanism::name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iterations_are_parsed_as_by_kafka() {
        let read = |value: &str| {
            parse(ScramMechanism::Sha256, value)
                .map(|(iterations, password)| (iterations, password.to_owned()))
                .map_err(|failure| failure.to_string())
        };
        let is = |iterations, password: &str| Ok((iterations, password.to_owned()));
        assert_eq!(read("password=a=b,c"), is(4096, "a=b,c"));
        assert_eq!(read("iterations=-1,password="), is(4096, ""));
        assert_eq!(read("iterations=8192,password=x"), is(8192, "x"));
        for (value, text) in [
            (
                "pasword=x",
                "Invalid credential property SCRAM_SHA_256=[hidden]: the form is \
                 [iterations=NUMBER,password=PASSWORD]",
            ),
            (
                "iterations=8192,x",
                "Invalid credential property SCRAM_SHA_256=iterations=8192,[hidden]: the form is \
                 [iterations=NUMBER,password=PASSWORD]",
            ),
            (
                "iterations=8192",
                "Invalid credential property SCRAM_SHA_256=iterations=8192",
            ),
            (
                "iterations=few,password=x",
                "Invalid credential property SCRAM_SHA_256=iterations=few,password=[hidden]",
            ),
            ("iterations=,password=x", "For input string: \"\""),
            (
                "iterations=9999999999,password=x",
                "For input string: \"9999999999\"",
            ),
            (
                "iterations=1,password=x",
                "Iterations 1 is less than the minimum 4096 required for SCRAM-SHA-256",
            ),
        ] {
            assert_eq!(read(value), Err(text.to_owned()));
        }
    }
}
