//! `chiplog storage format`: gives log directories their cluster, their node and an id of their own.
//!
//! Invariants: nothing is written unless all options and all formatted directories agree, and a directory
//! with a `meta.properties` is never changed.

use std::collections::HashMap;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use client::note;
use config::{FORMAT_RELEASE_DEFAULT, NodeStorageSettings};
use controller::MetadataRecord;
use controller::image::METADATA_VERSION;
use controller::release_levels::own_first_features;
use engine::directory::format::FormattedLogDirectoryFiles;
use engine::{MetaProperties, MetaPropertiesVersion, identity_file};
use protocol::ids::{BrokerId, Uuid};
use protocol::records::raft::VotersRecord;
use server::BootstrapScramCredentials;

use super::initial_features::RequestedInitialFeatures;
use super::{StorageToolConfigOption, initial_controllers, read_settings};
use crate::features::level_name;
use crate::java_order::{java_hash, map_order};
use crate::tool_error::{ToolError, ToolResult};

/// The options of `kafka-storage format`, under its names.
#[derive(Args)]
pub struct StorageFormatCommandOptions {
    #[command(flatten)]
    node: StorageToolConfigOption,
    /// The id of the cluster, the same on all its nodes.
    #[arg(long, short = 't', value_name = "ID")]
    cluster_id: String,
    /// A SCRAM credential that a new cluster begins with: 'SCRAM-SHA-256=[name=NAME,password=PASSWORD]'; may be
    /// given several times. Only that of a controller has an effect.
    #[arg(long, short = 'S', value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
    /// Leave formatted directories as they are, and format the others.
    #[arg(long, short = 'g')]
    ignore_formatted: bool,
    /// The release of Kafka whose levels of features a new cluster gets, from 3.3 to 4.4; by default 3.9.
    #[arg(long, short = 'r', value_name = "VERSION")]
    release_version: Option<String>,
    /// The level of a feature, such as kraft.version=1; may be given several times.
    #[arg(long, short = 'f', value_name = "NAME=LEVEL")]
    feature: Vec<String>,
    /// Make this controller the only voter of a new dynamic quorum.
    #[arg(long, short = 's', group = "quorum")]
    standalone: bool,
    /// Format a node that will join an existing dynamic quorum.
    #[arg(long, short = 'N', group = "quorum")]
    no_initial_controllers: bool,
    /// The voters of a new dynamic quorum, the same on all of them.
    #[arg(
        long,
        short = 'I',
        group = "quorum",
        value_name = "ID@HOST:PORT:DIRECTORY,..."
    )]
    initial_controllers: Option<String>,
}

/// What the directories of one node are formatted with.
pub struct LogDirectoryFormatPlan<'a> {
    settings: &'a NodeStorageSettings,
    cluster_id: &'a str,
    node: BrokerId,
    metadata_version_level: i16,
    /// The records of that level and of the other features.
    features: Vec<MetadataRecord>,
    credentials: BootstrapScramCredentials,
    initial_voters: Option<VotersRecord<'static>>,
}

