//! Followers in clusters with an older `inter.broker.protocol.version`.

use protocol::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
use protocol::messages::list_offsets::ListOffsetsResponse;

use super::*;

impl TestController {
    /// Notes the version of a follower's request. A fetch is always out of range, so that the follower requests
    /// the range.
    pub(super) fn respond_to_follower(&self, api: ApiKey, version: i16, encoder: &mut WireEncoder) {
        self.asked.borrow_mut().insert(api.code(), version);
        let encoded = match api {
            ApiKey::Fetch => {
                let partition = PartitionData {
                    error_code: ErrorCode::OffsetOutOfRange.code(),
                    ..Default::default()
                };
                let topic = FetchableTopicResponse {
                    topic: "t".into(),
                    topic_id: TOPIC,
                    partitions: vec![partition],
                };
                let response = FetchResponse {
                    responses: vec![topic],
                    ..Default::default()
                };
                response.encode(encoder, version)
            }
            ApiKey::ListOffsets => ListOffsetsResponse::default().encode(encoder, version),
            other => panic!("{other:?}"),
        };
        encoded.unwrap();
    }
}

#[test]
fn followers_use_the_versions_that_all_brokers_know() {
    for (protocol, fetch, list_offsets) in [("2.8", 12, 6), ("3.4", 13, 7), ("3.9", 17, 9)] {
        run(async || {
            let pair = Pair::start(&[("inter.broker.protocol.version", protocol)]).await;
            let assignment = pair.assignment(CONTROLLER, 2);
            pair.two.assign(&assignment).await;
            let asked = &pair.controller.asked;
            until(|| asked.borrow().len() == 2).await;
            let expected = [
                (ApiKey::Fetch.code(), fetch),
                (ApiKey::ListOffsets.code(), list_offsets),
            ];
            assert_eq!(*asked.borrow(), expected.into(), "{protocol}");
        });
    }
}

#[test]
fn every_protocol_replicates() {
    for protocol in ["2.8", "3.0", "3.1", "3.5-IV0", "3.5", "3.7", "3.9"] {
        run(async || {
            let pair = Pair::start(&[("inter.broker.protocol.version", protocol)]).await;
            pair.until_in_sync().await;
            // With each leader the follower removes a partition from its session, and adds it again.
            for (epoch, leader) in [(2, ONE), (3, TWO), (4, ONE), (5, ONE)] {
                pair.elect(leader, epoch).await;
                let leader = if leader == ONE { &pair.one } else { &pair.two };
                for _ in 0..3 {
                    let appended = leader.append(Acks::All, b"both").await;
                    assert_eq!(appended, ErrorCode::None, "{protocol}, epoch {epoch}");
                }
            }
            assert_eq!(pair.two.log_end(), Offset(12), "{protocol}");
            assert_eq!(pair.one.stored(), pair.two.stored(), "{protocol}");
        });
    }
}
