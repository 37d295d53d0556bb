//! Compares keys and manifests with the plugin's, and feeds the parsers damaged ones.

use config::tiering::CustomFields;
use protocol::base64;
use serde_json::Value;
use test_rng::Rng;
use tiering::Segment;

use super::chunks::{compress, decode_sizes, encode_sizes};
use super::key;
use crate::{Manifest, ObjectName, Suffix};

/// The plugin has written this for 1,020,614 bytes.
const SIZES: &str = "KLUv/SAQgQAAAAAABAAEAA8BAAAAAAOS1Q==";
const KEY: &str = "a-b-0aN5_E4eQiqexCDKPw2ZFA/3/00000000000000000100--AAAAAAAAAAAAAAAAAAA-Q.log";
const FIXED: &str = r#""type":"fixed","transformedChunkSize":262144,"finalTransformedChunkSize":234182},"compression":false"#;
const ALL_FIELDS: CustomFields = CustomFields {
    size: true,
    prefix: true,
    key: true,
};

fn manifest(chunks: &str) -> String {
    let start =
        r#"{"version":"1","chunkIndex":{"originalChunkSize":262144,"originalFileSize":1020614,"#;
    let end = r#","segmentIndexes":{"offset":{"position":0,"size":8},"timestamp":{"position":8,"size":12},
"producerSnapshot":{"position":20,"size":10},"leaderEpoch":{"position":30,"size":8},"transaction":null},
"remoteLogSegmentMetadata":{"remoteLogSegmentId":{"topicIdPartition":{"topicId":"0aN5_E4eQiqexCDKPw2ZFA",
"topicPartition":{"topic":"a-b","partition":3}},"id":"-AAAAAAAAAAAAAAAAAAA-Q"},"startOffset":100,"endOffset":199,
"maxTimestampMs":7,"brokerId":1,"eventTimestampMs":8,"segmentLeaderEpochs":{"9":100,"10":150}}}"#;
    [start, chunks, end].concat()
}

fn manifests() -> [String; 2] {
    let variable =
        format!(r#""type":"variable","transformedChunks":"{SIZES}"}},"compression":true"#);
    [manifest(FIXED), manifest(&variable)]
}

fn segment() -> Segment {
    Manifest::parse(manifest(FIXED).as_bytes())
        .unwrap()
        .segment
        .unwrap()
}

#[test]
fn manifests_have_exactly_the_fields_of_the_plugin() {
    let json = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).unwrap();
    for text in manifests().map(String::into_bytes) {
        assert_eq!(json(&Manifest::parse(&text).unwrap().encode()), json(&text));
    }
    assert_eq!((segment().end.0, segment().last_epoch().0), (200, 10));
    let encrypted = manifest(&format!(r#"{FIXED},"encryption":{{}}"#));
    assert!(
        Manifest::parse(encrypted.as_bytes())
            .unwrap_err()
            .contains("encrypted")
    );
}

#[test]
fn sizes_of_every_width_are_read_back() {
    assert_eq!(
        decode_sizes(SIZES).unwrap(),
        [262_159, 262_159, 262_159, 234_197]
    );
    for sizes in [
        &[][..],
        &[7],
        &[7, 1],
        &[9, 265, 1],
        &[1 << 20, 9, 1],
        &[1 << 30, 9, 1],
    ] {
        assert_eq!(decode_sizes(&encode_sizes(sizes)).unwrap(), sizes);
    }
}

#[test]
fn keys_are_parsed_although_names_and_ids_have_dashes() {
    assert_eq!(
        key::of("p", &segment(), Suffix::Log).unwrap(),
        format!("p{KEY}")
    );
    let name = ObjectName::parse(&format!("{KEY}#1")).unwrap();
    assert_eq!(
        (&*name.topic, name.id, name.is_staged),
        ("a-b", segment().id.uuid, true)
    );
    assert_eq!(ObjectName::parse(&format!("other/{KEY}")), None);
}

#[test]
fn custom_metadata_overrides_the_prefix() {
    let mut segment = segment();
    let fields = CustomFields {
        key: false,
        ..ALL_FIELDS
    };
    segment.custom = key::custom_metadata(fields, "old/", &segment, 3);
    assert_eq!(
        segment.custom.as_ref().unwrap(),
        b"\x02\x00\x01\x06\x01\x05\x05old/"
    );
    assert_eq!(
        key::of("new/", &segment, Suffix::Log).unwrap(),
        format!("old/{KEY}")
    );
}

#[test]
fn damaged_input_is_refused_or_consistent() {
    let (manifests, mut segment) = (manifests(), segment());
    let custom = key::custom_metadata(ALL_FIELDS, "p/", &segment, 300).unwrap();
    let sizes = zstd::decode_all(&base64::decode(SIZES).unwrap()[..]).unwrap();
    for seed in 0..10_000 {
        let mut rng = Rng::scrambled(seed);
        let mut damaged = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            rng.damage(&mut bytes);
            bytes
        };
        let with_sizes = manifests[1].replace(SIZES, &base64::encode(&compress(&damaged(&sizes))));
        for text in [
            damaged(manifests[seed as usize % 2].as_bytes()),
            with_sizes.into(),
        ] {
            let Ok(parsed) = Manifest::parse(&text) else {
                continue;
            };
            let all = parsed
                .chunks
                .compressed_range(&(0..parsed.chunks.segment_bytes));
            assert!(
                all.is_none_or(|it| it.end <= parsed.log_bytes()),
                "seed {seed}"
            );
            assert_eq!(Manifest::parse(&parsed.encode()), Ok(parsed), "seed {seed}");
        }
        let text = String::from_utf8_lossy(&damaged(KEY.as_bytes())).into_owned();
        if let Some(name) = ObjectName::parse(&text) {
            assert!(
                text.contains(&format!("/{}/{:020}-", name.partition, name.start.0)),
                "seed {seed}"
            );
        }
        segment.custom = Some(damaged(&custom));
        match key::of("", &segment, Suffix::Log) {
            Ok(key) => assert!(key.ends_with(".log"), "seed {seed}"),
            Err(error) => assert_eq!(error.kind, crate::ErrorKind::Damaged, "seed {seed}"),
        }
    }
}
