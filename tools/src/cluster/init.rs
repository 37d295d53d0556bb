//! `chiplog cluster init`: writes the files of a secured cluster into one directory, and those of further nodes later.
//!
//! | file | content |
//! |---|---|
//! | `ca.pem`, `ca.key` | the certificate authority; its key only if it was made here |
//! | `admin.properties` | the client properties of the administrator |
//! | `common.properties` | the settings that each node's file gets |
//! | `nodes/HOST.properties` | all that one node needs, for `cluster install` |
//!
//! Invariants: no file is changed, and none is written before all are computed.

mod authority;
mod nodes;
mod settings;

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::Args;
use config::FIRST_VOTERS_KEY;

use self::authority::Authority;
use self::nodes::Node;
pub use self::settings::{client_file, line, new_password};
use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};

const CERTIFICATE_FILE: &str = "ca.pem";
const KEY_FILE: &str = "ca.key";
const ADMIN_FILE: &str = "admin.properties";
const COMMON_FILE: &str = "common.properties";
const NODES_DIRECTORY: &str = "nodes";
const LOG_DIRS_KEY: &str = "log.dirs";
const LOG_DIRS_DEFAULT: &str = "/var/lib/chiplog";

/// The options of `init`.
#[derive(Args)]
pub struct InitOptions {
    /// Each node, by the name or address under which clients and the other nodes reach it. Its port is 9092 by default,
    /// and the next one is that of its controller. Ids are counted from 1.
    #[arg(required = true, value_name = "[ID@]HOST[:PORT][/RACK]", value_parser = nodes::parse)]
    nodes: Vec<nodes::Given>,
    /// The directory for the files. If it has those of a cluster, the nodes are added to that.
    #[arg(long, value_name = "DIRECTORY")]
    dir: PathBuf,
    /// The log directories of the nodes, separated by commas. {id} stands for the id of the node. By default they are
    /// those of the cluster's first nodes, or /var/lib/chiplog.
    #[arg(long, value_name = "PATHS")]
    log_dirs: Option<String>,
    /// The certificate of your own authority in PEM, followed by those above it.
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_certificate: Option<PathBuf>,
    /// The key of that authority in PEM. It is not copied, so give it again when you add nodes.
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
}

/// A file that is to be written, below the directory.
struct NewFile {
    path: PathBuf,
    text: String,
}

pub fn run(options: &InitOptions, out: &mut dyn Write) -> ToolResult {
    let directory = &options.dir;
    let mut paths = options.log_dirs.iter().flat_map(|it| it.split(','));
    ToolError::usage_if(
        !paths.all(|it| it.starts_with('/')),
        "--log-dirs needs absolute paths, separated by commas.",
    )?;
    let (files, option) = match directory.join(COMMON_FILE).exists() {
        true => (further_files(options)?, ""),
        false => (first_files(options)?, " --new-cluster"),
    };
    let mut builder = DirBuilder::new();
    let nodes = directory.join(NODES_DIRECTORY);
    (builder.recursive(true).mode(0o700).create(&nodes)).map_err(at(&nodes))?;
    for file in &files {
        let path = directory.join(&file.path);
        write_secret(&path, &file.text)?;
        writeln!(out, "Wrote {}", path.display())?;
    }
    if files.is_empty() {
        return Ok(writeln!(out, "All these nodes have their files already.")?);
    }
    Ok(writeln!(
        out,
        "\nKeep {} secret. On each new node, with its file from {}:\n  \
         sudo chiplog cluster install{option} FILE\n  sudo systemctl enable --now --no-block chiplog\n\
         For the tools:\n  export CHIPLOG_COMMAND_CONFIG={}",
        directory.display(),
        nodes.display(),
        std::path::absolute(directory.join(ADMIN_FILE))?.display()
    )?)
}

