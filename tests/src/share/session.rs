//! A member's session with the leader of a partition: ShareFetch and ShareAcknowledge.

use std::io;

use super::{SharePartition, error};
use crate::raw::{Body, Connection, Response};
use crate::state::{SOON, reach};

const SHARE_FETCH: i16 = 78;
const SHARE_ACKNOWLEDGE: i16 = 79;

/// Acknowledges an offset without a record.
pub const GAP: u8 = 0;
/// Acknowledges a record that was processed.
pub const ACCEPT: u8 = 1;
/// Returns a record for another delivery.
pub const RELEASE: u8 = 2;
/// Acknowledges a record that cannot be processed.
pub const REJECT: u8 = 3;
/// Extends the lock of a record.
pub const RENEW: u8 = 4;

/// The first and the last offset, with one type or a type for each offset.
pub type Ack<'a> = (i64, i64, &'a [u8]);
/// The first and the last offset, with their delivery count.
pub type Acquired = (i64, i64, i16);

/// The fields of a ShareFetch.
#[derive(Clone, Copy, Debug)]
pub struct Fetch<'a> {
    /// How long the leader waits for a record.
    pub wait_ms: i32,
    /// For how many bytes it waits.
    pub bytes_min: i32,
    /// With 0 the request asks for no bytes either.
    pub records_max: i32,
    /// Whether that limit also holds inside a batch.
    pub is_strict: bool,
    /// Whether the partition is removed from the session instead of added.
    pub forgets: bool,
    /// The acknowledgements.
    pub acks: &'a [Ack<'a>],
}

impl Fetch<'_> {
    /// Asks for the records that are available, with a short wait.
    pub const ANY: Fetch<'static> = Fetch {
        wait_ms: 100,
        bytes_min: 1,
        records_max: 500,
        is_strict: false,
        forgets: false,
        acks: &[],
    };
}

/// The response to either request.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The delay that a quota causes.
    pub throttle_time_ms: i32,
    /// The error codes of the request, of the partition's fetch, and of its acknowledgements.
    pub errors: [i16; 3],
    /// The batches.
    pub records: Vec<u8>,
    /// The offsets that the member holds now. Adjacent ranges with equal counts are joined.
    pub acquired: Vec<Acquired>,
}

/// A session, which its first fetch opens. Its connection closes when it is dropped.
#[derive(Debug)]
pub struct ShareSession {
    /// The connection to the leader.
    pub connection: Connection,
    /// The partition of the next request.
    pub partition: SharePartition,
    /// Whether a fetch names the partition only if it has acknowledgements, as real clients do in an open session.
    pub is_incremental: bool,
    /// The epoch of the next request.
    pub epoch: i32,
    /// The version of both APIs.
    pub version: i16,
    member: String,
}

impl ShareSession {
    /// Sends nothing yet.
    pub fn new(connection: Connection, partition: &SharePartition, member: &str) -> ShareSession {
        ShareSession {
            connection,
            partition: partition.clone(),
            is_incremental: false,
            epoch: 0,
            version: 2,
            member: member.into(),
        }
    }

    /// Fetches until the member acquires records.
    pub fn acquire(&mut self) -> Vec<Acquired> {
        self.acquire_by(Fetch::ANY).acquired
    }

    /// Like [`ShareSession::acquire`], with this request.
    pub fn acquire_by(&mut self, fetch: Fetch<'_>) -> Outcome {
        reach(&format!("{} acquires records", self.member), SOON, || {
            let outcome = self.fetch(fetch);
            assert_eq!(outcome.errors, [0; 3], "{:?}", self.partition);
            (!outcome.acquired.is_empty()).then_some(outcome)
        })
    }

    /// Checks that a fetch succeeds without records.
    #[track_caller]
    pub fn assert_gets_nothing(&mut self) {
        let outcome = self.fetch(Fetch::ANY);
        assert_eq!((outcome.errors, outcome.acquired), ([0; 3], Vec::new()));
    }

    /// Sends a ShareFetch.
    pub fn fetch(&mut self, fetch: Fetch<'_>) -> Outcome {
        self.try_fetch(fetch).expect("the leader responds")
    }

    /// Sends a ShareAcknowledge, and returns [`Outcome::errors`].
    pub fn acknowledge(&mut self, acks: &[Ack<'_>]) -> [i16; 3] {
        self.try_acknowledge(acks).expect("the leader responds")
    }

    pub(super) fn try_fetch(&mut self, fetch: Fetch<'_>) -> io::Result<Outcome> {
        let wants_bytes = fetch.records_max.min(1);
        let body = self
            .head()
            .i32(fetch.wait_ms)
            .i32(wants_bytes * fetch.bytes_min)
            .i32(wants_bytes << 20);
        let mut body = body.i32(fetch.records_max).i32(fetch.records_max);
        if self.version >= 2 {
            body = body
                .i8(fetch.is_strict.into())
                .i8(renews(fetch.acks).into());
        }
        let body = match fetch.forgets {
            true => self.partition.by_id(body.count(0)).tags(),
            false if self.is_incremental && fetch.acks.is_empty() => body.count(0).count(0),
            false => self.topics(body, fetch.acks).count(0),
        };
        self.ask(SHARE_FETCH, &body, |response, outcome| {
            (outcome.errors[1], outcome.errors[2]) = (error(response), error(response));
            let _leader = (response.i32(), response.i32(), response.i8());
            outcome.records.extend(response.compact_bytes());
            for next in response.structs(|it| (it.i64(), it.i64(), it.i16())) {
                match outcome.acquired.last_mut() {
                    Some(last) if (last.1 + 1, last.2) == (next.0, next.2) => last.1 = next.1,
                    _ => outcome.acquired.push(next),
                }
            }
        })
    }

    pub(super) fn try_acknowledge(&mut self, acks: &[Ack<'_>]) -> io::Result<[i16; 3]> {
        let head = match self.version {
            1 => self.head(),
            _ => self.head().i8(renews(acks).into()),
        };
        let outcome = self.ask(
            SHARE_ACKNOWLEDGE,
            &self.topics(head, acks),
            |response, outcome| {
                outcome.errors[2] = error(response);
                let _leader = (response.i32(), response.i32(), response.i8());
            },
        );
        Ok(outcome?.errors)
    }

    fn ask(
        &mut self,
        api_key: i16,
        body: &Body,
        read_partition: fn(&mut Response, &mut Outcome),
    ) -> io::Result<Outcome> {
        let mut response = self.connection.ask_flexible(api_key, self.version, body)?;
        let mut outcome = Outcome {
            throttle_time_ms: response.i32(),
            errors: [error(&mut response), 0, 0],
            ..Outcome::default()
        };
        if api_key == SHARE_FETCH || self.version >= 2 {
            response.i32(); // duration of locks
        }
        response.structs(|topic| {
            topic.uuid();
            topic.structs(|partition| {
                partition.i32();
                read_partition(partition, &mut outcome);
            })
        });
        self.epoch += i32::from(outcome.errors[0] == 0);
        Ok(outcome)
    }

    fn head(&self) -> Body {
        Body::new()
            .compact(&self.partition.group)
            .compact(&self.member)
            .i32(self.epoch)
    }

    fn topics(&self, body: Body, acks: &[Ack<'_>]) -> Body {
        let mut body = self.partition.by_id(body).count(acks.len());
        for (first, last, types) in acks {
            body = body
                .i64(*first)
                .i64(*last)
                .count(types.len())
                .raw(types)
                .tags();
        }
        body.tags().tags()
    }
}

fn renews(acks: &[Ack<'_>]) -> bool {
    acks.iter().any(|(.., types)| types.contains(&RENEW))
}
