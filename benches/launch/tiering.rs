//! The properties of brokers with tiered storage, for chiplog and for Kafka with Aiven's plugin.

use std::path::Path;
use std::process::Command;

use crate::seaweedfs::{ACCESS_KEY, SECRET_KEY};

const PACKAGE: &str = "io.aiven.kafka.tieredstorage";

/// Tiering into a directory, which must exist.
pub fn directory(root: &Path) -> String {
    format!(
        "remote.log.storage.system.enable=true\n\
         rsm.config.storage.backend.class={PACKAGE}.storage.filesystem.FileSystemStorage\n\
         rsm.config.storage.root={}\n",
        root.display()
    )
}

/// Tiering into a bucket of SeaweedFS, or of its proxy, on this port of 127.0.0.1.
pub fn s3(port: u16, bucket: &str) -> String {
    format!(
        "remote.log.storage.system.enable=true\n\
         rsm.config.storage.backend.class={PACKAGE}.storage.s3.S3Storage\n\
         rsm.config.storage.s3.bucket.name={bucket}\n\
         rsm.config.storage.s3.region=us-east-1\n\
         rsm.config.storage.s3.endpoint.url=http://127.0.0.1:{port}\n\
         rsm.config.storage.s3.path.style.access.enabled=true\n\
         rsm.config.storage.aws.access.key.id={ACCESS_KEY}\n\
         rsm.config.storage.aws.secret.access.key={SECRET_KEY}\n"
    )
}

/// What Kafka needs too, with the jars below `target/peers` and a listener named PLAINTEXT.
pub fn plugin(peers: &Path, chunk_bytes: usize) -> String {
    format!(
        "remote.log.storage.manager.class.name={PACKAGE}.RemoteStorageManager\n\
         remote.log.storage.manager.class.path={}/tiered-storage/libs/*\n\
         remote.log.metadata.manager.listener.name=PLAINTEXT\n\
         rsm.config.chunk.size={chunk_bytes}\n",
        peers.display()
    )
}

/// Keeps the user's AWS variables, AWS profiles and HTTP proxies from a process.
pub fn clear_variables(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os() {
        let upper = name.to_string_lossy().to_uppercase();
        if upper.starts_with("AWS_") || upper.ends_with("_PROXY") {
            command.env_remove(name);
        }
    }
    command
        .env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
        .env("AWS_CONFIG_FILE", "/dev/null")
}
