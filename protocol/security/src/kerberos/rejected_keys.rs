//! Keeps the process from locking its principal. A KDC counts each login with a wrong key, and after a few it refuses
//! the right key too.
//!
//! So keys that were rejected are offered again only after a long pause, in case the KDC was the one that was behind.
//! Changed keys are offered at once. A node keeps the rejections in a file, since a container is restarted after any exit.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use super::KerberosError;
use super::keys::Keys;
use super::tickets::locked;

const HOUR_S: u64 = 3600;
/// Active Directory forgets a failure after half an hour by default. MIT's KDC never does, so the pause doubles.
const FIRST_PAUSE_S: u64 = HOUR_S;
const FILE_NAME: &str = "chiplog.kerberos";

/// Listeners may have different key tabs of one principal.
static REJECTED: Mutex<Vec<Rejection>> = Mutex::new(Vec::new());
static FILE: OnceLock<PathBuf> = OnceLock::new();

struct Rejection {
    principal: String,
    /// See [`Keys::digest`].
    digest: u32,
    /// Since 1970.
    at_s: u64,
    pause_s: u64,
    /// Whether this process has needed these keys.
    is_needed: bool,
}

/// Takes over the rejections of the node's earlier runs, and records further ones in `directory`. Blocks.
pub fn keep_rejected_keys_in(directory: &Path) {
    let path = FILE.get_or_init(|| directory.join(FILE_NAME));
    // Without the file the KDC counts one more failure.
    let text = fs::read_to_string(path).unwrap_or_default();
    *locked(&REJECTED) = text.lines().filter_map(Rejection::parse).collect();
}

/// Whether a restart of this process would need keys that the KDC has rejected.
pub fn has_rejected_keys() -> bool {
    locked(&REJECTED).iter().any(|it| it.is_needed)
}

/// Calls `log_in`, unless the KDC has rejected these keys lately.
pub fn offer(
    keys: &Keys,
    log_in: impl FnOnce() -> Result<(), KerberosError>,
) -> Result<(), KerberosError> {
    let digest = keys.digest();
    let is_same = |it: &Rejection| it.principal == keys.principal && it.digest == digest;
    let mut pause_s = FIRST_PAUSE_S;
    if let Some(last) = locked(&REJECTED).iter_mut().find(|it| is_same(it)) {
        last.is_needed = true;
        // A time in the future, from a clock that was wrong, does not lengthen the pause without limit.
        if now_s().abs_diff(last.at_s) < last.pause_s {
            return Err(last.error());
        }
        pause_s = last.pause_s.saturating_mul(2);
    }
    match log_in() {
        Err(error) if error.counts_toward_lockout() => {
            let rejection = Rejection {
                principal: keys.principal.clone(),
                digest,
                at_s: now_s(),
                pause_s,
                is_needed: true,
            };
            let (error, mut all) = (rejection.error(), locked(&REJECTED));
            all.retain(|it| !is_same(it));
            all.push(rejection);
            store(&all);
            Err(error)
        }
        // The KDC counts from zero again.
        Ok(()) => {
            let mut all = locked(&REJECTED);
            if all.iter().any(|it| it.principal == keys.principal) {
                all.retain(|it| it.principal != keys.principal);
                store(&all);
            }
            Ok(())
        }
        Err(error) => Err(error),
    }
}

impl Rejection {
    fn parse(line: &str) -> Option<Rejection> {
        let mut words = line.splitn(4, ' ');
        Some(Rejection {
            at_s: words.next()?.parse().ok()?,
            pause_s: words.next()?.parse().ok()?,
            digest: words.next()?.parse().ok()?,
            principal: words.next()?.to_owned(),
            is_needed: false,
        })
    }

    fn write(&self, file: &mut File) -> io::Result<()> {
        let (at_s, pause_s, digest) = (self.at_s, self.pause_s, self.digest);
        writeln!(file, "{at_s} {pause_s} {digest} {}", self.principal)
    }

    fn error(&self) -> KerberosError {
        let error = KerberosError::of_rejected_key().with_note(format_args!(
            "unless the key tab changes, the next attempt is {} h after the last one, so that the KDC does not lock the principal",
            self.pause_s / HOUR_S
        ));
        match FILE.get() {
            Some(path) => error.with_note(format_args!(
                "if you have corrected the KDC, remove {} and restart the node",
                path.display()
            )),
            None => error,
        }
    }
}

fn store(all: &[Rejection]) {
    let Some(path) = FILE.get() else {
        return;
    };
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    let stored = match all.is_empty() {
        true => fs::remove_file(path),
        false => (options.open(path))
            .and_then(|mut file| all.iter().try_for_each(|it| it.write(&mut file))),
    };
    if let Err(error) = stored {
        let file = path.display();
        tracing::warn!(%file, %error, "cannot record which keys the KDC has rejected; repeated starts may lock the principal");
    }
}

fn now_s() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_secs()
}
