//! `chiplog delegation-tokens`: creates, renews, expires and describes delegation tokens, with
//! kafka-delegation-tokens' flags and lines.

use std::io::Write;

use chrono::{DateTime, Local};
use clap::Args;
use protocol::base64;
use protocol::error::ErrorCode;
use protocol::messages::create_delegation_token::{
    CreatableRenewers, CreateDelegationTokenRequest,
};
use protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenOwner, DescribeDelegationTokenRequest,
};
use protocol::messages::expire_delegation_token::ExpireDelegationTokenRequest;
use protocol::messages::renew_delegation_token::RenewDelegationTokenRequest;
use serde_json::{Value, json};

use crate::connection_options::{
    ToolConnectionOptions, ToolOutputFormatOptions, given_names, required,
};
use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::{ClientResult, ToolClientError, ToolClusterClient, terminal};

const HEADING: &str = "TOKENID HMAC OWNER REQUESTER RENEWERS ISSUEDATE EXPIRYDATE MAXDATE";
const COLUMN_WIDTHS: [usize; 8] = [15, 30, 15, 15, 25, 15, 15, 15];

/// kafka-delegation-tokens' options, under its names.
#[derive(Args)]
pub struct DelegationTokenCommandOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// Create a token. It needs --max-life-time-period.
    #[arg(long)]
    create: bool,
    /// Renew a token. It needs --hmac and --renew-time-period.
    #[arg(long)]
    renew: bool,
    /// Expire a token. It needs --hmac and --expiry-time-period.
    #[arg(long)]
    expire: bool,
    /// Describe the tokens of --owner-principal, or all that the user may see.
    #[arg(long)]
    describe: bool,
    /// The owner, such as User:alice. With --describe it can be repeated.
    #[arg(long, value_name = "principal")]
    owner_principal: Vec<String>,
    /// A user who may renew the new token, such as User:bob; can be repeated.
    #[arg(long, value_name = "principal")]
    renewer_principal: Vec<String>,
    /// The longest life of the token in milliseconds; -1 for delegation.token.max.lifetime.ms.
    #[arg(long, value_name = "ms", allow_negative_numbers = true)]
    max_life_time_period: Option<i64>,
    /// How long the token is valid from now, in milliseconds; -1 for delegation.token.expiry.time.ms.
    #[arg(long, value_name = "ms", allow_negative_numbers = true)]
    renew_time_period: Option<i64>,
    /// When the token expires, in milliseconds from now; -1 for at once.
    #[arg(long, value_name = "ms", allow_negative_numbers = true)]
    expiry_time_period: Option<i64>,
    /// The HMAC of the token, in Base64.
    #[arg(long, value_name = "hmac")]
    hmac: Option<String>,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

/// A token as it is printed. Times are milliseconds since 1970.
struct PrintedDelegationToken {
    id: String,
    hmac: String,
    owner: String,
    requester: String,
    renewers: Vec<String>,
    issued_ms: i64,
    expires_ms: i64,
    max_ms: i64,
}

pub fn run(options: &DelegationTokenCommandOptions, out: &mut dyn Write) -> ToolResult {
    check(options)?;
    let client = &mut options.connect.client("chiplog-delegation-tokens")?;
    let mut text = Vec::new();
    let result = if options.create {
        create(client, options, &mut text)
    } else if options.describe {
        describe(client, options, &mut text)
    } else {
        change_expiry(client, options, &mut text)
    };
    match &result {
        _ if !options.output.is_json() => out.write_all(&text)?,
        Ok(json) => writeln!(out, "{json}")?,
        Err(_) => {}
    }
    match result {
        Err(ToolError::Client(error))
            if error.code() == Some(ErrorCode::DelegationTokenRequestNotAllowed) =>
        {
            Err(ToolError::Message(format!(
                "{error} They need a login by SASL or with a certificate, not with a token: see \
                 --command-config."
            )))
        }
        result => result.map(drop),
    }
}

