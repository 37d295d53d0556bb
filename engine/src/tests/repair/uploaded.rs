//! Repairs random logs from their segments, each taken alone as tiered storage has them.

use super::*;
use crate::repair::Uploaded;

#[test]
fn uploaded_segments_bring_back_records_and_markers() {
    for (seed, policy) in (0..8).zip([Policy::Delete, Policy::Compact].into_iter().cycle()) {
        let (original, mut rng) = (random_log(seed, 60, policy), Rng::scrambled(seed));
        let (test, mut uploaded) = (copy_of(&original), Vec::new());
        for segment in Partition::at(&original.directory).unwrap().segments {
            let Some(end) = segment.next.filter(|_| segment.bytes > Some(0)) else {
                continue;
            };
            uploaded.push(Uploaded {
                files: Partition::uploaded(&segment.path, end).unwrap(),
                common_end: end,
            });
            let own = test.directory.join(segment.path.file_name().unwrap());
            edit(&own, |bytes| {
                let from = rng.below(bytes.len());
                bytes[from..].iter_mut().take(200).for_each(|it| *it = !*it);
            });
        }
        let mut plan = plan(&test, None).unwrap();
        assert!(plan.loses_records(), "seed {seed}");
        plan.add_uploaded(uploaded, &mut drop).unwrap();
        assert!(!plan.loses_records(), "seed {seed}: {:?}", plan.lost);
        plan.execute(&mut drop).unwrap();
        assert!(served(&test) == served(&original), "seed {seed}");
    }
}