pub fn run(options: &StorageFormatCommandOptions, out: &mut dyn Write) -> ToolResult {
    let settings = read_settings(&options.node.config)?;
    let plan = options.plan(&settings)?;
    let (mut formatted, mut unformatted) = (Vec::new(), Vec::new());
    let mut unreadable = Vec::new();
    for path in settings.directories() {
        match MetaProperties::read(&path) {
            Ok(Some(identity)) => formatted.push((path, identity)),
            Ok(None) => unformatted.push(path),
            // Its owner is unknown, and no node starts with it. One does start with a disk that has failed.
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return Err(ToolError::message(format!(
                    "{error}. Nothing was formatted. Restore the file from a copy. If the directory \
                     belongs to this node, you can also remove the file and format with --ignore-formatted."
                )));
            }
            Err(error) => unreadable.push((path, error)),
        }
    }
    plan.check_owners(&formatted)?;
    if let Some((path, _)) = formatted.first().filter(|_| !options.ignore_formatted) {
        return Err(ToolError::message(format!(
            "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and \
             format the others.",
            path.display()
        )));
    }
    for (path, error) in &unreadable {
        let path = path.display();
        writeln!(
            out,
            "I/O error trying to read log directory {path}. Ignoring..."
        )?;
        note!("WARN {error}");
    }
    match (unformatted.is_empty(), formatted.is_empty()) {
        (true, true) => {
            return Err(ToolError::message(
                "No available log directories to format.",
            ));
        }
        (true, false) if unreadable.is_empty() => {
            writeln!(out, "All of the log directories are already formatted.")?;
        }
        (true, false) => writeln!(out, "No log directory that can be read needs formatting.")?,
        (false, _) => {}
    }
    let has_default_levels = options.release_version.is_none() && options.feature.is_empty();
    if has_default_levels && formatted.is_empty() && settings.is_controller() {
        note!(
            "For the features of Kafka 4, format with --release-version 4.3, or later run `chiplog features upgrade --release-version 4.3`."
        );
    }
    for path in map_order(unformatted, |path| java_hash(&path.to_string_lossy())) {
        let version = level_name(METADATA_VERSION, plan.metadata_version_level);
        let (kind, name) = (plan.kind_of(&path), path.display());
        writeln!(
            out,
            "Formatting {kind} {name} with metadata.version {version}."
        )?;
        plan.write(&path)?;
    }
    Ok(())
}

impl StorageFormatCommandOptions {
    /// For a node of a dynamic quorum, given its file. `voters` are the first ones, if it is among them. `credentials`
    /// are separated by spaces.
    pub fn of_new_node(
        (config, cluster_id): (&Path, &str),
        release: Option<&str>,
        voters: Option<&str>,
        credentials: &str,
    ) -> Self {
        Self {
            node: StorageToolConfigOption {
                config: config.to_owned(),
            },
            cluster_id: cluster_id.to_owned(),
            add_scram: credentials.split_whitespace().map(String::from).collect(),
            ignore_formatted: false,
            release_version: Some(release.unwrap_or(FORMAT_RELEASE_DEFAULT).to_owned()),
            feature: Vec::new(),
            standalone: false,
            no_initial_controllers: voters.is_none(),
            initial_controllers: voters.map(String::from),
        }
    }

    fn plan<'a>(
        &'a self,
        settings: &'a NodeStorageSettings,
    ) -> ToolResult<LogDirectoryFormatPlan<'a>> {
        let plan = LogDirectoryFormatPlan::without_options(settings, &self.cluster_id)?;
        let quorum = settings.check_quorum_of_broker(plan.node);
        quorum.map_err(ToolError::message_of)?;
        let names = settings.controller_listener_names();
        let names = names.map_err(ToolError::message_of)?;
        let initial_voters = match &self.initial_controllers {
            Some(list) => {
                let voters = initial_controllers::parse(list, &names[0])?;
                // A node that is only a broker has none.
                if let Some(own) = settings.controller_listeners().iter().flatten().next() {
                    initial_controllers::check_own_id(&voters, plan.node, own)?;
                }
                Some(voters)
            }
            None if self.standalone => {
                Some(initial_controllers::this_node_alone(settings, plan.node)?)
            }
            None => None,
        };
        let has_dynamic_quorum = initial_voters.is_some() || self.no_initial_controllers;
        if settings.is_controller() && !settings.has_static_voters() && !has_dynamic_quorum {
            return Err(ToolError::usage(
                "Because controller.quorum.voters is not set on this controller, you must specify one of \
                 the following: --standalone, --initial-controllers, or --no-initial-controllers.",
            ));
        }
        let release = self.release_version.as_deref();
        let features = RequestedInitialFeatures {
            release: release.or(settings.given("inter.broker.protocol.version")),
            features: &self.feature,
            has_dynamic_quorum,
            has_scram_credentials: !self.add_scram.is_empty(),
        };
        // Clap's errors would show the password.
        let credentials = BootstrapScramCredentials::parse(&self.add_scram);
        let level = features.metadata_version_level()?;
        Ok(LogDirectoryFormatPlan {
            metadata_version_level: level,
            features: features.records(level)?,
            credentials: credentials.map_err(ToolError::Usage)?,
            initial_voters,
            ..plan
        })
    }
}

