//! Creates large frames with the maximum number of elements for an API.

use chiplog_tests::raw::{
    Body, CREATE_TOPICS, DELETE_TOPICS, FETCH, FIND_COORDINATOR, LIST_OFFSETS, METADATA,
    OFFSET_FOR_LEADER_EPOCH, PRODUCE,
};

pub const FRAME_BYTES: usize = 16 * 1024 * 1024;
pub const TOPIC: &str = "known";

const DELETE_RECORDS: i16 = 21;
const DESCRIBE_CONFIGS: i16 = 32;
pub const ALTER_CONFIGS: i16 = 33;
const CREATE_PARTITIONS: i16 = 37;
pub const INCREMENTAL_ALTER_CONFIGS: i16 = 44;

/// The size of the frames below.
pub fn frame_bytes() -> usize {
    match chiplog_tests::is_full_check() {
        true => FRAME_BYTES,
        false => FRAME_BYTES / 4,
    }
}

/// A frame with many elements.
pub struct Case {
    pub what: &'static str,
    pub api_key: i16,
    pub version: i16,
    pub body: Body,
    /// The expected length of the response, if it is known.
    pub response_bytes: Option<usize>,
}

/// Concatenates `count` elements.
pub fn many(count: usize, element: impl Fn(Body, i32) -> Body) -> Body {
    (0..count as i32).fold(Body::new(), element)
}

/// Returns the length of a response with a fixed layout: correlation id, other fields and elements.
pub fn fixed(around: usize, each: usize, count: usize) -> Option<usize> {
    Some(4 + around + each * count)
}

pub fn produce(topic: &str) -> Case {
    let count = frame_bytes() / 6;
    let head = Body::new().raw(&[0, 0]).i16(-1).i32(1000);
    let topics = head
        .varint_unsigned(2)
        .varint_unsigned(1 + topic.len() as u32);
    let parts = topics
        .raw(topic.as_bytes())
        .varint_unsigned(1 + count as u32);
    // The partition, null records, no tagged fields.
    let each = many(count, |body, n| match topic {
        TOPIC => body.i32(0).raw(&[0, 0]),
        _ => body.i32(n).raw(&[0, 0]),
    });
    let count_bytes = Body::new().varint_unsigned(1 + count as u32).0.len();
    Case {
        what: "partitions of Produce 9",
        api_key: PRODUCE,
        version: 9,
        body: parts.raw(&each.0).raw(&[0, 0]),
        response_bytes: fixed(1 + 1 + 1 + topic.len() + count_bytes + 1 + 4 + 1, 33, count),
    }
}

pub fn fetch(version: i16, topic: &str) -> Case {
    fetch_within(frame_bytes(), version, topic)
}

pub fn fetch_within(bytes: usize, version: i16, topic: &str) -> Case {
    let count = bytes / 16;
    let head = Body::new().i32(-1).i32(500).i32(1);
    let head = match version {
        ..3 => head,
        3 => head.i32(1 << 20),
        _ => head.i32(1 << 20).i8(0),
    };
    let each = many(count, |body, n| {
        body.i32(if topic == TOPIC { 0 } else { n })
            .i64(0)
            .i32(1 << 20)
    });
    let head = head.i32(1).string(topic).i32(count as i32);
    // Repeated partitions are in the response once if they exist.
    let responded = if topic == TOPIC { 1 } else { count };
    Case {
        what: "partitions of Fetch",
        api_key: FETCH,
        version,
        body: head.raw(&each.0),
        response_bytes: match version {
            0 => fixed(4 + 2 + topic.len() + 4, 18, responded),
            _ => fixed(4 + 4 + 2 + topic.len() + 4, 30, responded),
        },
    }
}

/// Creates a fetch of unknown topics with one partition each, whose names have the greatest length.
pub fn fetch_of_long_names(bytes: usize) -> Case {
    const NAME_BYTES: usize = 249;
    let count = bytes / (2 + NAME_BYTES + 4 + 16);
    let each = many(count, |body, n| {
        let topic = body.string(&format!("{n:0NAME_BYTES$}"));
        topic.i32(1).i32(0).i64(0).i32(1 << 20)
    });
    let head = Body::new().i32(-1).i32(500).i32(1).i32(count as i32);
    Case {
        what: "topics of Fetch",
        api_key: FETCH,
        version: 0,
        body: head.raw(&each.0),
        response_bytes: fixed(4, 2 + NAME_BYTES + 4 + 18, count),
    }
}

