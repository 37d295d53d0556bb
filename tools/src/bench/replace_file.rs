//! Writes a file so that its previous content survives a failed write, as on a full disk.

use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

/// These name open descriptors, which would not follow a rename.
const DESCRIPTOR_PATHS: [&str; 4] = ["/dev/fd", "/dev/stdout", "/dev/stderr", "/proc"];

/// Writes a regular file under another name in its directory, and renames it. Anything else is written in place, as is
/// a file that may be written but not replaced.
pub fn replace_file(
    path: &Path,
    content: impl Fn(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let fill = |file: &File| -> io::Result<()> {
        let mut out = BufWriter::new(file);
        content(&mut out)?;
        out.flush()
    };
    let Some(target) = regular_file(path) else {
        return fill(&File::create(path)?);
    };
    let id = getrandom::u64().unwrap_or_default();
    let temporary = target.with_file_name(format!(".chiplog-bench-{id:x}"));
    let replaced = File::create_new(&temporary).and_then(|file| {
        if let Ok(previous) = fs::metadata(&target) {
            copy_access(&previous, &file);
        }
        // Some file systems report a full disk only when they write back.
        let written = fill(&file).and_then(|()| file.sync_all());
        let renamed = written.and_then(|()| fs::rename(&temporary, &target));
        renamed.inspect_err(|_| drop(fs::remove_file(&temporary)))
    });
    match replaced.as_ref().map_err(io::Error::kind) {
        // The directory is not writable, or the file is mounted into a container.
        Err(
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::ResourceBusy,
        ) => fill(&File::create(path)?),
        _ => replaced,
    }
}

/// The regular file behind all symbolic links, or the path of a new one.
fn regular_file(path: &Path) -> Option<PathBuf> {
    match fs::metadata(path) {
        _ if DESCRIPTOR_PATHS.iter().any(|it| path.starts_with(it)) => None,
        Ok(found) if found.is_file() => path.canonicalize().ok(),
        Err(_) if !path.is_symlink() => Some(path.to_owned()),
        _ => None,
    }
}

/// Errors are ignored: only root may change an owner, and not every file system has permissions.
fn copy_access(previous: &Metadata, file: &File) {
    let _ = fchown(file, Some(previous.uid()), Some(previous.gid()));
    let _ = file.set_permissions(previous.permissions());
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_failed_write_keeps_the_previous_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.json");
        replace_file(&path, |out| out.write_all(b"old")).unwrap();
        let failed = replace_file(&path, |out| {
            out.write_all(b"new")?;
            Err(ErrorKind::StorageFull.into())
        });
        assert_eq!(failed.unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(fs::read_to_string(&path).unwrap(), "old");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn links_and_devices_are_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let [link, target] = ["link", "target"].map(|it| directory.path().join(it));
        symlink(&target, &link).unwrap();
        for text in ["created", "replaced"] {
            replace_file(&link, |out| out.write_all(text.as_bytes())).unwrap();
            assert!(link.is_symlink());
            assert_eq!(fs::read_to_string(&target).unwrap(), text);
        }
        assert_eq!(regular_file(Path::new("/dev/null")), None);
    }
}
