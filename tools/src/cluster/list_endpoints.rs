//! `chiplog cluster list-endpoints`: the addresses of the brokers or of the controllers (KIP-1073).

use std::io::Write;

use client::{ClientResult, ToolClientError, ToolClientRequest, ToolClusterClient, terminal};
use protocol::api::ApiKey;
use protocol::messages::describe_cluster::{DescribeClusterBroker, DescribeClusterResponse};
use protocol::wire::{DecodeError, EncodeError, Layout, WireDecoder, WireEncoder};
use serde_json::{Value, json};

use crate::connection_options::ToolOutputFormatOptions;
use crate::tool_error::ToolResult;

/// The nodes to list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ListedNodes {
    Controllers,
    UnfencedBrokers,
    AllBrokers,
}

struct Endpoint {
    node: DescribeClusterBroker<'static>,
    is_fenced: bool,
}

pub fn run(
    client: &mut ToolClusterClient,
    which: ListedNodes,
    output: &ToolOutputFormatOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let mut endpoints = client.retry(|client| describe(client, which))?;
    endpoints.sort_by_key(|it| it.node.broker_id);
    let has_states = which != ListedNodes::Controllers;
    let kind = if has_states { "broker" } else { "controller" };
    let state = |it: &Endpoint| if it.is_fenced { "fenced" } else { "unfenced" };
    if output.is_json() {
        let objects = endpoints.iter().map(|it| {
            json!({
                "id": it.node.broker_id,
                "host": it.node.host,
                "port": it.node.port,
                "rack": it.node.rack,
                "state": has_states.then(|| state(it)),
                "endpointType": kind,
            })
        });
        return Ok(writeln!(out, "{}", Value::from_iter(objects))?);
    }
    let width = |text: &str| terminal::cell(text).chars().count();
    let hosts = endpoints
        .iter()
        .map(|it| width(&it.node.host))
        .max()
        .unwrap_or(0);
    let racks = endpoints
        .iter()
        .filter_map(|it| it.node.rack.as_deref().map(width))
        .max()
        .unwrap_or(10);
    let mut row = |cells: [&str; 6]| {
        let [id, host, port, rack, state, kind] = cells.map(terminal::cell);
        write!(out, "{id:10} {host:hosts$} {port:10} {rack:racks$} ")?;
        if has_states {
            write!(out, "{state:10} ")?;
        }
        writeln!(out, "{kind:15}")
    };
    row(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"])?;
    for endpoint in &endpoints {
        let node = &endpoint.node;
        let [id, port] = [node.broker_id, node.port].map(|it| it.to_string());
        row([
            &id,
            &node.host,
            &port,
            node.rack.as_deref().unwrap_or("null"),
            state(endpoint),
            kind,
        ])?;
    }
    Ok(())
}

fn describe(client: &mut ToolClusterClient, which: ListedNodes) -> ClientResult<Vec<Endpoint>> {
    if which != ListedNodes::AllBrokers {
        let nodes = client.describe_cluster()?.brokers.into_iter();
        return Ok(nodes
            .map(|node| Endpoint {
                node,
                is_fenced: false,
            })
            .collect());
    }
    let (head, endpoints) = client.send_to_any(&DescribeAllBrokersRequest).map_err(|error| match error {
        ToolClientError::Unsupported { .. } => ToolClientError::Settings(
            "--include-fenced-brokers needs a broker of Kafka 4. `chiplog cluster` shows the offline brokers that have replicas.".to_owned(),
        ),
        error => error,
    })?;
    ToolClientError::check(head.error_code, head.error_message)?;
    Ok(endpoints)
}

/// Version 2 of DescribeCluster. The generated messages have only the versions that a node serves.
struct DescribeAllBrokersRequest;

impl ToolClientRequest for DescribeAllBrokersRequest {
    const KEY: ApiKey = ApiKey::DescribeCluster;
    const OLDEST: i16 = 2;
    const NEWEST: i16 = 2;
    type Response = (DescribeClusterResponse<'static>, Vec<Endpoint>);

    fn encode(&self, encoder: &mut WireEncoder, _: i16) -> Result<(), EncodeError> {
        let (include_authorized_operations, include_fenced_brokers) = (false, true);
        encoder.set_layout(Layout::Flexible);
        encoder.bool(include_authorized_operations);
        encoder.i8(client::BootstrapEndpointType::Brokers as i8);
        encoder.bool(include_fenced_brokers);
        encoder.no_tags();
        encoder.status()
    }

    fn decode(decoder: &mut WireDecoder<'_>, version: i16) -> Result<Self::Response, DecodeError> {
        const ENDPOINT_BYTES_MIN: usize = 12;
        decoder.set_layout(Layout::Flexible);
        let head = DescribeClusterResponse {
            throttle_time_ms: decoder.i32(),
            error_code: decoder.i16(),
            error_message: decoder.nullable_string(),
            endpoint_type: decoder.i8(),
            cluster_id: decoder.string(),
            controller_id: decoder.i32(),
            ..Default::default()
        };
        let endpoints = decoder.array(ENDPOINT_BYTES_MIN, version, |decoder, _| {
            let node = DescribeClusterBroker {
                broker_id: decoder.i32(),
                host: decoder.string(),
                port: decoder.i32(),
                rack: decoder.nullable_string(),
                ..Default::default()
            };
            let endpoint = Endpoint {
                node: node.into_owned(),
                is_fenced: decoder.bool(),
            };
            decoder.skip_tags();
            endpoint
        });
        decoder.finish((head.into_owned(), endpoints))
    }
}
