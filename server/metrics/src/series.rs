//! The table of all series: Kafka's, kafka_exporter's, those of a process, and chiplog's own.
//!
//! A row has the id, the kind with the name, the labels in the order in which their values are
//! given, and the help text. Kafka's series are named by their MBean, from which `naming` derives
//! the name in each scheme.

mod dead_letters;
mod journal;
mod progress;
mod shards;
mod tiered;

use crate::definition::{
    MetricDefinition, counter, gauge, histogram, mbean_gauge, mbean_histogram, mbean_meter,
    per_scheme,
};
use crate::naming::PrometheusExporterNamingScheme::{Confluent, Reporter, Strimzi};

const TOPIC: &str = "kafka.server.BrokerTopicMetrics";
const REPLICAS: &str = "kafka.server.ReplicaManager";
const FETCHERS: &str = "kafka.server.ReplicaFetcherManager";
const PARTITION: &str = "kafka.cluster.Partition";
const LOG: &str = "kafka.log.Log";
const CONTROLLER: &str = "kafka.controller.KafkaController";
const CONTROLLER_STATS: &str = "kafka.controller.ControllerStats";
const REQUEST: &str = "kafka.network.RequestMetrics";
const CHANNEL: &str = "kafka.network.RequestChannel";
const HANDLERS: &str = "kafka.server.KafkaRequestHandlerPool";
const SESSIONS: &str = "kafka.server.FetchSessionCache";
const SERVER: &str = "kafka.server.KafkaServer";
const ZOOKEEPER: &str = "kafka.server.SessionExpireListener";
const GROUPS: &str = "kafka.coordinator.group.GroupMetadataManager";
const TRANSACTIONS: &str = "kafka.server.transaction-coordinator-metrics";
const LOADER: &str = "kafka.server.MetadataLoader";
const SNAPSHOTS: &str = "kafka.server.SnapshotEmitter";

/// An attribute of `raft-metrics`, whose hyphen Strimzi's rules drop.
macro_rules! raft_gauge {
    ($name:literal) => {
        per_scheme(
            concat!("kafka_server_raftmetrics_", $name),
            concat!("kafka_server_raft_metrics_", $name),
            concat!("kafka_server_raft_metrics_", $name),
        )
    };
}

/// The same for `broker-metadata-metrics`.
macro_rules! broker_metadata_gauge {
    ($name:literal) => {
        per_scheme(
            concat!("kafka_server_brokermetadatametrics_", $name),
            concat!("kafka_server_broker_metadata_metrics_", $name),
            concat!("kafka_server_broker_metadata_metrics_", $name),
        )
    };
}

macro_rules! series {
    ($($id:ident = $definition:expr, [$($label:ident),*], $help:literal;)*) => {
        /// A series that a node can expose.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum MetricSeries {
            $(#[doc = $help] $id,)*
        }

        impl MetricSeries {
            /// All series, in the order in which they are written.
            pub const ALL: &[MetricSeries] = &[$(MetricSeries::$id),*];

            /// Returns the series' row of the table.
            pub fn definition(self) -> &'static MetricDefinition {
                static DEFINITIONS: &[MetricDefinition] =
                    &[$($definition.described(&[$(stringify!($label)),*], $help)),*];
                &DEFINITIONS[self as usize]
            }
        }
    };
}