/// The files of a new cluster.
fn first_files(options: &InitOptions) -> ToolResult<Vec<NewFile>> {
    let directory = &options.dir;
    if fs::read_dir(directory).is_ok_and(|mut it| it.next().is_some()) {
        return Err(ToolError::message(format!(
            "{} is not empty, and lacks the {COMMON_FILE} of a cluster. Name a new directory.",
            directory.display()
        )));
    }
    let nodes = nodes::new_nodes(&options.nodes, &[])?;
    let voters = nodes::first_voters(&nodes)?;
    let (authority, key) = match (&options.ca_certificate, &options.ca_key) {
        (Some(certificate), Some(key)) => (Authority::read(certificate, key)?, None),
        (None, None) => Authority::create().map(|(it, key)| (it, Some(key)))?,
        _ => return Err(ToolError::usage("--ca-key needs --ca-certificate.")),
    };
    let trusted = authority.certificates();
    let (common, admin) = settings::of_new_cluster(&nodes, &voters, trusted);
    let log_dirs = options.log_dirs.as_deref().unwrap_or(LOG_DIRS_DEFAULT);
    let common = common + &line(LOG_DIRS_KEY, log_dirs);
    let mut files = Vec::from_iter(key.map(|it| NewFile::new(KEY_FILE, it)));
    files.extend([
        NewFile::new(CERTIFICATE_FILE, trusted.to_owned()),
        NewFile::new(ADMIN_FILE, admin),
        NewFile::new(COMMON_FILE, common.clone()),
    ]);
    files.extend(node_files(log_dirs, (&nodes, &[]), &common, &authority)?);
    Ok(files)
}

/// The files of those nodes that have none.
fn further_files(options: &InitOptions) -> ToolResult<Vec<NewFile>> {
    let directory = &options.dir;
    let (certificate, own_key) = (directory.join(CERTIFICATE_FILE), directory.join(KEY_FILE));
    if options.ca_key.is_none() && !own_key.exists() {
        return Err(ToolError::usage(format!(
            "{} does not exist. Give the key of the cluster's authority with --ca-key.",
            own_key.display()
        )));
    }
    // The other nodes trust only that certificate, whatever --ca-certificate has.
    let authority = Authority::read(&certificate, options.ca_key.as_ref().unwrap_or(&own_key))?;
    let present = nodes::read_all(&directory.join(NODES_DIRECTORY))?;
    let common = directory.join(COMMON_FILE);
    let mut values = input_file::properties(Some(&common))?;
    let founders = values.remove(FIRST_VOTERS_KEY);
    let log_dirs = options.log_dirs.as_ref().or(values.get(LOG_DIRS_KEY));
    let log_dirs = log_dirs.map_or(LOG_DIRS_DEFAULT, String::as_str);
    let given = nodes::with_ids_of(&options.nodes, &founders.unwrap_or_default());
    let nodes = nodes::new_nodes(&given, &present)?;
    let common = input_file::text(&common)?;
    node_files(log_dirs, (&nodes, &present), &common, &authority)
}

fn node_files(
    log_dirs: &str,
    (new, present): (&[Node], &[Node]),
    common: &str,
    authority: &Authority,
) -> ToolResult<Vec<NewFile>> {
    let all = [present, new].concat();
    let shares_host = |node: &Node| {
        all.iter()
            .any(|it| it.id != node.id && it.host == node.host)
    };
    if !log_dirs.contains("{id}")
        && let Some(node) = new.iter().find(|it| shares_host(it))
    {
        return Err(ToolError::usage(format!(
            "{} has several nodes, which need their own log directories. Put {{id}} into --log-dirs.",
            node.host
        )));
    }
    let lines = common.split_inclusive('\n');
    let common = String::from_iter(lines.filter(|it| !it.starts_with(LOG_DIRS_KEY)));
    let files = new.iter().map(|node| {
        let log_dirs = log_dirs.replace("{id}", &node.id.to_string());
        let own = settings::of_node(node, &all, &log_dirs, &authority.certify(&node.host)?);
        let path = Path::new(NODES_DIRECTORY).join(node.file_name());
        Ok(NewFile::new(path, format!("{own}\n{common}")))
    });
    files.collect()
}

impl NewFile {
    fn new(path: impl Into<PathBuf>, text: String) -> NewFile {
        let path = path.into();
        NewFile { path, text }
    }
}

/// Creates a file that only its owner can read. Fails if it exists.
pub fn write_secret(path: &Path, text: &str) -> ToolResult {
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.map_err(at(path))?;
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| file.sync_all());
    // A part of a file would be taken for all of it.
    (written.inspect_err(|_| drop(fs::remove_file(path)))).map_err(at(path))
}

/// Names the file in an error.
pub fn at(path: &Path) -> impl Fn(io::Error) -> ToolError {
    move |error| ToolError::message(format!("{}: {error}", path.display()))
}
