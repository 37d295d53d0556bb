//! Partitions of very different sizes, with records of up to 2 MB. Each record contains its
//! partition and offset, so that clients can check that they have read all records.

use crate::node::Node;
use crate::raw::{Body, PRODUCE, batch};

/// The size of the largest record.
pub const LARGEST_BYTES: usize = 2_000_000;

/// Values of `fetch.max.bytes` and `max.partition.fetch.bytes` to test. The last ones are the
/// defaults.
pub const LIMITS: [(i32, i32); 5] = [
    (1, 1),
    (50 << 20, 300),
    (3_000, 50 << 20),
    (3_000_000, 1 << 20),
    (50 << 20, 1 << 20),
];

/// The number of partitions.
pub const PARTITIONS: i32 = 20;

/// Creates `topic` and fills its partitions; returns their end offsets. Every record of 2 MB starts
/// a new segment.
pub fn create(node: &Node, topic: &str, partitions: i32) -> Vec<i64> {
    let settings = [
        ("max.message.bytes", "3000000"),
        ("segment.bytes", "2000400"),
    ];
    node.create_topic_with(topic, partitions, &settings);
    let fill = |partition| {
        let mut client = node.connect_to_leader(topic, partition);
        let values = values(partition);
        for values in values.chunks(3) {
            let values: Vec<&[u8]> = values.iter().map(Vec::as_slice).collect();
            let body = Body::new().i16(-1).i16(-1).i32(30_000).i32(1).string(topic);
            let body = body.i32(1).i32(partition).bytes(&batch(&values));
            let mut response = client.ask(PRODUCE, 7, &body);
            assert_eq!(
                (response.i32(), response.string().as_deref()),
                (1, Some(topic))
            );
            assert_eq!((response.i32(), response.i32()), (1, partition));
            assert_eq!(response.i16(), 0, "no error");
        }
        i64::try_from(values.len()).expect("few")
    };
    (0..partitions).map(fill).collect()
}

/// The arguments of the client programs that read `topic` with each of [`LIMITS`].
pub fn arguments(node: &Node, topic: &str, ends: &[i64]) -> Vec<String> {
    let counts = [ends.len().to_string(), ends.iter().sum::<i64>().to_string()];
    let limits = LIMITS.iter().flat_map(|(all, one)| [all, one]);
    let head = [node.bootstrap(), topic.to_owned()].into_iter();
    let words = head.chain(counts);
    words.chain(limits.map(i32::to_string)).collect()
}

/// The records of a partition. Each begins with partition, offset and length, each followed by a
/// space.
fn values(partition: i32) -> Vec<Vec<u8>> {
    let sizes = match partition % 16 {
        3 => vec![100, 100, 100, LARGEST_BYTES, 100],
        _ => {
            let size = 10_usize.pow(2 + partition.unsigned_abs() % 3);
            vec![size; partition.unsigned_abs() as usize * 7 % 30]
        }
    };
    let value = |(offset, size): (usize, &usize)| {
        let mut value = format!("{partition} {offset} {size} ").into_bytes();
        value.resize(*size, b'.');
        value
    };
    sizes.iter().enumerate().map(value).collect()
}
