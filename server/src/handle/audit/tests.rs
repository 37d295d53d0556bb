//! Verifies that no API of the table changes something without an audit rule, and that docs/audit.md lists the rules.

use std::fmt::Write as _;

use broker::handlers::RequestOrdering::{Reads, ReadsLogs};
use protocol::api::API_TABLE;
use protocol::api::ApiKey::*;
use protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use protocol::wire::WireEncoder;
use test_support::assert_current;

use super::*;
use crate::handle::apis::api;
use crate::handle::controller::own_api;

/// The APIs that do more than read, and need no rule.
const WITHOUT_RULE: &[(&[ApiKey], &str)] = &[
    (&[Produce], "Writes are counted for each minute."),
    (&[SaslHandshake, SaslAuthenticate], "The login gets a line."),
    (&[Envelope], "The request inside it gets the line."),
    (
        &[FindCoordinator],
        "It can make the node create an internal topic, which is no change of the client.",
    ),
    (
        &[
            JoinGroup,
            SyncGroup,
            Heartbeat,
            LeaveGroup,
            ConsumerGroupHeartbeat,
            ShareGroupHeartbeat,
            StreamsGroupHeartbeat,
            ShareAcknowledge,
        ],
        "They are the ordinary work of a group's members.",
    ),
    (
        &[AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit],
        "They are steps of a transaction, whose producer id has a line.",
    ),
    (
        &[
            LeaderAndIsr,
            StopReplica,
            UpdateMetadata,
            ControlledShutdown,
            AlterPartition,
            AllocateProducerIds,
            InitializeShareGroupState,
            ReadShareGroupState,
            WriteShareGroupState,
            DeleteShareGroupState,
            ReadShareGroupStateSummary,
        ],
        "Nodes send them to each other, and they need ClusterAction.",
    ),
    (
        &[
            Vote,
            BeginQuorumEpoch,
            EndQuorumEpoch,
            FetchSnapshot,
            UpdateRaftVoter,
            BrokerRegistration,
            BrokerHeartbeat,
            ControllerRegistration,
            AssignReplicasToDirs,
        ],
        "Nodes send them to controllers, and they need ClusterAction.",
    ),
    (&[Metadata], "A topic that it creates gets a line."),
    (
        &[StreamsGroupTopologyDescriptionUpdate],
        "It is always refused.",
    ),
];

#[test]
fn each_api_that_changes_something_has_an_audit_rule() {
    for spec in &API_TABLE {
        let Some(row) = api(spec.key).or_else(|| own_api(spec.key)) else {
            continue;
        };
        let is_listed = WITHOUT_RULE
            .iter()
            .any(|(keys, _)| keys.contains(&spec.key));
        // The order alone does not tell: Metadata is ordered like a read, and creates topics.
        let is_named_as_read = ["Describe", "List", "Fetch"]
            .iter()
            .any(|it| spec.name.contains(it))
            || matches!(spec.key, ApiVersions | OffsetForLeaderEpoch);
        let only_reads = is_named_as_read && matches!(row.order, Reads | ReadsLogs);
        assert_eq!(
            [row.audit.is_some(), is_listed, only_reads]
                .map(u8::from)
                .iter()
                .sum::<u8>(),
            1,
            "{} must either only read, or have `audited` in its row, or a reason in WITHOUT_RULE",
            spec.name
        );
    }
}

#[test]
fn the_tables_of_audited_apis_are_current() {
    let mut audited = "\n| key | API | request to |\n|---|---|---|\n".to_owned();
    for spec in &API_TABLE {
        if let Some(rule) = api(spec.key).and_then(|row| row.audit) {
            let (key, action) = (spec.key.code(), rule.action());
            writeln!(audited, "| {key} | {} | {action} |", spec.name).unwrap();
        }
    }
    assert_current("audit.md", "audited", &format!("{audited}\n"));
    let mut others = "\n| APIs | why they have no line |\n|---|---|\n".to_owned();
    for (keys, reason) in WITHOUT_RULE {
        let names = listed(keys.iter().map(|key| key.spec().name));
        writeln!(others, "| {names} | {reason} |").unwrap();
    }
    assert_current("audit.md", "not audited", &format!("{others}\n"));
}

#[test]
fn a_producer_id_that_replaces_an_exhausted_one_gets_a_line() {
    const VERSION: i16 = 5;
    let names_with = |producer_id| {
        let (mut request, mut response) = (WireEncoder::new(), WireEncoder::new());
        let body = EndTxnRequest {
            producer_id: 7,
            ..Default::default()
        };
        body.encode(&mut request, VERSION).unwrap();
        let header_version = EndTxn.spec().response_header_version(VERSION);
        let header = ResponseHeader { correlation_id: 1 };
        header.encode(&mut response, header_version).unwrap();
        let body = EndTxnResponse {
            producer_id,
            ..Default::default()
        };
        body.encode(&mut response, VERSION).unwrap();
        let exchange = Exchange {
            api: EndTxn,
            version: VERSION,
            request: &request.finish().bytes,
            response: &response.finish().bytes,
            image: &MetadataImage::default(),
            config: &ServerConfig::local([]).unwrap(),
        };
        let mut changes = Changes::like(Event::new(Activity::Create, ""));
        (records::NEXT_PRODUCER_ID.describe)(&exchange, &mut changes).unwrap();
        Vec::from_iter(
            changes
                .events
                .into_iter()
                .map(|it| it.resource.unwrap().name),
        )
    };
    assert_eq!(names_with(8), ["8"]);
    assert!(names_with(7).is_empty());
}