/// Like the other actions, writes the lines of Kafka's tool and returns the result as JSON.
fn create(
    client: &mut ToolClusterClient,
    options: &DelegationTokenCommandOptions,
    text: &mut dyn Write,
) -> ToolResult<Value> {
    let lifetime = options.max_life_time_period.as_ref();
    let max_lifetime_ms = *required(lifetime, "max-life-time-period")?;
    let renewers = principals(&options.renewer_principal)?;
    let renewer = |&(kind, name): &(&str, &str)| CreatableRenewers {
        principal_type: kind.to_owned().into(),
        principal_name: name.to_owned().into(),
    };
    let mut request = CreateDelegationTokenRequest {
        renewers: renewers.iter().map(renewer).collect(),
        max_lifetime_ms,
        ..Default::default()
    };
    if let Some(&(kind, name)) = principals(&options.owner_principal)?.first() {
        request.owner_principal_type = Some(kind.into());
        request.owner_principal_name = Some(name.into());
    }
    let renewers: Vec<String> = renewers.iter().map(|it| principal(it.0, it.1)).collect();
    writeln!(
        text,
        "Calling create token operation with renewers :[{}] , max-life-time-period :{max_lifetime_ms}",
        renewers.join(", ")
    )?;
    let it = client.retry(|client| {
        let response = client.send_to_any(&request)?;
        ToolClientError::check(response.error_code, None).map(|()| response)
    })?;
    let token = PrintedDelegationToken {
        hmac: base64::encode(&it.hmac),
        owner: principal(&it.principal_type, &it.principal_name),
        requester: principal(
            &it.token_requester_principal_type,
            &it.token_requester_principal_name,
        ),
        renewers,
        issued_ms: it.issue_timestamp_ms,
        expires_ms: it.expiry_timestamp_ms,
        max_ms: it.max_timestamp_ms,
        id: it.token_id.into_owned(),
    };
    writeln!(text, "Created delegation token with tokenId : {}", token.id)?;
    print(std::slice::from_ref(&token), text)?;
    Ok(token.json())
}

fn describe(
    client: &mut ToolClusterClient,
    options: &DelegationTokenCommandOptions,
    text: &mut dyn Write,
) -> ToolResult<Value> {
    let owners = principals(&options.owner_principal)?;
    match join(owners.iter().map(|it| principal(it.0, it.1)), ", ").as_str() {
        "" => writeln!(text, "Calling describe token operation for current user.")?,
        names => writeln!(
            text,
            "Calling describe token operation for owners: [{names}]"
        )?,
    }
    let owner = |&(kind, name): &(&str, &str)| DescribeDelegationTokenOwner {
        principal_type: kind.to_owned().into(),
        principal_name: name.to_owned().into(),
    };
    // Kafka's tool sends an empty list, which selects no token.
    let request = DescribeDelegationTokenRequest {
        owners: (!owners.is_empty()).then(|| owners.iter().map(owner).collect()),
    };
    let response = client.retry_at_any(&request)?;
    ToolClientError::check(response.error_code, None)?;
    let tokens = response.tokens.into_iter().map(|it| {
        let renewers = it.renewers.iter();
        let renewers = renewers.map(|it| principal(&it.principal_type, &it.principal_name));
        PrintedDelegationToken {
            hmac: base64::encode(&it.hmac),
            owner: principal(&it.principal_type, &it.principal_name),
            requester: principal(
                &it.token_requester_principal_type,
                &it.token_requester_principal_name,
            ),
            renewers: renewers.collect(),
            issued_ms: it.issue_timestamp,
            expires_ms: it.expiry_timestamp,
            max_ms: it.max_timestamp,
            id: it.token_id.into_owned(),
        }
    });
    let tokens: Vec<PrintedDelegationToken> = tokens.collect();
    write!(text, "Total number of tokens : {}", tokens.len())?;
    print(&tokens, text)?;
    Ok(tokens.iter().map(PrintedDelegationToken::json).collect())
}

fn change_expiry(
    client: &mut ToolClusterClient,
    options: &DelegationTokenCommandOptions,
    text: &mut dyn Write,
) -> ToolResult<Value> {
    let hmac = base64::decode(required(options.hmac.as_deref(), "hmac")?.trim());
    let hmac = hmac.ok_or_else(|| ToolError::usage("The value of --hmac is not Base64"))?;
    let (action, period, option) = match options.renew {
        true => ("renew", &options.renew_time_period, "renew-time-period"),
        false => ("expire", &options.expiry_time_period, "expiry-time-period"),
    };
    let period_ms = *required(period.as_ref(), option)?;
    // Kafka's tool repeats the HMAC, which is a password.
    writeln!(
        text,
        "Calling {action} token operation with hmac :[hidden] , {action}-time-period :{period_ms}"
    )?;
    let expires_ms = client.retry(|client| match options.renew {
        true => renew(client, &hmac, period_ms),
        false => expire(client, &hmac, period_ms),
    })?;
    let date = date(expires_ms);
    write!(
        text,
        "Completed {action} operation. New expiry date : {date}"
    )?;
    Ok(json!({"expiryTimestamp": expires_ms}))
}

fn renew(client: &mut ToolClusterClient, hmac: &[u8], renew_period_ms: i64) -> ClientResult<i64> {
    let response = client.send_to_any(&RenewDelegationTokenRequest {
        hmac: hmac.into(),
        renew_period_ms,
    })?;
    ToolClientError::check(response.error_code, None).map(|()| response.expiry_timestamp_ms)
}

