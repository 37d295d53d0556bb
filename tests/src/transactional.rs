//! A transactional producer whose requests a test sends one by one.

use crate::batch::{Batch, Record};
use crate::node::Node;
use crate::raw::{Body, Connection, FIND_COORDINATOR, INIT_PRODUCER_ID};
use crate::state::{SOON, reach};

/// The key of the API AddPartitionsToTxn.
pub const ADD_PARTITIONS_TO_TXN: i16 = 24;
/// The key of the API EndTxn.
pub const END_TXN: i16 = 26;
/// The codes of COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR and
/// CONCURRENT_TRANSACTIONS.
const RETRIABLE: [i16; 4] = [14, 15, 16, 51];

/// A transactional id with its producer id and epoch.
#[derive(Clone, Debug)]
pub struct TransactionalProducer {
    id: String,
    producer: i64,
    epoch: i16,
}

impl TransactionalProducer {
    /// Initialises `id`, as soon as its coordinator is available.
    pub fn initialise(node: &Node, id: &str) -> TransactionalProducer {
        const TRANSACTION: i8 = 1;
        /// Longer than any test takes, also on a slow machine.
        const TIMEOUT_MS: i32 = 600_000;
        let mut client = node.connect();
        let find = Body::new().string(id).i8(TRANSACTION);
        let initialise = Body::new().string(id).i32(TIMEOUT_MS);
        reach("the transactional id is initialised", SOON, || {
            // FindCoordinator creates the coordinator's topic.
            client.ask(FIND_COORDINATOR, 1, &find);
            let mut response = client.ask(INIT_PRODUCER_ID, 0, &initialise);
            response.i32(); // throttle time
            (response.i16() == 0).then(|| TransactionalProducer {
                id: id.to_owned(),
                producer: response.i64(),
                epoch: response.i16(),
            })
        })
    }

    /// The producer id.
    pub fn producer_id(&self) -> i64 {
        self.producer
    }

    /// Adds partitions of `topic` to the transaction.
    pub fn add(&self, client: &mut Connection, topic: &str, partitions: &[i32]) {
        let count = i32::try_from(partitions.len()).expect("few partitions");
        let mut body = self.named().i32(1).string(topic).i32(count);
        for partition in partitions {
            body = body.i32(*partition);
        }
        reach("the transaction before has ended", SOON, || {
            let mut response = client.ask(ADD_PARTITIONS_TO_TXN, 0, &body);
            response.i32(); // throttle time
            assert_eq!(
                (response.i32(), response.string().as_deref()),
                (1, Some(topic))
            );
            assert_eq!(response.i32(), count);
            let each = partitions.iter().map(|_| (response.i32(), response.i16()));
            let rejected = each.filter(|(_, error)| *error != 0).collect::<Vec<_>>();
            let waits = |(_, error): &(i32, i16)| RETRIABLE.contains(error);
            assert!(rejected.iter().all(waits), "{topic}: {rejected:?}");
            rejected.is_empty().then_some(())
        });
    }

    /// A batch of the transaction with this first sequence number.
    pub fn batch(&self, sequence: i32, values: &[&[u8]]) -> Vec<u8> {
        let records: Vec<_> = values.iter().map(|value| Record::now(value)).collect();
        self.uncompressed(sequence).of(&records)
    }

    /// The properties of such a batch.
    pub fn uncompressed(&self, sequence: i32) -> Batch {
        Batch {
            producer: self.producer,
            epoch: self.epoch,
            sequence,
            transactional: true,
            compressed: false,
        }
    }

    /// The body of a Produce request of version 3 or 7 with one batch for each partition.
    pub fn produce(&self, topic: &str, batches: &[(i32, Vec<u8>)]) -> Body {
        let count = i32::try_from(batches.len()).expect("few partitions");
        let head = Body::new().string(&self.id).i16(-1).i32(30_000);
        let mut body = head.i32(1).string(topic).i32(count);
        for (partition, batch) in batches {
            body = body.i32(*partition).bytes(batch);
        }
        body
    }

    /// Commits or aborts the transaction.
    pub fn end(&self, client: &mut Connection, commits: bool) {
        let body = self.named().i8(i8::from(commits));
        let error = reach("the coordinator is available", SOON, || {
            let mut response = client.ask(END_TXN, 0, &body);
            response.i32(); // throttle time
            Some(response.i16()).filter(|error| !RETRIABLE.contains(error))
        });
        assert_eq!(error, 0, "the transaction ends");
    }

    /// Waits until the coordinator has recorded that all markers of the transaction are written. Until
    /// then a restart writes them again.
    pub fn wait_until_complete(&self, client: &mut Connection) {
        const DESCRIBE_TRANSACTIONS: i16 = 65;
        let length = u32::try_from(self.id.len()).expect("a short id");
        // The header's tagged fields, one id, the request's tagged fields.
        let body = Body::new().raw(&[0, 2]).varint_unsigned(length + 1);
        let body = body.raw(self.id.as_bytes()).raw(&[0]);
        reach("the transaction is complete", SOON, || {
            let mut response = client.ask(DESCRIBE_TRANSACTIONS, 0, &body);
            response.i8(); // the header's tagged fields
            response.i32(); // throttle time
            assert_eq!(response.varint_unsigned(), 2, "one transaction");
            assert_eq!(response.i16(), 0, "no error");
            response.compact_string(); // transactional id
            let state = response.compact_string()?;
            state.starts_with("Complete").then_some(())
        });
    }

    fn named(&self) -> Body {
        Body::new()
            .string(&self.id)
            .i64(self.producer)
            .i16(self.epoch)
    }
}