/// Creates the first fetch of a session, with unknown partitions.
pub fn fetch_session() -> Case {
    let count = frame_bytes() / 33;
    let head = Body::new().raw(&[0]).i32(-1).i32(500).i32(1).i32(1 << 20);
    let head = head.i8(0).i32(0).i32(0).varint_unsigned(2);
    let head = head
        .varint_unsigned(8)
        .raw(b"unknown")
        .varint_unsigned(1 + count as u32);
    let each = many(count, |body, n| {
        body.i32(n).i32(-1).i64(0).i32(-1).i64(-1).i32(1).raw(&[0])
    });
    Case {
        what: "partitions of a session, Fetch 12",
        api_key: FETCH,
        version: 12,
        body: head.raw(&each.0).raw(&[0, 1, 1, 0]),
        response_bytes: fixed(1 + 4 + 2 + 4 + 1 + 8 + 3 + 2, 37, count),
    }
}

pub fn list_offsets(topic: &str) -> Case {
    let count = frame_bytes() / 12;
    let head = Body::new()
        .i32(-1)
        .i8(0)
        .i32(1)
        .string(topic)
        .i32(count as i32);
    let each = many(count, |body, n| {
        body.i32(if topic == TOPIC { 0 } else { n }).i64(-1)
    });
    Case {
        what: "partitions of ListOffsets 2",
        api_key: LIST_OFFSETS,
        version: 2,
        body: head.raw(&each.0),
        response_bytes: fixed(4 + 4 + 2 + topic.len() + 4, 22, count),
    }
}

pub fn offset_for_leader_epoch(topic: &str) -> Case {
    let count = frame_bytes() / 12;
    let head = Body::new().i32(1).string(topic).i32(count as i32);
    let each = many(count, |body, n| {
        body.i32(if topic == TOPIC { 0 } else { n }).i32(-1).i32(0)
    });
    Case {
        what: "partitions of OffsetForLeaderEpoch 2",
        api_key: OFFSET_FOR_LEADER_EPOCH,
        version: 2,
        body: head.raw(&each.0),
        response_bytes: fixed(4 + 4 + 2 + topic.len() + 4, 18, count),
    }
}

pub fn delete_records(topic: &str) -> Case {
    let count = frame_bytes() / 12;
    let head = Body::new().i32(1).string(topic).i32(count as i32);
    let each = many(count, |body, n| {
        body.i32(if topic == TOPIC { 0 } else { n }).i64(0)
    });
    Case {
        what: "partitions of DeleteRecords 0",
        api_key: DELETE_RECORDS,
        version: 0,
        body: head.raw(&each.0).i32(1000),
        response_bytes: fixed(4 + 4 + 2 + topic.len() + 4, 14, count),
    }
}

/// Returns a name of four letters for numbers below 26^4, and of five letters above.
pub fn name(n: i32) -> [u8; 5] {
    let letter = |n: i32| b'a' + (n % 26) as u8;
    [
        letter(n),
        letter(n / 26),
        letter(n / 676),
        letter(n / 17_576),
        letter(n / 456_976),
    ]
}

pub fn metadata_of_names() -> Case {
    let count = frame_bytes() / 7;
    let each = many(count, |body, n| body.i16(5).raw(&name(n)));
    Case {
        what: "names of Metadata 4",
        api_key: METADATA,
        version: 4,
        body: Body::new().i32(count as i32).raw(&each.0).i8(0),
        response_bytes: None,
    }
}

pub fn metadata_of_one_name() -> Case {
    let count = frame_bytes() / 7;
    let each = many(count, |body, _| body.i16(5).raw(TOPIC.as_bytes()));
    Case {
        what: "times the same name of Metadata 4",
        api_key: METADATA,
        version: 4,
        body: Body::new().i32(count as i32).raw(&each.0).i8(0),
        response_bytes: None,
    }
}

pub fn metadata_of_ids() -> Case {
    let count = frame_bytes() / 18;
    let each = many(count, |body, n| body.i64(1).i64(i64::from(n)).raw(&[0, 0]));
    let head = Body::new().raw(&[0]).varint_unsigned(1 + count as u32);
    Case {
        what: "ids of Metadata 12",
        api_key: METADATA,
        version: 12,
        body: head.raw(&each.0).raw(&[0, 0, 0]),
        response_bytes: None,
    }
}

