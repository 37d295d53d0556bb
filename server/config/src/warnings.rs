//! The warnings about a configuration with which the node starts: keys that are ignored, and settings that
//! Kafka rejects but that do no harm here.

use std::path::PathBuf;

use controller::topic_config::KAFKA_4_SEGMENT_BYTES_MIN;

use super::coordinators::offsets_codec;
use super::load::has_other_brokers;
use super::{
    ListenerEndpoint, ValidatedConfigValues, authorizer, http, keys, kraft, metric_reporters,
    misspelled_keys, replication, stored_passwords, zk_mode_hints,
};

/// All warnings. `inter_broker` is the name of the listener between brokers.
pub(super) fn all(
    values: &ValidatedConfigValues,
    log_dirs: &[PathBuf],
    inter_broker: &str,
) -> Vec<String> {
    let is_for_tiering = |name: &str| super::tiering::is_used(values.given(), name);
    let unknown = values
        .unknown()
        .filter(|name| !super::is_known_key(name) && !is_for_tiering(name));
    let mut warnings: Vec<String> = unknown.map(unknown_key).collect();
    warnings.extend(authorizer::warnings(values));
    warnings.extend(stored_passwords::warning(values));
    warnings.extend(http::warning(values));
    let is_standalone = !has_other_brokers(values.given());
    if is_standalone && values.is_given("process.roles") {
        warnings.push("process.roles has no effect: the node keeps its metadata itself.".into());
    }
    warnings.extend(
        kraft::why_no_controllers(values)
            .map(|why| format!("The node is standalone, and no cluster gets its records: {why}.")),
    );
    let given = values.given().keys();
    let idle = given.filter(|name| {
        let key = keys::find(name);
        key.is_some_and(|key| !keys::has_effect(key) || kraft::is_unused_key(values, key.name))
            || (key.is_none() && keys::is_unused_key_of_kafka_4(name))
            || (keys::tiered_plugins::is_known(name) && !is_for_tiering(name))
    });
    let idle: Vec<&str> = idle.map(|name| &**name).collect();
    if !idle.is_empty() {
        let names = idle.join(", ");
        warnings.push(format!(
            "These settings are accepted without effect: {names}."
        ));
    }
    warnings.extend(replication::warn_of_selector(values));
    warnings.extend(metric_reporters::warnings(values));
    let names = log_dirs.iter().map(|dir| dir.display().to_string());
    let literal =
        names.filter(|name| name.starts_with(['~', '$', '"', '\'']) || name.contains(';'));
    warnings.extend(literal.map(|name| {
        format!(
            "The log directory {name} is taken literally: ~, $, quotes and semicolons have no \
             meaning in a configuration, and commas separate directories."
        )
    }));
    if is_standalone && values.is_given("zookeeper.connect") {
        warnings.push("zookeeper.connect is empty: the node is standalone.".into());
    }
    let several = zk_mode_hints::for_several_brokers(values);
    if is_standalone && !several.is_empty() {
        warnings.push(format!(
            "A standalone node has one replica of each partition, and cannot create topics with more. \
             Without the internal topics, groups and transactions do not work. Check: {}.",
            several.join(", ")
        ));
    }
    let rejected = rejected_by_kafka(values, inter_broker).into_iter();
    warnings.extend(rejected.map(|what| format!("{what}. Kafka does not start with this.")));
    warnings.extend(rejected_by_kafka_4(values));
    warnings
}

/// The sizes of segments that are too small for Kafka 4, which has no ZooKeeper mode.
fn rejected_by_kafka_4(values: &ValidatedConfigValues) -> impl Iterator<Item = String> {
    let sizes = [
        ("log.segment.bytes", KAFKA_4_SEGMENT_BYTES_MIN),
        ("metadata.log.segment.bytes", 8 << 20),
    ];
    let is_member = values.text("zookeeper.connect").is_some();
    let small = sizes
        .into_iter()
        .filter(move |(name, min)| !is_member && values.whole(name) < *min);
    small.map(|(name, min)| format!("{name} is less than {min}. Kafka 4 does not start with this."))
}

/// The warning about a key that is in no table.
pub(super) fn unknown_key(name: &str) -> String {
    let meant = if keys::find_dynamic_only(name).is_some() {
        " It can only be set at run time, with `chiplog configs --alter`.".to_owned()
    } else if let Some(key) = broker_key_of_topic_key(name) {
        format!(" It is a setting of topics; their default is '{key}'.")
    } else {
        let nearest = misspelled_keys::nearest(name);
        nearest.map_or(String::new(), |key| format!(" Did you mean '{key}'?"))
    };
    format!(
        "The configuration '{name}' was supplied but is not a known config and is ignored.{meant}"
    )
}

fn broker_key_of_topic_key(name: &str) -> Option<&'static str> {
    let row = controller::topic_config::topic_key(name)?;
    Some(row.synonyms.first()?.name)
}

