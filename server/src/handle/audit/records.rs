//! The audit rules for deleted records, producer ids, and transactions that an operator ends.

use broker::audit::is_from_node;
use node::audit::Activity::{Create, Delete, Update};
use node::audit::{is_on, record_access};
use protocol::messages::delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use protocol::messages::write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use super::{Changes, Errors, Rule, listed};

/// A producer with this epoch gets a new id at the end of its transaction (KIP-890).
const LAST_EPOCH: i16 = i16::MAX - 1;

pub static DELETE: Rule = Rule::new(Delete, "delete records", |exchange, changes| {
    let (request, response) =
        exchange.decode(DeleteRecordsRequest::decode, DeleteRecordsResponse::decode)?;
    let results = response.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|it| ((&*topic.name, it.partition_index), it.error_code))
    });
    let errors = Errors::new(0, results);
    for topic in &request.topics {
        let offsets = topic.partitions.iter().map(|it| {
            let error = errors.of(&(&*topic.name, it.partition_index));
            match it.offset {
                -1 => (error, format!("{} all", it.partition_index)),
                offset => (error, format!("{} before {offset}", it.partition_index)),
            }
        });
        changes.add_parts(("Topic", &topic.name), "partitions", offsets);
    }
    Ok(())
});

pub static PRODUCER_ID: Rule = Rule {
    applies: |_, _| is_on(),
    record: record_access,
    ..Rule::new(Create, "get a producer id", |exchange, changes| {
        let (request, response) = exchange.decode(
            InitProducerIdRequest::decode,
            InitProducerIdResponse::decode,
        )?;
        if response.error_code == 0 {
            let producer = (response.producer_id, response.producer_epoch);
            add_producer(changes, producer, request.transactional_id.as_deref());
        }
        Ok(())
    })
};

pub static NEXT_PRODUCER_ID: Rule = Rule {
    applies: |_, request| {
        let is_last = |it: EndTxnRequest<'_>| it.producer_epoch >= LAST_EPOCH;
        is_on() && request.body(EndTxnRequest::decode).is_ok_and(is_last)
    },
    record: record_access,
    ..Rule::new(Create, "get a producer id", |exchange, changes| {
        let (request, response) = exchange.decode(EndTxnRequest::decode, EndTxnResponse::decode)?;
        if response.error_code == 0 && ![-1, request.producer_id].contains(&response.producer_id) {
            let producer = (response.producer_id, response.producer_epoch);
            add_producer(changes, producer, Some(&request.transactional_id));
        }
        Ok(())
    })
};

pub static MARKERS: Rule = Rule {
    applies: |shard, request| !is_from_node(shard, request),
    ..Rule::new(Update, "end a transaction", |exchange, changes| {
        let (request, response) = exchange.decode(
            WriteTxnMarkersRequest::decode,
            WriteTxnMarkersResponse::decode,
        )?;
        let results = response.markers.iter().flat_map(|marker| {
            marker.topics.iter().flat_map(move |topic| {
                let (key, partitions) =
                    ((marker.producer_id, &*topic.name), topic.partitions.iter());
                partitions.map(move |it| ((key, it.partition_index), it.error_code))
            })
        });
        let errors = Errors::new(0, results);
        for marker in &request.markers {
            let result = if marker.transaction_result {
                "commit"
            } else {
                "abort"
            };
            let prefix = format!("{result} for producer {}, partitions", marker.producer_id);
            for topic in &marker.topics {
                let key = (marker.producer_id, &*topic.name);
                let indexes = topic.partition_indexes.iter();
                let indexes = indexes.map(|index| (errors.of(&(key, *index)), index));
                changes.add_parts(("Topic", &topic.name), &prefix, indexes);
            }
        }
        Ok(())
    })
};

fn add_producer(changes: &mut Changes, (id, epoch): (i64, i16), transactional_id: Option<&str>) {
    let transactional_id = transactional_id.map(|it| format!("transactional_id={it}"));
    let details = listed(
        [format!("epoch={epoch}")]
            .into_iter()
            .chain(transactional_id),
    );
    changes.add(("ProducerId", &id.to_string()), 0, &details);
}
