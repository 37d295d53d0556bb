//! Broker keys that only chiplog has.

use controller::config_key::ConfigKey;
use controller::config_key::ConfigType::{Boolean, Int, List, Long, String as Text};
use controller::config_key::ConfigValidator::{Any, AtLeast, OneOf, OneOfAnyCase};

use super::{READ_ONLY, row};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("num.shards", Int, None, AtLeast(1), READ_ONLY,
        "Threads that serve connections and partitions; one for every core if not set. At most 1,024 are used, or one for every core if that is more."),
    row("chiplog.pin.shards", Text, Some("auto"), OneOfAnyCase(&["auto", "true", "false"]), READ_ONLY,
        "Whether each shard stays on one CPU: with `auto` only where the node has its CPUs to itself."),
    row("chiplog.io", Text, Some("auto"), OneOf(&["auto", "io_uring", "epoll"]), READ_ONLY,
        "The kernel's interface for input and output: `auto` takes io_uring where it is allowed, else epoll."),
    row("chiplog.segment.writes", Text, Some("async"), OneOf(&["async", "inline"]), READ_ONLY,
        "`inline` writes to ext4 and XFS on the shard's thread. That takes less CPU time, but a disk that stalls then stalls the node."),
    row("chiplog.validation", Text, Some("strict"), OneOf(&["none", "relaxed", "strict"]), READ_ONLY,
        "What a produced batch is refused for: `none` only lengths, `relaxed` header, CRC and counts, `strict` every record too."),
    row("chiplog.lost.log.dirs", List, Some(""), Any, READ_ONLY,
        "Ids of log directories whose records are lost: their partitions are created again, empty."),
    row("chiplog.standalone", Boolean, Some("false"), Any, READ_ONLY,
        "Starts a node without zookeeper.connect although its settings or log directories are those of a member of a cluster. Set to false, it makes a node with both roles a quorum that can grow."),
    row("chiplog.cluster.id", Text, None, Any, READ_ONLY,
        "The cluster id that a standalone node takes at its first start; a random one if not set. A KRaft broker in a container is formatted with it."),
    row("chiplog.logging.format", Text, Some("text"), OneOf(&["text", "json"]), READ_ONLY,
        "The form of log lines: Kafka's `text`, or one `json` object on each line."),
    row("chiplog.controller.enable", Boolean, Some("true"), Any, READ_ONLY,
        "Whether this broker of a ZooKeeper cluster may be elected as its controller. At least one broker must."),
    row("chiplog.http.listener", Text, None, Any, READ_ONLY,
        "The port for metrics, probes and the console, as `HOST:PORT` or `https://HOST:PORT`. A node without any setting has 127.0.0.1:9404."),
    row("chiplog.http.request.timeout.ms", Int, Some("10000"), AtLeast(100), READ_ONLY,
        "The time that an HTTP client has for its TLS handshake with the head of its first request, and for a body. To read a response it has one more second for each 64 KiB."),
    row("chiplog.liveness.timeout.ms", Int, Some("30000"), AtLeast(1000), READ_ONLY,
        "If a shard has completed no turn for this long, `/livez` fails and systemd's watchdog is no longer reset."),
    row("chiplog.metrics.names", Text, Some("strimzi"), OneOf(&["strimzi", "confluent", "reporter"]), READ_ONLY,
        "The names of Kafka's series: as jmx_exporter gives them with Strimzi's or Confluent's rules, or as Strimzi's metrics reporter does."),
    row("chiplog.metrics.detail", Text, Some("partition"), OneOf(&["partition", "topic", "broker"]), READ_ONLY,
        "The smallest unit with series of its own. Partitions that alerts count are listed in any case."),
    row("chiplog.metrics.kafka.exporter.names", Boolean, Some("false"), Any, READ_ONLY,
        "Also serves the series of kafka_exporter, with the lag of each partition. Beside a running kafka_exporter, dashboards would count twice."),
    row("chiplog.metrics.consumer.lag", Text, Some("topic"), OneOf(&["topic", "partition", "none"]), READ_ONLY,
        "The lag of consumer groups: its sum and maximum for each `topic`, that of each `partition` too, or `none`."),
    row("chiplog.metrics.consumer.lag.interval.ms", Int, Some("5000"), AtLeast(100), READ_ONLY,
        "How often a group coordinator asks other leaders for their high watermarks, from which it computes the lag of consumers."),
    row("chiplog.console.enable", Boolean, Some("true"), Any, READ_ONLY,
        "Whether the HTTP port serves the console. Metrics and probes do not depend on it."),
    row("chiplog.console.write.enable", Boolean, Some("false"), Any, READ_ONLY,
        "Lets the console produce records, create, change and delete topics, and reset offsets. ACLs apply."),
    row("chiplog.console.records", Text, Some("default"), OneOf(&["default", "all", "none"]), READ_ONLY,
        "Who sees records in the console: by `default` users who have logged in, and without logins only browsers on the node's machine. ACLs apply."),
    row("chiplog.console.hosts", List, Some(""), Any, READ_ONLY,
        "Further host names under which browsers reach the console, such as that of a reverse proxy."),
    row("chiplog.console.listener.name", Text, None, Any, READ_ONLY,
        "The listener through which the console reaches the brokers, and whose logins it asks for."),
    row("chiplog.console.session.timeout.ms", Long, Some("3600000"), AtLeast(1000), READ_ONLY,
        "A login to the console ends after this time without a request."),
];
