//! The first voters of a dynamic quorum (KIP-853), from `--initial-controllers` or `--standalone`.

use config::{KraftControllerAdvertisedListener, NodeStorageSettings};
use protocol::ids::{BrokerId, Uuid};
use protocol::records::raft::{Endpoint, KRaftVersionFeature, VotersRecord, VotersRecordVoter};

use crate::tool_error::{ToolError, ToolResult};

/// Kafka gives the directory ids below this number a meaning of their own.
const DIRECTORY_ID_MIN: u128 = 100;

/// The voters of `ID@HOST:PORT:DIRECTORY,...`, sorted by id. All listen on `listener_name`.
pub fn parse(list: &str, listener_name: &str) -> ToolResult<VotersRecord<'static>> {
    let mut voters = Vec::new();
    for text in list.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let invalid =
            |cause: &str| ToolError::usage(format!("--initial-controllers: {text}: {cause}"));
        voters.push(parse_voter(text, listener_name).map_err(invalid)?);
    }
    voters.sort_by_key(|voter| voter.voter_id);
    let mut pairs = voters.windows(2);
    if let Some(pair) = pairs.find(|pair| pair[0].voter_id == pair[1].voter_id) {
        let id = pair[0].voter_id;
        return Err(ToolError::usage(format!(
            "Node id {id} was specified more than once."
        )));
    }
    match voters.is_empty() {
        true => Err(ToolError::usage("No voters given.")),
        false => Ok(VotersRecord { version: 0, voters }),
    }
}

/// Refuses a file that was copied from another node with its `node.id`: two nodes would then count as one voter.
pub fn check_own_id(
    record: &VotersRecord<'_>,
    node: BrokerId,
    own: &KraftControllerAdvertisedListener,
) -> ToolResult<()> {
    let is_here = |it: &Endpoint<'_>| it.host == own.host && it.port == own.port;
    let voters = record.voters.iter();
    let here = voters.filter(|voter| voter.endpoints.iter().any(is_here));
    let ids = Vec::from_iter(here.map(|voter| voter.voter_id));
    match ids.first() {
        Some(listed) if !ids.contains(&node.0) => Err(ToolError::usage(format!(
            "node.id is {node}, but --initial-controllers has this node's address {}:{} under the id {listed}. \
             Correct node.id, the controller listener or the list.",
            own.host, own.port
        ))),
        _ => Ok(()),
    }
}

/// This node as the only voter, with a new directory id.
pub fn this_node_alone(
    settings: &NodeStorageSettings,
    node: BrokerId,
) -> ToolResult<VotersRecord<'static>> {
    if !settings.is_controller() {
        return Err(ToolError::usage(
            "You can only use --standalone on a controller.",
        ));
    }
    let listeners = settings.controller_listeners();
    let first = listeners
        .map_err(ToolError::message_of)?
        .into_iter()
        .take(1);
    let voters = first.map(|listener| voter(node.0, server::random_uuid(), listener));
    Ok(VotersRecord {
        version: 0,
        voters: voters.collect(),
    })
}

fn parse_voter(
    text: &str,
    listener_name: &str,
) -> Result<VotersRecordVoter<'static>, &'static str> {
    const FORM: &str = "the form is ID@HOST:PORT:DIRECTORY";
    let (id, rest) = text.split_once('@').ok_or(FORM)?;
    let (address, directory) = rest.rsplit_once(':').ok_or(FORM)?;
    let (host, port) = address.rsplit_once(':').ok_or(FORM)?;
    let id = id.parse::<i32>().ok().filter(|id| *id >= 0);
    let id = id.ok_or("the id must be a number that is not negative")?;
    let host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(address) => address,
        None if host.contains([':', '[']) => return Err("an IPv6 address must be in brackets"),
        None => host,
    };
    if host.is_empty() {
        return Err("the host is missing");
    }
    let port = port
        .parse()
        .map_err(|_| "the port must be from 0 to 65535")?;
    let directory = directory.parse::<Uuid>().ok();
    let directory = directory.filter(|id| u128::from_be_bytes(id.0) >= DIRECTORY_ID_MIN);
    let directory =
        directory.ok_or("the directory must be an id of `chiplog storage random-uuid`")?;
    let listener = KraftControllerAdvertisedListener {
        name: listener_name.to_owned(),
        host: host.to_owned(),
        port,
    };
    Ok(voter(id, directory, listener))
}

fn voter(
    voter_id: i32,
    voter_directory_id: Uuid,
    listener: KraftControllerAdvertisedListener,
) -> VotersRecordVoter<'static> {
    VotersRecordVoter {
        voter_id,
        voter_directory_id,
        endpoints: vec![Endpoint {
            name: listener.name.into(),
            host: listener.host.into(),
            port: listener.port,
        }],
        kraft_version_feature: KRaftVersionFeature {
            min_supported_version: 0,
            max_supported_version: 1,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "JEXY6aqzQY-32P5TStzaFg";

    #[test]
    fn voters_are_sorted_and_may_have_ipv6_addresses() {
        let record = parse(&format!("7@[::1]:9093:{ID}, 2@b:1:{ID},"), "C").unwrap();
        let voters = record.voters.iter();
        let found = voters.map(|it| (it.voter_id, &*it.endpoints[0].host, it.endpoints[0].port));
        assert_eq!(Vec::from_iter(found), [(2, "b", 1), (7, "::1", 9093)]);
    }

    #[test]
    fn the_own_address_must_not_be_that_of_another_id() {
        let record = parse(&format!("1@a:9093:{ID},2@b:9093:{ID}"), "C").unwrap();
        let check = |node, host: &str| {
            let (name, host) = ("C".to_owned(), host.to_owned());
            let own = KraftControllerAdvertisedListener {
                name,
                host,
                port: 9093,
            };
            check_own_id(&record, BrokerId(node), &own).map_err(|it| it.to_string())
        };
        assert!(check(1, "b").unwrap_err().contains("under the id 2"));
        // The list may name this node differently from its listener.
        assert_eq!([check(2, "b"), check(1, "localhost")], [Ok(()), Ok(())]);
    }

    #[test]
    fn errors_name_the_cause() {
        for (list, expected) in [
            ("", "No voters"),
            ("1@a:9093", "the form is"),
            ("-1@a:1:ID", "not negative"),
            ("1@::1:1:ID", "in brackets"),
            ("1@:1:ID", "host is missing"),
            ("1@a:65536:ID", "the port"),
            ("1@a:1:short", "random-uuid"),
            ("1@a:1:AAAAAAAAAAAAAAAAAAAAAQ", "random-uuid"),
            ("1@a:1:ID,1@b:1:ID", "more than once"),
        ] {
            let error = parse(&list.replace("ID", ID), "C").unwrap_err().to_string();
            assert!(error.contains(expected), "{list}: {error}");
        }
    }
}
