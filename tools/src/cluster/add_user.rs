//! `chiplog cluster add-user`: creates the user of an application, with its rights and its file of client properties.
//!
//! Invariant: a user that exists is not changed. The password is stored last, so a failed command can be repeated.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use client::ToolClusterClient;
use controller::acls::AclOperation::{Create, Read, Write as WriteRecords};
use controller::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use protocol::messages::create_acls::{AclCreation, CreateAclsRequest};

use super::CLIENT_ID;
use super::init::{client_file, line, new_password, write_secret};
use crate::configs::scram;
use crate::connection_options::{ToolConnectionOptions, required};
use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};

/// The administrator's properties that the user's file gets too, by the start of their keys.
const SHARED: [&str; 3] = ["security.protocol", "ssl.truststore.", "ssl.endpoint."];

/// The options of `add-user`.
#[derive(Args)]
#[command(
    after_help = "Each right can be repeated. A name that ends with * stands for all that begin with it."
)]
pub struct AddUserOptions {
    /// The name of the user.
    #[arg(value_parser = user_name)]
    name: String,
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// It may create this topic, and produce to it.
    #[arg(long, value_name = "TOPIC", value_parser = topic_pattern)]
    write: Vec<String>,
    /// It may consume this topic.
    #[arg(long, value_name = "TOPIC", value_parser = topic_pattern)]
    read: Vec<String>,
    /// It may be a member of this group.
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// It may use this transactional id.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The new file for its client properties; NAME.properties by default.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

pub fn run(options: &AddUserOptions, out: &mut dyn Write) -> ToolResult {
    let name = &options.name;
    let client = &mut options.connect.client(CLIENT_ID)?;
    let of_admin = required(options.connect.command_config(), "command-config")?;
    let mut shared = input_file::resolved(input_file::properties(Some(of_admin))?);
    shared.retain(|key, _| SHARED.iter().any(|it| key.starts_with(it)));
    if !scram::described(client, Some(name))?.is_empty() {
        return Err(ToolError::message(format!(
            "The user {name} exists. `chiplog acls` changes its rights, and `chiplog configs` its password."
        )));
    }
    let servers = line("bootstrap.servers", options.connect.bootstrap_server()?);
    let lines = shared.iter().map(|(key, value)| line(key, value));
    let (connection, password) = (servers + &String::from_iter(lines), new_password());
    let path = (options.file.clone()).unwrap_or_else(|| format!("{name}.properties").into());
    write_secret(&path, &client_file(&connection, name, &password))?;
    allow(client, options).inspect_err(|_| drop(fs::remove_file(&path)))?;
    let credential = [("SCRAM-SHA-512".to_owned(), format!("password={password}"))];
    scram::alter(client, name, &credential.into(), &[]).map_err(|error| {
        let path = path.display();
        ToolError::message(format!(
            "The password in {path} may not be stored: {error}\nIf it does not work, delete that file and repeat the command."
        ))
    })?;
    scram::wait_until_known(client, name);
    Ok(writeln!(
        out,
        "Added the user {name}, whose client properties are in {}.",
        path.display()
    )?)
}

fn allow(client: &mut ToolClusterClient, options: &AddUserOptions) -> ToolResult {
    let rights: [(&[String], ResourceType, AclOperation); 5] = [
        (&options.write, ResourceType::Topic, WriteRecords),
        (&options.write, ResourceType::Topic, Create),
        (&options.read, ResourceType::Topic, Read),
        (&options.group, ResourceType::Group, Read),
        (
            &options.transactional_id,
            ResourceType::TransactionalId,
            WriteRecords,
        ),
    ];
    let mut creations = Vec::new();
    for (names, kind, operation) in rights {
        for name in names {
            let (name, pattern) = match name.strip_suffix('*').filter(|it| !it.is_empty()) {
                Some(prefix) => (prefix, PatternType::Prefixed),
                None => (name.as_str(), PatternType::Literal),
            };
            creations.push(AclCreation {
                resource_type: kind as i8,
                resource_name: name.into(),
                resource_pattern_type: pattern as i8,
                principal: format!("User:{}", options.name).into(),
                host: "*".into(),
                operation: operation as i8,
                permission_type: AclPermissionType::Allow as i8,
            });
        }
    }
    Ok(crate::acls::create(
        client,
        &CreateAclsRequest { creations },
    )?)
}

fn topic_pattern(text: &str) -> Result<String, String> {
    if text != "*" {
        protocol::topic_name::validate(text.strip_suffix('*').unwrap_or(text))?;
    }
    Ok(text.to_owned())
}

/// The name is also that of a file, and `User:*` would be everybody.
fn user_name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.@".contains(it);
    match text.starts_with(|it: char| it.is_ascii_alphanumeric()) && text.chars().all(is_allowed) {
        true => Ok(text.to_owned()),
        false => Err("it must begin with a letter or a digit, and have only those and - _ . @"),
    }
}
