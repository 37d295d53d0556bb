//! DescribeCluster: returns the cluster id, the brokers and the controller (KIP-700), and on request the broker's
//! traffic (`describe_traffic`).

use std::borrow::Cow;
use std::rc::Rc;

use broker::authorizer::RequestAuthorizer;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use protocol::demotion::Demotion;
use protocol::error::ErrorCode;
use protocol::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use crate::handle::authorized_operations;
use crate::handle::topics::reachable_brokers::{await_first_controller, controller_for_clients};

/// The endpoint type of brokers, as opposed to controllers (KIP-919).
const BROKERS: i8 = 1;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DescribeClusterRequest::decode)?;
    if body.endpoint_type != BROKERS {
        let response = DescribeClusterResponse {
            error_code: match body.endpoint_type {
                2 => ErrorCode::MismatchedEndpointType.code(),
                _ => ErrorCode::UnsupportedEndpointType.code(),
            },
            error_message: Some(Cow::Borrowed(
                "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER",
            )),
            ..Default::default()
        };
        return request.respond(&response, DescribeClusterResponse::encode);
    }
    await_first_controller(&shard).await;
    let report = match &*body.chiplog_query {
        [] => Vec::new(),
        query => super::describe_traffic::report(&shard, &request, &authorizer, query).await?,
    };
    let image = shard.image();
    let brokers = shard.node.brokers_for(&image, request.listener);
    let controller = controller_for_clients(&shard, &brokers);
    let brokers = match body.include_fenced_brokers {
        true => shard.node.addresses_of(image.brokers(), request.listener),
        false => brokers,
    };
    let brokers = brokers.iter().map(|broker| DescribeClusterBroker {
        broker_id: broker.id.0,
        host: Cow::Borrowed(&broker.host),
        port: i32::from(broker.port),
        rack: broker.rack.as_deref().map(Cow::Borrowed),
        is_fenced: image.broker(broker.id).is_some_and(|it| it.fenced),
    });
    let demotion = shard.node.demotion().unwrap_or(Demotion::NONE);
    let balancer = shard.node.balancer();
    let response = DescribeClusterResponse {
        chiplog_balancer: balancer.state as i8,
        chiplog_moves_left: balancer.moves_left,
        chiplog_bytes_left: balancer.bytes_left,
        chiplog_report: report.into(),
        chiplog_demoted: demotion.broker.0,
        chiplog_delay_us: demotion.delay_us,
        chiplog_others_delay_us: demotion.others_delay_us,
        endpoint_type: body.endpoint_type,
        cluster_id: Cow::Borrowed(image.cluster_id()),
        controller_id: controller.0,
        brokers: brokers.collect(),
        cluster_authorized_operations: match body.include_cluster_authorized_operations {
            true => authorized_operations::of_cluster(&authorizer),
            false => authorized_operations::NOT_REQUESTED,
        },
        ..Default::default()
    };
    request.respond(&response, DescribeClusterResponse::encode)
}
