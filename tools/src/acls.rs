//! `chiplog acls`: adds, removes and lists ACLs, with kafka-acls' flags and lines. Resources and
//! entries are printed sorted; Kafka's order changes from run to run.

mod options;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::process::ExitCode;

use controller::acls::{
    AccessControlEntry, AclFilter, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType,
};
use protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use protocol::messages::delete_acls::DeleteAclsRequest;
use protocol::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource,
};
use serde_json::json;

use crate::tool_error::{ToolError, ToolResult, exit_code};
use client::{ClientResult, ToolClientError, ToolClusterClient};
use client::{note, terminal};
pub use options::AclCommandOptions;
use options::{AclEntries, AclToolAction};

type AclsByPattern = BTreeMap<ResourcePattern, AclEntries>;

/// Runs the command. Errors of the cluster are printed to standard output, as by Kafka's tool.
pub fn run(options: &AclCommandOptions) -> ExitCode {
    let out = &mut terminal::stdout();
    exit_code(act(options, out), |failure| {
        let text = match &failure {
            ToolError::Usage(_) | ToolError::Output(_) => return note!("{failure}"),
            ToolError::Client(error) => format!("{}: {error}", error.java_class()),
            _ => failure.to_string(),
        };
        // If standard output is closed, the error cannot be reported.
        let _ = writeln!(out, "Error while executing ACL command: {text}");
    })
}

fn act(options: &AclCommandOptions, out: &mut dyn Write) -> ToolResult {
    let action = options.action()?;
    let client = &mut options.connect.client("chiplog-acls")?;
    match action {
        AclToolAction::Add => add(client, options, out),
        AclToolAction::Remove => remove(client, options, out),
        AclToolAction::List => list(client, options, out),
    }
}

fn add(
    client: &mut ToolClusterClient,
    options: &AclCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    for (pattern, entries) in options.additions()? {
        if !options.output.is_json() {
            let lines = lines(&entries);
            writeln!(
                out,
                "Adding ACLs for resource `{}`: {lines}",
                shown(&pattern)
            )?;
        }
        let creations = entries.iter().map(|entry| AclCreation {
            resource_type: pattern.resource_type as i8,
            resource_name: pattern.name.as_str().into(),
            resource_pattern_type: pattern.pattern_type as i8,
            principal: entry.principal.as_str().into(),
            host: entry.host.as_str().into(),
            operation: entry.operation as i8,
            permission_type: entry.permission_type as i8,
        });
        let request = CreateAclsRequest {
            creations: creations.collect(),
        };
        create(client, &request)?;
    }
    Ok(())
}

/// Returns the first error of any ACL.
pub fn create(client: &mut ToolClusterClient, request: &CreateAclsRequest<'_>) -> ClientResult {
    client.change(|client| {
        let results = client.send_towards_quorum_leader(request)?.results;
        let outcomes = results.into_iter();
        Ok((outcomes.map(|it| (it.error_code, it.error_message))).collect())
    })
}

fn remove(
    client: &mut ToolClusterClient,
    options: &AclCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    for (pattern, entries) in options.entries_by_resource()? {
        let question = match entries.is_empty() {
            true => format!("delete all ACLs for resource filter `{pattern}`"),
            false => format!(
                "remove ACLs: {} from resource filter `{pattern}`",
                lines(&entries)
            ),
        };
        if !options.force && !is_confirmed(&question, out)? {
            continue;
        }
        let of_entry = |entry: AccessControlEntry| AclFilter {
            pattern: pattern.clone(),
            principal: Some(entry.principal),
            host: Some(entry.host),
            operation: Some(entry.operation),
            permission_type: Some(entry.permission_type),
        };
        let mut filters: Vec<_> = entries.into_iter().map(of_entry).collect();
        if filters.is_empty() {
            filters.push(AclFilter {
                pattern,
                ..AclFilter::default()
            });
        }
        let request = DeleteAclsRequest {
            filters: filters.iter().map(AclFilter::to_wire).collect(),
        };
        client.change(|client| {
            let mut results = Vec::new();
            for filter in client.send_towards_quorum_leader(&request)?.filter_results {
                results.push((filter.error_code, filter.error_message));
                let matching = filter.matching_acls.into_iter();
                results.extend(matching.map(|it| (it.error_code, it.error_message)));
            }
            Ok(results)
        })?;
    }
    Ok(())
}

