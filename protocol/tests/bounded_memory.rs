//! Decoding allocates at most four times the frame's size plus 64 KiB.
//! Tested with frames like those that crashed other brokers (CVE-2022-34917), and with frames for
//! each array of each message.

use protocol::api::{API_TABLE, AnyRequest, AnyResponse, ApiKey};
use protocol::batch::{
    BatchBuilder, BatchError, BatchIter, BatchOptions, BatchView, Compression, NewRecord,
};
use protocol::legacy_record_set;
use protocol::messages::header::RequestHeader;
use protocol::messages::metadata::MetadataRequest;
use protocol::wire::{DecodeError, WireDecoder};

/// Calls `work` and returns the maximum of additional live bytes.
fn peak_of<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let mut value = None;
    let measured = allocation_counter::measure(|| value = Some(work()));
    (
        value.expect("the closure was called"),
        measured.bytes_max as usize,
    )
}

fn assert_bounded<T>(what: &str, frame: &[u8], work: impl FnOnce() -> T) -> T {
    let (value, peak) = peak_of(work);
    let most = 4 * frame.len() + 64 * 1024;
    assert!(
        peak <= most,
        "{what}: {peak} bytes for a frame of {}",
        frame.len()
    );
    value
}

#[test]
fn claimed_array_lengths_are_refused() {
    // Metadata version 12: a compact array of 2^31 - 2 topics without content.
    let frame = [0xff, 0xff, 0xff, 0xff, 0x07];
    let result = assert_bounded("metadata", &frame, || {
        MetadataRequest::decode(&mut WireDecoder::new(&frame), 12).map(drop)
    });
    assert_eq!(result, Err(DecodeError::Truncated));
    // In the fixed layout.
    let frame = [0x7f, 0xff, 0xff, 0xff];
    let result = assert_bounded("metadata", &frame, || {
        MetadataRequest::decode(&mut WireDecoder::new(&frame), 4).map(drop)
    });
    assert_eq!(result, Err(DecodeError::Truncated));
}

