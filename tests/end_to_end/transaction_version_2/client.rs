//! The requests of transactions in their flexible versions, and the records of `__transaction_state`.

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::node::Node;
use chiplog_tests::raw::{
    Body, Connection, FIND_COORDINATOR, INIT_PRODUCER_ID, METADATA, PRODUCE, Response,
};
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::transactional::{ADD_PARTITIONS_TO_TXN, END_TXN};

use crate::prepared_transactions::batches;

pub const TOPIC: &str = "written";
const GROUP: &str = "readers";
/// The errors of a coordinator that is not ready.
const NOT_READY: [i16; 3] = [14, 15, 16];

/// A client of one transactional id. Its requests have the epoch that the test gives them.
pub struct Client {
    connection: Connection,
    id: &'static str,
    pub producer: i64,
    pub topic_id: [u8; 16],
}

fn compact(body: Body, bytes: impl AsRef<[u8]>) -> Body {
    let length = u32::try_from(bytes.as_ref().len()).expect("short");
    body.varint_unsigned(length + 1).raw(bytes.as_ref())
}

/// An array with the one topic and its partition 0, up to the partition's number.
fn partition_0(body: Body) -> Body {
    compact(body.i8(2), TOPIC).i8(2).i32(0)
}

/// The error of the only partition in an array of topics.
fn partition_error(mut response: Response) -> i16 {
    assert_eq!(
        (response.i8(), response.compact_string().as_deref()),
        (2, Some(TOPIC))
    );
    assert_eq!((response.i8(), response.i32()), (2, 0));
    response.i16()
}

impl Client {
    pub fn new(node: &Node, id: &'static str) -> Client {
        let mut client = Client {
            connection: node.connect(),
            id,
            producer: -1,
            topic_id: [0; 16],
        };
        for (key, kind) in [(id, 1), (GROUP, 0)] {
            let find = Body::new().string(key).i8(kind);
            reach("the coordinator is known", SOON, || {
                let mut response = client.connection.ask(FIND_COORDINATOR, 1, &find);
                response.i32(); // throttle time
                (response.i16() == 0).then_some(())
            });
        }
        let topics = compact(Body::new().i8(2).raw(&[0; 16]), TOPIC).i8(0);
        let response = client.ask(METADATA, 12, topics.i8(0).i8(0));
        let mut names = response.rest().windows(TOPIC.len());
        let name = names
            .position(|it| it == TOPIC.as_bytes())
            .expect("the topic");
        client
            .topic_id
            .copy_from_slice(&response.rest()[name + TOPIC.len()..][..16]);
        client
    }

    /// InitProducerId. Returns the epoch or the error.
    pub fn init(&mut self) -> Result<i16, i16> {
        let body = compact(Body::new(), self.id).i32(600_000).i64(-1).i16(-1);
        self.producer_of(INIT_PRODUCER_ID, 4, &body)
    }

    /// Initialises the id again and again, `times` in all.
    pub fn skip_epochs(&mut self, times: usize) {
        for _ in 0..times {
            self.init().expect("no transaction is open");
        }
    }

    /// EndTxn. Returns the next epoch, which older versions keep, or the error.
    pub fn end(&mut self, version: i16, epoch: i16, commits: bool) -> Result<i16, i16> {
        let body = self.named(epoch).i8(commits.into());
        if version >= 5 {
            return self.producer_of(END_TXN, version, &body);
        }
        let mut response = self.ask(END_TXN, version, body);
        response.i32(); // throttle time
        outcome(response.i16(), epoch)
    }

    /// Produce with one record. Returns the error code.
    pub fn produce(&mut self, version: i16, epoch: i16, sequence: i32) -> i16 {
        let batch = Batch {
            producer: self.producer,
            epoch,
            sequence,
            transactional: true,
            compressed: false,
        };
        let batch = batch.of(&[Record::now(format!("{epoch}.{sequence}").as_bytes())]);
        let topic = match version {
            ..13 => compact(Body::new(), TOPIC).0,
            13.. => self.topic_id.to_vec(),
        };
        let head = compact(Body::new(), self.id).i16(-1).i32(30_000);
        let body = compact(head.i8(2).raw(&topic).i8(2).i32(0), batch);
        let mut response = self.ask(PRODUCE, version, body.i8(0).i8(0));
        let expected = Body::new().i8(2).raw(&topic).i8(2).i32(0).0;
        for byte in expected {
            assert_eq!(
                response.i8().cast_unsigned(),
                byte,
                "the topic is named as in the request"
            );
        }
        response.i16()
    }

    /// AddPartitionsToTxn of an old client.
    pub fn add(&mut self, epoch: i16) -> i16 {
        let body = partition_0(self.named(epoch)).i8(0);
        let mut response = self.ask(ADD_PARTITIONS_TO_TXN, 3, body);
        response.i32(); // throttle time
        partition_error(response)
    }

