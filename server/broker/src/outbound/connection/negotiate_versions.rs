//! Asks the other end of a new connection for its API versions and features.

use std::ops::RangeInclusive;
use std::time::Duration;

use controller::image::AdvertisedEndpoint;
use node::SharedNodeState;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::messages::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};

use super::{BrokerConnection, CONNECT_TIMEOUT, OutboundError};

/// A version that every broker since Kafka 0.10 supports.
const API_VERSIONS_VERSION: i16 = 0;
/// The first version with features, which every KRaft controller supports.
const API_VERSIONS_VERSION_WITH_FEATURES: i16 = 3;
/// The first version with the features whose lowest level is 0, such as `kraft.version`.
const API_VERSIONS_VERSION_WITH_ALL_FEATURES: i16 = 4;

/// A connection with the API versions that the other broker supports.
pub struct VersionedConnection {
    pub connection: BrokerConnection,
    versions: ApiVersionsResponse<'static>,
}

impl VersionedConnection {
    /// Connects to a broker, and requests its API versions. The client id is the node's id.
    pub async fn open(
        node: &SharedNodeState,
        endpoint: &AdvertisedEndpoint,
    ) -> Result<Self, OutboundError> {
        let (listeners, client_id) = (&node.listener_security, node.broker_id.to_string());
        let connection =
            BrokerConnection::open(listeners, endpoint, client_id, CONNECT_TIMEOUT).await?;
        Self::request_versions(connection, API_VERSIONS_VERSION, CONNECT_TIMEOUT).await
    }

    /// Connects to a KRaft controller, and requests its API versions and features. `timeout` is for each step.
    pub async fn open_to_controller(
        status: &KraftBrokerStatus,
        endpoint: &AdvertisedEndpoint,
        timeout: Duration,
    ) -> Result<Self, OutboundError> {
        let (security, client_id) = (status.controller_security(), status.broker_id.to_string());
        let connection =
            BrokerConnection::open_with(&security, endpoint, client_id, timeout).await?;
        Self::request_versions(connection, API_VERSIONS_VERSION_WITH_FEATURES, timeout).await
    }

    /// Requests the versions again with the features that can be disabled, if the other node can report them.
    pub async fn with_all_features(self, timeout: Duration) -> Result<Self, OutboundError> {
        let version = API_VERSIONS_VERSION_WITH_ALL_FEATURES;
        if self.newest_version(ApiKey::ApiVersions, version) != Some(version) {
            return Ok(self);
        }
        Self::request_versions(self.connection, version, timeout).await
    }

    async fn request_versions(
        connection: BrokerConnection,
        version: i16,
        timeout: Duration,
    ) -> Result<Self, OutboundError> {
        let request = ApiVersionsRequest {
            client_software_name: "chiplog".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let encode = |encoder: &mut _, version| request.encode(encoder, version);
        let pending = connection.send_request(ApiKey::ApiVersions, version, encode)?;
        let received = pending.response(timeout).await?;
        let versions = received.decode(ApiVersionsResponse::decode)?.into_owned();
        Ok(Self {
            connection,
            versions,
        })
    }

    pub fn versions_of(&self, api: ApiKey) -> Option<RangeInclusive<i16>> {
        let mut supported = self.versions.api_keys.iter();
        let supported = supported.find(|it| it.api_key == api.code())?;
        Some(supported.min_version..=supported.max_version)
    }

    /// The newest version up to `version_max` that both sides support.
    pub fn newest_version(&self, api: ApiKey, version_max: i16) -> Option<i16> {
        let theirs = self.versions_of(api)?;
        let version = version_max.min(*theirs.end());
        (version >= api.spec().version_min.max(*theirs.start())).then_some(version)
    }

    /// The lowest and highest level of a feature that the other node supports.
    pub fn supported_levels(&self, feature: &str) -> Option<(i16, i16)> {
        let mut supported = self.versions.supported_features.iter();
        let found = supported.find(|it| it.name == feature)?;
        Some((found.min_version, found.max_version))
    }

    /// Whether the other node is a controller with `chiplog.fast.failover`.
    pub fn has_fast_fail_over(&self) -> bool {
        self.versions.chiplog_fast_failover
    }

    /// All APIs of the other node.
    pub fn api_versions(&self) -> &[ApiVersion] {
        &self.versions.api_keys
    }

    /// The features of a KRaft cluster with their finalized levels, when the connection was opened. There are none
    /// from a controller that has not loaded its metadata yet, which reports its lowest metadata.version.
    pub fn finalized_features(&self) -> impl Iterator<Item = (&str, i16)> {
        let are_known = self.versions.finalized_features_epoch >= 0;
        let features = self.versions.finalized_features.iter();
        let features = features.filter(move |_| are_known);
        features.map(|it| (&*it.name, it.max_version_level))
    }
}
