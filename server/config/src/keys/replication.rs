//! Broker keys for replication, elections and shutdown.

use protocol::config_key::ConfigKey;
use protocol::config_key::ConfigType::{Boolean, Int, Long, String as Text};
use protocol::config_key::ConfigValidator::{Any, AtLeast};

use super::{CLUSTER_WIDE, READ_ONLY, row};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("num.replica.fetchers", Int, Some("1"), Any, CLUSTER_WIDE,
        "Connections over which the node fetches from each leader: at least 4, at least 32 divided by the number of other brokers, and at most one for each shard. A change applies to a partition with its next leader epoch."),
    row("num.replica.alter.log.dirs.threads", Int, None, Any, READ_ONLY,
        "Logs that move between directories at the same time; one for each directory if not set."),
    row("replica.lag.time.max.ms", Long, Some("30000"), Any, READ_ONLY,
        "A follower that has not been caught up for this long is no longer in sync. Must not be less than replica.fetch.wait.max.ms."),
    row("replica.fetch.max.bytes", Int, Some("1048576"), AtLeast(0), READ_ONLY,
        "Bytes that a follower fetches of one partition at a time, and that one step of a move between log directories copies. If not set, a follower fetches more from a distant leader, up to replica.fetch.response.max.bytes."),
    row("replica.fetch.response.max.bytes", Int, Some("10485760"), AtLeast(0), READ_ONLY,
        "Bytes that a follower fetches at a time on each connection. Its connections also divide a quarter of queued.max.request.bytes."),
    row("replica.fetch.min.bytes", Int, Some("1"), Any, READ_ONLY,
        "Bytes that a leader waits for before it answers a follower."),
    row("replica.fetch.wait.max.ms", Int, Some("500"), Any, READ_ONLY,
        "How long a leader waits for them. Must not be more than replica.lag.time.max.ms."),
    row("replica.fetch.backoff.ms", Int, Some("1000"), AtLeast(0), READ_ONLY,
        "Longest pause after a failed fetch from a leader, and the pause after a failed step of a move between log directories."),
    row("replica.socket.timeout.ms", Int, Some("30000"), Any, READ_ONLY,
        "How long a follower waits for its leader's answer."),
    row("replica.socket.receive.buffer.bytes", Int, Some("65536"), Any, READ_ONLY,
        "Accepted without effect. SO_RCVBUF of a follower's link."),
    row("replica.high.watermark.checkpoint.interval.ms", Long, Some("5000"), Any, READ_ONLY,
        "Time between two writes of the checkpoint files."),
    row("replica.selector.class", Text, None, Any, READ_ONLY,
        "With org.apache.kafka.common.replica.RackAwareReplicaSelector, a leader sends consumers that set client.rack to an in-sync follower in their rack. Without it, or with a class of your own, they read from leaders."),
    row("unclean.leader.election.enable", Boolean, Some("false"), Any, CLUSTER_WIDE,
        "In a cluster: whether a replica that is not in sync may lead as the last resort, which loses records."),
    row("unclean.leader.election.interval.ms", Long, Some("300000"), AtLeast(1), READ_ONLY,
        "Controller role: how often partitions are checked for such an election."),
    row("auto.leader.rebalance.enable", Boolean, Some("true"), Any, READ_ONLY,
        "In a cluster: whether leadership returns to preferred replicas by itself."),
    row("leader.imbalance.check.interval.seconds", Long, Some("300"), AtLeast(1), READ_ONLY,
        "How often the controller checks that."),
    row("leader.imbalance.per.broker.percentage", Int, Some("10"), Any, READ_ONLY,
        "The share of a broker's preferred partitions that others may lead."),
    row("controlled.shutdown.enable", Boolean, Some("true"), Any, READ_ONLY,
        "Whether a broker hands its leaderships over before it stops."),
    row("controlled.shutdown.max.retries", Int, Some("3"), Any, READ_ONLY,
        "How often it tries to."),
    row("controlled.shutdown.retry.backoff.ms", Long, Some("5000"), Any, READ_ONLY,
        "The pause between the tries."),
    row("controller.socket.timeout.ms", Int, Some("30000"), Any, READ_ONLY,
        "How long a broker waits for the controller's answer, and the controller for a broker's."),
];