/// Why `control.plane.listener.name` cannot be used, if it names no advertised listener.
pub(super) fn unknown_control_plane(
    values: &ValidatedConfigValues,
    advertised: &[ListenerEndpoint],
) -> Option<String> {
    let name = values.text("control.plane.listener.name")?.to_uppercase();
    let names: Vec<&str> = advertised.iter().map(|it| &*it.name).collect();
    (!names.contains(&&*name)).then(|| {
        format!(
            "control.plane.listener.name must be a listener name defined in advertised.listeners, and \
             {name} is none. The valid options based on currently configured listeners are {}",
            names.join(",")
        )
    })
}

/// What Kafka's `KafkaConfig` rejects, and what happens here instead.
fn rejected_by_kafka(values: &ValidatedConfigValues, inter_broker: &str) -> Vec<String> {
    let is_member = values.text("zookeeper.connect").is_some();
    let control_plane = values.text("control.plane.listener.name");
    let is_shared = matches!(&control_plane, Some(it) if it.eq_ignore_ascii_case(inter_broker));
    let advertised = values.given().get("advertised.listeners");
    let cases = [
        (
            is_member && is_shared,
            "control.plane.listener.name is the listener between brokers, which the controller \
             uses without this key too",
        ),
        (
            !is_member && control_plane.is_some(),
            "control.plane.listener.name has no effect on a standalone node",
        ),
        (
            is_member && values.text("controller.listener.names").is_some(),
            "controller.listener.names must be empty with zookeeper.connect: the listeners that it \
             names are not opened",
        ),
        (
            !is_member && values.flag("zookeeper.metadata.migration.enable"),
            "zookeeper.metadata.migration.enable has no effect without zookeeper.connect",
        ),
        (
            !is_member && replication::waits_longer_than_socket(values),
            "replica.socket.timeout.ms is less than replica.fetch.wait.max.ms, which has no effect \
             on a standalone node",
        ),
        (
            values.whole("log.cleaner.threads") == 0,
            "log.cleaner.threads=0 is taken for 1; log.cleaner.enable=false stops compaction",
        ),
        (
            offsets_codec(values).is_none(),
            "offsets.topic.compression.codec is the number of no codec: offsets are not compressed",
        ),
        (
            advertised.is_some_and(|text| text.trim().is_empty()),
            "advertised.listeners is empty: listeners are advertised instead",
        ),
        (
            advertised.is_some_and(|text| text.contains(['$', '{', '<'])),
            "advertised.listeners has a variable or a placeholder, which is not expanded: clients \
             cannot reach that host",
        ),
    ];
    let found = cases.into_iter().filter(|(applies, _)| *applies);
    found.map(|(_, what)| what.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use crate::ServerConfig;

    const MEMBER: (&str, &str) = ("zookeeper.connect", "a:2181");

    #[test]
    fn what_is_ignored_or_replaced_is_named() {
        let cases: [(&[(&str, &str)], &str); 16] = [
            (&[("log.segment.bytes", "1000")], "Kafka 4 does not start"),
            (
                &[(
                    "metric.reporters",
                    "a.B, com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter",
                )],
                "Cruise Control gets no samples",
            ),
            (
                &[(
                    "metric.reporters",
                    "io.strimzi.kafka.metrics.KafkaPrometheusMetricsReporter",
                )],
                "chiplog.metrics.names=reporter",
            ),
            (&[("log.retention.hour", "1")], "'log.retention.hours'?"),
            (&[("retention.ms", "1")], "default is 'log.retention.ms'"),
            (
                &[("leader.replication.throttled.rate", "1")],
                "only be set at run time",
            ),
            (
                &[("offsets.topic.replication.factor", "3")],
                "Check: offsets.topic.replication.factor=3.",
            ),
            (
                &[MEMBER, ("control.plane.listener.name", "plaintext")],
                "is the listener between brokers",
            ),
            (
                &[("control.plane.listener.name", "CONTROL")],
                "no effect on a standalone node",
            ),
            (
                &[MEMBER, ("controller.listener.names", "CONTROLLER")],
                "must be empty with zookeeper.connect",
            ),
            (
                &[("zookeeper.metadata.migration.enable", "true")],
                "no effect without zookeeper.connect",
            ),
            (&[("replica.socket.timeout.ms", "100")], "is less than"),
            (&[("log.cleaner.threads", "0")], "is taken for 1"),
            (&[("offsets.topic.compression.codec", "9")], "no codec"),
            (&[("advertised.listeners", " ")], "advertised instead"),
            (
                &[("advertised.listeners", "PLAINTEXT://${HOST}:9092")],
                "is not expanded",
            ),
        ];
        for (overrides, expected) in cases {
            let config = ServerConfig::local(overrides.iter().copied()).unwrap();
            let is_named = config.warnings.iter().any(|it| it.contains(expected));
            assert!(is_named, "{overrides:?}: {:?}", config.warnings);
        }
    }
}
