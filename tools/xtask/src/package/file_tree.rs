//! A directory that becomes a package. Its directories and programs have the mode 755, other files 644.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::step::XtaskError;

/// The root of such a directory.
pub struct PackageStagingDirectory(PathBuf);

impl PackageStagingDirectory {
    /// Creates an empty directory. An existing one is replaced only if it is empty or has `marker`, as that
    /// of an earlier run does.
    pub fn create(path: PathBuf, marker: &str) -> Result<PackageStagingDirectory, XtaskError> {
        if path.join(marker).exists() {
            fs::remove_dir_all(&path).map_err(XtaskError::at(&path))?;
        } else if path.exists() {
            fs::remove_dir(&path).map_err(XtaskError::at(&path))?;
        }
        fs::create_dir(&path).map_err(XtaskError::at(&path))?;
        set_mode(&path, 0o755)?;
        Ok(PackageStagingDirectory(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Creates a directory with its parents, and returns its path.
    pub fn directory(&self, relative: impl AsRef<Path>) -> Result<PathBuf, XtaskError> {
        let mut path = self.0.clone();
        for part in relative.as_ref() {
            path.push(part);
            fs::create_dir_all(&path).map_err(XtaskError::at(&path))?;
            set_mode(&path, 0o755)?;
        }
        Ok(path)
    }

    /// Writes a file. Its content decides whether it is a program, since archives of the source lose modes.
    pub fn write(&self, to: impl AsRef<Path>, content: impl AsRef<[u8]>) -> Result<(), XtaskError> {
        let (to, content) = (to.as_ref(), content.as_ref());
        self.directory(to.parent().unwrap_or(Path::new("")))?;
        let path = self.0.join(to);
        fs::write(&path, content).map_err(XtaskError::at(&path))?;
        let is_program = content.starts_with(b"#!") || content.starts_with(b"\x7fELF");
        set_mode(&path, if is_program { 0o755 } else { 0o644 })
    }

    pub fn copy(&self, from: &Path, to: impl AsRef<Path>) -> Result<(), XtaskError> {
        self.write(to, fs::read(from).map_err(XtaskError::at(from))?)
    }
}

/// All files below a directory, sorted.
pub fn files_in(directory: &Path) -> Result<Vec<PathBuf>, XtaskError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).map_err(XtaskError::at(directory))? {
        let path = entry.map_err(XtaskError::at(directory))?.path();
        match path.is_dir() {
            true => files.extend(files_in(&path)?),
            false => files.push(path),
        }
    }
    files.sort();
    Ok(files)
}

pub fn set_mode(path: &Path, mode: u32) -> Result<(), XtaskError> {
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(XtaskError::at(path))
}
