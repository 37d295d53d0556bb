//! Lists what clients are allowed: the ACLs and the quotas.

use client::ToolClientError;
use controller::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use protocol::error::ErrorCode;
use protocol::messages::describe_acls::DescribeAclsRequest;
use protocol::messages::describe_client_quotas::DescribeClientQuotasRequest;
use serde_json::{Value, json};

use super::{WebConsoleApiCall, merged, needing};
use crate::error::WebConsoleApiResult;
use crate::paging::WebConsoleSortKey::{Position, Text};

/// The code that matches every value in each field of a filter.
const ANY: i8 = 1;
/// For a code of a newer broker.
const UNKNOWN: &str = "UNKNOWN";

/// The order of the fields is that of the list.
#[derive(PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct WebConsoleAclRow<'a> {
    resource_type: &'static str,
    resource_name: &'a str,
    pattern_type: &'static str,
    principal: &'a str,
    operation: &'static str,
    permission: &'static str,
    host: &'a str,
}

pub(super) fn list_acls(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let (_, query) = call.list_parameters(&[], &["principal", "resource", "operation"])?;
    let response = call.cluster.send_here(&DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    })?;
    let is_enabled = response.error_code != ErrorCode::SecurityDisabled.code();
    if is_enabled {
        ToolClientError::check(response.error_code, response.error_message)
            .map_err(needing("Describe on the cluster"))?;
    }
    let mut rows = Vec::new();
    for resource in &response.resources {
        let resource_type = ResourceType::from_wire(resource.resource_type);
        let pattern_type = PatternType::from_wire(resource.pattern_type);
        rows.extend(resource.acls.iter().map(|acl| {
            let operation = AclOperation::from_wire(acl.operation);
            let permission = AclPermissionType::from_wire(acl.permission_type);
            WebConsoleAclRow {
                resource_type: resource_type.map_or(UNKNOWN, ResourceType::constant_name),
                resource_name: &resource.resource_name,
                pattern_type: pattern_type.map_or(UNKNOWN, PatternType::constant_name),
                principal: &acl.principal,
                operation: operation.map_or(UNKNOWN, AclOperation::constant_name),
                permission: permission.map_or(UNKNOWN, AclPermissionType::constant_name),
                host: &acl.host,
            }
        }));
    }
    rows.retain(|it| {
        query.matches([it.principal, it.host, it.operation, it.permission])
            || query.matches([it.resource_type, it.resource_name])
    });
    rows.sort_unstable();
    let page = query.select(rows, |row| match query.sort {
        "principal" => Text(row.principal),
        "operation" => Text(row.operation),
        _ => Position,
    });
    let page = page.into_json(|row| json!(row));
    Ok(merged(page, json!({ "isEnabled": is_enabled })))
}

pub(super) fn list_quotas(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let (_, query) = call.list_parameters(&[], &["entity"])?;
    let response = call
        .cluster
        .send_here(&DescribeClientQuotasRequest::default())?;
    ToolClientError::check(response.error_code, response.error_message)
        .map_err(needing("DescribeConfigs on the cluster"))?;
    let entries = response.entries.unwrap_or_default();
    let rows = entries.iter().map(|entry| {
        let parts = entry.entity.iter();
        let parts = parts.map(|it| (&*it.entity_type, it.entity_name.as_deref()));
        let mut entity: Vec<_> = parts.collect();
        // The user comes before the client id.
        entity.sort_unstable_by(|a, b| b.cmp(a));
        let mut values: Vec<_> = entry.values.iter().map(|it| (&*it.key, it.value)).collect();
        values.sort_unstable_by_key(|(name, _)| *name);
        (entity, values)
    });
    let rows = rows.filter(|(entity, values)| {
        query.matches(
            entity
                .iter()
                .flat_map(|it| [it.0, it.1.unwrap_or("default")]),
        ) || query.matches(values.iter().map(|it| it.0))
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by(|a, b| a.0.cmp(&b.0));
    let page = query.select(rows, |_| Position);
    Ok(page.into_json(|(entity, values)| {
        let entity = entity
            .iter()
            .map(|it| json!({ "type": it.0, "name": it.1 }));
        let values = values
            .iter()
            .map(|it| json!({ "name": it.0, "value": it.1 }));
        json!({ "entity": entity.collect::<Value>(), "values": values.collect::<Value>() })
    }))
}
