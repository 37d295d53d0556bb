//! Writes numbered records to partition 0 of a topic, and counts those that are missing later.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::batch::FetchedBatch;
use crate::cluster::POLL;
use crate::fetched::{Isolation, fetch};
use crate::node::Node;
use crate::raw::{batch, end_offset, produce_to};
use crate::state::{SOON, reach_in_steps};

/// Writes each number as a batch with acks=all. Like a producer, it sends a batch again until it is acknowledged.
pub fn write(leader: &Node, topic: &str, numbers: Range<usize>) {
    let mut client = leader.connect();
    for number in numbers {
        let records = batch(&[number.to_string().as_bytes()]);
        reach_in_steps(POLL, &format!("{topic} takes a record"), SOON, || {
            let (error, _) = produce_to(&mut client, topic, &records).expect("the leader responds");
            (error == 0).then_some(())
        });
    }
}

/// Returns how many of the numbers below `end` consumers cannot read.
pub fn count_missing(leader: &Node, topic: &str, end: usize) -> usize {
    // With this record, all that the log has is below the high watermark.
    write(leader, topic, end..end + 1);
    let (mut client, mut next) = (leader.connect(), 0);
    let mut found = BTreeSet::new();
    // A response has the records of one segment.
    while next < end_offset(&mut client, topic) {
        let fetched = fetch(
            &mut client,
            topic,
            next,
            Isolation::ReadUncommitted,
            1 << 20,
        );
        assert_eq!(fetched.error, 0, "{topic} can be read");
        for batch in FetchedBatch::all(&fetched.records) {
            found.extend(batch.first_value().map(<[u8]>::to_vec));
            next = batch.last_offset() + 1;
        }
    }
    (0..end)
        .filter(|number| !found.contains(number.to_string().as_bytes()))
        .count()
}
