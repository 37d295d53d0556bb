//! The operations that a client is authorized for, as bit fields in responses (KIP-430). Without an
//! authorizer these are all operations of the resource.

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use controller::MetadataImage;
use controller::acls::ResourceType;

/// The value if the authorized operations were not requested.
pub const NOT_REQUESTED: i32 = i32::MIN;

/// The client's operations on a topic.
pub fn of_topic(authorizer: &RequestAuthorizer, name: &str) -> i32 {
    bit_field(authorizer, AclResource::Topic(name), ResourceType::Topic)
}

/// The client's operations on a group. Those on its settings are shown at the levels of Kafka 4.
pub fn of_group(authorizer: &RequestAuthorizer, id: &str, image: &MetadataImage) -> i32 {
    let of_settings =
        1 << AclOperation::DescribeConfigs as i32 | 1 << AclOperation::AlterConfigs as i32;
    let all = bit_field(authorizer, AclResource::Group(id), ResourceType::Group);
    match image.has_defaults_of_kafka_4() {
        true => all,
        false => all & !of_settings,
    }
}

/// The client's operations on the cluster; none are shown without Describe.
pub fn of_cluster(authorizer: &RequestAuthorizer) -> i32 {
    match authorizer.allows(AclOperation::Describe, AclResource::Cluster) {
        true => bit_field(authorizer, AclResource::Cluster, ResourceType::Cluster),
        false => 0,
    }
}

/// The number of an operation's bit is its code.
fn bit_field(authorizer: &RequestAuthorizer, resource: AclResource<'_>, of: ResourceType) -> i32 {
    let operations = of.operations().iter().copied();
    let allowed = operations.filter(|operation| authorizer.allows_silently(*operation, resource));
    allowed.fold(0, |bits, operation| bits | 1 << (operation as i32))
}