impl<'a> LogDirectoryFormatPlan<'a> {
    /// The plan of a node that formats itself, with the levels of `chiplog.format.release.version`.
    pub fn without_options(
        settings: &'a NodeStorageSettings,
        cluster_id: &'a str,
    ) -> ToolResult<Self> {
        if !settings.has_roles() {
            return Err(ToolError::message(
                "The kafka configuration file appears to be for a legacy cluster. Formatting is only \
                 supported for clusters in KRaft mode.",
            ));
        }
        // As from a variable that is not set. A node would not read such an id back.
        if cluster_id.is_empty() || cluster_id.trim() != cluster_id {
            return Err(ToolError::usage(
                "The cluster id must not be empty, or begin or end with a blank.",
            ));
        }
        let no_id = || ToolError::message("You must specify a valid non-negative node ID.");
        Ok(LogDirectoryFormatPlan {
            settings,
            cluster_id,
            node: settings.node_id().ok_or_else(no_id)?,
            metadata_version_level: settings.level_of_new_cluster(),
            features: own_first_features(settings.level_of_new_cluster()),
            credentials: BootstrapScramCredentials::default(),
            initial_voters: None,
        })
    }

    /// Formats one directory, which must have no `meta.properties`.
    pub fn write(&self, path: &Path) -> ToolResult {
        let voters = self
            .voters_in(path)
            .map(server::encode_initial_voters_snapshot);
        let voters = voters.transpose().map_err(ToolError::message_of)?;
        let bootstrap = server::encode_bootstrap_checkpoint(&self.features, &self.credentials);
        let directory_id = self
            .voter_directory_id(path)
            .unwrap_or_else(server::random_uuid);
        let files = FormattedLogDirectoryFiles {
            identity: MetaProperties {
                version: MetaPropertiesVersion::V1,
                node_id: Some(self.node),
                cluster_id: Some(self.cluster_id.to_owned()),
                directory_id: Some(directory_id),
                others: Default::default(),
            },
            bootstrap_checkpoint: &bootstrap,
            voters_snapshot: voters.as_deref(),
        };
        files.write(path).map_err(|error| {
            ToolError::message(format!(
                "Error while formatting {}: {error}",
                path.display()
            ))
        })
    }

    /// Fails if a directory is of another cluster or node, or is a copy of another directory.
    fn check_owners(&self, formatted: &[(PathBuf, MetaProperties)]) -> ToolResult {
        let mut paths_by_id = HashMap::new();
        for (path, identity) in formatted {
            let file = identity_file(path).display().to_string();
            let (cluster, node) = (self.cluster_id, self.node);
            if let Some(found) = identity.cluster_id.as_deref().filter(|it| *it != cluster) {
                return Err(ToolError::message(format!(
                    "Invalid cluster.id in: {file}. Expected {cluster}, but read {found}"
                )));
            }
            if let Some(found) = identity.node_id.filter(|it| *it != node) {
                return Err(ToolError::message(format!(
                    "Invalid node id in: {file}. Expected {node}, but read {found}"
                )));
            }
            if let Some(id) = identity.directory_id
                && let Some(other) = paths_by_id.insert(id, file.clone())
            {
                return Err(ToolError::message(format!(
                    "Duplicate directory ID {id} in {other} and in {file}"
                )));
            }
        }
        Ok(())
    }

    fn kind_of(&self, path: &Path) -> &'static str {
        match (self.voters_in(path), self.voter_directory_id(path)) {
            (Some(_), Some(_)) => "dynamic metadata voter directory",
            (Some(_), None) => "dynamic metadata directory",
            (None, _) if path == self.settings.metadata_directory() => "metadata directory",
            (None, _) => "data directory",
        }
    }

    /// Only the directory of the metadata log gets the voters.
    fn voters_in(&self, path: &Path) -> Option<&VotersRecord<'static>> {
        let voters = self.initial_voters.as_ref();
        voters.filter(|_| path == self.settings.metadata_directory())
    }

    /// The id by which the other voters know this directory.
    fn voter_directory_id(&self, path: &Path) -> Option<Uuid> {
        let mut voters = self.voters_in(path)?.voters.iter();
        let own = voters.find(|voter| voter.voter_id == self.node.0);
        own.map(|voter| voter.voter_directory_id)
    }
}
