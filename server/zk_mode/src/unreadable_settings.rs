//! Replaces settings in ZooKeeper that cannot be read. Kafka uses the defaults instead, by which it may delete
//! or compact records that the settings were meant to keep. Here nothing is deleted until they are repaired.

use controller::MetadataImage;
use controller::image::{ConfigOverrides, ConfigResourceType};
use controller::topic_config::topic_key;
use controller::zookeeper::{ConfigEntity, EntityConfigs, ZnodeContent};
use protocol::topic_name;

/// The settings of an entity whose znode has `data`, and what is wrong with it. `image` has those that were
/// read last.
pub fn usable(
    image: &MetadataImage,
    entity: &ConfigEntity,
    data: &[u8],
) -> (EntityConfigs, Option<String>) {
    let (known, keeping) = match entity {
        ConfigEntity::Topic(topic) => {
            let policy = match topic_name::is_internal(topic) {
                true => "compact",
                false => "delete",
            };
            let keeping = vec![
                ("retention.ms", "-1"),
                ("retention.bytes", "-1"),
                ("cleanup.policy", policy),
            ];
            (image.topic_overrides(topic), keeping)
        }
        ConfigEntity::Broker(id) => {
            let name = id.map_or(String::new(), |id| id.0.to_string());
            let keeping = vec![("log.retention.ms", "-1"), ("log.retention.bytes", "-1")];
            (image.overrides(ConfigResourceType::Broker, &name), keeping)
        }
        _ => Default::default(),
    };
    let (mut settings, problem) = match (EntityConfigs::parse(data), entity) {
        // No tool writes that for a topic.
        (Ok(_), ConfigEntity::Topic(_)) if data.is_empty() => {
            (ConfigOverrides::clone(&known), "it is empty".to_owned())
        }
        (Ok(settings), ConfigEntity::Topic(_)) => {
            let is_invalid = |key: &str| {
                let row = topic_key(key).expect("a setting of topics");
                let value = settings.value(key);
                value.is_some_and(|text| row.key.parse(text).is_err())
            };
            let Some((invalid, _)) = keeping.iter().find(|(key, _)| is_invalid(key)) else {
                return (settings, None);
            };
            let mut valid = ConfigOverrides::from(settings);
            valid.retain(|name, _| keeping.iter().all(|(key, _)| key != name));
            (valid, format!("{invalid} has a value that is not allowed"))
        }
        (Ok(settings), _) => return (settings, None),
        (Err(problem), _) => (ConfigOverrides::clone(&known), problem.to_string()),
    };
    for (key, value) in keeping {
        settings.entry(key.to_owned()).or_insert(value.to_owned());
    }
    (settings.into(), Some(problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_cannot_be_read_delete_nothing() {
        let of = |entity: &ConfigEntity, data: &str| {
            let (settings, problem) = usable(&MetadataImage::new("c"), entity, data.as_bytes());
            let pairs = settings
                .0
                .iter()
                .map(|(key, value)| format!("{key}={value}"));
            (pairs.collect::<Vec<_>>().join(" "), problem.is_some())
        };
        let topic = ConfigEntity::Topic("t".into());
        let keeping = "cleanup.policy=delete retention.bytes=-1 retention.ms=-1";
        for data in [
            "",
            "{retention.ms:5}",
            r#"{"config":{"retention.ms":5}}"#,
            r#"{"config":{"cleanup.policy":"compcat","retention.ms":"5"}}"#,
        ] {
            assert_eq!(of(&topic, data), (keeping.to_owned(), true), "{data}");
        }
        let valid = r#"{"config":{"retention.ms":"5"}}"#;
        assert_eq!(of(&topic, valid), ("retention.ms=5".to_owned(), false));
        let all = ConfigEntity::Broker(None);
        assert_eq!(of(&all, ""), (String::new(), false));
        let keeping = "log.retention.bytes=-1 log.retention.ms=-1";
        assert_eq!(of(&all, "x"), (keeping.to_owned(), true));
    }
}
