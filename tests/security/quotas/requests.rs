//! Requests with a chosen client id, and the throttle times of their responses.

use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, Connection, PRODUCE, Response, batch, produce};
use chiplog_tests::state::{SOON, reach};

const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;
const DESCRIBE_CLIENT_QUOTAS: i16 = 48;
const ALTER_CLIENT_QUOTAS: i16 = 49;

/// The type of an entity with its name; `None` is the default.
pub type EntityPart<'a> = (&'a str, Option<&'a str>);

/// The user of plain listeners.
pub const ANONYMOUS: EntityPart<'_> = ("user", Some("ANONYMOUS"));

/// Sets or removes a quota, and waits until the broker describes that.
pub fn set_quota(admin: &mut Connection, entity: &[EntityPart<'_>], key: &str, value: Option<f64>) {
    let count = entity.len() as i32;
    let (mut alter, mut describe) = (Body::new().i32(1).i32(count), Body::new().i32(count));
    for (entity_type, name) in entity {
        (alter, describe) = (alter.string(entity_type), describe.string(entity_type));
        (alter, describe) = match name {
            Some(name) => (alter.string(name), describe.i8(0).string(name)),
            None => (alter.i16(-1), describe.i8(1).i16(-1)),
        };
    }
    let bits = value.unwrap_or(0.0).to_bits() as i64;
    let change = Body::new().string(key).i64(bits).0;
    let alter = alter.i32(1).raw(&change).i8(value.is_none().into()).i8(0);
    let mut response = admin.ask(ALTER_CLIENT_QUOTAS, 0, &alter);
    response.i32(); // throttle time
    assert_eq!((response.i32(), response.i16()), (1, 0), "no error");
    let describe = describe.i8(1);
    let sought = value.map_or(key.as_bytes(), |_| change.as_slice());
    reach("the quota is described", SOON, || {
        let response = admin.ask(DESCRIBE_CLIENT_QUOTAS, 0, &describe);
        let mut windows = response.rest().windows(sought.len());
        (windows.any(|window| window == sought) == value.is_some()).then_some(())
    });
}

/// A connection whose requests have a client id. All have the correlation id 1.
pub struct QuotaClient {
    connection: Connection,
    id: &'static str,
}

impl QuotaClient {
    pub fn new(node: &Node, id: &'static str) -> QuotaClient {
        let connection = node.connect();
        QuotaClient { connection, id }
    }

    /// Connects to a listener and logs in with PLAIN.
    pub fn logged_in(port: u16, user: &str, password: &str) -> QuotaClient {
        let connection = Connection::open(port).expect("the node listens");
        let mut client = QuotaClient {
            connection,
            id: "app",
        };
        let mechanism = Body::new().string("PLAIN");
        assert_eq!(client.ask(SASL_HANDSHAKE, 1, &mechanism).i16(), 0);
        let token = Body::new().bytes(format!("\0{user}\0{password}").as_bytes());
        assert_eq!(client.ask(SASL_AUTHENTICATE, 0, &token).i16(), 0);
        client
    }

    /// Sends requests in one write.
    pub fn send(&mut self, requests: &[(i16, i16, &Body)]) {
        let mut frames = Body::new();
        for (api, version, body) in requests {
            let header = Body::new().i16(*api).i16(*version).i32(1).string(self.id);
            frames = frames.bytes(&header.raw(&body.0).0);
        }
        self.connection.send_bytes(&frames.0).expect("it is open");
    }

    pub fn receive(&mut self) -> Response {
        let response = self.connection.receive_response(1);
        response.expect("the node responds")
    }

    pub fn ask(&mut self, api: i16, version: i16, body: &Body) -> Response {
        self.send(&[(api, version, body)]);
        self.receive()
    }

    /// Produces a record of `bytes`. Returns the error code and the throttle time.
    pub fn produce(&mut self, topic: &str, bytes: usize) -> (i16, i32) {
        produced(self.ask(PRODUCE, 7, &produce_body(topic, 1, bytes)))
    }
}

/// A Produce request of version 7 with one record of `bytes`.
pub fn produce_body(topic: &str, acks: i16, bytes: usize) -> Body {
    produce(topic, acks, &batch(&[&vec![7; bytes]]))
}

/// The error code and the throttle time of the response to [`produce_body`].
pub fn produced(mut response: Response) -> (i16, i32) {
    let throttle_time_ms = i32::from_be_bytes(*response.rest().last_chunk().expect("it has one"));
    assert_eq!(response.i32(), 1, "one topic");
    response.string();
    assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
    (response.i16(), throttle_time_ms)
}

/// A Fetch request of version 7 for partition 0 of the topic `t`, with the id and epoch of a session.
pub fn fetch_body(replica: i32, (session, epoch): (i32, i32), offset: i64) -> Body {
    let head = Body::new().i32(replica).i32(0).i32(0).i32(1 << 20).i8(0);
    let topic = head.i32(session).i32(epoch).i32(1).string("t").i32(1);
    topic.i32(0).i64(offset).i64(-1).i32(1 << 20).i32(0)
}

/// The response to [`fetch_body`].
pub struct DecodedFetchResponse {
    pub throttle_time_ms: i32,
    pub session: i32,
    /// `None` if the response has no partition.
    pub records: Option<Vec<u8>>,
}

impl DecodedFetchResponse {
    pub fn of(mut response: Response) -> DecodedFetchResponse {
        let (throttle_time_ms, error, session) = (response.i32(), response.i16(), response.i32());
        assert_eq!(error, 0);
        let records = (response.i32() > 0).then(|| {
            response.string();
            assert_eq!((response.i32(), response.i32(), response.i16()), (1, 0, 0));
            let _offsets = [(); 3].map(|()| response.i64());
            assert!(response.i32() <= 0, "no aborted transactions");
            response.bytes()
        });
        DecodedFetchResponse {
            throttle_time_ms,
            session,
            records,
        }
    }
}
