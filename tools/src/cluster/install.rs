//! `chiplog cluster install`: on the machine of a node, formats its log directories and makes its file of `cluster init`
//! the one that the service reads.
//!
//! Invariants: directories are formatted only if all are new, and the file of a node is replaced only by one of the same
//! node and cluster, unless its directories are new too. So the command can be repeated.

use std::fs::{self, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use clap::Args;
use client::{
    BootstrapEndpointType, ToolClientSettings, ToolClusterClient, known_properties, note,
};
use config::{CLUSTER_ID_KEY, FIRST_USERS_KEY, FIRST_VOTERS_KEY, NodeStorageSettings};
use engine::{LogDirectoryContentsSummary, MetaProperties};
use protocol::config_values::ValidatedConfigValues;
use tempfile::NamedTempFile;

use super::CLIENT_ID;
use super::init::at;
use crate::storage::format::{self, StorageFormatCommandOptions};
use crate::storage::read_settings;
use crate::tool_error::{ToolError, ToolResult};

/// How long a controller may take to say whether the quorum has a leader.
const PROBE_TIME_MS: &str = "15000";
/// The same if the cluster is said to be new, so that none is expected to answer.
const PROBE_TIME_MS_OF_NEW: &str = "2000";

/// The options of `install`.
#[derive(Args)]
pub struct InstallOptions {
    /// The node's file of `cluster init`, or - for standard input.
    file: PathBuf,
    /// Where the node reads its settings. A file that is there is kept beside it, with the ending .old.
    #[arg(
        long,
        value_name = "FILE",
        default_value = "/etc/chiplog/server.properties"
    )]
    to: PathBuf,
    /// The cluster has never run. Without this, one of its first voters is installed only while the others run.
    #[arg(long)]
    new_cluster: bool,
}

pub fn run(options: &InstallOptions, out: &mut dyn Write) -> ToolResult {
    let (target, mut bytes) = (&std::path::absolute(&options.to)?, Vec::new());
    match options.file == Path::new("-") {
        true => drop(io::stdin().read_to_end(&mut bytes)?),
        false => bytes = fs::read(&options.file).map_err(at(&options.file))?,
    }
    let directory = target.parent().unwrap_or(target);
    let new = write_beside(directory, &bytes).map_err(at(directory))?;
    let settings = read_settings(new.path())?;
    let given = [CLUSTER_ID_KEY, FIRST_VOTERS_KEY, FIRST_USERS_KEY].map(|it| settings.given(it));
    let ([Some(cluster_id), Some(voters), Some(credentials)], Some(id)) =
        (given, settings.node_id())
    else {
        return Err(ToolError::message(format!(
            "{} is not the file of a node from `chiplog cluster init`.",
            options.file.display()
        )));
    };
    let former = Some(target).filter(|it| fs::read(it).is_ok_and(|it| it != bytes));
    let former_settings = former.and_then(|it| read_settings(it).ok());
    let directories = settings.directories();
    for path in former_settings.iter().flat_map(|it| it.directories()) {
        if is_formatted_for(&path, &settings)? && !directories.contains(&path) {
            return Err(ToolError::message(format!(
                "{} has data of this node, and the new file does not name it, so nothing was changed. Put it into \
                 log.dirs of that file.",
                path.display()
            )));
        }
    }
    let formatted = directories.iter().map(|it| is_formatted_for(it, &settings));
    if !formatted.collect::<ToolResult<Vec<_>>>()?.contains(&true) {
        // A voter that has lost its log must not vote under the id of its former directory.
        let is_founder = (voters.split(',')).any(|it| it.starts_with(&format!("{id}@")))
            && !has_leader(&settings, options.new_cluster)?;
        if is_founder && !options.new_cluster {
            return Err(ToolError::message(
                "No controller of controller.quorum.bootstrap.servers knows a leader, so nothing was changed. If the \
                 cluster has never run, add --new-cluster. Otherwise start its other nodes, or put their present \
                 addresses into that setting.",
            ));
        }
        let format = StorageFormatCommandOptions::of_new_node(
            (new.path(), cluster_id),
            settings.given("chiplog.format.release.version"),
            is_founder.then_some(voters),
            credentials,
        );
        format::run(&format, out)?;
        directories.iter().try_for_each(|it| give_to_owner(it))?;
    }
    if let Some(former) = former {
        let old = former.with_added_extension("old");
        fs::copy(former, &old).map_err(at(&old))?;
    }
    new.persist(target).map_err(|it| at(target)(it.error))?;
    Ok(writeln!(
        out,
        "Node {id} has its settings in {}.",
        target.display()
    )?)
}

