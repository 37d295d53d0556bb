//! The memory budget of a frame is sufficient for valid messages with long lists of small elements,
//! as in large clusters, even without the additional 64 KiB.

use crate::layout::{self, Fill};
use protocol::api::{AnyRequest, AnyResponse, ApiKey};
use protocol::wire::{DecodeError, WireDecoder};
use test_rng::Rng;

const MANY: usize = 1_000;

/// APIs between brokers, which have a larger budget.
const BETWEEN_BROKERS: [ApiKey; 5] = [
    ApiKey::LeaderAndIsr,
    ApiKey::StopReplica,
    ApiKey::UpdateMetadata,
    ApiKey::AlterPartition,
    ApiKey::WriteTxnMarkers,
];

#[test]
fn long_lists_are_within_the_budget() {
    for layout in layout::all() {
        let Some(key) = ApiKey::from_code(layout.key) else {
            continue;
        };
        for version in layout.versions.low..=layout.versions.high {
            let frame = layout.frame(version, Fill::Many(MANY), &mut Rng::new(1));
            let is_from_peer = layout.kind == "response" || BETWEEN_BROKERS.contains(&key);
            let times = match key {
                _ if is_from_peer => 16,
                // The node decodes it whole, with a budget of its own.
                ApiKey::OffsetFetch => 5,
                _ => 4,
            };
            let budget_bytes = frame.len() * times;
            let mut d = WireDecoder::with_budget(&frame, budget_bytes);
            let result: Result<(), DecodeError> = match layout.kind.as_str() {
                "request" => AnyRequest::decode(key, &mut d, version).map(drop),
                "response" => AnyResponse::decode(key, &mut d, version).map(drop),
                _ => continue,
            };
            assert_eq!(
                result,
                Ok(()),
                "{} version {version}, {}",
                layout.name,
                frame.len()
            );
        }
    }
}
