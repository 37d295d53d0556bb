//! The nodes of `cluster init`: those on the command line, and those that have files already.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::path::Path;

use client::host_and_port;

use super::at;
use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};

const PORT_DEFAULT: u16 = 9092;
/// The HTTP port is this far above that of the clients, which gives the usual 9404.
const HTTP_PORT_DISTANCE: u16 = 312;
/// The number of voters of a new cluster, and of the replicas of its topics.
const NODES_MIN: usize = 3;

/// A node as it is given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Given {
    id: Option<i32>,
    host: String,
    port: u16,
    rack: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: i32,
    /// In lower case, and without brackets.
    pub host: String,
    /// That of the clients and the other brokers.
    pub port: u16,
    pub rack: Option<String>,
}

/// Parses `[ID@]HOST[:PORT][/RACK]`.
pub fn parse(text: &str) -> Result<Given, &'static str> {
    let (text, rack) = text
        .split_once('/')
        .map_or((text, None), |it| (it.0, Some(it.1)));
    let (id, address) = text
        .split_once('@')
        .map_or((None, text), |it| (Some(it.0), it.1));
    let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
        Some((host, port)) => (host, port.parse().unwrap_or(0)),
        None => (address, PORT_DEFAULT),
    };
    let is_word = |text: &str, others: &str| {
        !text.is_empty()
            && text
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || others.contains(it))
    };
    let host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(address) if address.parse::<IpAddr>().is_ok() => address,
        None if host.split('.').all(|it| is_word(it, "-")) => host,
        _ => {
            return Err(
                "a host is a name, an address, or an IPv6 address in brackets; separate nodes by spaces",
            );
        }
    };
    if host.parse().is_ok_and(|it: IpAddr| it.is_unspecified()) {
        return Err("the other nodes cannot connect to this address");
    }
    if port == 0 || port.checked_add(HTTP_PORT_DISTANCE).is_none() {
        return Err("a port is a number from 1 to 65223");
    }
    if rack.is_some_and(|it| !is_word(it, "-_./")) {
        return Err("a rack consists of letters, digits and - _ . /");
    }
    let id = id.map(|it| it.parse().ok().filter(|id| *id >= 0));
    Ok(Given {
        id: id
            .map(|it| it.ok_or("an id is a number that is not negative"))
            .transpose()?,
        host: host.to_ascii_lowercase(),
        port,
        rack: rack.map(str::to_owned),
    })
}

/// The nodes whose files are in a directory.
pub fn read_all(directory: &Path) -> ToolResult<Vec<Node>> {
    let mut nodes = Vec::new();
    for entry in fs::read_dir(directory).map_err(at(directory))? {
        let path = entry.map_err(at(directory))?.path();
        if path.extension().is_none_or(|it| it != "properties") {
            continue;
        }
        let values = input_file::properties(Some(&path))?;
        let node = || {
            let listener = values.get("advertised.listeners")?.split(',').next()?;
            let Given { host, port, .. } = parse(listener.split_once("://")?.1.trim()).ok()?;
            Some(Node {
                id: values.get("node.id")?.trim().parse().ok()?,
                host,
                port,
                rack: values.get("broker.rack").cloned(),
            })
        };
        nodes.push(node().ok_or_else(|| {
            let path = path.display();
            ToolError::message(format!("{path} lacks a node.id or advertised.listeners"))
        })?);
    }
    nodes.sort_by_key(|it| it.id);
    Ok(nodes)
}

/// Gives each node that is among the first `voters` the id that it has there.
pub fn with_ids_of(given: &[Given], voters: &str) -> Vec<Given> {
    let with_id = |node: &Given| {
        let address = format!("{}:", host_and_port(&node.host, i32::from(node.port) + 1));
        let mut voters = voters.split(',').filter_map(|it| it.split_once('@'));
        let voter = voters.find(|(_, rest)| rest.starts_with(&address));
        Given {
            id: node.id.or(voter.and_then(|(id, _)| id.parse().ok())),
            ..node.clone()
        }
    };
    given.iter().map(with_id).collect()
}

