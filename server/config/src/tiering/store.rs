//! The settings of the object store, for a node and for the tools that read its `server.properties`.

use std::path::{Path, PathBuf};

use super::{S3Config, plugin_values, require, with_default_prefix};
use crate::load::{log_dirs, reject};
use crate::{ConfigError, ValidatedConfigValues, file, keys, providers};

const MANAGER: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const DIRECTORY: &str = "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage";
const S3: &str = "io.aiven.kafka.tieredstorage.storage.s3.S3Storage";

const ROOT_KEY: &str = "rsm.config.storage.root";
pub(super) const BUCKET_KEY: &str = "rsm.config.storage.s3.bucket.name";

const CACHE_BYTES_MIN: usize = 16 << 20;
const CACHE_BYTES_DEFAULT: usize = 256 << 20;
const UPLOADS_DEFAULT: usize = 4;
/// Smaller chunks would give a large segment a manifest that is too large to be read.
const COMPRESSED_CHUNK_BYTES_MIN: u32 = 1024;

/// Where segments are stored, and how.
#[derive(Clone, Debug)]
pub struct StoreConfig {
    pub backend: Backend,
    pub prefix: String,
    pub chunk_bytes: u32,
    pub compression: Compression,
    pub custom_fields: CustomFields,
    /// The memory of all reads.
    pub cache_bytes_max: usize,
    /// For one consumer of one partition.
    pub read_ahead_bytes_max: usize,
    pub uploads_max: usize,
}

/// The kind of a store.
#[derive(Clone, Debug)]
pub enum Backend {
    Directory(PathBuf),
    S3(Box<S3Config>),
}

/// Which segments are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    Never,
    Always,
    /// Those whose first batch is not compressed.
    UnlessCompressed,
}

/// What the custom metadata of a new segment has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CustomFields {
    pub size: bool,
    pub prefix: bool,
    pub key: bool,
}

impl StoreConfig {
    /// Reads the store of a `server.properties`. The node's other settings need not be usable here.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let written = file::read(path)?.given;
        let mut given = written.clone();
        let is_needed = |key: &str| {
            key.starts_with("remote.log.")
                || with_default_prefix(&written, key).starts_with("rsm.config.")
        };
        providers::resolve(&mut given, is_needed)?;
        given.retain(|key, _| is_needed(key));
        let values = ValidatedConfigValues::new(given, keys::find)?;
        Self::of(&values, &plugin_values(&values)?)
    }

    pub(super) fn of(
        values: &ValidatedConfigValues,
        plugins: &ValidatedConfigValues,
    ) -> Result<Self, ConfigError> {
        require(values, "remote.log.storage.manager.class.name", MANAGER)?;
        require(plugins, "rsm.config.segment.format", "kafka")?;
        if plugins.flag("rsm.config.encryption.enabled") {
            return reject(
                "rsm.config.encryption.enabled=true: the plugin's encryption is not supported, so its objects \
                 cannot be read. For a new store, use the encryption of the bucket",
            );
        }
        let backend = backend(values, plugins)?;
        let compression = match plugins.flag("rsm.config.compression.enabled") {
            false => Compression::Never,
            true if plugins.flag("rsm.config.compression.heuristic.enabled") => {
                Compression::UnlessCompressed
            }
            true => Compression::Always,
        };
        let chunk_bytes = plugins.whole("rsm.config.chunk.size") as u32;
        if compression != Compression::Never && chunk_bytes < COMPRESSED_CHUNK_BYTES_MIN {
            return reject(format!(
                "rsm.config.chunk.size={chunk_bytes}: compression needs at least {COMPRESSED_CHUNK_BYTES_MIN}"
            ));
        }
        let fields = plugins.words("rsm.config.custom.metadata.fields.include");
        let has = |field: &str| fields.iter().any(|it| it == field);
        let read_ahead = plugins.whole_if_set("rsm.config.fetch.chunk.cache.prefetch.max.size");
        Ok(Self {
            prefix: prefix(plugins)?,
            chunk_bytes,
            compression,
            custom_fields: CustomFields {
                size: has("REMOTE_SIZE"),
                prefix: has("OBJECT_PREFIX"),
                key: has("OBJECT_KEY"),
            },
            cache_bytes_max: cache_bytes(plugins),
            read_ahead_bytes_max: match (read_ahead, &backend) {
                (Some(bytes), _) => bytes as usize,
                (None, Backend::Directory(_)) => 4 << 20,
                (None, Backend::S3(_)) => 24 << 20,
            },
            uploads_max: match values.count("remote.log.manager.copier.thread.pool.size") {
                0 => UPLOADS_DEFAULT,
                count => count,
            },
            backend,
        })
    }
}

fn backend(
    values: &ValidatedConfigValues,
    plugins: &ValidatedConfigValues,
) -> Result<Backend, ConfigError> {
    let key = "rsm.config.storage.backend.class";
    let (root, bucket) = (plugins.text(ROOT_KEY), plugins.text(BUCKET_KEY));
    match (plugins.text(key).as_deref(), root, bucket) {
        (None, Some(root), None) | (Some(DIRECTORY), Some(root), _) => directory(values, &root),
        (None, None, Some(bucket)) | (Some(S3), _, Some(bucket)) => {
            Ok(Backend::S3(Box::new(S3Config::of(plugins, bucket)?)))
        }
        (None, ..) => reject(format!(
            "tiered storage needs one store: set either {ROOT_KEY} or {BUCKET_KEY}"
        )),
        (Some(DIRECTORY), ..) => reject(format!("{key}={DIRECTORY} needs {ROOT_KEY}")),
        (Some(S3), ..) => reject(format!("{key}={S3} needs {BUCKET_KEY}")),
        (Some(other), ..) => reject(format!(
            "{key}={other}: only {DIRECTORY} and {S3} are supported"
        )),
    }
}

fn directory(values: &ValidatedConfigValues, root: &str) -> Result<Backend, ConfigError> {
    if root.contains("://") {
        return reject(format!(
            "{ROOT_KEY} is a directory, not a URL. For S3, set {BUCKET_KEY}"
        ));
    }
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let path = absolute(root.as_ref());
    match log_dirs(values)?
        .iter()
        .find(|it| path.starts_with(absolute(it)))
    {
        Some(log_dir) => reject(format!(
            "{ROOT_KEY}={root} is inside the log directory {}, which may hold only partitions",
            log_dir.display()
        )),
        None => Ok(Backend::Directory(path)),
    }
}

fn prefix(plugins: &ValidatedConfigValues) -> Result<String, ConfigError> {
    let key = "rsm.config.key.prefix";
    let prefix = plugins.text(key).unwrap_or_default();
    let mut folders = prefix.rsplit('/').skip(1);
    if folders.any(|it| matches!(it, "" | "." | "..")) || prefix.contains(char::is_control) {
        return reject(format!(
            "{key}={}: it must not begin with a slash, or have //, ./, ../ or control characters",
            prefix.escape_debug()
        ));
    }
    Ok(prefix)
}

fn cache_bytes(plugins: &ValidatedConfigValues) -> usize {
    // The size of a cache on disk would not fit into memory.
    let class = plugins.text("rsm.config.fetch.chunk.cache.class");
    let is_on_disk = class.is_some_and(|class| class.contains("Disk"));
    match usize::try_from(plugins.whole("rsm.config.fetch.chunk.cache.size")) {
        Ok(bytes) if !is_on_disk => bytes.max(CACHE_BYTES_MIN),
        _ => CACHE_BYTES_DEFAULT,
    }
}
