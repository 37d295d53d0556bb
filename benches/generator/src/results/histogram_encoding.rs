//! HdrHistogram's encoding of version 2, for values from 1 with three significant digits.
//!
//! The counts of all buckets follow each other as zigzag varints, and -N stands for N empty buckets.
//! Logs have them behind a header, compressed with zlib, behind a second header, in Base64.
//!
//! The crate's serialization would bring a second deflate into the node.

use std::io::{Read, Write};

use data_encoding::BASE64;
use flate2::Compression;
use flate2::read::ZlibDecoder;
use flate2::write::ZlibEncoder;

use crate::clock::Nanos;
use crate::latency::LATENCY_NS_MAX;

const COOKIE: u32 = 0x1c84_9313;
const COMPRESSED_COOKIE: u32 = 0x1c84_9314;
const SIGNIFICANT_DIGITS: u32 = 3;
const HEADER_BYTES: usize = 40;
/// Each power of two from 1,024 on has 2^10 buckets.
const BUCKET_BITS: u32 = 10;
/// The buckets up to 2^40 ns.
const BUCKETS_MAX: u32 = 31 << BUCKET_BITS;
const _: () = assert!(LATENCY_NS_MAX < 1 << 40);
/// A larger count would need the ninth byte of a varint, which has a format of its own.
const COUNT_MAX: u64 = (1 << 55) - 1;
const VARINT_BYTES_MAX: usize = 8;

/// The position of a bucket among all of a histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HistogramBucketIndex(u32);

impl From<Nanos> for HistogramBucketIndex {
    fn from(Nanos(latency): Nanos) -> Self {
        let width_bits = (latency | 1).ilog2().saturating_sub(BUCKET_BITS);
        Self((width_bits << BUCKET_BITS) + (latency >> width_bits) as u32)
    }
}

impl HistogramBucketIndex {
    pub fn lowest(self) -> Nanos {
        let width_bits = self.width_bits();
        Nanos(u64::from(self.0 - (width_bits << BUCKET_BITS)) << width_bits)
    }

    pub fn middle(self) -> Nanos {
        Nanos(self.lowest().0 + (1 << self.width_bits()) / 2)
    }

    pub fn highest(self) -> Nanos {
        Nanos(self.lowest().0 + (1 << self.width_bits()) - 1)
    }

    fn width_bits(self) -> u32 {
        (self.0 >> BUCKET_BITS).saturating_sub(1)
    }
}

/// Adds the counts of equal buckets. The result ascends.
pub(super) fn summed(
    buckets: impl Iterator<Item = (HistogramBucketIndex, u64)>,
) -> impl Iterator<Item = (HistogramBucketIndex, u64)> {
    let mut sums = Vec::<u64>::new();
    for (HistogramBucketIndex(index), count) in buckets {
        let index = index as usize;
        sums.resize(sums.len().max(index + 1), 0);
        sums[index] = sums[index].saturating_add(count);
    }
    let buckets = (0..).map(HistogramBucketIndex).zip(sums);
    buckets.filter(|(_, count)| *count > 0)
}

/// Encodes the counts of buckets, which must ascend.
pub(super) fn encode_counts(buckets: impl Iterator<Item = (HistogramBucketIndex, u64)>) -> Vec<u8> {
    let (mut encoded, mut next) = (Vec::new(), 0);
    for (HistogramBucketIndex(index), count) in buckets {
        match index - next {
            0 => {}
            1 => write_varint(0, &mut encoded),
            empty => write_varint(-i64::from(empty), &mut encoded),
        }
        write_varint(count.min(COUNT_MAX) as i64, &mut encoded);
        next = index + 1;
    }
    encoded
}

/// The buckets that are not empty. It ends before bytes that are not valid.
pub(super) fn buckets(mut encoded: &[u8]) -> impl Iterator<Item = (HistogramBucketIndex, u64)> {
    let mut next = 0u64;
    std::iter::from_fn(move || {
        loop {
            let (index, number) = (next, read_varint(&mut encoded)?);
            if index >= u64::from(BUCKETS_MAX) {
                return None;
            }
            if number > 0 {
                next += 1;
                return Some((HistogramBucketIndex(index as u32), number as u64));
            }
            next += number.unsigned_abs().max(1);
        }
    })
}

