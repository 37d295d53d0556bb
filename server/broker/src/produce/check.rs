//! Decides, on the shard of the connection, which partitions of a produce request may be appended to, and on which shard.

use std::rc::Rc;
use std::time::{Duration, Instant};

use coordinator::state_machine::ProducerIdAndEpoch;
use coordinator::transaction::TransactionVersion;
use engine::append::AppendOrigin;
use node::state::rejected_first_batches::{ProducedBatch, ProducedTopic};
use protocol::batch::BatchHeader;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::messages::produce::PartitionProduceData;

use super::Topic;
use super::check_records::usable_records;
use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::partition::{Acks, AppendOutcome};
use crate::request::ApiRequest;
use crate::shard::routes::TopicRoute;
use crate::shard::{Shard, ShardId};
use crate::shard_requests::append_records::{AppendParams, PartitionToAppend};
use crate::transaction::ProduceTransaction;

/// The first version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;
/// The first version that adds its partitions to the transaction.
const ADDS_SINCE: i16 = 12;
/// The first version that has the ids of topics instead of their names.
const TOPIC_ID_SINCE: i16 = 13;
/// Clients with this id may write to internal topics, as in Kafka.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// What all partitions of a request have in common.
pub struct Checker<'a> {
    shard: &'a Shard,
    request: &'a ApiRequest,
    authorizer: &'a RequestAuthorizer,
    transactional_id: Option<&'a str>,
    /// An error rejects all partitions.
    acks: Result<Acks, ErrorCode>,
    pub transaction: Option<ProduceTransaction>,
    origin: AppendOrigin,
    deadline: Instant,
}

/// A topic of the request.
pub struct CheckedTopic<'a> {
    topic: Topic<'a>,
    route: Result<Rc<TopicRoute>, ErrorCode>,
}

/// The fields of a request before its topics.
pub struct Head<'a> {
    pub transactional_id: Option<&'a str>,
    pub acks: i16,
    pub timeout_ms: i32,
}

impl<'a> Checker<'a> {
    pub fn new(
        shard: &'a Shard,
        request: &'a ApiRequest,
        authorizer: &'a RequestAuthorizer,
        head: Head<'a>,
    ) -> Self {
        if let 0 | 1 = head.acks {
            if let Some(status) = shard.node.kraft_broker() {
                status.fail_over.on_early_acks();
            }
            if let Some(status) = shard.node.zk_broker() {
                status.on_early_acks();
            }
        }
        Checker {
            shard,
            request,
            authorizer,
            transactional_id: head.transactional_id,
            acks: match head.acks {
                0 => Ok(Acks::None),
                1 => Ok(Acks::Leader),
                -1 => Ok(Acks::All),
                _ => Err(ErrorCode::InvalidRequiredAcks),
            },
            transaction: None,
            origin: AppendOrigin::Client,
            deadline: ring::timer::now() + Duration::from_millis(head.timeout_ms.max(0) as u64),
        }
    }

    /// Must see every partition before the first is checked. The transactional batches of a request must have the same
    /// producer, and the request a transactional id that the client may write.
    pub fn find_transaction(&mut self, part: &PartitionProduceData<'_>) {
        if let Some(producer) = transactional_producer(part)
            && self.acks.is_ok()
            && let Err(error) = self.join_transaction(producer)
        {
            (self.acks, self.transaction) = (Err(error), None);
        }
    }

    fn join_transaction(&mut self, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        if let Some(known) = &self.transaction {
            return (known.producer == producer)
                .then_some(())
                .ok_or(ErrorCode::InvalidProducerIdMapping);
        }
        let id = (self.transactional_id).ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
        (self.authorizer).check(AclOperation::Write, AclResource::TransactionalId(id))?;
        let transaction = self.transaction.insert(ProduceTransaction {
            transactional_id: id.into(),
            producer,
            supports_abortable: self.request.version() >= ABORTABLE_SINCE,
            version: TransactionVersion::of_request(self.request.version(), ADDS_SINCE),
        });
        // The first batch of a transaction in a partition is verified, unless this is disabled.
        if !transaction.needs_coordinator(self.shard) {
            self.origin = AppendOrigin::VerifiedClient;
        }
        Ok(())
    }

