//! DescribeLogDirs at a controller: the space on the disk of its metadata log, which the consoles of brokers watch.

use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use engine::DiskSpace;
use node::directories::LogDirDescription;
use protocol::ids::Uuid;
use protocol::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::handle::cluster::describe_log_dirs::described;

pub async fn describe(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    request.body(DescribeLogDirsRequest::decode)?;
    let own = shard.config.metadata_log_dir.as_ref();
    let path = own.unwrap_or(&shard.config.log_dirs[0]).clone();
    let state = ring::offload_concurrent(move || LogDirDescription {
        usable: DiskSpace::of(&path).ok().map(|space| (Uuid::ZERO, space)),
        path,
    });
    let no_replicas = Default::default();
    let response = DescribeLogDirsResponse {
        results: vec![described(state.await, &no_replicas)],
        ..Default::default()
    };
    request.respond(&response, DescribeLogDirsResponse::encode)
}
