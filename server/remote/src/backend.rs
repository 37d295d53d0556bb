//! Reads, writes, lists and deletes objects through object_store, and explains its errors.
//!
//! Must not know what objects contain. Each worker has its own backend, and polls its futures.

mod connections;
mod content_md5;
mod credentials;
pub(crate) mod directory;
mod explain;
mod listing;
mod paced_body;
mod requests;
mod s3;
mod stall;

use std::error::Error as StdError;
use std::fmt::{self, Display};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::tiering::S3Config;
use futures_util::StreamExt;
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, GetOptions, GetResult, GetResultPayload, MultipartUpload, ObjectStore,
    ObjectStoreExt, PutPayload,
};

use self::connections::Connector;
use self::directory::Directory;
use self::paced_body::BodyRate;
use crate::memory::{BLOCK_BYTES, Buffer};
use crate::worker::unblock;
use crate::{Error, ErrorKind, ObjectName, Result};

/// How long a read of a directory may take. A network file system can block for ever.
const FILE_WAIT_MAX: Duration = Duration::from_secs(30);

/// An error of any library, which `explain` describes.
type Cause = Box<dyn StdError + Send + Sync>;

/// An entry of a listing.
#[derive(Clone, Debug)]
pub struct Object {
    /// The whole key, with the prefix.
    pub key: String,
    /// In bytes.
    pub size: u64,
    /// When it was written, by the store's clock.
    pub modified_ms: i64,
    /// `None` if the key is not that of a segment.
    pub name: Option<ObjectName>,
}

pub(crate) struct Backend {
    name: String,
    kind: Kind,
    attributes: Attributes,
    /// The size of each part of an upload but the last.
    pub part_bytes: usize,
    /// It has no effect on a directory, whose parts are small.
    pub body_rate: BodyRate,
}

enum Kind {
    Directory(Arc<Directory>),
    S3(Box<s3::Client>),
}

impl Backend {
    pub fn directory(directory: Arc<Directory>) -> Backend {
        Backend {
            name: directory.to_string(),
            kind: Kind::Directory(directory),
            attributes: Attributes::new(),
            part_bytes: BLOCK_BYTES,
            body_rate: BodyRate::default(),
        }
    }

    /// Sends no request. `stall_max` applies unless the settings have their own. Blocks.
    pub fn s3(config: &S3Config, stall_max: Duration) -> Result<Backend> {
        let name = format!("bucket {} at {}", config.bucket, config.endpoint);
        let body_rate = BodyRate::default();
        let connector = Connector {
            stall_max: config.stall_max.unwrap_or(stall_max),
            body_rate: body_rate.clone(),
        };
        let client = s3::Client::new(config, &connector, &|name| std::env::var(name).ok())
            .map_err(|cause| ErrorKind::Unavailable.because(format!("{name}: {cause}")))?;
        let class = config.storage_class.clone();
        Ok(Backend {
            name,
            kind: Kind::S3(Box::new(client)),
            attributes: Attributes::from_iter(class.map(|it| (Attribute::StorageClass, it))),
            part_bytes: config.part_bytes,
            body_rate,
        })
    }

    /// Its name, and for a directory the mount point.
    pub async fn location(&self) -> Result<String> {
        let Kind::Directory(directory) = &self.kind else {
            return Ok(self.name.clone());
        };
        let mount = directory.run("", Directory::mount_point).await?;
        Ok(format!("{self} on {}", mount.display()))
    }

    /// Fills `buffer` with the object's bytes from `start` on.
    pub async fn read(&self, key: &str, start: u64, mut buffer: Buffer) -> Result<Buffer> {
        let range = start..start + buffer.as_ref().len() as u64;
        if range.is_empty() {
            return Ok(buffer);
        }
        let found = self.get(key, Some(range.clone())).await?;
        if found.range != range {
            return Err(self.too_short(key));
        }
        match found.payload {
            GetResultPayload::File(file, _) => {
                let read = move || Ok(file.read_exact_at(buffer.as_mut(), start).map(|()| buffer));
                unblock(read)
                    .await?
                    .map_err(|error| self.unavailable(key, error))
            }
            GetResultPayload::Stream(mut body) => {
                let wrong_length = || self.unavailable(key, "the response has the wrong length");
                let mut rest = buffer.as_mut();
                while let Some(piece) = body.next().await {
                    let piece = piece.map_err(|error| self.explain(key, &error))?;
                    let target = rest.split_off_mut(..piece.len()).ok_or_else(wrong_length)?;
                    target.copy_from_slice(&piece);
                }
                rest.is_empty().then_some(buffer).ok_or_else(wrong_length)
            }
        }
    }

    /// Reads a whole object of up to `bytes_max`.
    pub async fn read_all(&self, key: &str, bytes_max: u64) -> Result<Bytes> {
        let found = self.get(key, None).await?;
        if found.meta.size > bytes_max {
            return Err(self.damaged(key, format!("it has more than {bytes_max} bytes")));
        }
        found
            .bytes()
            .await
            .map_err(|error| self.explain(key, &error))
    }

    /// Gives up a read of a directory that does not end. S3's connections watch themselves.
    pub async fn in_time<T>(&self, key: &str, read: impl Future<Output = Result<T>>) -> Result<T> {
        if let Kind::S3(_) = self.kind {
            return read.await;
        }
        let result = tokio::time::timeout(FILE_WAIT_MAX, read).await;
        result.map_err(|_| self.unavailable(key, format!("timed out after {FILE_WAIT_MAX:?}")))?
    }

