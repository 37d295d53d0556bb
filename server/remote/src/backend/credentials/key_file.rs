//! Reads a key from a file, and again from time to time, since another program may replace it.

use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::tiering::AccessKey;
use object_store::CredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};

use super::convert;
use super::profile::Profile;
use crate::worker::unblock;

const FILE_BYTES_MAX: u64 = 1 << 20;
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq)]
pub(in crate::backend) enum KeyFile {
    Properties(PathBuf),
    Profile(Profile),
}

#[derive(Debug)]
struct Reloaded {
    file: KeyFile,
    /// When the file is read again, and its key.
    loaded: tokio::sync::Mutex<(Instant, Arc<AwsCredential>)>,
}

impl KeyFile {
    /// Blocks.
    pub(super) fn into_provider(self) -> Result<AwsCredentialProvider, String> {
        let loaded = (Instant::now() + RELOAD_INTERVAL, self.read()?).into();
        Ok(Arc::new(Reloaded { file: self, loaded }))
    }

    fn read(&self) -> Result<Arc<AwsCredential>, String> {
        let key = match self {
            KeyFile::Properties(path) => of_properties(path),
            KeyFile::Profile(profile) => profile.key(),
        };
        key.map(|it| Arc::new(convert(it)))
            .map_err(|cause| format!("{self}: {cause}"))
    }
}

impl fmt::Display for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyFile::Properties(path) => {
                let path = path.display();
                write!(f, "rsm.config.storage.aws.credentials.file={path}")
            }
            KeyFile::Profile(profile) => profile.fmt(f),
        }
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Reloaded {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let (due, key) = &mut *self.loaded.lock().await;
        if *due <= Instant::now() {
            let file = self.file.clone();
            let warn = |error: &String| tracing::warn!("{error}; the previous key stays in use");
            if let Ok(Ok(new)) = unblock(move || Ok(file.read().inspect_err(warn))).await {
                *key = new;
            }
            *due = Instant::now() + RELOAD_INTERVAL;
        }
        Ok(key.clone())
    }
}

/// Blocks.
pub(super) fn read_limited(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = std::fs::File::open(path)?.take(FILE_BYTES_MAX);
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn of_properties(path: &Path) -> Result<AccessKey, String> {
    let bytes = read_limited(path).map_err(|error| error.to_string())?;
    let values = text::properties::parse(&bytes).map_err(|_| "it is no properties file")?;
    let lookup = |name: &str| {
        let short = name.trim_start_matches("rsm.config.storage.");
        values.get(name).or(values.get(short)).cloned()
    };
    AccessKey::find(AccessKey::SETTINGS, &lookup)?
        .ok_or_else(|| format!("it has no {}", AccessKey::SETTINGS[0]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::block_on;
    use crate::worker::{Priority, Worker};

    #[test]
    fn a_file_replaces_the_key_once_it_is_complete() {
        let temporary = tempfile::NamedTempFile::new().unwrap();
        let file = KeyFile::Properties(temporary.path().into());
        let [id, secret, _] = AccessKey::SETTINGS;
        std::fs::write(&temporary, format!("{id}=old\n{secret}=dummy")).unwrap();
        let old = file.read().unwrap();
        let worker = Worker::start("test", Priority::Normal).unwrap();
        for (text, expected) in [
            (format!("{id}=new"), "old"),
            (format!("{id}=new\n{secret}=dummy"), "new"),
        ] {
            std::fs::write(&temporary, text).unwrap();
            let keys = Reloaded {
                file: file.clone(),
                loaded: (Instant::now(), old.clone()).into(),
            };
            let key = block_on(worker.run(async move { Ok(keys.get_credential().await.unwrap()) }));
            assert_eq!(key.unwrap().key_id, expected);
        }
    }
}