fn expire(client: &mut ToolClusterClient, hmac: &[u8], period_ms: i64) -> ClientResult<i64> {
    let response = client.send_to_any(&ExpireDelegationTokenRequest {
        hmac: hmac.into(),
        expiry_time_period_ms: period_ms,
    })?;
    ToolClientError::check(response.error_code, None).map(|()| response.expiry_timestamp_ms)
}

fn print(tokens: &[PrintedDelegationToken], text: &mut dyn Write) -> ToolResult {
    let heading = HEADING.split(' ').map(str::to_owned).collect();
    for row in [heading]
        .into_iter()
        .chain(tokens.iter().map(PrintedDelegationToken::cells))
    {
        let cells = row.iter().zip(COLUMN_WIDTHS);
        let cells = cells.map(|(cell, width)| format!("{:width$}", terminal::cell(cell)));
        writeln!(text, "\n{}", join(cells, " "))?;
    }
    Ok(())
}

impl PrintedDelegationToken {
    fn cells(&self) -> Vec<String> {
        let mut cells =
            Vec::from([&self.id, &self.hmac, &self.owner, &self.requester].map(String::clone));
        cells.push(format!("[{}]", self.renewers.join(", ")));
        cells.extend([self.issued_ms, self.expires_ms, self.max_ms].map(date));
        cells
    }

    fn json(&self) -> Value {
        json!({
            "tokenId": self.id,
            "hmac": self.hmac,
            "owner": self.owner,
            "requester": self.requester,
            "renewers": self.renewers,
            "issueTimestamp": self.issued_ms,
            "expiryTimestamp": self.expires_ms,
            "maxTimestamp": self.max_ms,
        })
    }
}

/// Formats a time in the local zone, or as a number if no calendar reaches it.
fn date(millis: i64) -> String {
    let time = DateTime::from_timestamp_millis(millis).map(|it| it.with_timezone(&Local));
    time.map_or(millis.to_string(), |it| {
        it.format("%Y-%m-%dT%H:%M").to_string()
    })
}

fn principal(kind: &str, name: &str) -> String {
    format!("{kind}:{name}")
}

/// Splits principals into their types and names.
fn principals(texts: &[String]) -> ToolResult<Vec<(&str, &str)>> {
    let parts = texts.iter().map(|text| {
        let (kind, name) = text.trim().split_once(':').ok_or_else(|| {
            ToolError::usage(format!(
                "expected a string in format principalType:principalName but got {text}"
            ))
        })?;
        // Other commas belong to the name, as in that of a certificate.
        let is_list = name
            .split(',')
            .skip(1)
            .any(|it| it.trim().starts_with("User:"));
        match is_list || (kind != "User" && kind.eq_ignore_ascii_case("User")) {
            true => Err(ToolError::usage(format!(
                "{text} is not of the form User:NAME. Repeat the option for each user."
            ))),
            false => Ok((kind, name)),
        }
    });
    parts.collect()
}

fn check(options: &DelegationTokenCommandOptions) -> ToolResult {
    let mut actions = given_names([
        ("create", options.create),
        ("renew", options.renew),
        ("expire", options.expire),
        ("describe", options.describe),
    ]);
    let (Some(action), None) = (actions.next(), actions.next()) else {
        return Err(ToolError::usage(
            "Command must include exactly one action: --create, --renew, --expire or --describe",
        ));
    };
    let changes_expiry = options.renew || options.expire;
    let has_owner = !options.owner_principal.is_empty();
    let has_renewer = !options.renewer_principal.is_empty();
    let has_lifetime = options.max_life_time_period.is_some();
    let has_renewal = options.renew_time_period.is_some();
    let has_expiry = options.expiry_time_period.is_some();
    let mut inapplicable = given_names([
        ("hmac", options.hmac.is_some() && !changes_expiry),
        ("owner-principal", has_owner && changes_expiry),
        ("renewer-principal", has_renewer && options.renew),
        ("max-life-time-period", has_lifetime && !options.create),
        ("renew-time-period", has_renewal && !options.renew),
        ("expiry-time-period", has_expiry && !options.expire),
    ]);
    match inapplicable.next() {
        Some(option) => Err(ToolError::conflict(action, option)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_users_is_no_principal_but_the_name_of_a_certificate_is() {
        let is_accepted = |text: &str| principals(&[text.to_owned()]).is_ok();
        assert!(is_accepted("User:CN=a,OU=b"));
        for text in ["bob", "user:bob", "User:bob,User:eve", "User:bob, User:eve"] {
            assert!(!is_accepted(text), "{text}");
        }
    }
}
