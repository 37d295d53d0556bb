//! ListClientMetricsResources: returns the names of client metrics subscriptions (KIP-714). Like
//! Kafka without a telemetry receiver, this node does not advertise the APIs with which clients
//! send metrics.

use std::rc::Rc;

use controller::image::ConfigResourceType;
use protocol::messages::list_client_metrics_resources::{
    ClientMetricsResource, ListClientMetricsResourcesRequest, ListClientMetricsResourcesResponse,
};

use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    request.body(ListClientMetricsResourcesRequest::decode)?;
    let image = shard.image();
    let names = image.resources_with_overrides(ConfigResourceType::ClientMetrics);
    let resources = names.map(|name| ClientMetricsResource { name: name.into() });
    let response = ListClientMetricsResourcesResponse {
        client_metrics_resources: resources.collect(),
        ..Default::default()
    };
    request.respond(&response, ListClientMetricsResourcesResponse::encode)
}
