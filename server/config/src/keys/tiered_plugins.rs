//! The keys that Kafka passes to its plugins for tiered storage: Aiven's store, and the metadata topic.
//!
//! They are apart from the broker's table: they are checked only while tiered storage is on, their prefixes can be
//! changed, and DescribeConfigs hides their values, as Kafka does.

use protocol::config_key::ConfigKey;
use protocol::config_key::ConfigType::{Boolean, Int, List, Long, Password, Short, String as Text};
use protocol::config_key::ConfigValidator::{Any, AtLeast, Between, ListOf};

use super::{CLUSTER_WIDE, READ_ONLY, row};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("follower.fetch.last.tiered.offset.enable", Boolean, Some("false"), Any, CLUSTER_WIDE,
        "An empty replica that skips remote records also skips those that its leader has in both tiers."),
    row("remote.list.offsets.request.timeout.ms", Long, Some("30000"), AtLeast(1), CLUSTER_WIDE,
        "How long ListOffsets waits for the store."),
    row("rlmm.config.remote.log.metadata.topic.min.isr", Short, Some("2"), AtLeast(1), READ_ONLY,
        "`min.insync.replicas` of `__remote_log_metadata` when it is created; at most its replicas."),
    row("rlmm.config.remote.log.metadata.topic.num.partitions", Int, Some("50"), AtLeast(1), READ_ONLY,
        "The partitions of that topic."),
    row("rlmm.config.remote.log.metadata.topic.replication.factor", Short, None, AtLeast(1), READ_ONLY,
        "Its replicas. If not set, `offsets.topic.replication.factor`, up to 3. A standalone node has one."),
    row("rlmm.config.remote.log.metadata.topic.retention.ms", Long, Some("-1"), AtLeast(-1), READ_ONLY,
        "Its retention, which must be longer than that of every tiered topic."),
    row("rsm.config.chunk.size", Int, Some("4194304"), Between(1.0, 1_073_741_823.0), READ_ONLY,
        "The bytes of a segment that are compressed together, and that Kafka's plugin reads together."),
    row("rsm.config.compression.enabled", Boolean, Some("false"), Any, READ_ONLY,
        "Compresses new objects with zstd. Compressed objects are always read."),
    row("rsm.config.compression.heuristic.enabled", Boolean, Some("false"), Any, READ_ONLY,
        "Does not compress a segment whose first batch is compressed."),
    row("rsm.config.custom.metadata.fields.include", List, Some(""), ListOf(&["REMOTE_SIZE", "OBJECT_PREFIX", "OBJECT_KEY"]), READ_ONLY,
        "What is recorded with each segment. With `OBJECT_PREFIX` it stays readable after a change of the prefix."),
    row("rsm.config.encryption.enabled", Boolean, Some("false"), Any, READ_ONLY,
        "`true` is refused. Use the encryption of the bucket."),
    row("rsm.config.fetch.chunk.cache.class", Text, None, Any, READ_ONLY,
        "The cache is always in memory. With `DiskChunkCache` it has the default size."),
    row("rsm.config.fetch.chunk.cache.prefetch.max.size", Int, None, AtLeast(0), READ_ONLY,
        "The most bytes that are read ahead of a consumer in a partition. If not set, 24 MiB for S3 and 4 MiB for a directory."),
    row("rsm.config.fetch.chunk.cache.size", Long, Some("268435456"), AtLeast(-1), READ_ONLY,
        "The memory for all reads of the store, in bytes. Less than 16 MiB counts as that, and -1 as the default."),
    row("rsm.config.key.prefix", Text, Some(""), Any, READ_ONLY,
        "The beginning of every object's key. No slash is added."),
    row("rsm.config.segment.format", Text, Some("kafka"), Any, READ_ONLY,
        "Other formats are refused."),
    row("rsm.config.storage.aws.access.key.id", Password, None, Any, READ_ONLY,
        "The access key. Without a key, a file or a provider, the variables `AWS_*` name keys, a web identity, a profile or a container's role."),
    row("rsm.config.storage.aws.certificate.check.enabled", Boolean, Some("true"), Any, READ_ONLY,
        "`false` is refused with https. The variable `SSL_CERT_FILE` names other authorities than the system's."),
    row("rsm.config.storage.aws.checksum.check.enabled", Boolean, Some("false"), Any, READ_ONLY,
        "Has S3 check the SHA-256 of uploads over https too. Over http it always does."),
    row("rsm.config.storage.aws.credentials.file", Text, None, Any, READ_ONLY,
        "A properties file with the settings of access key, secret and session token. It is read again every 5 s."),
    row("rsm.config.storage.aws.credentials.provider.class", Text, None, Any, READ_ONLY,
        "A class of AWS's Java SDK: `Default`, `EnvironmentVariable`, `WebIdentityTokenFile`, `Profile`, `Container` or `InstanceProfile`, followed by `CredentialsProvider`. Only the first and the last ask the instance metadata service."),
    row("rsm.config.storage.aws.secret.access.key", Password, None, Any, READ_ONLY,
        "The secret of the access key."),
    row("rsm.config.storage.aws.session.token", Password, None, Any, READ_ONLY,
        "The token of a temporary access key."),
    row("rsm.config.storage.backend.class", Text, None, Any, READ_ONLY,
        "The plugin's `FileSystemStorage` or `S3Storage`. If not set, the root or the bucket decides."),
    row("rsm.config.storage.root", Text, None, Any, READ_ONLY,
        "The directory that is the store. It is created at the start. All brokers of a cluster must share it."),
    row("rsm.config.storage.s3.api.call.attempt.timeout", Long, None, AtLeast(1), READ_ONLY,
        "The milliseconds for which a request may make no progress. If not set, 10 s for reads and 30 s for changes."),
    row("rsm.config.storage.s3.bucket.name", Text, None, Any, READ_ONLY,
        "The bucket that is the store. It must exist."),
    row("rsm.config.storage.s3.endpoint.url", Text, None, Any, READ_ONLY,
        "The address of another service than Amazon's, with `http://` or `https://`."),
    row("rsm.config.storage.s3.multipart.upload.part.size", Int, Some("26214400"), AtLeast(5_242_880), READ_ONLY,
        "The bytes of one request of an upload. An upload has up to two parts in memory."),
    row("rsm.config.storage.s3.path.style.access.enabled", Boolean, None, Any, READ_ONLY,
        "Puts the bucket into the path instead of the host name. If not set, `true` with an endpoint."),
    row("rsm.config.storage.s3.region", Text, None, Any, READ_ONLY,
        "The bucket's region. With an endpoint the default is `us-east-1`."),
    row("rsm.config.storage.s3.storage.class", Text, None, Any, READ_ONLY,
        "The storage class of new objects, such as `STANDARD_IA`."),
    row("rsm.config.upload.rate.limit.bytes.per.second", Int, None, AtLeast(1), READ_ONLY,
        "Like `remote.log.manager.copy.max.bytes.per.second`; the lower one applies."),
];

/// The beginnings of the plugins' other keys.
const UNUSED: &[&str] = &[
    "rlmm.config.remote.log.metadata.admin.",
    "rlmm.config.remote.log.metadata.common.client.",
    "rlmm.config.remote.log.metadata.consume",
    "rlmm.config.remote.log.metadata.initialization.",
    "rlmm.config.remote.log.metadata.producer.",
    "rsm.config.encryption.key.",
    "rsm.config.fetch.chunk.cache.",
    "rsm.config.fetch.indexes.cache.",
    "rsm.config.fetch.manifest.cache.",
    "rsm.config.key.prefix.mask",
    "rsm.config.metrics.",
    "rsm.config.storage.overwrite.enabled",
    "rsm.config.storage.s3.api.call.timeout",
    "rsm.config.storage.s3.legacy.md5.plugin.enabled",
];

/// Returns the row of a key with its default prefix.
pub fn find(name: &str) -> Option<&'static ConfigKey> {
    KEYS.iter().find(|key| key.name == name)
}

/// Whether a plugin has this key.
pub fn is_known(name: &str) -> bool {
    find(name).is_some() || UNUSED.iter().any(|start| name.starts_with(start))
}

/// The keys that have an effect.
pub fn names() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|key| key.name)
}
