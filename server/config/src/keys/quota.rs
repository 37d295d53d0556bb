//! Broker keys for the throttles of replicas, metrics and plug-ins.

use protocol::config_key::ConfigKey;
use protocol::config_key::ConfigType::{Boolean, Class, Int, List, Long, String as Text};
use protocol::config_key::ConfigValidator::{Any, AtLeast, ClassOf};

use super::{CLUSTER_WIDE, PER_BROKER, READ_ONLY, row};

const PRINCIPAL_BUILDER: &str =
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("replication.quota.window.num", Int, Some("11"), AtLeast(1), READ_ONLY,
        "Accepted without effect. How many windows replication quotas are measured over."),
    row("replication.quota.window.size.seconds", Int, Some("1"), AtLeast(1), READ_ONLY,
        "Accepted without effect. The length of such a window."),
    row("alter.log.dirs.replication.quota.window.num", Int, Some("11"), AtLeast(1), READ_ONLY,
        "Accepted without effect. How many windows quotas of moves between directories are measured over."),
    row("alter.log.dirs.replication.quota.window.size.seconds", Int, Some("1"), AtLeast(1), READ_ONLY,
        "Accepted without effect. The length of such a window."),
    row("metric.reporters", List, Some(""), Any, CLUSTER_WIDE,
        "Accepted without effect. Java classes that report metrics; not supported."),
    row("metrics.num.samples", Int, Some("2"), AtLeast(1), READ_ONLY,
        "Accepted without effect. How many samples a metric keeps."),
    row("metrics.recording.level", Text, Some("INFO"), Any, READ_ONLY,
        "Accepted without effect. The level of detail of metrics."),
    row("metrics.sample.window.ms", Long, Some("30000"), AtLeast(1), READ_ONLY,
        "Accepted without effect. The time a sample covers."),
    row("auto.include.jmx.reporter", Boolean, Some("true"), Any, READ_ONLY,
        "Accepted without effect. Deprecated: whether metrics go to JMX."),
    row("kafka.metrics.polling.interval.secs", Int, Some("10"), AtLeast(1), READ_ONLY,
        "Accepted without effect. How often metrics are polled for the reporters."),
    row("kafka.metrics.reporters", List, Some(""), Any, READ_ONLY,
        "Accepted without effect. Java classes that report older metrics; not supported."),
    row("authorizer.class.name", Text, Some(""), Any, READ_ONLY,
        "Enables ACLs: `org.apache.kafka.metadata.authorizer.StandardAuthorizer` standalone and in KRaft mode, `kafka.security.authorizer.AclAuthorizer` with zookeeper.connect. It reads super.users and allow.everyone.if.no.acl.found."),
    row("principal.builder.class", Class, Some(PRINCIPAL_BUILDER), ClassOf(&[PRINCIPAL_BUILDER]), PER_BROKER,
        "What makes principals. With any class but Kafka's own the node does not start."),
    row("security.providers", Text, None, Any, READ_ONLY,
        "Java security providers. With any a TLS listener does not start."),
];
