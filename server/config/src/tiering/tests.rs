//! Tests which settings of tiered storage are enough, and which are refused.

use super::*;
use crate::ServerConfig;

const ROOT: &str = "rsm.config.storage.root=/srv/store";
const BUCKET: &str = "rsm.config.storage.s3.bucket.name=b rsm.config.storage.s3.region=eu-west-1";

/// A standalone node with the switch and these settings, which spaces separate.
fn load(settings: &str) -> Result<ServerConfig, ConfigError> {
    let pairs = settings.split(' ').filter_map(|it| it.split_once('='));
    ServerConfig::local([(SWITCH, "true")].into_iter().chain(pairs))
}

#[test]
fn local_retention_cannot_be_changed_to_more_than_the_total() {
    let check = |settings: &str, value: &str| {
        let change = [("log.local.retention.ms".to_owned(), value.to_owned())].into();
        load(settings).unwrap().check_dynamic(
            &Default::default(),
            crate::dynamic::DynamicConfigScope::Broker,
            &change,
        )
    };
    assert_eq!(check(ROOT, "1000"), Ok(()));
    assert!(
        check(ROOT, "999999999999")
            .unwrap_err()
            .contains("covers both tiers")
    );
    assert_eq!(check(&format!("{SWITCH}=false"), "999999999999"), Ok(()));
}

#[test]
fn a_root_is_enough() {
    let config = load(ROOT).unwrap();
    assert_eq!(config.warnings, [""; 0]);
    let TieringConfig {
        store, metadata, ..
    } = config.tiering.unwrap();
    assert!(matches!(store.backend, Backend::Directory(root) if root.ends_with("store")));
    assert_eq!((metadata.replication_factor, metadata.min_isr), (1, 1));
}

#[test]
fn a_bucket_and_a_region_are_enough() {
    let Backend::S3(s3) = load(BUCKET).unwrap().tiering.unwrap().store.backend else {
        panic!("expected S3");
    };
    assert_eq!(s3.endpoint, "https://s3.eu-west-1.amazonaws.com");
    assert_eq!(s3.credentials, Credentials::Environment);
}

#[test]
fn a_refusal_names_the_key_and_no_secret() {
    let settings = [
        ROOT,
        "remote.log.storage.manager.class.name=Other",
        "remote.log.metadata.manager.class.name=Other",
        "rsm.config.chunk.size=0",
        "rsm.config.encryption.enabled=true",
        "rsm.config.key.prefix=../",
        "rsm.config.segment.format=iceberg",
        "rsm.config.storage.aws.certificate.check.enabled=false",
        "rsm.config.storage.aws.credentials.provider.class=Other",
        "rsm.config.storage.aws.secret.access.key=hush",
        "rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.gcs.GcsStorage",
        "rsm.config.storage.s3.bucket.name=s3://b",
        "rsm.config.storage.s3.endpoint.url=127.0.0.1:9000",
        "rsm.config.storage.s3.endpoint.url=http://user:hush@127.0.0.1",
        "rsm.config.storage.s3.region=",
        "rsm.config.storage.s3.storage.class=GLACIER",
    ];
    for setting in settings {
        let error = load(&format!("{BUCKET} {setting}"))
            .unwrap_err()
            .to_string();
        let (key, _) = setting.split_once('=').unwrap();
        assert!(error.contains(key) && !error.contains("hush"), "{error}");
        let off = load(&format!("{BUCKET} {setting} {SWITCH}=false")).unwrap();
        assert!(off.tiering.is_none());
    }
    let error = load("rsm.config.storage.root=data/store").unwrap_err();
    assert!(error.to_string().contains("inside the log directory"));
}

#[test]
fn the_prefix_of_the_keys_can_be_changed() {
    let config =
        load("remote.log.storage.manager.impl.prefix=x. x.storage.root=/srv x.key.prefix=p/")
            .unwrap();
    assert_eq!(config.warnings, [""; 0]);
    assert_eq!(config.tiering.unwrap().store.prefix, "p/");
}

#[test]
fn the_size_of_a_disk_cache_is_not_taken_for_memory() {
    let bytes = |class: &str| {
        let cache = "rsm.config.fetch.chunk.cache";
        let config = load(&format!(
            "{ROOT} {cache}.size=17179869184 {cache}.class={class}"
        ));
        config.unwrap().tiering.unwrap().store.cache_bytes_max
    };
    assert_eq!(bytes("MemoryChunkCache"), 16 << 30);
    assert_eq!(bytes("DiskChunkCache"), 256 << 20);
}

#[test]
fn tools_read_the_store_of_a_file_that_starts_no_node() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("node.id=x\n{ROOT}\nrsm.config.key.prefix=p")).unwrap();
    assert_eq!(StoreConfig::read(file.path()).unwrap().prefix, "p");
}
