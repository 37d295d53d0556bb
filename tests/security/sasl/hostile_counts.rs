//! A frame with very many elements takes little memory before the login, and no request in it is decoded.

use chiplog_tests::raw;

use super::*;

const CREATE_TOPICS: i16 = 19;
/// Fills most of a frame of `sasl.server.max.receive.size`.
const ELEMENT_BYTES: usize = 500_000;
/// A slice for each byte of a frame would take more.
const GROWTH_BYTES_MAX: u64 = 6 * 1024 * 1024;

/// Frames with about this many bytes of elements, each with the mechanism whose handshake comes first.
fn frames(bytes: usize) -> Vec<(&'static str, Option<&'static str>, Body)> {
    let request = |api_key, version| raw::header(api_key, version, 1);
    let message = |text: String| request(AUTHENTICATE, 1).bytes(text.as_bytes());
    let bearer = |rest: String| message(format!("n,,\x01auth=Bearer {rest}\x01\x01"));
    let topics = request(METADATA, 1)
        .i32(bytes as i32 / 2)
        .raw(&vec![0; bytes]);
    let tag_count = bytes as u32 / 4;
    let tags = request(API_VERSIONS, 3).varint_unsigned(tag_count);
    let tags = (0..tag_count).fold(tags, |tags, tag| tags.varint_unsigned(tag).i8(0));
    // In Base64: `{"a":[`, many times `{"a":0}, `, and `0]}`.
    let objects = format!("eyJhIjpb{}MF19", "eyJhIjowfSwg".repeat(bytes / 12));
    let claimed_bytes = request(AUTHENTICATE, 2)
        .i8(0)
        .varint_unsigned(i32::MAX as u32);
    let (plain, scram, oauth) = (Some("PLAIN"), Some("SCRAM-SHA-256"), Some("OAUTHBEARER"));
    vec![
        ("topics", None, topics.clone()),
        ("topics after the handshake", plain, topics),
        (
            "claimed topics",
            plain,
            request(CREATE_TOPICS, 2).i32(i32::MAX),
        ),
        ("claimed bytes", plain, claimed_bytes),
        ("tagged fields", None, tags.raw(b"\x02a\x021\0")),
        ("parts of PLAIN", plain, message("\0".repeat(bytes))),
        (
            "attributes of SCRAM",
            scram,
            message(format!("n,,n=a,r=a{}", ",a=b".repeat(bytes / 4))),
        ),
        (
            "extensions of OAUTHBEARER",
            oauth,
            bearer(format!("a{}", "\x01a=b".repeat(bytes / 4))),
        ),
        (
            "objects in a token",
            oauth,
            bearer(format!("{objects}.e30.")),
        ),
    ]
}

#[test]
fn counts_take_no_memory_before_the_login() {
    let listener = SaslListener::new();
    let oauth = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";
    let setup = listener
        .setup(Target::Chiplog)
        .set("num.shards", "1")
        .set("connection.failed.authentication.delay.ms", "1")
        .set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,OAUTHBEARER")
        .set("listener.name.in.oauthbearer.sasl.jaas.config", oauth);
    let node = Node::start_with(setup);
    let response_to = |mechanism: Option<&str>, frame: &Body| {
        let mut connection = mechanism.map_or_else(|| listener.connect(), |it| listener.begin(it));
        let sent = connection.send_frame(&frame.0);
        sent.and_then(|()| connection.receive()).ok().flatten()
    };
    // The pages of the node's code count as its memory once they are used.
    for (_, mechanism, frame) in frames(12) {
        response_to(mechanism, &frame);
    }
    let before = node.reset_peak_bytes();
    for (what, mechanism, frame) in frames(ELEMENT_BYTES) {
        let response_bytes = response_to(mechanism, &frame).map_or(0, |it| it.len());
        assert!(
            response_bytes < 1000,
            "{what}: a response of {response_bytes} bytes"
        );
        let grown = node.peak_bytes().saturating_sub(before);
        println!("{what}: {} KiB", grown / 1024);
        assert!(grown < GROWTH_BYTES_MAX, "{what}: {grown} bytes");
    }
    assert_eq!(
        authenticate(&mut listener.begin("PLAIN"), &alice()).error,
        0
    );
}
