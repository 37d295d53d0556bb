//! The object store of a test, and its objects.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use launch::http_proxy::HttpProxy;
use launch::seaweedfs::{self, SeaweedFs};
use tempfile::TempDir;

use super::SEGMENT_RECORDS;
use crate::cluster::POLL;
use crate::is_full_check;
use crate::paths::{free_port, target_directory};
use crate::state::{SOON, reach_in_steps};

/// The objects of a segment, in the order of their upload.
pub const SUFFIXES: [&str; 3] = [".log", ".indexes", ".rsm-manifest"];

/// The server that the tests of a program share.
static S3: LazyLock<SeaweedFs> = LazyLock::new(|| {
    let program = seaweedfs::program(&target_directory().join("peers"));
    let program = program.expect("SeaweedFS is installed: cargo xtask peers");
    // The server creates a directory with this unused name.
    let directory = temporary().path().to_owned();
    let started = SeaweedFs::start(&program, &directory, [(); 8].map(|()| free_port()));
    started.unwrap_or_else(|error| panic!("{error}"))
});

/// A directory, or a bucket behind a proxy. The proxy's faults do not affect the methods here.
#[derive(Debug)]
pub struct Store {
    directory: TempDir,
    bucket: Option<(String, HttpProxy)>,
}

impl Store {
    /// An empty directory, which Kafka can use too.
    pub fn directory() -> Store {
        let store = Store {
            directory: temporary(),
            bucket: None,
        };
        fs::create_dir(store.root()).expect("writable");
        store
    }

    /// An empty bucket.
    pub fn s3() -> Store {
        static BUCKETS: AtomicUsize = AtomicUsize::new(0);
        let name = format!("bucket-{}", BUCKETS.fetch_add(1, Ordering::Relaxed));
        S3.create_bucket(&name).expect("the bucket is created");
        let proxy = HttpProxy::to(S3.port()).expect("a port is free");
        Store {
            directory: temporary(),
            bucket: Some((name, proxy)),
        }
    }

    /// A directory, and in a full check also a bucket, for what does not depend on the kind of store.
    pub fn of_this_check() -> Vec<Store> {
        let mut stores = vec![Store::directory()];
        stores.extend(is_full_check().then(Store::s3));
        stores
    }

    /// The proxy through which nodes reach the bucket.
    pub fn proxy(&self) -> &HttpProxy {
        &self.bucket.as_ref().expect("the store is a bucket").1
    }

    /// The directory with the objects.
    pub fn root(&self) -> PathBuf {
        assert!(self.bucket.is_none(), "the store is a directory");
        self.directory.path().join("objects")
    }

    /// The lines of `server.properties` that switch tiering on and name the store.
    pub fn properties(&self) -> String {
        match &self.bucket {
            Some((name, proxy)) => launch::tiering::s3(proxy.port(), name),
            None => launch::tiering::directory(&self.root()),
        }
    }

    /// The path of a file with these lines.
    pub fn properties_file(&self) -> String {
        let path = self.directory.path().join("store.properties");
        fs::write(&path, self.properties()).expect("writable");
        path.display().to_string()
    }

    /// All keys, sorted.
    pub fn keys(&self) -> Vec<String> {
        let mut keys = match &self.bucket {
            Some((name, _)) => S3.keys(name).expect("the bucket is listed"),
            None => files_below(&self.root(), ""),
        };
        keys.sort();
        keys
    }

    /// The sorted keys of a topic that end with `suffix`.
    pub fn keys_of(&self, topic: &str, suffix: &str) -> Vec<String> {
        /// A dash and the topic id.
        const ID_LENGTH: usize = 23;
        let mut keys = self.keys();
        keys.retain(|key| {
            let id = key.rsplit('/').nth(2).and_then(|it| it.strip_prefix(topic));
            key.ends_with(suffix) && id.is_some_and(|id| id.len() == ID_LENGTH)
        });
        keys
    }

    /// The start offsets in those keys.
    pub fn starts(&self, topic: &str, suffix: &str) -> Vec<i64> {
        let start = |key: &String| key.rsplit('/').next()?.get(..20)?.parse().ok();
        let keys = self.keys_of(topic, suffix);
        keys.iter()
            .map(|key| start(key).expect("a key has an offset"))
            .collect()
    }

    /// Waits until a topic has no object.
    pub fn wait_until_deleted(&self, topic: &str) {
        self.wait_until(topic, "no object is left", <[i64]>::is_empty);
    }

    /// Waits until a topic's objects are exactly those of full segments with these offsets.
    pub fn wait_for_segments(&self, topic: &str, offsets: Range<i64>) {
        let what = format!("the store has {offsets:?} once");
        let starts = offsets.step_by(SEGMENT_RECORDS as usize);
        let expected = Vec::from_iter(starts.flat_map(|start| SUFFIXES.map(|_| start)));
        self.wait_until(topic, &what, |starts| starts == expected);
    }

    /// Waits until the start offsets of all objects of a topic meet a condition.
    pub fn wait_until(&self, topic: &str, what: &str, is_met: impl Fn(&[i64]) -> bool) {
        reach_in_steps(POLL, &format!("{topic}: {what}"), SOON, || {
            is_met(&self.starts(topic, "")).then_some(())
        });
    }

    /// Waits until the proxy holds a request or a response.
    pub fn wait_until_stalled(&self) {
        reach_in_steps(POLL, "a request stalls", SOON, || {
            (self.proxy().stalled() > 0).then_some(())
        });
    }

    /// Waits until this number of requests has met the proxy's fault.
    pub fn wait_for_faults(&self, count: usize) {
        reach_in_steps(POLL, "requests fail", SOON, || {
            (self.proxy().faults() >= count).then_some(())
        });
    }

    /// The content of an object.
    pub fn read(&self, key: &str) -> Vec<u8> {
        let read = match &self.bucket {
            Some((name, _)) => S3.request("GET", &format!("{name}/{key}"), &[]),
            None => fs::read(self.root().join(key)),
        };
        read.expect("the object exists")
    }

    /// Creates or replaces an object.
    pub fn write(&self, key: &str, content: &[u8]) {
        let written = match &self.bucket {
            Some((name, _)) => S3
                .request("PUT", &format!("{name}/{key}"), content)
                .map(drop),
            None => {
                let path = self.root().join(key);
                fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(path, content))
            }
        };
        written.expect("the store is writable");
    }

    /// Deletes an object.
    pub fn remove(&self, key: &str) {
        let removed = match &self.bucket {
            Some((name, _)) => S3
                .request("DELETE", &format!("{name}/{key}"), &[])
                .map(drop),
            None => fs::remove_file(self.root().join(key)),
        };
        removed.expect("the object exists");
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if std::thread::panicking() {
            match &self.bucket {
                Some((name, _)) => eprintln!("objects: {:#?}", S3.keys(name)),
                None => eprintln!("objects: {:#?}", self.keys()),
            }
        }
    }
}

fn temporary() -> TempDir {
    TempDir::new().expect("a temporary directory can be created")
}

/// A node may delete directories meanwhile.
fn files_below(directory: &Path, prefix: &str) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let each = entries.flat_map(|entry| {
        let key = format!("{prefix}{}", entry.file_name().display());
        match entry.file_type().is_ok_and(|it| it.is_file()) {
            true => vec![key],
            false => files_below(&entry.path(), &format!("{key}/")),
        }
    });
    each.collect()
}
