//! Files on overlayfs, as in a container without a volume, where the pages belong to the underlying
//! file.

use std::process::Command;

const MOUNTED: &str = "RING_OVERLAY";

#[test]
fn cached_pages_are_detected_on_overlayfs() {
    if let Some(mounted) = std::env::var_os(MOUNTED) {
        return inside(mounted.as_ref());
    }
    // Must be on a disk, since pages of files in memory cannot be dropped.
    let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let mount = "cd \"$1\" && mkdir -p lower upper work merged && \
                 mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work none merged";
    let run = |flags: &str, then: &str| {
        let mut command = Command::new("unshare");
        command
            .args([flags, "sh", "-c", &format!("{mount} && {then}"), "sh"])
            .arg(directory.path())
            .arg(std::env::current_exe().unwrap())
            .env(MOUNTED, directory.path().join("merged"));
        command.output().unwrap()
    };
    let allowed = |flags: &&str| run(flags, "true").status.success();
    let Some(flags) = ["-m", "-rm"].into_iter().find(allowed) else {
        test_support::skip("mounting an overlay is not permitted");
        return;
    };
    let output = run(flags, "exec \"$2\"");
    assert!(output.status.success(), "{output:?}");
}

fn inside(mounted: &std::path::Path) {
    const BYTES: u64 = 3 << 20;
    let path = mounted.join("file");
    std::fs::write(&path, vec![7; BYTES as usize]).unwrap();
    let written = std::fs::File::open(&path).unwrap();
    written.sync_all().unwrap();
    let file = ring::file::File::from_std(written.try_clone().unwrap());
    assert!(file.is_cached(0, BYTES));
    assert!(file.is_cached(BYTES - 1, 1));
    let mut some = [0; 100];
    assert_eq!(file.try_read_at(&mut some, 5000).unwrap(), Some(100));
    assert_eq!(some, [7; 100]);
    // SAFETY: fadvise takes no pointers.
    let rc = unsafe {
        use std::os::fd::AsRawFd;
        libc::posix_fadvise(written.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED)
    };
    assert_eq!(rc, 0);
    assert!(!file.is_cached(0, BYTES));
    assert_eq!(file.try_read_at(&mut some, 5000).unwrap(), None);
}