fn is_confirmed(question: &str, out: &mut dyn Write) -> ToolResult<bool> {
    writeln!(out, "Are you sure you want to {question}? (y/n)")?;
    out.flush()?;
    match io::stdin().lines().next() {
        Some(Ok(answer)) => Ok(answer.eq_ignore_ascii_case("y")),
        Some(Err(_)) | None => Err(ToolError::message(
            "Standard input has no confirmation. Use --force to remove ACLs without one.",
        )),
    }
}

fn list(
    client: &mut ToolClusterClient,
    options: &AclCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let principals = options.listed_principals()?;
    let mut patterns = options.resources();
    if patterns.is_empty() {
        patterns.insert(Default::default());
    }
    let mut acls = AclsByPattern::new();
    for pattern in patterns {
        let filter = AclFilter {
            pattern,
            ..AclFilter::default()
        };
        describe(client, &filter, &mut acls)?;
    }
    if options.output.is_json() {
        return print_json(&acls, &principals, out);
    }
    if principals.is_empty() {
        print(&acls, None, out)?;
    }
    for principal in &principals {
        writeln!(out, "ACLs for principal `{principal}`")?;
        print(&acls, Some(principal), out)?;
    }
    Ok(())
}

/// Adds the ACLs that a filter selects.
fn describe(
    client: &mut ToolClusterClient,
    filter: &AclFilter,
    acls: &mut AclsByPattern,
) -> ToolResult {
    let filter = filter.to_wire();
    let response = client.retry_at_any(&DescribeAclsRequest {
        resource_type_filter: filter.resource_type_filter,
        resource_name_filter: filter.resource_name_filter,
        pattern_type_filter: filter.pattern_type_filter,
        principal_filter: filter.principal_filter,
        host_filter: filter.host_filter,
        operation: filter.operation,
        permission_type: filter.permission_type,
    })?;
    ToolClientError::check(response.error_code, response.error_message)?;
    for resource in &response.resources {
        let entries: Option<AclEntries> = resource.acls.iter().map(entry_of).collect();
        let (pattern, entries) = pattern_of(resource).zip(entries).ok_or_else(|| {
            ToolError::message(format!(
                "An ACL of {:?} has a type or an operation that this tool does not support.",
                resource.resource_name
            ))
        })?;
        acls.entry(pattern).or_default().extend(entries);
    }
    Ok(())
}

fn pattern_of(resource: &DescribeAclsResource<'_>) -> Option<ResourcePattern> {
    Some(ResourcePattern {
        resource_type: ResourceType::from_wire(resource.resource_type)?,
        name: resource.resource_name.to_string(),
        pattern_type: PatternType::from_wire(resource.pattern_type)?,
    })
}

fn entry_of(acl: &AclDescription<'_>) -> Option<AccessControlEntry> {
    Some(AccessControlEntry {
        operation: AclOperation::from_wire(acl.operation)?,
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        permission_type: AclPermissionType::from_wire(acl.permission_type)?,
    })
}

fn print(acls: &AclsByPattern, principal: Option<&str>, out: &mut dyn Write) -> ToolResult {
    for (pattern, entries) in acls {
        let is_listed =
            |entry: &&AccessControlEntry| principal.is_none_or(|it| it == entry.principal);
        let listed: Vec<_> = entries.iter().filter(is_listed).collect();
        if !listed.is_empty() {
            let lines = lines(listed);
            writeln!(
                out,
                "Current ACLs for resource `{}`: {lines}",
                shown(pattern)
            )?;
        }
    }
    Ok(())
}

fn print_json(
    acls: &AclsByPattern,
    principals: &BTreeSet<String>,
    out: &mut dyn Write,
) -> ToolResult {
    let mut rows = Vec::new();
    for (pattern, entries) in acls {
        for entry in entries {
            if principals.is_empty() || principals.contains(&entry.principal) {
                rows.push(json!({
                    "resourceType": pattern.resource_type.constant_name(),
                    "name": pattern.name,
                    "patternType": pattern.pattern_type.constant_name(),
                    "principal": entry.principal,
                    "host": entry.host,
                    "operation": entry.operation.constant_name(),
                    "permissionType": entry.permission_type.constant_name(),
                }));
            }
        }
    }
    Ok(writeln!(out, "{}", json!(rows))?)
}

fn shown(pattern_or_entry: &impl ToString) -> String {
    terminal::cell(&pattern_or_entry.to_string()).into_owned()
}

/// Entries on lines of their own, with the spaces that Kafka's tool prints around them.
fn lines<'a>(entries: impl IntoIterator<Item = &'a AccessControlEntry>) -> String {
    let lines: Vec<_> = entries
        .into_iter()
        .map(|it| format!("\t{}", shown(it)))
        .collect();
    format!("\n {} \n", lines.join("\n"))
}