/// An unsigned varint, as used for lengths and tags.
fn varint(mut value: u32, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[test]
fn many_tagged_fields_are_refused() {
    // A request header, which arrives before authentication.
    let mut frame = vec![0, 18, 0, 4, 0, 0, 0, 1, 0xff, 0xff];
    varint(1_000_000, &mut frame);
    for tag in 0..1_000_000 {
        varint(tag, &mut frame);
        frame.push(0);
    }
    let (result, peak) =
        peak_of(|| RequestHeader::decode(&mut WireDecoder::new(&frame), 2).map(drop));
    assert_eq!(result, Err(DecodeError::TooManyTags));
    assert_eq!(peak, 0);
}

#[test]
fn all_apis_have_bounded_memory() {
    // Zeros are an empty array in the fixed layout, ones are nested minimal elements in the
    // flexible layout, and the others are lengths of various sizes.
    let mut frames: Vec<Vec<u8>> = [0, 1, 2, 3, 0x7f, 0xff]
        .map(|byte| vec![byte; 100_000])
        .into();
    for count in [3u32, 1000, 20_000, 99_999, 0x7fff_ffff] {
        for lead in 0..40 {
            let mut frame = vec![0; lead];
            frame.extend_from_slice(&count.to_be_bytes());
            frame.resize(100_000, 0);
            frames.push(frame);
            let mut frame = vec![1; lead];
            varint(count, &mut frame);
            frame.resize(100_000, 1);
            frames.push(frame);
        }
    }
    for spec in &API_TABLE {
        for version in spec.version_min..=spec.version_max {
            for frame in &frames {
                let what = format!("{} version {version}", spec.name);
                assert_bounded(&what, frame, || {
                    drop(AnyRequest::decode(
                        spec.key,
                        &mut WireDecoder::new(frame),
                        version,
                    ));
                });
                assert_bounded(&what, frame, || {
                    drop(AnyResponse::decode(
                        spec.key,
                        &mut WireDecoder::new(frame),
                        version,
                    ));
                });
            }
        }
    }
}

#[test]
fn nested_arrays_share_one_budget() {
    // Produce version 9: topics without names, whose partitions have no records. This is the
    // smallest element on the wire with the largest size in memory.
    let mut frame = vec![0, 0, 0, 0, 0, 0, 0];
    varint(20_001, &mut frame);
    for _ in 0..20_000 {
        frame.extend_from_slice(&[1, 2, 0, 0, 0, 0, 0, 0, 0]);
    }
    let result = assert_bounded("produce", &frame, || {
        AnyRequest::decode(ApiKey::Produce, &mut WireDecoder::new(&frame), 9).map(drop)
    });
    assert_eq!(result, Err(DecodeError::OverBudget));
}

#[test]
fn claimed_record_counts_allocate_nothing() {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(&NewRecord::default());
    let mut bytes = builder.finish();
    bytes[23..27].copy_from_slice(&(i32::MAX - 1).to_be_bytes());
    bytes[57..61].copy_from_slice(&i32::MAX.to_be_bytes());
    let crc = protocol::checksum::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    let ((), peak) = peak_of(|| {
        let batch = BatchIter::new(&bytes).next().unwrap().unwrap();
        assert!(batch.validate_relaxed().is_err());
        assert!(batch.records().unwrap().any(|record| record.is_err()));
    });
    assert_eq!(peak, 0);
}

#[test]
fn claimed_header_counts_allocate_nothing() {
    // Length 12, no attributes, deltas, null key and value, 2^31 - 1 headers.
    let mut record = vec![22, 0, 0, 0, 1, 1];
    record.extend_from_slice(&[0xfe, 0xff, 0xff, 0xff, 0x0f, 0]);
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(&NewRecord::default());
    let mut bytes = builder.finish();
    bytes.truncate(61);
    bytes.extend_from_slice(&record);
    let length = (bytes.len() - 12) as u32;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let ((), peak) = peak_of(|| {
        let batch = BatchIter::new(&bytes).next().unwrap().unwrap();
        let mut records = batch.records().unwrap();
        assert!(records.next().unwrap().is_err());
        assert!(records.next().is_none());
    });
    assert_eq!(peak, 0);
}

#[test]
fn decompression_stays_within_the_limit() {
    const LIMIT: usize = 8 << 20;
    // The decompressor's own memory; Zstandard's tables are the largest.
    const OWN_BYTES: usize = 1 << 20;
    let zeros = vec![0; 64 << 20];
    for compression in Compression::ALL {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression,
            ..BatchOptions::default()
        });
        builder.append(&NewRecord {
            value: Some(&zeros),
            ..NewRecord::default()
        });
        let bytes = builder.finish();
        let batch = BatchIter::new(&bytes).next().unwrap().unwrap();
        let mut scratch = Vec::new();
        let (result, peak) = peak_of(|| validate_records(&batch, &mut scratch, LIMIT));
        if compression == Compression::None {
            assert!(result.is_ok() && peak == 0);
        } else {
            assert!(result.is_err());
            assert!(
                peak <= 2 * LIMIT + OWN_BYTES,
                "{}: {peak}",
                compression.name()
            );
        }
    }
}

#[test]
fn legacy_wrappers_stay_within_the_limit() {
    use legacy_record_set::{LegacyMagic, LegacyRecordSetBuilder};
    use protocol::ids::{Offset, TimestampMs};
    const LIMIT: usize = 1 << 20;
    let zeros = vec![0; 16 << 20];
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4] {
        let mut builder = LegacyRecordSetBuilder::new(LegacyMagic::V1, compression, None);
        builder.append(Offset(0), TimestampMs(0), None, Some(&zeros));
        let set = builder.finish();
        let (result, peak) = peak_of(|| legacy_record_set::read(&set, LIMIT, &mut |_| {}));
        assert_eq!(
            result,
            Err(legacy_record_set::LegacyRecordError::TooLarge { limit: LIMIT })
        );
        assert!(
            peak <= 2 * LIMIT + (1 << 20),
            "{}: {peak}",
            compression.name()
        );
    }
}

/// Checks the batch and each of its records, which are decompressed up to `limit` bytes.
fn validate_records(
    batch: &BatchView<'_>,
    scratch: &mut Vec<u8>,
    limit: usize,
) -> Result<(), BatchError> {
    batch.validate_relaxed()?;
    batch
        .records_in(scratch, limit)?
        .try_for_each(|record| record.map(drop))
}
