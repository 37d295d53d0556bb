//! Uploads to a directory and deletes there, also with damaged segments and a root that vanishes.

use std::fs;
use std::os::unix::fs::MetadataExt;

use config::tiering::Rates;
use test_rng::Rng;

use super::*;

#[test]
fn an_upload_is_listed_and_its_deletion_leaves_nothing() {
    let local = Local::new(0, 50, 50_000);
    let fixture = Fixture::new("key.prefix=a/b-", &[&local, &local]);
    let (store, log) = (&fixture.store, fixture.path(&local, Suffix::Log));
    assert!(fs::read(&log).unwrap() == local.log);
    let state = block_on(store.log_state(&local.segment)).unwrap();
    assert_eq!([state.snapshot, state.epochs], ["snapshot", "epochs"]);
    fs::write(log.with_extension("log#1"), "left by a kill").unwrap();
    let listed = block_on(store.list("t-")).unwrap().into_iter();
    assert_eq!(
        Vec::from_iter(listed.map(|it| it.name.unwrap().is_staged)),
        [false, false, true, false]
    );
    assert!(block_on(store.list("u")).unwrap().is_empty());
    for _ in 0..2 {
        block_on(store.delete(&local.segment)).unwrap();
        assert!(fixture.is_empty());
    }
}

#[test]
fn a_damaged_segment_is_refused_unless_it_can_be_read_back() {
    let intact = Local::new(100, 8, 40);
    let fixture = Fixture::new("", &[]);
    for seed in 0..1000 {
        let (mut rng, mut local) = (Rng::scrambled(seed), intact.clone());
        match seed % 4 {
            0 => rng.damage(&mut local.indexes.offsets),
            _ => rng.damage(&mut local.log),
        };
        match kind(local.upload(&fixture.store)) {
            Some(kind) => assert_eq!(kind, ErrorKind::Local, "seed {seed}"),
            None => {
                let (read, error) = local.consume(&Store::open(&fixture.config).unwrap(), MIB);
                assert_eq!((read.len(), error), (intact.log.len(), None), "seed {seed}");
            }
        }
    }
}

#[test]
fn batches_are_checked_across_pieces() {
    // The border of a chunk falls on every byte of a header.
    let mut local = Local::new(0, 2000, 10);
    let Fixture { store, .. } =
        &Fixture::new("compression.enabled=true chunk.size=1031", &[&local]);
    assert!(local.consume(store, MIB).0 == local.log);
    *local.log.last_mut().unwrap() ^= 1;
    let error = block_on(local.upload(store)).unwrap_err().to_string();
    assert!(
        error.contains("t-0/00000000000000000000.log") && error.contains("CRC"),
        "{error}"
    );
}

#[test]
fn a_throttled_upload_is_cancelled_with_its_future() {
    let local = Local::new(0, 200, 100_000);
    let fixture = Fixture::new("", &[]);
    let store = &fixture.store;
    store.set_rates(Rates {
        copy_bytes_per_second: Some(2_000_000),
        fetch_bytes_per_second: 1,
    });
    let mut upload = Box::pin(local.upload(store));
    assert!(upload.as_mut().now_or_never().is_none());
    wait_until("a part is written", || {
        store.statistics().uploaded_bytes > 0
    });
    drop(upload);
    wait_until("the upload ends", || store.statistics().uploads == 0);
    assert!(block_on(store.list("")).unwrap().is_empty());
    block_on(store.delete(&local.segment)).unwrap();
    assert!(fixture.is_empty());
}

#[test]
fn a_segment_may_end_at_the_end_of_a_part() {
    for parts in [1, 2] {
        let overhead = Local::new(0, 1, MIB / 2).log.len() - MIB / 2;
        let local = Local::new(0, 2 * parts, MIB / 2 - overhead);
        assert_eq!(local.log.len(), parts as usize * MIB);
        let fixture = Fixture::new("", &[&local]);
        assert!(fs::read(fixture.path(&local, Suffix::Log)).unwrap() == local.log);
    }
}

#[test]
fn a_vanished_root_is_unavailable_and_not_created_again() {
    let local = Local::new(0, 1, 10);
    let Fixture {
        store,
        root,
        config,
        ..
    } = &Fixture::new("", &[&local]);
    fs::rename(root, root.with_extension("away")).unwrap();
    let kinds = [
        kind(local.upload(store)),
        kind(local.read(store, 0, MIB)),
        kind(store.delete(&local.segment)),
        kind(store.list("")),
        kind(store.probe()),
        kind(Store::open(config).unwrap().probe()),
    ];
    assert_eq!(kinds, [Some(ErrorKind::Unavailable); 6]);
    assert!(!root.exists());
    // Like a mount point, this is an empty directory on another file system.
    let other = TempDir::new_in("/dev/shm").unwrap();
    std::os::unix::fs::symlink(&other, root).unwrap();
    let device = |path: &std::path::Path| path.metadata().unwrap().dev();
    if device(other.path()) != device(&root.with_extension("away")) {
        assert_eq!(kind(local.upload(store)), Some(ErrorKind::Unavailable));
    }
    fs::remove_file(root).unwrap();
    fs::rename(root.with_extension("away"), root).unwrap();
    assert_eq!(kind(local.read(store, 0, MIB)), None);
}

#[test]
fn no_key_leads_out_of_the_root() {
    let Fixture { store, root, .. } = &Fixture::new("", &[&Local::new(0, 1, 10)]);
    let outside = root.with_file_name("outside");
    fs::write(&outside, "").unwrap();
    for key in ["../outside".to_owned(), outside.display().to_string()] {
        assert_eq!(kind(store.delete_keys(vec![key])), Some(ErrorKind::Damaged));
    }
    assert!(outside.exists());
}

#[test]
fn a_segment_whose_name_is_too_long_can_be_deleted() {
    let mut local = Local::new(0, 1, 10);
    Arc::make_mut(&mut local.segment).id.partition.topic = "t".repeat(249).into();
    let Fixture { store, .. } = &Fixture::new("", &[]);
    let error = block_on(local.upload(store)).unwrap_err().to_string();
    assert!(error.contains("too long"), "{error}");
    assert_eq!(kind(store.delete(&local.segment)), None);
}