/// Those of the `given` nodes that are not `present`. Their ids follow the highest one.
pub fn new_nodes(given: &[Given], present: &[Node]) -> ToolResult<Vec<Node>> {
    let ids = (given.iter().filter_map(|it| it.id)).chain(present.iter().map(|it| it.id));
    let (mut last_id, mut all) = (ids.max().unwrap_or(0), present.to_vec());
    for Given {
        id,
        host,
        port,
        rack,
    } in given.iter().cloned()
    {
        if let Some(same) = present
            .iter()
            .find(|it| (&it.host, it.port) == (&host, port))
        {
            if id.is_some_and(|it| it != same.id) || (rack.is_some() && rack != same.rack) {
                let file = same.file_name();
                return refuse(format!(
                    "{file} has another id or rack, and is not changed."
                ));
            }
            continue;
        }
        let id = id.unwrap_or_else(|| {
            last_id = last_id.saturating_add(1);
            last_id
        });
        let node = Node {
            id,
            host,
            port,
            rack,
        };
        if let Some(other) = all.iter().find(|it| it.id == id) {
            return refuse(format!(
                "{} and {} have the id {id}.",
                other.address(),
                node.address()
            ));
        }
        let mut neighbours = all.iter().filter(|it| it.host == node.host);
        if let Some(other) = neighbours.find(|it| !it.ports().is_disjoint(&node.ports())) {
            return refuse(format!(
                "{} and {} would share a port: a node also uses the next port, and the one {HTTP_PORT_DISTANCE} above its own.",
                other.address(),
                node.address()
            ));
        }
        all.push(node);
    }
    if all.iter().any(|it| it.rack.is_some()) && all.iter().any(|it| it.rack.is_none()) {
        return refuse("Either all nodes have a rack, or none.".to_owned());
    }
    Ok(all.split_off(present.len()))
}

/// The first nodes, as far as possible in different racks.
pub fn first_voters(nodes: &[Node]) -> ToolResult<Vec<Node>> {
    if nodes.len() < NODES_MIN {
        return refuse(format!(
            "A cluster needs {NODES_MIN} nodes to survive a failure. For a single node see docs/security.md."
        ));
    }
    let earlier_in_rack = |at: usize| {
        nodes[..at]
            .iter()
            .filter(|it| it.rack == nodes[at].rack)
            .count()
    };
    let mut order = Vec::from_iter(0..nodes.len());
    order.sort_by_key(|it| earlier_in_rack(*it));
    Ok(order[..NODES_MIN]
        .iter()
        .map(|it| nodes[*it].clone())
        .collect())
}

fn refuse<T>(text: String) -> ToolResult<T> {
    Err(ToolError::Usage(text))
}

impl Node {
    pub fn address(&self) -> String {
        host_and_port(&self.host, self.port.into())
    }

    pub fn controller_address(&self) -> String {
        host_and_port(&self.host, self.controller_port().into())
    }

    pub fn controller_port(&self) -> u16 {
        self.port + 1
    }

    pub fn http_port(&self) -> u16 {
        self.port + HTTP_PORT_DISTANCE
    }

    pub fn file_name(&self) -> String {
        match self.port {
            PORT_DEFAULT => format!("{}.properties", self.host),
            port => format!("{}_{port}.properties", self.host),
        }
    }

    fn ports(&self) -> BTreeSet<u16> {
        BTreeSet::from([self.port, self.controller_port(), self.http_port()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(texts: &str, present: &[Node]) -> Result<Vec<Node>, String> {
        let given: Result<Vec<_>, _> = texts.split(' ').map(parse).collect();
        new_nodes(&given?, present).map_err(|it| it.to_string())
    }

    fn ids(nodes: &[Node]) -> Vec<i32> {
        nodes.iter().map(|it| it.id).collect()
    }

    #[test]
    fn new_nodes_follow_the_highest_id_and_present_ones_are_left_out() {
        let first = nodes("A 7@[::1]:1000 10.0.0.1", &[]).unwrap();
        let addresses = Vec::from_iter(first.iter().map(Node::address));
        assert_eq!(addresses, ["a:9092", "[::1]:1000", "10.0.0.1:9092"]);
        assert_eq!(ids(&first), [8, 7, 9]);
        assert_eq!(ids(&nodes("a b [::1]:1000", &first).unwrap()), [10]);
    }

    #[test]
    fn a_first_voter_keeps_its_id_when_its_file_is_written_again() {
        let given = with_ids_of(&[parse("b").unwrap()], "1@bb:9093:X,2@b:9093:Y");
        assert_eq!(given[0].id, Some(2));
    }

    #[test]
    fn the_first_voters_are_in_different_racks() {
        let all = nodes("a/x b/x c/y d/y e/z", &[]).unwrap();
        assert_eq!(ids(&first_voters(&all).unwrap()), [1, 3, 5]);
        assert!(first_voters(&all[..2]).is_err());
    }

    #[test]
    fn errors_name_the_cause() {
        for (texts, cause) in [
            ("a,b,c", "by spaces"),
            ("::1", "brackets"),
            ("../a", "a host is"),
            ("0.0.0.0", "cannot connect"),
            ("a:65535", "a port is"),
            ("a/", "a rack"),
            ("root@a", "an id is"),
            ("a a", "share a port"),
            ("a a:9093", "share a port"),
            ("1@a 1@b", "the id 1"),
            ("a/x b", "all nodes have a rack"),
        ] {
            let error = nodes(texts, &[]).unwrap_err();
            assert!(error.contains(cause), "{texts}: {error}");
        }
    }
}