    pub fn params(&self) -> AppendParams {
        AppendParams {
            acks: self.acks.expect("a partition has passed the checks"),
            deadline: self.deadline,
            stall_max: self.shard.node.directories.stall_max(),
        }
    }

    pub fn topic<'t>(&self, topic: Topic<'t>) -> CheckedTopic<'t> {
        let route = self.acks.and_then(|_| self.route(&topic));
        CheckedTopic { topic, route }
    }

    /// Without the right to write, the error is the same whether a topic of that name exists or not.
    fn route(&self, topic: &Topic<'_>) -> Result<Rc<TopicRoute>, ErrorCode> {
        let authorize = |name| {
            self.authorizer
                .check(AclOperation::Write, AclResource::Topic(name))
        };
        if self.request.version() < TOPIC_ID_SINCE {
            authorize(&topic.name)?;
            return (self.shard.route_by_name(&topic.name))
                .ok_or(ErrorCode::UnknownTopicOrPartition);
        }
        let route = self.shard.route_by_id(topic.id);
        let route = route.ok_or(ErrorCode::UnknownTopicId)?;
        authorize(&route.name)?;
        Ok(route)
    }

    /// The same topic after a wait. Its right is not checked again.
    pub fn route_again<'t>(&self, mut topic: CheckedTopic<'t>) -> CheckedTopic<'t> {
        let again = |old: Rc<TopicRoute>| self.shard.route_by_id(old.id).unwrap_or(old);
        topic.route = topic.route.map(again);
        topic
    }

    pub fn partition(
        &self,
        topic: &CheckedTopic<'_>,
        part: &PartitionProduceData<'_>,
    ) -> Result<(ShardId, PartitionToAppend), AppendOutcome> {
        let reject = |error| self.reject(&topic.topic, part, error);
        let route = topic.route.as_ref().map_err(|error| reject(*error))?;
        let (key, owner) = route.partition(self.shard, part.index).map_err(reject)?;
        // Only coordinators write to internal topics, whose content they keep in memory.
        if route.is_internal && self.request.client_id() != ADMIN_CLIENT_ID {
            return Err(reject(ErrorCode::InvalidTopicException));
        }
        let records =
            usable_records(self.request.version(), part).map_err(AppendOutcome::rejected)?;
        let part = PartitionToAppend {
            key,
            batches: self.request.frame.slice_ref(records),
            origin: self.origin,
        };
        Ok((owner, part))
    }

    fn reject(
        &self,
        topic: &Topic<'_>,
        part: &PartitionProduceData<'_>,
        error: ErrorCode,
    ) -> AppendOutcome {
        if let ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId = error
            && let Some(bytes) = part.records.as_ref().and_then(|it| it.bytes())
        {
            let batch = ProducedBatch {
                topic: match topic.id.is_zero() {
                    true => ProducedTopic::Name(&topic.name),
                    false => ProducedTopic::Id(topic.id),
                },
                partition: PartitionIndex(part.index),
                bytes,
            };
            (self.shard.node.first_batches).on_rejected(batch, error, ring::timer::now());
        }
        AppendOutcome::rejected(error)
    }
}

fn transactional_producer(part: &PartitionProduceData<'_>) -> Option<ProducerIdAndEpoch> {
    let records = part.records.as_ref().and_then(|records| records.bytes())?;
    let header = BatchHeader::parse(records).ok()?;
    let producer = ProducerIdAndEpoch {
        id: header.producer_id,
        epoch: header.producer_epoch,
    };
    (header.attributes.is_transactional() && header.has_producer()).then_some(producer)
}
