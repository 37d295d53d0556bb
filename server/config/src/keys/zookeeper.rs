//! Broker keys for ZooKeeper mode.

use protocol::config_key::ConfigKey;
use protocol::config_key::ConfigType::{Boolean, Int, List, Password, String as Text};
use protocol::config_key::ConfigValidator::{Any, AtLeast, MetadataVersion};

use super::{READ_ONLY, row};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("zookeeper.connect", Text, None, Any, READ_ONLY,
        "The ZooKeeper servers of the cluster to join, as host:port, and after the last one the path of the cluster if it has one: `a:2181,b:2181/kafka`. Without it the node is standalone or in KRaft mode."),
    row("zookeeper.connection.timeout.ms", Int, None, Any, READ_ONLY,
        "Time that the start waits for ZooKeeper; `zookeeper.session.timeout.ms` if not set."),
    row("zookeeper.session.timeout.ms", Int, Some("18000"), Any, READ_ONLY,
        "Time without contact after which ZooKeeper removes the broker from the cluster."),
    row("zookeeper.max.in.flight.requests", Int, Some("10"), AtLeast(1), READ_ONLY,
        "Requests to ZooKeeper that may be unanswered at the same time."),
    row("inter.broker.protocol.version", Text, Some("3.9-IV0"), MetadataVersion, READ_ONLY,
        "The protocol that the brokers of the cluster speak with each other: that of its oldest broker, which is `2.8` or later."),
    row("zookeeper.set.acl", Boolean, Some("false"), Any, READ_ONLY,
        "Whether only the user of the brokers may change the znodes that this broker creates. The user is a login or a certificate."),
    row("zookeeper.clientCnxnSocket", Text, None, Any, READ_ONLY,
        "The Java socket class. TLS to ZooKeeper needs `org.apache.zookeeper.ClientCnxnSocketNetty`, as in Kafka."),
    row("zookeeper.metadata.migration.enable", Boolean, Some("false"), Any, READ_ONLY,
        "Whether a broker in ZooKeeper mode takes part in a migration to KRaft."),
    row("zookeeper.metadata.migration.min.batch.size", Int, Some("200"), AtLeast(1), READ_ONLY,
        "Accepted without effect. How many records a batch of that migration has at least."),
    row("zookeeper.ssl.client.enable", Boolean, Some("false"), Any, READ_ONLY,
        "Whether connections to ZooKeeper use TLS."),
    row("zookeeper.ssl.cipher.suites", List, None, Any, READ_ONLY,
        "Cipher suites for TLS to ZooKeeper; all that are available if not set."),
    row("zookeeper.ssl.crl.enable", Boolean, Some("false"), Any, READ_ONLY,
        "Whether certificate revocation lists are checked for ZooKeeper. Must be false with TLS."),
    row("zookeeper.ssl.enabled.protocols", List, None, Any, READ_ONLY,
        "TLS versions for ZooKeeper: TLSv1.2, TLSv1.3; `zookeeper.ssl.protocol` if not set."),
    row("zookeeper.ssl.endpoint.identification.algorithm", Text, Some("HTTPS"), Any, READ_ONLY,
        "Whether ZooKeeper's host name is checked against its certificate: https, or empty for not."),
    row("zookeeper.ssl.keystore.location", Text, None, Any, READ_ONLY,
        "The file with this broker's certificate and key for ZooKeeper."),
    row("zookeeper.ssl.keystore.password", Password, None, Any, READ_ONLY,
        "The password of the key store for ZooKeeper, and of its key."),
    row("zookeeper.ssl.keystore.type", Text, None, Any, READ_ONLY,
        "The format of the key store for ZooKeeper: JKS, PKCS12, PEM; by the file's name if not set."),
    row("zookeeper.ssl.ocsp.enable", Boolean, Some("false"), Any, READ_ONLY,
        "Whether OCSP is asked about ZooKeeper's certificate. Must be false with TLS."),
    row("zookeeper.ssl.protocol", Text, Some("TLSv1.2"), Any, READ_ONLY,
        "The TLS version for ZooKeeper: TLSv1.2 or TLSv1.3."),
    row("zookeeper.ssl.truststore.location", Text, None, Any, READ_ONLY,
        "The file with the authorities that ZooKeeper's certificate may come from."),
    row("zookeeper.ssl.truststore.password", Password, None, Any, READ_ONLY,
        "The password of the trust store for ZooKeeper."),
    row("zookeeper.ssl.truststore.type", Text, None, Any, READ_ONLY,
        "The format of the trust store for ZooKeeper: JKS, PKCS12, PEM; by the file's name if not set."),
];