/// Whether the cluster runs already. It is asked with the node's own login.
fn has_leader(settings: &NodeStorageSettings, is_new: bool) -> ToolResult<bool> {
    let copied = [
        ("sasl.mechanism", "sasl.mechanism.controller.protocol"),
        (
            "sasl.jaas.config",
            "listener.name.controller.scram-sha-512.sasl.jaas.config",
        ),
        ("ssl.truststore.type", "ssl.truststore.type"),
        ("ssl.truststore.certificates", "ssl.truststore.certificates"),
        ("ssl.truststore.location", "ssl.truststore.location"),
    ];
    let copied = (copied.into_iter()).filter_map(|(key, own)| Some((key, settings.given(own)?)));
    let time = if is_new {
        PROBE_TIME_MS_OF_NEW
    } else {
        PROBE_TIME_MS
    };
    let fixed = [
        ("security.protocol", "SASL_SSL"),
        ("request.timeout.ms", time),
        ("default.api.timeout.ms", time),
    ];
    let properties = (copied.chain(fixed)).map(|(key, value)| (key.to_owned(), value.to_owned()));
    let values = ValidatedConfigValues::new(properties.collect(), known_properties::common)?;
    let login = ToolClientSettings::new(&values, CLIENT_ID)?;
    let controllers = settings.given("controller.quorum.bootstrap.servers");
    for address in controllers.iter().flat_map(|it| it.split(',')) {
        let mut client = ToolClusterClient::new(address, login.clone())?;
        client.set_endpoint_type(BootstrapEndpointType::Controllers);
        if (client.describe_cluster()).is_ok_and(|it| it.controller_id >= 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The package gives the directory to the group of the service, which may then read the file.
fn write_beside(directory: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(directory)?;
    file.write_all(bytes)?;
    if rustix::process::geteuid().is_root() {
        chown(file.path(), None, Some(fs::metadata(directory)?.gid()))?;
        fs::set_permissions(file.path(), Permissions::from_mode(0o640))?;
    }
    file.as_file().sync_all()?;
    Ok(file)
}

/// False for a new directory. Fails for one that has anything else than the data of this node.
fn is_formatted_for(path: &Path, settings: &NodeStorageSettings) -> ToolResult<bool> {
    let contents = LogDirectoryContentsSummary::read(path).map_err(at(path))?;
    if contents.is_none_or(|it| it.is_empty()) {
        return Ok(false);
    }
    let identity = MetaProperties::read(path).map_err(at(path))?;
    let own = (settings.given(CLUSTER_ID_KEY), settings.node_id());
    match identity.is_some_and(|it| (it.cluster_id.as_deref(), it.node_id) == own) {
        true => Ok(true),
        false => Err(ToolError::message(format!(
            "{} has the data of another node or cluster, so nothing was changed. If this is the right file for this \
             machine, stop its node and empty that directory.",
            path.display()
        ))),
    }
}

/// Root formats, and the user of the service owns the directory.
fn give_to_owner(directory: &Path) -> ToolResult {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let owner = fs::metadata(directory).map_err(at(directory))?;
    if owner.uid() == 0 {
        let directory = directory.display();
        note!(
            "WARN {directory} belongs to root. For the service, run: chown -R chiplog: '{directory}'"
        );
    }
    let mut unvisited = vec![directory.to_owned()];
    while let Some(parent) = unvisited.pop() {
        for entry in fs::read_dir(&parent).map_err(at(&parent))? {
            let entry = entry.map_err(at(&parent))?;
            let path = entry.path();
            std::os::unix::fs::lchown(&path, Some(owner.uid()), Some(owner.gid()))
                .map_err(at(&path))?;
            unvisited.extend(
                entry
                    .file_type()
                    .is_ok_and(|it| it.is_dir())
                    .then_some(path),
            );
        }
    }
    Ok(())
}
