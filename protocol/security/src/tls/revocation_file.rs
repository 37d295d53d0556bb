//! Follows a file of revocation lists, on a thread of its own.
//!
//! It is reloaded apart from the stores, so that a rejected key store does not delay a revocation.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, RwLock, Weak};
use std::time::{Duration, Instant};

use super::stores::read_file;
use super::{CRL_LOCATION, RevocationLists, TlsConfigError};

/// A change is loaded when two reads find the same contents, since a half written file may be valid too.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a rejected file is reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The files in use, which all listeners and clients share.
static OPEN: Mutex<Vec<Weak<RevocationFile>>> = Mutex::new(Vec::new());

#[derive(Debug)]
pub(super) struct RevocationFile {
    path: PathBuf,
    lists: RwLock<Arc<RevocationLists>>,
    /// The thread ends when this is dropped.
    _owner: Sender<()>,
}

/// The bytes of the file, or why it cannot be read.
type Content = Result<Vec<u8>, String>;

impl RevocationFile {
    /// Blocks.
    pub fn open(path: &Path) -> Result<Arc<RevocationFile>, TlsConfigError> {
        let mut open = OPEN.lock().expect("lock poisoned");
        open.retain(|file| file.strong_count() > 0);
        if let Some(file) = open
            .iter()
            .filter_map(Weak::upgrade)
            .find(|it| it.path == path)
        {
            return Ok(file);
        }
        let fault =
            |cause: String| TlsConfigError(format!("{CRL_LOCATION}={}: {cause}", path.display()));
        let content = read(path);
        let (sender, owner) = channel();
        let file = Arc::new(RevocationFile {
            _owner: sender,
            path: path.to_owned(),
            lists: RwLock::new(parse(&content).map_err(fault)?),
        });
        let followed = Arc::downgrade(&file);
        let thread = std::thread::Builder::new().name("revocation".to_owned());
        let spawned = thread.spawn(move || follow(&followed, &owner, content));
        spawned.map_err(|error| fault(format!("no thread can reload it: {error}")))?;
        open.push(Arc::downgrade(&file));
        Ok(file)
    }

    pub fn lists(&self) -> Arc<RevocationLists> {
        self.lists.read().expect("lock poisoned").clone()
    }
}

fn follow(file: &Weak<RevocationFile>, owner: &Receiver<()>, mut seen: Content) {
    let mut load_at = None;
    while owner.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let Some(file) = file.upgrade() else {
            return;
        };
        let (found, now, path) = (read(&file.path), Instant::now(), file.path.display());
        if found != seen {
            (seen, load_at) = (found, Some(now));
        } else if load_at.take_if(|at| *at <= now).is_some() {
            match parse(&found) {
                Ok(lists) => {
                    // Handshakes must not wait while the old lists are freed.
                    let _old = file.lists();
                    *file.lists.write().expect("lock poisoned") = lists;
                    tracing::info!(%path, "reloaded the revocation lists; new connections use them");
                }
                Err(error) => {
                    tracing::error!(%path, %error, "changed revocation lists are not used; the present ones are kept");
                    load_at = Some(now + REPORT_INTERVAL);
                }
            }
        }
    }
}

fn read(path: &Path) -> Content {
    read_file(path).map_err(|error| format!("it cannot be read: {error}"))
}

fn parse(content: &Content) -> Result<Arc<RevocationLists>, String> {
    RevocationLists::parse(content.as_ref()?).map(Arc::new)
}
