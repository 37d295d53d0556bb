//! Cordoned log directories, which get no new replicas (KIP-1066).
//!
//! The setting has paths, which only the broker knows. It reports their ids, and its registration keeps them.

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Uuid};

use crate::decision::ApiError;
use crate::image::{ConfigResourceType, METADATA_VERSION, MetadataImage};
use crate::record::{BrokerRegistrationChangeRecord, MetadataRecord};
use crate::record_codec::CORDONS_LEVEL_MIN;

/// The name of a broker's setting.
pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

const LEVEL_TOO_LOW: &str = "The cordoned.log.dirs configuration value cannot be set because it requires \
                             metadata.version >= 4.3-IV0";

/// Whether the cluster's metadata.version has cordoned directories.
pub fn are_recorded(image: &MetadataImage) -> bool {
    image.feature(METADATA_VERSION) >= Some(CORDONS_LEVEL_MIN)
}

/// The record of a broker's report, unless its registration has these directories already. Others than its own online
/// ones are left out, which limits the record's size.
pub fn report(image: &MetadataImage, id: BrokerId, cordoned: &[Uuid]) -> Option<MetadataRecord> {
    let broker = image.broker(id).filter(|_| are_recorded(image))?;
    let own = |listed: &[Uuid]| {
        let online = broker.log_dirs.iter().copied();
        Vec::from_iter(online.filter(|it| listed.contains(it)))
    };
    let cordoned = Some(own(cordoned));
    (broker.cordoned_log_dirs.as_deref().map(own) != cordoned).then(|| {
        MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
            broker_id: id.0,
            broker_epoch: broker.epoch.0,
            cordoned_log_dirs: cordoned,
            ..Default::default()
        })
    })
}

/// A controller cannot check paths. So a change that no broker has forwarded may only remove some, for example one with
/// which that broker no longer starts.
pub fn check_unforwarded(
    image: &MetadataImage,
    records: &[MetadataRecord],
) -> Result<(), ApiError> {
    let adds_path = |record: &MetadataRecord| match record {
        MetadataRecord::Config(it) if it.name == CORDONED_LOG_DIRS => {
            let stored = image.overrides(ConfigResourceType::Broker, &it.resource_name);
            let before = stored.get(CORDONED_LOG_DIRS).map_or("", String::as_str);
            let mut paths = it.value.iter().flat_map(|it| it.split(',')).map(str::trim);
            paths.any(|path| !path.is_empty() && !before.split(',').any(|it| it.trim() == path))
        }
        _ => false,
    };
    if !records.iter().any(adds_path) {
        return Ok(());
    }
    let text = "When updating cordoned.log.dirs via controllers, the new value must be a subset of the \
                current configuration value.";
    Err(ApiError::new(ErrorCode::InvalidConfig, text))
}

/// Refuses a change of the setting below its metadata.version. With ZooKeeper it is stored like any unknown key.
pub(crate) fn check_level(image: &MetadataImage, key: &str) -> Result<(), ApiError> {
    if key != CORDONED_LOG_DIRS || are_recorded(image) || image.is_of_zookeeper() {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::InvalidConfig, LEVEL_TOO_LOW))
}

/// Whether an error is that of a cluster whose metadata.version has no cordoned directories.
pub fn needs_higher_level(error: &ApiError) -> bool {
    error.message.as_deref() == Some(LEVEL_TOO_LOW)
}

/// Refuses new replicas that a client has put on a broker without an uncordoned directory (KAFKA-20832).
pub(crate) fn check_not_cordoned<'a>(
    image: &MetadataImage,
    added: impl IntoIterator<Item = &'a BrokerId>,
) -> Result<(), ApiError> {
    let is_cordoned = |id: &&BrokerId| image.broker(**id).is_some_and(|it| it.is_cordoned());
    let Some(id) = added.into_iter().find(is_cordoned) else {
        return Ok(());
    };
    let text = format!(
        "The manual partition assignment includes broker {id}, but all its log directories are cordoned."
    );
    Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text))
}
