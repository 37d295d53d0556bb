//! ListClientMetricsResources, which Kafka 4 calls ListConfigResources: returns the names of client metrics
//! subscriptions (KIP-714), and from version 1 on those of the other resources with settings (KIP-1142). Like
//! Kafka without a telemetry receiver, this node does not advertise the APIs with which clients
//! send metrics.

use std::borrow::Cow;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use controller::image::ConfigResourceType;
use protocol::error::ErrorCode;
use protocol::messages::list_client_metrics_resources::{
    ConfigResource, ListClientMetricsResourcesRequest, ListClientMetricsResourcesResponse,
};

const TOPIC: i8 = ConfigResourceType::Topic as i8;
const BROKER: i8 = ConfigResourceType::Broker as i8;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = ConfigResourceType::ClientMetrics as i8;
const GROUP: i8 = ConfigResourceType::Group as i8;
/// In the order of Kafka's response.
const TYPES: [i8; 5] = [GROUP, CLIENT_METRICS, BROKER_LOGGER, BROKER, TOPIC];

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(ListClientMetricsResourcesRequest::decode)?;
    let requested: &[i8] = match &body.resource_types[..] {
        _ if request.version() == 0 => &[CLIENT_METRICS],
        [] => &TYPES,
        given => given,
    };
    let image = shard.image();
    let mut response = ListClientMetricsResourcesResponse::default();
    if !requested.iter().all(|it| TYPES.contains(it)) {
        response.error_code = ErrorCode::UnsupportedVersion.code();
        return request.respond(&response, ListClientMetricsResourcesResponse::encode);
    }
    let with_overrides = |kind| {
        image
            .resources_with_overrides(kind)
            .map(Cow::from)
            .collect()
    };
    for resource_type in TYPES.into_iter().filter(|it| requested.contains(it)) {
        let names: Vec<Cow<'_, str>> = match resource_type {
            GROUP => with_overrides(ConfigResourceType::Group),
            CLIENT_METRICS => with_overrides(ConfigResourceType::ClientMetrics),
            TOPIC => image.topics().map(|it| Cow::from(&*it.name)).collect(),
            _ => {
                let brokers = shard.node.addresses_of(image.brokers(), request.listener);
                brokers.iter().map(|it| it.id.to_string().into()).collect()
            }
        };
        let resources = names.into_iter().map(|resource_name| ConfigResource {
            resource_name,
            resource_type,
        });
        response.config_resources.extend(resources);
    }
    request.respond(&response, ListClientMetricsResourcesResponse::encode)
}
