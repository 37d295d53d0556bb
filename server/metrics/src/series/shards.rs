//! The rows of the shards: their load, and what they own.

/// Defines the table from the given rows, followed by these and those of `journal`.
macro_rules! append_to {
    ($($rows:tt)*) => { journal::append_to! {
        $($rows)*
        ShardBusySeconds = counter("chiplog_shard_busy_seconds_total"), [shard],
            "Time in which a shard did not wait for work.";
        ShardTurnDuration = histogram("chiplog_shard_turn_duration_seconds"), [shard],
            "Time of one turn of a shard's event loop, in which its other work waits.";
        ShardMessages = counter("chiplog_shard_messages_total"), [shard],
            "Messages that a shard has sent to other shards.";
        ShardMailboxFull = counter("chiplog_shard_mailbox_full_total"), [shard],
            "Messages of a shard that waited because another shard's mailbox was full.";
        ShardConnectionMoves = counter("chiplog_shard_connection_moves_total"), [shard],
            "Connections that left a shard for the one that owns their partitions.";
        ShardReplicas = gauge("chiplog_shard_replicas"), [shard],
            "Online replicas that a shard owns, with those that it leads.";
        ShardLeaders = gauge("chiplog_shard_leaders"), [shard],
            "Partitions that a shard leads.";
    } };
}
pub(super) use append_to;
