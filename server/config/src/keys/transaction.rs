//! Broker keys for transactions and idempotent producers.

use protocol::config_key::ConfigKey;
use protocol::config_key::ConfigType::{Boolean, Int, Short};
use protocol::config_key::ConfigValidator::{Any, AtLeast};

use super::{CLUSTER_WIDE, READ_ONLY, row};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("transactional.id.expiration.ms", Int, Some("604800000"), AtLeast(1), READ_ONLY,
        "Time after which an unused transactional id expires."),
    row("transaction.max.timeout.ms", Int, Some("900000"), AtLeast(1), READ_ONLY,
        "The longest transaction timeout that a producer may request."),
    row("transaction.state.log.num.partitions", Int, Some("50"), AtLeast(1), READ_ONLY,
        "Partitions of `__transaction_state`, when it is created."),
    row("transaction.state.log.replication.factor", Short, Some("3"), AtLeast(1), READ_ONLY,
        "Replicas of `__transaction_state`. A standalone node has 1 by default, and cannot have more."),
    row("transaction.state.log.min.isr", Int, Some("2"), AtLeast(1), READ_ONLY,
        "`min.insync.replicas` of `__transaction_state`. A standalone node has 1 by default, and cannot have more."),
    row("transaction.state.log.segment.bytes", Int, Some("104857600"), AtLeast(1), READ_ONLY,
        "Size of a segment of `__transaction_state`."),
    row("transaction.state.log.load.buffer.size", Int, Some("5242880"), AtLeast(1), READ_ONLY,
        "Accepted without effect. How much is read at once when transactions are loaded."),
    row("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, Some("10000"), AtLeast(1), READ_ONLY,
        "Time between two checks for transactions that exceeded their timeout."),
    row("transaction.remove.expired.transaction.cleanup.interval.ms", Int, Some("3600000"), AtLeast(1), READ_ONLY,
        "Time between two checks for expired transactional ids."),
    row("transaction.partition.verification.enable", Boolean, Some("true"), Any, CLUSTER_WIDE,
        "Whether a batch is refused if its partition is not part of the transaction."),
    row("add.partitions.to.txn.retry.backoff.max.ms", Int, Some("100"), AtLeast(0), READ_ONLY,
        "How long the first batch of a transaction of version 2 waits for the end of the previous transaction."),
    row("add.partitions.to.txn.retry.backoff.ms", Int, Some("20"), AtLeast(1), READ_ONLY,
        "Time before a coordinator on another broker is asked again in that case, and for which it holds the request."),
    row("producer.id.expiration.ms", Int, Some("86400000"), AtLeast(1), CLUSTER_WIDE,
        "Time for which the sequence numbers of an idle producer are kept."),
    row("producer.id.expiration.check.interval.ms", Int, Some("600000"), AtLeast(1), READ_ONLY,
        "Time between two checks for idle producers."),
];