pub(super) fn to_base64(encoded_counts: &[u8]) -> String {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::default());
    let plain = [&header(encoded_counts.len()), encoded_counts].concat();
    let compressed = encoder.write_all(&plain).and_then(|()| encoder.finish());
    let compressed = compressed.expect("writing to memory does not fail");
    let length = (compressed.len() as u32).to_be_bytes();
    BASE64.encode(&[&COMPRESSED_COOKIE.to_be_bytes()[..], &length, &compressed].concat())
}

/// Returns the encoded counts. The error completes "a histogram ...".
pub(super) fn from_base64(text: &str) -> Result<Vec<u8>, &'static str> {
    const OTHER_FORMAT: &str = "is not in the format that chiplog writes";
    let bytes = BASE64.decode(text.as_bytes());
    let bytes = bytes.map_err(|_| "is not valid Base64")?;
    let compressed = bytes.strip_prefix(&COMPRESSED_COOKIE.to_be_bytes());
    let compressed = compressed.and_then(|it| it.get(4..)).ok_or(OTHER_FORMAT)?;
    let bytes_max = HEADER_BYTES + BUCKETS_MAX as usize * VARINT_BYTES_MAX;
    let mut plain = Vec::new();
    let mut decoder = ZlibDecoder::new(compressed).take(bytes_max as u64);
    decoder.read_to_end(&mut plain).map_err(|_| "is damaged")?;
    let (head, counts) = plain.split_at_checked(HEADER_BYTES).ok_or("is damaged")?;
    match head == header(counts.len()) && encode_counts(buckets(counts)) == counts {
        true => Ok(counts.to_vec()),
        false => Err(OTHER_FORMAT),
    }
}

fn header(counts_bytes: usize) -> Vec<u8> {
    let (index_offset, lowest_value, value_ratio) = (0u32, 1u64, 1f64);
    [
        &COOKIE.to_be_bytes()[..],
        &(counts_bytes as u32).to_be_bytes(),
        &index_offset.to_be_bytes(),
        &SIGNIFICANT_DIGITS.to_be_bytes(),
        &lowest_value.to_be_bytes(),
        &LATENCY_NS_MAX.to_be_bytes(),
        &value_ratio.to_be_bytes(),
    ]
    .concat()
}

fn write_varint(number: i64, out: &mut Vec<u8>) {
    let mut zigzag = ((number << 1) ^ (number >> 63)) as u64;
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

fn read_varint(bytes: &mut &[u8]) -> Option<i64> {
    let mut zigzag = 0u64;
    for position in 0..VARINT_BYTES_MAX {
        let byte = *bytes.split_off_first()?;
        zigzag |= u64::from(byte & 0x7f) << (7 * position);
        if byte < 0x80 {
            return Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_cover_all_values_without_gaps() {
        let mut next = 0;
        for bucket in (0..BUCKETS_MAX).map(HistogramBucketIndex) {
            assert_eq!(bucket.lowest(), Nanos(next));
            let found: [HistogramBucketIndex; 2] = [Nanos(next).into(), bucket.highest().into()];
            assert_eq!(found, [bucket; 2]);
            next = bucket.highest().0 + 1;
        }
        assert_eq!(next, 1 << 40);
    }

    #[test]
    fn invalid_histograms_are_rejected() {
        let mut beyond_the_last_bucket = Vec::new();
        write_varint(-i64::from(BUCKETS_MAX), &mut beyond_the_last_bucket);
        write_varint(1, &mut beyond_the_last_bucket);
        for counts in [beyond_the_last_bucket, vec![0xff; 12], vec![2; 1 << 20]] {
            assert!(from_base64(&to_base64(&counts)).is_err());
        }
        let valid = to_base64(&[2, 0, 4]);
        assert_eq!(from_base64(&valid), Ok(vec![2, 0, 4]));
        for length in 0..valid.len() - 12 {
            assert!(from_base64(&valid[..length]).is_err(), "{length}");
        }
    }
}