    /// Writes a whole object durably.
    pub async fn put(&self, key: &str, content: PutPayload) -> Result<()> {
        let path = self.prepare(key).await?;
        let options = self.attributes.clone().into();
        let result = self
            .objects()
            .await?
            .put_opts(&path, content, options)
            .await;
        result.map(drop).map_err(|error| self.explain(key, &error))
    }

    /// Begins to write an object in parts.
    pub async fn begin(&self, key: &str) -> Result<Box<dyn MultipartUpload>> {
        let path = self.prepare(key).await?;
        let options = self.attributes.clone().into();
        let result = self
            .objects()
            .await?
            .put_multipart_opts(&path, options)
            .await;
        result.map_err(|error| self.explain(key, &error))
    }

    /// Waits until the parts written so far have left memory.
    pub async fn pace(&self, key: &str) -> Result<()> {
        match &self.kind {
            Kind::Directory(directory) => directory.run(key, Directory::write_back).await,
            Kind::S3(_) => Ok(()),
        }
    }

    /// Deletes an object if it exists.
    pub async fn delete(&self, key: &str) -> Result<()> {
        let path = self.path(key)?;
        match &self.kind {
            Kind::Directory(directory) => directory.run(key, Directory::delete).await,
            Kind::S3(client) => match client
                .objects
                .delete(&path)
                .await
                .map_err(|it| self.explain(key, &it))
            {
                Err(error) if error.kind == ErrorKind::Missing => Ok(()),
                result => result,
            },
        }
    }

    /// The objects whose keys begin with `start`, without their names. A listing that is not complete is an error.
    pub async fn list(&self, start: &str) -> Result<Vec<Object>> {
        match &self.kind {
            Kind::Directory(directory) => directory.run(start, Directory::list).await,
            Kind::S3(client) => {
                let listed = client.listing.all(start).await;
                listed.map_err(|it| self.unavailable(start, client.explain(&*it).1))
            }
        }
    }

    /// False if no key that begins with `start` sorts after `after`. For a bucket that is one request.
    pub async fn has_key_after(&self, start: &str, after: &str) -> Result<bool> {
        let Kind::S3(client) = &self.kind else {
            return Ok(self.list(start).await?.iter().any(|it| *it.key > *after));
        };
        let found = client.listing.has_key_after(start, after).await;
        found.map_err(|it| self.unavailable(start, client.explain(&*it).1))
    }

    /// Checks that the store exists and can be read.
    pub async fn probe(&self, prefix: &str) -> Result<()> {
        match &self.kind {
            Kind::Directory(directory) => self.in_time("", directory.check()).await,
            Kind::S3(client) => {
                let probed = client.listing.probe(prefix).await;
                probed.map_err(|it| self.unavailable(prefix, client.explain(&*it).1))
            }
        }
    }

    pub fn explain(&self, key: &str, error: &object_store::Error) -> Error {
        let (kind, cause) = match (&self.kind, error) {
            (Kind::S3(client), _) => client.explain(error),
            (_, object_store::Error::NotFound { .. }) => (ErrorKind::Missing, String::new()),
            _ => (ErrorKind::Unavailable, error.to_string()),
        };
        match kind {
            ErrorKind::Missing => kind.because(format!("{self}: the object {key} is missing")),
            ErrorKind::Damaged => self.too_short(key),
            _ => self.unavailable(key, cause),
        }
    }

    pub fn damaged(&self, key: &str, cause: impl Display) -> Error {
        ErrorKind::Damaged.because(format!("{self}: the object {key} is damaged: {cause}"))
    }

    fn too_short(&self, key: &str) -> Error {
        self.damaged(key, "it is shorter than its manifest says")
    }

    fn unavailable(&self, key: &str, cause: impl Display) -> Error {
        unavailable(self, key, &cause)
    }

    async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<GetResult> {
        let (path, objects) = (self.path(key)?, self.objects().await?);
        let end = range.as_ref().map_or(0, |range| range.end);
        let error = match objects
            .get_opts(&path, GetOptions::new().with_range(range))
            .await
        {
            Ok(found) => return Ok(found),
            Err(error) => error,
        };
        if let Kind::Directory(directory) = &self.kind {
            directory.check().await?;
            if objects.head(&path).await.is_ok_and(|it| it.size < end) {
                return Err(self.too_short(key));
            }
        }
        Err(self.explain(key, &error))
    }

    async fn objects(&self) -> Result<&dyn ObjectStore> {
        Ok(match &self.kind {
            Kind::Directory(directory) => directory.objects().await?,
            Kind::S3(client) => &client.objects,
        })
    }

    async fn prepare(&self, key: &str) -> Result<Path> {
        let path = self.path(key)?;
        if let Kind::Directory(directory) = &self.kind {
            directory.run(key, Directory::remove_staged).await?;
        }
        Ok(path)
    }

    /// Keys come from the metadata topic and from manifests, and must not lead out of the store.
    fn path(&self, key: &str) -> Result<Path> {
        const KEY_BYTES_MAX: usize = 1024;
        let is_valid =
            |path: &Path| path.as_ref() == key && (1..=KEY_BYTES_MAX).contains(&key.len());
        let invalid = || ErrorKind::Damaged.because(format!("{self}: invalid key {key}"));
        Path::parse(key).ok().filter(is_valid).ok_or_else(invalid)
    }
}

impl Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

fn unavailable(store: &dyn Display, key: &str, cause: &dyn Display) -> Error {
    ErrorKind::Unavailable.because(match key {
        "" => format!("{store}: {cause}"),
        key => format!("{store}: {cause} (for {key})"),
    })
}
