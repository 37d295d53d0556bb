//! Ids of topics that have none in the cluster, because their controller is older than topic ids
//! (KIP-516). The node identifies partitions by the topic's id, so it needs one.

use protocol::ids::Uuid;
use sha2::{Digest, Sha256};

/// Kafka's ids have version 4, random. Version 8 is free for any use (RFC 9562).
const SUBSTITUTE: u8 = 0x80;
const VERSION_BITS: u8 = 0xf0;

/// The id of a topic without one. It depends on the name only, and no topic of Kafka has it.
pub fn substitute_id(topic: &str) -> Uuid {
    let mut id = [0; 16];
    id.copy_from_slice(&Sha256::digest(topic)[..16]);
    id[6] = id[6] & !VERSION_BITS | SUBSTITUTE;
    id[8] = id[8] & 0x3f | 0x80;
    Uuid(id)
}

/// The id that others know a topic by: zero in place of a substitute.
pub fn wire_topic_id(id: Uuid) -> Uuid {
    match id.0[6] & VERSION_BITS == SUBSTITUTE {
        true => Uuid::ZERO,
        false => id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decision::draw_uuid;

    #[test]
    fn only_substitutes_are_hidden() {
        let id = substitute_id("orders");
        assert_eq!(id, substitute_id("orders"));
        assert_ne!(id, substitute_id("payments"));
        assert_eq!(wire_topic_id(id), Uuid::ZERO);
        for bits in [0, 7, u64::MAX, 0x1234_5678_9abc_def0] {
            let random = draw_uuid(&mut || bits);
            assert_eq!(wire_topic_id(random), random);
        }
        assert_eq!(wire_topic_id(Uuid::METADATA_TOPIC), Uuid::METADATA_TOPIC);
    }
}
