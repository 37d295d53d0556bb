//! Runs tests on their own file system, mounted by a child process in its own mount namespace, so
//! that it disappears with the process.

use std::path::Path;
use std::process::{Command, Output};

/// Environment variable with the mount point, set for the child process.
const MOUNTED: &str = "ENGINE_MOUNTED";

/// Runs `inside` on the file system that the shell command `mount` mounts at `$1`. `test` is the name
/// of the calling test, which the child process runs again. If mounting is not permitted, the test
/// is skipped.
pub fn on(mount: &str, test: &str, inside: impl FnOnce(&Path)) {
    if let Some(mounted) = std::env::var_os(MOUNTED) {
        return inside(Path::new(&mounted));
    }
    let directory = tempfile::tempdir().unwrap();
    let run = |flags: &str, then: &str| -> Output {
        let mut command = Command::new("unshare");
        command
            .args([flags, "sh", "-c", &format!("{mount} && {then}"), "sh"])
            .arg(directory.path())
            .arg(std::env::current_exe().unwrap())
            .env(MOUNTED, directory.path());
        command.output().unwrap()
    };
    let Some(flags) = ["-m", "-rm"]
        .into_iter()
        .find(|flags| run(flags, "true").status.success())
    else {
        test_support::skip(&format!("not permitted: {mount}"));
        return;
    };
    let output = run(flags, &format!("exec \"$2\" --exact {test}"));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && text.contains("1 passed"),
        "{output:?}"
    );
}
