//! Which log directories are cordoned (KIP-1066). They keep their logs, and get no new ones.

use std::path::PathBuf;

use protocol::ids::Uuid;

use super::LogDirectories;

impl LogDirectories {
    /// Replaces the cordoned directories by those with these paths of `log.dirs`.
    pub fn cordon(&self, paths: &[PathBuf]) {
        let all = self.all[..self.for_partitions].iter().zip(&self.ids);
        let listed = all.filter(|(directory, _)| paths.iter().any(|it| it == directory.path()));
        *self.cordoned.lock().expect("lock poisoned") = listed.map(|(_, id)| *id).collect();
    }

    pub fn cordoned_ids(&self) -> Vec<Uuid> {
        self.cordoned.lock().expect("lock poisoned").clone()
    }
}