pub fn describe_configs(name: &str) -> Case {
    let count = frame_bytes() / (7 + name.len());
    let each = many(count, |body, _| body.i8(2).string(name).i32(-1));
    Case {
        what: "resources of DescribeConfigs 1",
        api_key: DESCRIBE_CONFIGS,
        version: 1,
        body: Body::new().i32(count as i32).raw(&each.0).i8(0),
        response_bytes: None,
    }
}

pub fn describe_configs_of_keys() -> Case {
    let count = frame_bytes() / 7;
    let each = many(count, |body, n| body.i16(5).raw(&name(n)));
    let head = Body::new().i32(1).i8(2).string(TOPIC).i32(count as i32);
    Case {
        what: "keys of DescribeConfigs 1",
        api_key: DESCRIBE_CONFIGS,
        version: 1,
        body: head.raw(&each.0).i8(0),
        response_bytes: None,
    }
}

pub fn find_coordinator(same: bool) -> Case {
    let count = frame_bytes() / 6;
    let each = many(count, |body, n| {
        body.raw(&[6]).raw(&name(if same { 0 } else { n }))
    });
    let head = Body::new()
        .raw(&[0])
        .i8(0)
        .varint_unsigned(1 + count as u32);
    Case {
        what: "keys of FindCoordinator 4",
        api_key: FIND_COORDINATOR,
        version: 4,
        body: head.raw(&each.0).raw(&[0]),
        response_bytes: None,
    }
}

pub fn create_topics() -> Case {
    let count = frame_bytes() / 21;
    let each = many(count, |body, n| {
        let topic = body.i16(5).raw(&name(n));
        topic.i32(1).i16(1).i32(0).i32(0)
    });
    Case {
        what: "topics of CreateTopics 1",
        api_key: CREATE_TOPICS,
        version: 1,
        body: Body::new().i32(count as i32).raw(&each.0).i32(1000).i8(0),
        response_bytes: None,
    }
}

pub fn create_topics_with_settings() -> Case {
    let count = frame_bytes() / 9;
    let each = many(count, |body, n| body.i16(5).raw(&name(n)).i16(-1));
    let topic = Body::new().i32(1).string("t").i32(1).i16(1).i32(0);
    Case {
        what: "settings of a topic of CreateTopics 1",
        api_key: CREATE_TOPICS,
        version: 1,
        body: topic.i32(count as i32).raw(&each.0).i32(1000).i8(0),
        response_bytes: None,
    }
}

pub fn delete_topics() -> Case {
    let count = frame_bytes() / 7;
    let each = many(count, |body, n| body.i16(5).raw(&name(n)));
    Case {
        what: "names of DeleteTopics 1",
        api_key: DELETE_TOPICS,
        version: 1,
        body: Body::new().i32(count as i32).raw(&each.0).i32(1000),
        response_bytes: fixed(4 + 4, 9, count),
    }
}

pub fn create_partitions() -> Case {
    let count = frame_bytes() / 15;
    let each = many(count, |body, n| body.i16(5).raw(&name(n)).i32(2).i32(-1));
    Case {
        what: "topics of CreatePartitions 0",
        api_key: CREATE_PARTITIONS,
        version: 0,
        body: Body::new().i32(count as i32).raw(&each.0).i32(1000).i8(0),
        response_bytes: None,
    }
}

pub fn alter_configs(api_key: i16) -> Case {
    let count = frame_bytes() / 12;
    let each = many(count, |body, n| body.i8(2).i16(5).raw(&name(n)).i32(0));
    Case {
        what: "resources of AlterConfigs 0 or IncrementalAlterConfigs 0",
        api_key,
        version: 0,
        body: Body::new().i32(count as i32).raw(&each.0).i8(0),
        response_bytes: None,
    }
}

pub fn alter_configs_of_keys() -> Case {
    let count = frame_bytes() / 9;
    let each = many(count, |body, n| body.i16(5).raw(&name(n)).i16(0));
    let head = Body::new().i32(1).i8(2).string(TOPIC).i32(count as i32);
    Case {
        what: "keys of AlterConfigs 0",
        api_key: ALTER_CONFIGS,
        version: 0,
        body: head.raw(&each.0).i8(0),
        response_bytes: None,
    }
}