shards::append_to! {
    // Each of these is given once for each topic, and once without a label for the whole broker.
    BytesIn = mbean_meter(TOPIC, "BytesInPerSec"), [topic],
        "Bytes that were appended as the leader.";
    MessagesIn = mbean_meter(TOPIC, "MessagesInPerSec"), [topic],
        "Records that were appended as the leader.";
    BytesOut = mbean_meter(TOPIC, "BytesOutPerSec"), [topic],
        "Bytes of records in responses to consumers.";
    ReplicationBytesIn = mbean_meter(TOPIC, "ReplicationBytesInPerSec"), [],
        "Bytes of records that were copied from leaders.";
    ReplicationBytesOut = mbean_meter(TOPIC, "ReplicationBytesOutPerSec"), [],
        "Bytes of records in responses to followers.";
    TotalProduceRequests = mbean_meter(TOPIC, "TotalProduceRequestsPerSec"), [topic],
        "Appends, one for each partition of a request.";
    TotalFetchRequests = mbean_meter(TOPIC, "TotalFetchRequestsPerSec"), [topic],
        "Reads, one for each partition of a fetch, also of followers.";
    FailedProduceRequests = mbean_meter(TOPIC, "FailedProduceRequestsPerSec"), [topic],
        "Appends that failed by invalid records, too few replicas or a producer's state.";
    FailedFetchRequests = mbean_meter(TOPIC, "FailedFetchRequestsPerSec"), [topic],
        "Reads that failed unexpectedly.";
    BytesRejected = mbean_meter(TOPIC, "BytesRejectedPerSec"), [topic],
        "Bytes of appends with a batch above max.message.bytes.";
    ProduceMessageConversions = mbean_meter(TOPIC, "ProduceMessageConversionsPerSec"), [topic],
        "Produced records that were converted to another message format.";
    FetchMessageConversions = mbean_meter(TOPIC, "FetchMessageConversionsPerSec"), [topic],
        "Fetched records that were converted to another message format.";

    LeaderCount = mbean_gauge(REPLICAS, "LeaderCount"), [],
        "Partitions that this broker leads.";
    PartitionCount = mbean_gauge(REPLICAS, "PartitionCount"), [],
        "Replicas on this broker, offline ones too.";
    UnderReplicatedPartitions = mbean_gauge(REPLICAS, "UnderReplicatedPartitions"), [],
        "Partitions led here whose ISR is smaller than the replication factor.";
    UnderMinIsrPartitionCount = mbean_gauge(REPLICAS, "UnderMinIsrPartitionCount"), [],
        "Partitions led here whose ISR is smaller than min.insync.replicas.";
    AtMinIsrPartitionCount = mbean_gauge(REPLICAS, "AtMinIsrPartitionCount"), [],
        "Partitions led here whose ISR is as large as min.insync.replicas.";
    OfflineReplicaCount = mbean_gauge(REPLICAS, "OfflineReplicaCount"), [],
        "Replicas on this broker that are offline.";
    ReassigningPartitions = mbean_gauge(REPLICAS, "ReassigningPartitions"), [],
        "Partitions led here that are being reassigned.";
    IsrShrinks = mbean_meter(REPLICAS, "IsrShrinksPerSec"), [],
        "Removals from an ISR that this leader proposed and the controller accepted.";
    IsrExpands = mbean_meter(REPLICAS, "IsrExpandsPerSec"), [],
        "Additions to an ISR that this leader proposed and the controller accepted.";
    PartitionUnderMinIsr = mbean_gauge(PARTITION, "UnderMinIsr"), [topic, partition],
        "1 on the leader if the ISR is smaller than min.insync.replicas.";
    PartitionAtMinIsr = mbean_gauge(PARTITION, "AtMinIsr"), [topic, partition],
        "1 on the leader if the ISR is as large as min.insync.replicas.";
    PartitionUnderReplicated = mbean_gauge(PARTITION, "UnderReplicated"), [topic, partition],
        "1 on the leader if the ISR is smaller than the replication factor.";
    PartitionReplicasCount = mbean_gauge(PARTITION, "ReplicasCount"), [topic, partition],
        "The replication factor on the leader, 0 on followers.";
    ReplicaFetcherMaxLag = mbean_gauge(FETCHERS, "MaxLag"), [clientId],
        "The most records by which a follower here is behind its leader's high watermark.";
    ReplicaFetcherMinFetchRate = mbean_gauge(FETCHERS, "MinFetchRate"), [clientId],
        "Fetches a second of the slowest replica fetcher.";
    LogSize = mbean_gauge(LOG, "Size"), [topic, partition],
        "Bytes of a replica's segments, without indexes.";
    LogStartOffset = mbean_gauge(LOG, "LogStartOffset"), [topic, partition],
        "The first offset of a replica.";
    LogEndOffset = mbean_gauge(LOG, "LogEndOffset"), [topic, partition],
        "The offset that a replica's next record gets.";
    OfflineLogDirectoryCount = mbean_gauge("kafka.log.LogManager", "OfflineLogDirectoryCount"), [],
        "Log directories that are offline.";
    LogFlushTime = mbean_histogram("kafka.log.LogFlushStats", "LogFlushRateAndTimeMs"), [],
        "Milliseconds to flush a log, with all of its segments that need it.";

    ActiveControllerCount = mbean_gauge(CONTROLLER, "ActiveControllerCount"), [],
        "1 on the controller and on a standalone node, else 0.";
    OfflinePartitionsCount = mbean_gauge(CONTROLLER, "OfflinePartitionsCount"), [],
        "Partitions without a live leader; 0 except on the controller.";
    PreferredReplicaImbalanceCount = mbean_gauge(CONTROLLER, "PreferredReplicaImbalanceCount"), [],
        "Partitions that their first replica does not lead; 0 except on the controller.";
    GlobalTopicCount = mbean_gauge(CONTROLLER, "GlobalTopicCount"), [],
        "Topics of the cluster; 0 except on the controller.";
    GlobalPartitionCount = mbean_gauge(CONTROLLER, "GlobalPartitionCount"), [],
        "Partitions of the cluster; 0 except on the controller.";
    TopicsToDeleteCount = mbean_gauge(CONTROLLER, "TopicsToDeleteCount"), [],
        "Topics that are being deleted; 0 except on the controller.";
    ActiveBrokerCount = mbean_gauge(CONTROLLER, "ActiveBrokerCount"), [],
        "Live brokers of the cluster; 0 except on the controller.";
    BrokerFencings = counter("chiplog_broker_fencings_total"), [evidence],
        "Failed brokers that this node has fenced, or whose registration it has removed from ZooKeeper.";
    UncleanLeaderElections = mbean_meter(CONTROLLER_STATS, "UncleanLeaderElectionsPerSec"), [],
        "Leaders that this controller chose from outside the ISR.";
    LeaderElectionTime = mbean_histogram(CONTROLLER_STATS, "LeaderElectionRateAndTimeMs"), [],
        "Milliseconds in which this controller handled a change of the live brokers.";

    Requests = mbean_meter(REQUEST, "RequestsPerSec"), [request, version],
        "Completed requests. A fetch also counts as FetchConsumer or FetchFollower.";
    RequestQueueTime = mbean_histogram(REQUEST, "RequestQueueTimeMs"), [request],
        "Milliseconds from the complete request until its handler starts.";
    RequestLocalTime = mbean_histogram(REQUEST, "LocalTimeMs"), [request],
        "Milliseconds of a request's work on this broker.";
    RequestRemoteTime = mbean_histogram(REQUEST, "RemoteTimeMs"), [request],
        "Milliseconds that a request waits for replicas, records, a rebalance or another broker.";
    ResponseQueueTime = mbean_histogram(REQUEST, "ResponseQueueTimeMs"), [request],
        "Milliseconds that a response waits behind earlier ones of its connection.";
    ResponseSendTime = mbean_histogram(REQUEST, "ResponseSendTimeMs"), [request],
        "Milliseconds from the first to the last byte of a response.";
    RequestTotalTime = mbean_histogram(REQUEST, "TotalTimeMs"), [request],
        "Milliseconds from the complete request to the last byte of its response.";
    RequestErrors = mbean_meter(REQUEST, "ErrorsPerSec"), [request, error],
        "Error codes in responses, NONE too.";
    DeprecatedRequestRate =
        gauge("kafka_network_requestmetrics_deprecatedrequestspersec_fiveminuterate"),
        [api_name, api_version, client_software_name, client_software_version],
        "Requests a second in versions that Kafka 4 removed, over five minutes.";
    RequestQueueSize = mbean_gauge(CHANNEL, "RequestQueueSize"), [],
        "Complete requests that have not started.";
    ResponseQueueSize = mbean_gauge(CHANNEL, "ResponseQueueSize"), [processor],
        "Finished responses that are not sent yet, of a shard or of all.";
    NetworkProcessorIdle =
        mbean_gauge("kafka.network.SocketServer", "NetworkProcessorAvgIdlePercent"), [],
        "The recent share of time, from 0 to 1, in which the mean shard had nothing to do.";
    // One MBean, of which each scheme takes another attribute.
    RequestHandlerIdleSinceStart =
        mbean_gauge(HANDLERS, "RequestHandlerAvgIdlePercent").only_in(Strimzi), [],
        "The share of time since the start, from 0 to 1, in which the mean shard was idle.";
    RequestHandlerIdleLastMinute =
        mbean_gauge(HANDLERS, "RequestHandlerAvgIdlePercent.OneMinuteRate").only_in(Confluent), [],
        "The share of the last minute, from 0 to 1, in which the mean shard was idle.";
    RequestHandlerIdleNanos =
        mbean_meter(HANDLERS, "RequestHandlerAvgIdlePercent").only_in(Reporter), [],
        "Nanoseconds in which the mean shard was idle.";
    AcceptorBlockedNanos =
        mbean_meter("kafka.network.Acceptor", "AcceptorBlockedPercent"), [listener],
        "Nanoseconds in which accepting waited for a limit on connections.";
    ConnectionCount = per_scheme(
            "kafka_server_socket_server_metrics_connection_count",
            "kafka_server_socketservermetrics_connection_count",
            "kafka_server_socket_server_metrics_connection_count"),
        [listener, networkProcessor],
        "Open connections of a shard.";
    ConnectionCreationRate = per_scheme(
            "kafka_server_socket_server_metrics_connection_creation_rate",
            "kafka_server_socketservermetrics_connection_creation_rate",
            "kafka_server_socket_server_metrics_connection_creation_rate"),
        [listener, networkProcessor],
        "New connections a second.";
    ConnectionCloseRate = per_scheme(
            "kafka_server_socket_server_metrics_connection_close_rate",
            "kafka_server_socketservermetrics_connection_close_rate",
            "kafka_server_socket_server_metrics_connection_close_rate"),
        [listener, networkProcessor],
        "Closed connections a second.";
    ConnectionsBySoftware = per_scheme(
            "kafka_server_socket_server_metrics_connections_software",
            "kafka_server_socketservermetrics_connections",
            "kafka_server_socket_server_metrics_connections"),
        [listener, networkProcessor, clientSoftwareName, clientSoftwareVersion],
        "Open connections by the software that the client names in ApiVersions.";
    PurgatorySize =
        mbean_gauge("kafka.server.DelayedOperationPurgatory", "PurgatorySize"), [delayedOperation],
        "Requests that wait for replicas (Produce) or for records (Fetch).";
    IncrementalFetchSessions = mbean_gauge(SESSIONS, "NumIncrementalFetchSessions"), [],
        "Open fetch sessions.";
    IncrementalFetchSessionEvictions =
        mbean_meter(SESSIONS, "IncrementalFetchSessionEvictionsPerSec"), [],
        "Fetch sessions that were removed to make room.";
    ShareSessions = mbean_gauge("kafka.server.ShareSessionCache", "ShareSessionsCount"), [],
        "Open share sessions.";
    ShareSessionPartitions = mbean_gauge("kafka.server.ShareSessionCache", "SharePartitionsCount"), [],
        "The partitions of all share sessions.";
    RecordAcknowledgements =
        mbean_meter("kafka.server.ShareGroupMetrics", "RecordAcknowledgementsPerSec"), [ackType],
        "Records that share consumers have acknowledged.";
    ProduceQuotaByteRate = mbean_gauge("kafka.server.Produce", "byte-rate"), [user, client_id],
        "Bytes a second that count for a produce quota.";
    ProduceQuotaThrottleTime =
        mbean_gauge("kafka.server.Produce", "throttle-time"), [user, client_id],
        "The mean delay by a produce quota in milliseconds.";
    FetchQuotaByteRate = mbean_gauge("kafka.server.Fetch", "byte-rate"), [user, client_id],
        "Bytes a second that count for a fetch quota.";
    FetchQuotaThrottleTime = mbean_gauge("kafka.server.Fetch", "throttle-time"), [user, client_id],
        "The mean delay by a fetch quota in milliseconds.";
    RequestQuotaTime = mbean_gauge("kafka.server.Request", "request-time"), [user, client_id],
        "The percent of a thread that counts for a request quota.";
    RequestQuotaThrottleTime =
        mbean_gauge("kafka.server.Request", "throttle-time"), [user, client_id],
        "The mean delay by a request quota in milliseconds.";

    BrokerState = mbean_gauge(SERVER, "BrokerState"), [],
        "0 not running, 1 starting, 2 recovery, 3 running, 6 controlled shutdown, 7 shutting down.";
    LinuxDiskReadBytes = mbean_gauge(SERVER, "linux-disk-read-bytes"), [],
        "Bytes that the process has read from disks.";
    LinuxDiskWriteBytes = mbean_gauge(SERVER, "linux-disk-write-bytes"), [],
        "Bytes that the process has written to disks.";
    ZooKeeperRequestLatency =
        mbean_histogram("kafka.server.ZooKeeperClientMetrics", "ZooKeeperRequestLatencyMs"), [],
        "Milliseconds from a request to ZooKeeper until its response.";
    ZooKeeperSyncConnects = mbean_meter(ZOOKEEPER, "ZooKeeperSyncConnectsPerSec"), [],
        "Connections to ZooKeeper that were established.";
    ZooKeeperDisconnects = mbean_meter(ZOOKEEPER, "ZooKeeperDisconnectsPerSec"), [],
        "Connections to ZooKeeper that were lost.";
    ZooKeeperExpires = mbean_meter(ZOOKEEPER, "ZooKeeperExpiresPerSec"), [],
        "ZooKeeper sessions that expired.";
    ZooKeeperAuthFailures = mbean_meter(ZOOKEEPER, "ZooKeeperAuthFailuresPerSec"), [],
        "Logins to ZooKeeper that failed.";
    ZooKeeperReadOnlyConnects = mbean_meter(ZOOKEEPER, "ZooKeeperReadOnlyConnectsPerSec"), [],
        "Connections to a ZooKeeper server that only reads.";
    NumGroups = mbean_gauge(GROUPS, "NumGroups"), [],
        "Groups that this broker coordinates.";
    NumGroupsStable = mbean_gauge(GROUPS, "NumGroupsStable"), [],
        "Groups here whose members have their assignments.";
    NumGroupsEmpty = mbean_gauge(GROUPS, "NumGroupsEmpty"), [],
        "Groups here without members.";
    GroupCount = gauge("kafka_server_group_coordinator_metrics_group_count"), [protocol],
        "Groups here, by their protocol.";
    ConsumerGroupCount = gauge("kafka_server_group_coordinator_metrics_consumer_group_count"), [state],
        "Groups of the protocol `consumer` here, by their state.";
    ShareGroupCount = gauge("kafka_server_group_coordinator_metrics_share_group_count"), [state],
        "Groups of the protocol `share` here, by their state.";
    StreamsGroupCount = gauge("kafka_server_group_coordinator_metrics_streams_group_count"), [state],
        "Groups of the protocol `streams` here, by their state.";
    ConsumerGroupRebalances = gauge("kafka_server_group_coordinator_metrics_consumer_group_rebalance_count"), [],
        "Rebalances that consumer groups have begun here since the start.";
    ShareGroupRebalances = gauge("kafka_server_group_coordinator_metrics_share_group_rebalance_count"), [],
        "Rebalances that share groups have begun here since the start.";
    StreamsGroupRebalances = gauge("kafka_server_group_coordinator_metrics_streams_group_rebalance_count"), [],
        "Rebalances that streams groups have begun here since the start.";
    GroupPartitions = gauge("kafka_server_group_coordinator_metrics_num_partitions"), [state],
        "Partitions of `__consumer_offsets` whose groups are coordinated here: loading, active or failed.";
    GroupPartitionLoadTimeMax = gauge("kafka_server_group_coordinator_metrics_partition_load_time_max"), [],
        "Most milliseconds to load such a partition; NaN without a recent load.";
    NumGroupsDead = mbean_gauge(GROUPS, "NumGroupsDead"), [],
        "Groups here that are being removed.";
    NumGroupsPreparingRebalance = mbean_gauge(GROUPS, "NumGroupsPreparingRebalance"), [],
        "Groups here that wait for their members to join.";
    NumGroupsCompletingRebalance = mbean_gauge(GROUPS, "NumGroupsCompletingRebalance"), [],
        "Groups here that wait for their leader's assignment.";
    TransactionPartitionLoadTimeAvg = mbean_gauge(TRANSACTIONS, "partition-load-time-avg"), [],
        "Mean milliseconds to load a partition of the transaction log; NaN without a recent load.";
    TransactionPartitionLoadTimeMax = mbean_gauge(TRANSACTIONS, "partition-load-time-max"), [],
        "Most milliseconds to load a partition of the transaction log; NaN without a recent load.";

    RaftCurrentState = per_scheme(
            "kafka_server_raftmetrics_current_state",
            "kafka_server_raft_metrics_current_state",
            "kafka_server_raft_metrics_current_state_info"), [current_state],
        "1, with a controller's state, such as `leader` or `follower`. A broker is `observer` while the quorum's leader is known, else `unattached`.";
    RaftCurrentLeader = raft_gauge!("current_leader"), [],
        "The id of the leader of the quorum's current epoch, also while it is down; -1 if it is not known.";
    RaftCurrentVote = raft_gauge!("current_vote"), [],
        "The node that a controller has voted for in the current epoch; otherwise -1.";
    RaftCurrentEpoch = raft_gauge!("current_epoch"), [],
        "The quorum's epoch, which rises with each election.";
    RaftHighWatermark = raft_gauge!("high_watermark"), [],
        "The offset after the last committed metadata record; -1 if it is not known.";
    RaftLogEndOffset = raft_gauge!("log_end_offset"), [],
        "The end of this broker's copy of the metadata log.";
    RaftLogEndEpoch = raft_gauge!("log_end_epoch"), [],
        "The epoch of the last record in that copy.";
    LastAppliedRecordOffset = broker_metadata_gauge!("last_applied_record_offset"), [],
        "The last metadata record that all shards work with.";
    LastAppliedRecordTimestamp = broker_metadata_gauge!("last_applied_record_timestamp"), [],
        "The time of the last applied metadata record, in milliseconds since 1970.";
    LastAppliedRecordLag = broker_metadata_gauge!("last_applied_record_lag_ms"), [],
        "The age of that record. By default the controller appends one every 500 ms.";
    CurrentMetadataVersion = mbean_gauge(LOADER, "CurrentMetadataVersion"), [],
        "The level of metadata.version.";
    CurrentControllerId = mbean_gauge(LOADER, "CurrentControllerId"), [],
        "The id of the active controller; -1 if it is not known.";
    HandleLoadSnapshotCount = mbean_gauge(LOADER, "HandleLoadSnapshotCount"), [],
        "Snapshots from which the metadata was loaded.";
    LatestSnapshotGeneratedBytes = mbean_gauge(SNAPSHOTS, "LatestSnapshotGeneratedBytes"), [],
        "The size of the last snapshot that this process has written; 0 without one.";
    LatestSnapshotGeneratedAge = mbean_gauge(SNAPSHOTS, "LatestSnapshotGeneratedAgeMs"), [],
        "Milliseconds since that snapshot, or else since the start.";
    KraftLastFetchAge = gauge("chiplog_kraft_last_fetch_age_seconds"), [],
        "Time since the quorum's leader last responded to a fetch of metadata.";
    KraftFenced = gauge("chiplog_kraft_fenced"), [],
        "1 if the controller's last response to a heartbeat called this broker fenced.";

    FencedBrokerCount = mbean_gauge(CONTROLLER, "FencedBrokerCount"), [],
        "Brokers that are registered and fenced, also those that were stopped; 0 except on the active controller.";
    KraftVoterLagRecords = gauge("chiplog_kraft_voter_lag_records"), [voter],
        "Metadata records of the leader that a voter lacks. Only the leader has it, for the voters that have fetched from it.";
    KraftVoterLagSeconds = gauge("chiplog_kraft_voter_lag_seconds"), [voter],
        "Time since a voter last had all records of the leader, or else since the election. Only the leader has it.";

    ExporterBrokers = gauge("kafka_brokers"), [],
        "Live brokers of the cluster.";
    ExporterBrokerInfo = gauge("kafka_broker_info"), [id, address],
        "1 for each live broker.";
    ExporterTopicPartitions = gauge("kafka_topic_partitions"), [topic],
        "Partitions of a topic.";
    ExporterPartitionCurrentOffset =
        gauge("kafka_topic_partition_current_offset"), [topic, partition],
        "The high watermark of a partition.";
    ExporterPartitionOldestOffset =
        gauge("kafka_topic_partition_oldest_offset"), [topic, partition],
        "The first offset of a partition.";
    ExporterPartitionLeader = gauge("kafka_topic_partition_leader"), [topic, partition],
        "The id of a partition's leader.";
    ExporterPartitionReplicas = gauge("kafka_topic_partition_replicas"), [topic, partition],
        "Replicas of a partition.";
    ExporterPartitionInSyncReplicas =
        gauge("kafka_topic_partition_in_sync_replica"), [topic, partition],
        "Replicas of a partition that are in sync.";
    ExporterPartitionLeaderIsPreferred =
        gauge("kafka_topic_partition_leader_is_preferred"), [topic, partition],
        "1 if the first replica leads a partition.";
    ExporterPartitionUnderReplicated =
        gauge("kafka_topic_partition_under_replicated_partition"), [topic, partition],
        "1 if a replica of a partition is not in sync.";
    ExporterGroupCurrentOffset =
        gauge("kafka_consumergroup_current_offset"), [consumergroup, topic, partition],
        "The offset that a group has committed.";
    ExporterGroupCurrentOffsetSum =
        gauge("kafka_consumergroup_current_offset_sum"), [consumergroup, topic],
        "The sum of the offsets that a group has committed in a topic.";
    ExporterGroupLag = gauge("kafka_consumergroup_lag"), [consumergroup, topic, partition],
        "The high watermark minus the committed offset; -1 without a commit.";
    ExporterGroupLagSum = gauge("kafka_consumergroup_lag_sum"), [consumergroup, topic],
        "The sum of a group's lag in a topic.";
    ExporterGroupMembers = gauge("kafka_consumergroup_members"), [consumergroup],
        "Members of a group.";

    ProcessCpuSeconds = counter("process_cpu_seconds_total"), [],
        "CPU time of the process in user and kernel mode.";
    ProcessOpenFds = gauge("process_open_fds"), [],
        "Open file descriptors.";
    ProcessMaxFds = gauge("process_max_fds"), [],
        "The limit on open file descriptors.";
    ProcessResidentMemoryBytes = gauge("process_resident_memory_bytes"), [],
        "Resident memory of the process.";
    ProcessVirtualMemoryBytes = gauge("process_virtual_memory_bytes"), [],
        "Virtual memory of the process.";
    ProcessStartTimeSeconds = gauge("process_start_time_seconds"), [],
        "The start of the process in seconds since 1970.";
    ProcessThreads = gauge("process_threads"), [],
        "Threads of the process.";

    BuildInfo = gauge("chiplog_build_info"), [version, io],
        "1, with the version and the kernel interface in use: io_uring or epoll.";
    LogsLeftToLoad = gauge("chiplog_logs_left_to_load"), [],
        "Logs that a starting node has not loaded yet.";
    RequestDuration = histogram("chiplog_request_duration_seconds"), [request],
        "Time from the complete request to the last byte of its response.";
    RequestMemoryBytes = gauge("chiplog_request_memory_bytes"), [],
        "Memory of the requests in progress and their unsent responses.";
    RequestMemoryLimitBytes = gauge("chiplog_request_memory_limit_bytes"), [],
        "The limit of that memory. Produce requests wait at three quarters of it.";
    Logins = counter("chiplog_logins_total"), [listener, result],
        "Logins that succeeded or failed.";
    Authorizations = counter("chiplog_authorizations_total"), [result],
        "Checks of ACLs that allowed or denied an operation.";
    AuditLostEvents = counter("chiplog_audit_lost_events_total"), [],
        "Events that are missing in the audit log. The gap after a crash counts as one.";
    CertificateExpiry =
        gauge("chiplog_certificate_expiry_timestamp_seconds"), [listener],
        "When the first certificate of a listener's chain expires, in seconds since 1970.";
    DiskSyncDuration = histogram("chiplog_disk_sync_duration_seconds"), [],
        "Time to sync a log to its disk.";
    LogDirectoryFreeBytes = gauge("chiplog_log_directory_free_bytes"), [directory],
        "Space that the node can still use on a log directory's file system.";
    LogDirectorySizeBytes = gauge("chiplog_log_directory_size_bytes"), [directory],
        "The size of a log directory's file system.";
    LogDirectoryOffline = gauge("chiplog_log_directory_offline"), [directory],
        "1 if a log directory is offline.";
    LogDirectoryStalledSeconds = gauge("chiplog_log_directory_stalled_seconds"), [directory],
        "How long writes have waited for a log directory's disk without any completing.";
    VerifiedBytes = counter("chiplog_log_directory_verified_bytes_total"), [directory],
        "Bytes of closed segments that were checked; see `chiplog.verify.bytes.per.second`.";
    DamagedSegments = gauge("chiplog_log_directory_damaged_segments"), [directory],
        "Segments in which those checks have found damage.";
    SetAsideBytes = gauge("chiplog_log_directory_set_aside_bytes"), [directory],
        "Records that were cut from logs for damage or divergence, and are kept beside them.";
    CleanerLastSuccess = gauge("chiplog_cleaner_last_success_timestamp_seconds"), [],
        "When the cleaner last compacted a log or found none due, in seconds since 1970.";
    CleanerUncleanablePartitions = gauge("chiplog_cleaner_uncleanable_partitions"), [],
        "Logs that the cleaner has given up after an error.";
    LeadershipChanges = counter("chiplog_leadership_changes_total"), [],
        "Times that this broker became the leader of a partition.";
    ZooKeeperDisconnectedSeconds = gauge("chiplog_zookeeper_disconnected_seconds"), [],
        "How long this broker has had no connection to ZooKeeper; 0 while it has one.";
    ClusterBrokers = gauge("chiplog_cluster_brokers"), [],
        "Live brokers, as this node knows them.";
    ClusterBrokersDown = gauge("chiplog_cluster_brokers_down"), [],
        "Brokers that have replicas and are not live, as this node knows them.";
    DemotedBrokerDelay = gauge("chiplog_demoted_broker_delay_seconds"), [broker],
        "While a broker is demoted: how long it took to replicate records when it was last found to be slow.";
    DemotedBrokerOthersDelay = gauge("chiplog_demoted_broker_others_delay_seconds"), [broker],
        "While a broker is demoted: how long the other followers took then.";
    ClusterLeaderlessPartitions = gauge("chiplog_cluster_leaderless_partitions"), [],
        "Partitions of the cluster without a leader, as this node knows them.";
    ClusterUnderReplicatedPartitions = gauge("chiplog_cluster_under_replicated_partitions"), [],
        "Partitions of the cluster with a replica that is not in sync, as this node knows them.";
    ConsumerGroupLag = gauge("chiplog_consumer_group_lag"), [group, topic],
        "Offsets between a group's commits and the high watermarks, summed over a topic.";
    ConsumerGroupLagMax = gauge("chiplog_consumer_group_lag_max"), [group, topic],
        "The largest lag of a group in one partition of a topic.";
    ConsumerGroupPartitionLag =
        gauge("chiplog_consumer_group_partition_lag"), [group, topic, partition],
        "The lag of a group in a partition. Only with chiplog.metrics.consumer.lag=partition.";
    ConsumerGroupLagUnknownPartitions = gauge("chiplog_consumer_group_lag_unknown_partitions"), [],
        "Commits that the lag leaves out because the partition's high watermark is not known.";
    ShareGroupLag = gauge("chiplog_share_group_lag"), [group, topic],
        "Unfinished offsets of a share group in the partitions whose state is here. Sum it over the brokers.";
    ShareRecordsInFlight = gauge("chiplog_share_records_in_flight"), [],
        "Offsets from the first unfinished record to the last delivered one, in all share partitions here.";
    ShareLockTimeouts = counter("chiplog_share_lock_timeouts_total"), [],
        "Records whose locks have expired.";
    ShareExhaustedRecords = counter("chiplog_share_exhausted_records_total"), [],
        "Records that have reached their delivery limit without being accepted or rejected.";
    OpenTransactions = gauge("chiplog_open_transactions"), [],
        "Open transactions that this broker coordinates.";
    OldestOpenTransactionAge = gauge("chiplog_oldest_open_transaction_age_seconds"), [],
        "The age of the oldest open transaction that this broker coordinates; 0 without one.";
    ScrapeDuration = gauge("chiplog_scrape_duration_seconds"), [],
        "Time in which the values of this scrape were collected.";
    SamplesOmitted = gauge("chiplog_scrape_omitted_samples"), [],
        "Samples that this scrape leaves out because a series is at its limit.";
}