    /// TxnOffsetCommit without a member.
    pub fn commit_offset(&mut self, version: i16, epoch: i16) -> i16 {
        const TXN_OFFSET_COMMIT: i16 = 28;
        let head = compact(compact(Body::new(), self.id), GROUP);
        let head = compact(head.i64(self.producer).i16(epoch).i32(-1), "").i8(0);
        let body = partition_0(head).i64(7).i32(-1).i8(0).i8(0).i8(0);
        reach("the coordinator is ready", SOON, || {
            let mut response = self.ask(TXN_OFFSET_COMMIT, version, Body::new().raw(&body.0));
            response.i32(); // throttle time
            Some(partition_error(response)).filter(|error| !NOT_READY.contains(error))
        })
    }

    /// WriteTxnMarkers 2 with a commit of version 2.
    pub fn marker(&mut self, epoch: i16) -> i16 {
        const WRITE_TXN_MARKERS: i16 = 27;
        let head = Body::new().i8(2).i64(self.producer).i16(epoch).i8(1);
        let body = partition_0(head).i8(0).i32(0).i8(2).i8(0);
        let mut response = self.ask(WRITE_TXN_MARKERS, 2, body);
        assert_eq!((response.i8(), response.i64()), (2, self.producer));
        partition_error(response)
    }

    /// ListTransactions 2. Returns the number of ids in these states, or the error.
    pub fn list(&mut self, states: &[&str], pattern: &str) -> Result<i16, i16> {
        const LIST_TRANSACTIONS: i16 = 66;
        let count = Body::new().i8(i8::try_from(states.len() + 1).expect("few"));
        let body = compact(states.iter().fold(count, compact).i8(1).i64(-1), pattern);
        let mut response = self.ask(LIST_TRANSACTIONS, 2, body);
        response.i32(); // throttle time
        let (error, _unknown_states) = (response.i16(), response.i8());
        outcome(error, i16::from(response.i8()) - 1)
    }

    /// Waits until no transaction is between its decision and its end.
    pub fn settle(&mut self) {
        reach("the markers are written", SOON, || {
            (self.list(&["PrepareCommit", "PrepareAbort"], "") == Ok(0)).then_some(())
        });
    }

    fn producer_of(&mut self, api: i16, version: i16, body: &Body) -> Result<i16, i16> {
        let (error, mut response) = reach("the coordinator is ready", SOON, || {
            let mut response = self.ask(api, version, Body::new().raw(&body.0));
            response.i32(); // throttle time
            let error = response.i16();
            (!NOT_READY.contains(&error)).then_some((error, response))
        });
        let (producer, epoch) = (response.i64(), response.i16());
        match error {
            0 => self.producer = producer,
            _ => assert_eq!((producer, epoch), (-1, -1)),
        }
        outcome(error, epoch)
    }

    fn named(&self, epoch: i16) -> Body {
        compact(Body::new(), self.id).i64(self.producer).i16(epoch)
    }

    /// Adds the tagged fields of the header and of the request, and skips those of the response's header.
    fn ask(&mut self, api: i16, version: i16, body: Body) -> Response {
        let body = Body::new().i8(0).raw(&body.0).i8(0);
        let mut response = self.connection.ask(api, version, &body);
        response.i8();
        response
    }
}

pub fn outcome(error: i16, value: i16) -> Result<i16, i16> {
    if error == 0 { Ok(value) } else { Err(error) }
}

/// The records of `__transaction_state` without their times and topics, such as `v1 Ongoing A/3 previous=A client=2`.
/// Producer ids are letters, in the order in which they appear.
pub fn states(node: &Node) -> Vec<String> {
    const STATES: [&str; 6] = [
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "PrepareAbort",
        "CompleteCommit",
        "CompleteAbort",
    ];
    let mut ids: Vec<Vec<u8>> = Vec::new();
    let mut letter = |id: &[u8]| {
        if !ids.iter().any(|known| known == id) {
            ids.push(id.to_vec());
        }
        let at = ids
            .iter()
            .position(|known| known == id)
            .expect("it was added");
        char::from(b"ABCDEFGH"[at])
    };
    let values = batches(node, "__transaction_state-0")
        .into_iter()
        .filter_map(|it| it.value);
    let lines = values.map(|value| {
        let (version, state) = (value[1], STATES[usize::from(value[16])]);
        let epoch = i16::from_be_bytes([value[10], value[11]]);
        let mut line = format!("v{version} {state} {}/{epoch}", letter(&value[2..10]));
        let mut tags = if version == 0 {
            &[]
        } else {
            tagged_fields(&value)
        };
        while let [tag, size, rest @ ..] = tags {
            let (field, rest) = rest.split_at(usize::from(*size));
            line += &match tag {
                0 => format!(" previous={}", letter(field)),
                1 => format!(" next={}", letter(field)),
                2 => format!(" client={}", field[1]),
                other => format!(" tag {other}"),
            };
            tags = rest;
        }
        line
    });
    lines.collect()
}

/// The tagged fields of a value of version 1, in which every length is one byte.
fn tagged_fields(value: &[u8]) -> &[u8] {
    let mut at = 18;
    for _topic in 1..value[17] {
        at += usize::from(value[at]);
        at += 1 + 4 * usize::from(value[at] - 1) + 1;
    }
    // Two timestamps and the number of fields.
    &value[at + 17..]
}
