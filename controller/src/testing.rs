//! Shared by this crate's tests: an image with brokers, default settings, a deterministic source of
//! random numbers, and a function that applies records.

use std::collections::BTreeMap;

use protocol::ids::{BrokerEpoch, BrokerId, Uuid};

use crate::config_source::BrokerConfigSources;
use crate::image::{AdvertisedEndpoint, ConfigOverrides, METADATA_VERSION, MetadataImage};
use crate::record::{FeatureLevelRecord, MetadataRecord};
use crate::standalone_bootstrap::{
    METADATA_VERSION_LEVEL_DEFAULT, RegisteredBrokerState, StandaloneBrokerRegistration, advance,
    register,
};
use crate::topics::create::{NewTopic, NewTopicDefaults};

/// An image with `brokers` active brokers, numbered from 0.
pub fn image_with(brokers: i32) -> MetadataImage {
    let racks = (0..brokers as usize).map(|id| Some(["rack-0", "rack-1"][id % 2]));
    let mut image = member_image(&racks.collect::<Vec<_>>());
    let version = FeatureLevelRecord {
        name: METADATA_VERSION.into(),
        feature_level: METADATA_VERSION_LEVEL_DEFAULT,
    };
    apply(&mut image, &[MetadataRecord::FeatureLevel(version)]);
    image
}

/// The image of a cluster with ZooKeeper whose brokers, numbered from 0, are in these racks.
pub fn member_image(racks: &[Option<&str>]) -> MetadataImage {
    let mut image = MetadataImage::new("cluster");
    for (id, rack) in (0..).zip(racks) {
        let epoch = BrokerEpoch(i64::from(id));
        let endpoint = AdvertisedEndpoint {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            security_protocol: 0,
        };
        let registration = StandaloneBrokerRegistration {
            id: BrokerId(id),
            epoch,
            incarnation: Uuid([1; 16]),
            endpoints: vec![endpoint],
            rack: rack.map(str::to_owned),
            log_dirs: vec![Uuid([7; 16])],
        };
        apply(
            &mut image,
            &[
                register(&registration),
                advance(BrokerId(id), epoch, RegisteredBrokerState::Ready),
            ],
        );
    }
    image
}

/// Applies records to the image; an error fails the test.
pub fn apply(image: &mut MetadataImage, records: &[MetadataRecord]) {
    for record in records {
        image
            .apply(record)
            .unwrap_or_else(|error| panic!("{record:?}: {error}"));
    }
}

/// A random source that counts up from 1.
pub fn counted() -> impl FnMut() -> u64 {
    let mut count = 0u64;
    move || {
        count += 1;
        count
    }
}

/// Calls `check` with the defaults of a broker without configuration.
pub fn with_defaults<T>(check: impl FnOnce(&NewTopicDefaults<'_>) -> T) -> T {
    let (none, fixed) = (ConfigOverrides::new(), BTreeMap::new());
    check(&NewTopicDefaults {
        partitions: 2,
        replication_factor: 1,
        sources: BrokerConfigSources {
            dynamic_broker: &none,
            dynamic_default: &none,
            fixed: &fixed,
            default: &|_| None,
        },
    })
}

/// A new topic with this many partitions and replicas.
pub fn topic(name: &str, partitions: i32, replication_factor: i16) -> NewTopic {
    NewTopic {
        partitions,
        replication_factor,
        ..NewTopic::with_defaults(name)
    }
}
