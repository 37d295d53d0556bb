//! `chiplog configs`: describes and alters settings of topics, brokers, loggers, groups, client metrics and
//! quotas, with kafka-configs' flags and lines.

mod additions;
mod entity;
mod quotas;
pub mod resources;
pub mod scram;

use std::io::Write;
use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use crate::connection_options::{BrokerOrControllerConnectionOptions, ToolOutputFormatOptions};
use crate::tool_error::{ToolError, ToolResult, exit_code};
use client::join::join;
use client::{note, terminal};

use entity::ConfigEntityType::{
    BrokerLoggers, Brokers, ClientMetrics, Clients, Groups, Ips, Topics, Users,
};
use entity::{ConfigEntityNameArgs, ConfigEntitySelector, ConfigEntityType};

/// kafka-configs' options, under its names.
#[derive(Args)]
pub struct ConfigCommandOptions {
    #[command(flatten)]
    connect: BrokerOrControllerConnectionOptions,
    /// Alter the configuration for the entity.
    #[arg(long)]
    alter: bool,
    /// List configs for the given entity.
    #[arg(long)]
    describe: bool,
    /// List all configs, static ones and defaults included.
    #[arg(long)]
    all: bool,
    /// Type of entity (topics/clients/users/brokers/broker-loggers/ips/client-metrics/groups).
    #[arg(long)]
    entity_type: Vec<String>,
    #[command(flatten)]
    entity_names: ConfigEntityNameArgs,
    /// Key Value pairs of configs to add. Square brackets group values which contain commas:
    /// 'k1=v1,k2=[v1,v2,v2],k3=v3'.
    #[arg(long)]
    add_config: Option<String>,
    /// Path to a properties file with configs to add.
    #[arg(long)]
    add_config_file: Option<PathBuf>,
    /// Config keys to remove 'k1,k2'.
    #[arg(long, value_delimiter = ',')]
    delete_config: Vec<String>,
    /// Accepted without effect: there are no prompts.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    shortcuts: ConfigEntityShortcutFlags,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

/// Flags that set both type and name of an entity.
#[derive(Args)]
struct ConfigEntityShortcutFlags {
    /// The topic's name.
    #[arg(long)]
    topic: Option<String>,
    /// The client's ID.
    #[arg(long)]
    client: Option<String>,
    /// The config defaults for all clients.
    #[arg(long)]
    client_defaults: bool,
    /// The user's principal name.
    #[arg(long)]
    user: Option<String>,
    /// The config defaults for all users.
    #[arg(long)]
    user_defaults: bool,
    /// The broker's ID.
    #[arg(long)]
    broker: Option<String>,
    /// The config defaults for all brokers.
    #[arg(long)]
    broker_defaults: bool,
    /// The broker's ID for its logger config.
    #[arg(long)]
    broker_logger: Option<String>,
    /// The IP address.
    #[arg(long)]
    ip: Option<String>,
    /// The config defaults for all IPs.
    #[arg(long)]
    ip_defaults: bool,
    /// The name of a subscription to client metrics.
    #[arg(long)]
    client_metrics: Option<String>,
    /// The group's ID. Kafka 3.9 and clusters with ZooKeeper have no configs of groups.
    #[arg(long)]
    group: Option<String>,
}

impl ConfigEntityShortcutFlags {
    /// Returns the entities in Kafka's order: those with a name, then the defaults.
    fn entities(&self) -> Vec<ConfigEntitySelector> {
        let named = [
            (Topics, &self.topic),
            (Clients, &self.client),
            (Users, &self.user),
            (Brokers, &self.broker),
            (BrokerLoggers, &self.broker_logger),
            (Ips, &self.ip),
            (ClientMetrics, &self.client_metrics),
            (Groups, &self.group),
        ];
        let defaults = [
            (Clients, self.client_defaults),
            (Users, self.user_defaults),
            (Brokers, self.broker_defaults),
            (Ips, self.ip_defaults),
        ];
        let named = named.into_iter().filter_map(|(kind, name)| {
            let name = Some(name.clone()?);
            Some(ConfigEntitySelector { kind, name })
        });
        let defaults = defaults.into_iter().filter(|(_, given)| *given);
        let defaults = defaults.map(|(kind, _)| ConfigEntitySelector {
            kind,
            name: Some(String::new()),
        });
        named.chain(defaults).collect()
    }
}

pub fn run(options: &ConfigCommandOptions) -> ExitCode {
    let result = act(options, &mut terminal::stdout());
    exit_code(result, |failure| match failure {
        ToolError::Client(error) => {
            let mut words = join(std::env::args().skip(2), " ");
            // Kafka's tool repeats passwords too.
            if let Some(added) = options.add_config.as_deref().filter(|it| has_secret(it)) {
                words = words.replace(added, "[hidden]");
            }
            note!("Error while executing config command with args '{words}'");
            note!("{}: {error}", error.java_class());
        }
        failure => note!("{failure}"),
    })
}

/// Whether the text of `--add-config` may contain a password or a key.
fn has_secret(added: &str) -> bool {
    let marks = [
        "password",
        "secret",
        "jaas.config",
        "keystore.key",
        "SCRAM-",
    ];
    marks.iter().any(|mark| added.contains(mark))
}

fn act(options: &ConfigCommandOptions, out: &mut dyn Write) -> ToolResult {
    let entities = check(options)?;
    let mut client = options.connect.client("chiplog-configs")?;
    let kind = entities[0].kind;
    if options.describe {
        return match kind.resource() {
            Some(resource) => {
                resources::describe(&mut client, resource, &entities[0], options, out)
            }
            None => quotas::describe(&mut client, &entities, options, out),
        };
    }
    let additions = additions::read(options)?;
    let deletions = options.delete_config.iter();
    let deletions: Vec<String> = deletions.map(|key| key.trim().to_owned()).collect();
    let name = entities[0].name.as_deref().unwrap_or_default();
    match kind.resource() {
        Some(resource) => resources::alter(&mut client, resource, name, &additions, &deletions)?,
        None => quotas::alter(&mut client, &entities, &additions, &deletions)?,
    }
    let updated = match name {
        "" => format!("default config for {} in the cluster", kind.plural()),
        name => format!("config for {} {name}", kind.singular()),
    };
    Ok(writeln!(out, "Completed updating {updated}.")?)
}

/// Checks the combination of options, and returns the selected entities, at least one.
fn check(options: &ConfigCommandOptions) -> ToolResult<Vec<ConfigEntitySelector>> {
    if options.alter == options.describe {
        return Err(ToolError::usage(
            "Command must include exactly one action: --describe, --alter",
        ));
    }
    let adds = options.add_config.is_some();
    if options.describe && (adds || !options.delete_config.is_empty()) {
        let other = if adds { "add-config" } else { "delete-config" };
        return Err(ToolError::conflict("describe", other));
    }
    let entities = entities(options)?;
    let kind = entities[0].kind;
    check_names(&entities)?;
    if options.describe && kind == BrokerLoggers && !entities.iter().any(|entity| entity.is_named())
    {
        return Err(ToolError::usage(format!(
            "an entity name must be specified with --describe of {}",
            plurals(&entities)
        )));
    }
    if options.alter {
        check_alter(options, &entities)?;
    }
    Ok(entities)
}

/// Formats the types of the entities as Kafka's tool does.
fn plurals(entities: &[ConfigEntitySelector]) -> String {
    join(entities.iter().map(|entity| entity.kind.plural()), ",")
}

/// Checks that names of brokers are numbers, and names of IPs are addresses or hosts.
fn check_names(entities: &[ConfigEntitySelector]) -> ToolResult {
    for entity in entities.iter().filter(|entity| entity.is_named()) {
        let name = entity.name.as_deref().unwrap_or_default();
        let expected = match entity.kind {
            Brokers | BrokerLoggers if name.parse::<i32>().is_err() => "integer broker id",
            Ips if (name, 0).to_socket_addrs().is_err() => "IP or resolvable host",
            _ => continue,
        };
        return Err(ToolError::usage(format!(
            "The entity name for {} must be a valid {expected}, but it is: {name}",
            entities[0].kind.plural()
        )));
    }
    Ok(())
}

fn check_alter(options: &ConfigCommandOptions, entities: &[ConfigEntitySelector]) -> ToolResult {
    let kind = entities[0].kind;
    let adds = options.add_config.is_some();
    let has_name = entities.iter().any(|entity| entity.is_named());
    let has_default = entities.iter().any(|entity| entity.is_default());
    let has_defaults = !matches!(kind, Topics | BrokerLoggers | ClientMetrics | Groups);
    if has_defaults && !has_name && !has_default {
        return Err(ToolError::usage(
            "an entity-name or default entity must be specified with --alter of users, \
             clients, brokers or ips",
        ));
    }
    if !has_defaults && !has_name {
        return Err(ToolError::usage(format!(
            "an entity name must be specified with --alter of {}",
            plurals(entities)
        )));
    }
    if adds && options.add_config_file.is_some() {
        return Err(ToolError::usage(
            "Only one of --add-config or --add-config-file must be specified",
        ));
    }
    if !adds && options.add_config_file.is_none() && options.delete_config.is_empty() {
        return Err(ToolError::usage(
            "At least one of --add-config, --add-config-file, or --delete-config must be \
             specified with --alter",
        ));
    }
    if entities.iter().any(|entity| entity.name.is_none()) {
        return Err(ToolError::usage(
            "An entity name must be specified for every entity type",
        ));
    }
    Ok(())
}

fn entities(options: &ConfigCommandOptions) -> ToolResult<Vec<ConfigEntitySelector>> {
    let shortcuts = options.shortcuts.entities();
    let has_entity_flags = !options.entity_type.is_empty() || !options.entity_names.0.is_empty();
    if has_entity_flags && !shortcuts.is_empty() {
        return Err(ToolError::usage(
            "--entity-{type,name,default} should not be used in conjunction with specific entity \
             flags",
        ));
    }
    let kinds = options.entity_type.iter();
    let kinds = kinds.map(|text| ConfigEntityType::parse(text));
    let kinds = kinds.collect::<ToolResult<Vec<ConfigEntityType>>>()?;
    if options.entity_names.0.len() > kinds.len() && !kinds.is_empty() {
        return Err(ToolError::usage(
            "More entity names specified than entity types",
        ));
    }
    let mut names = options.entity_names.0.iter().cloned();
    let named_by_type = kinds.into_iter().map(|kind| ConfigEntitySelector {
        kind,
        name: names.next(),
    });
    let entities: Vec<ConfigEntitySelector> = named_by_type.chain(shortcuts).collect();
    match &entities[..] {
        [] => Err(ToolError::usage(
            "At least one entity type must be specified",
        )),
        [_] => Ok(entities),
        [first, second] if first.kind == second.kind => Err(ToolError::usage(format!(
            "Duplicate entity type(s) specified: {}",
            first.kind.plural()
        ))),
        [first, second] if first.kind.is_of_clients() && second.kind.is_of_clients() => {
            Ok(entities)
        }
        _ => Err(ToolError::usage(
            "Only 'users' and 'clients' entity types may be specified together",
        )),
    }
}
