//! Finds hints in the settings of a node without `zookeeper.connect` that it is meant to be in a cluster.

use super::{ValidatedConfigValues, misspelled_keys};

/// Settings of which a value above 1 needs other brokers.
const REPLICAS: [&str; 5] = [
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];

/// The settings that a node without `zookeeper.connect` has unless they are set. With Kafka's defaults it
/// could not create the internal topics.
pub(super) const DEFAULTS: [(&str, &str); 3] = [
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

/// The settings which suggest that a node is meant to run in ZooKeeper mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingsSuggestingZkMode {
    /// An unknown key in place of `zookeeper.connect`.
    pub misspelt_key: Option<String>,
    /// Whether `zookeeper.connect` is set to nothing, as by a template with a variable that is not set.
    pub is_key_empty: bool,
    /// A setting that needs other brokers, as `key=value`.
    pub replicas: Option<String>,
    /// `chiplog.standalone`: the operator overrules all signs.
    pub are_overruled: bool,
}

impl SettingsSuggestingZkMode {
    pub fn of(values: &ValidatedConfigValues) -> SettingsSuggestingZkMode {
        SettingsSuggestingZkMode {
            misspelt_key: misspelled_keys::in_place_of_zookeeper_connect(values).map(str::to_owned),
            is_key_empty: values.is_given("zookeeper.connect"),
            replicas: for_several_brokers(values).into_iter().next(),
            are_overruled: values.flag("chiplog.standalone"),
        }
    }
}

/// The settings that were given and need other brokers, as `key=value`.
pub(super) fn for_several_brokers(values: &ValidatedConfigValues) -> Vec<String> {
    let given = REPLICAS.into_iter().filter(|key| values.is_given(key));
    let several = given.filter(|key| values.whole(key) > 1);
    several
        .map(|key| format!("{key}={}", values.whole(key)))
        .collect()
}
