//! Logs the rebalances of groups with their causes.

use std::mem::discriminant;

use coordinator::group::report::{Cause, CauseKind, GroupEvent, Report};

use crate::logging::limit::Limit;
use crate::logging::text::Quoted;

/// A group that cannot become stable rebalances as fast as its members rejoin.
static LINES: Limit = Limit::new(1000, 10);

/// Logs what happened to a group.
pub fn log(report: &Report) {
    let (what, cause) = match &report.event {
        GroupEvent::Rebalance(cause) => ("a group begins to rebalance", Some(cause)),
        GroupEvent::Removed(cause) => (
            "a group has lost a member during its rebalance",
            Some(cause),
        ),
        GroupEvent::Replaced(cause) => ("a group continues without a rebalance", Some(cause)),
        GroupEvent::Stable { .. } => ("a group is stable after its rebalance", None),
        GroupEvent::Empty => ("a group is empty after its rebalance", None),
    };
    let subject = (&report.group, what, cause.map(|it| discriminant(&it.kind)));
    let Some(more) = LINES.due(subject) else {
        return;
    };
    let (group, generation) = (Quoted(&report.group), report.generation);
    match (cause, &report.event) {
        (
            Some(Cause {
                kind,
                member,
                client_reason,
            }),
            _,
        ) => tracing::info!(
            %group,
            generation,
            member = %Quoted(member),
            client_reason = client_reason.as_deref().map(|it| tracing::field::display(Quoted(it))),
            "{what}, because {}{more}",
            reason(*kind)
        ),
        (None, GroupEvent::Stable { members }) => {
            tracing::info!(%group, generation, members, "{what}{more}")
        }
        (None, _) => tracing::info!(%group, generation, "{what}{more}"),
    }
}

fn reason(kind: CauseKind) -> String {
    let text = match kind {
        CauseKind::Joined => "a new member has joined",
        CauseKind::MetadataChanged => "a member has changed its subscription or metadata",
        CauseKind::LeaderRejoined => "its leader has joined again",
        CauseKind::Restarted => "a static member has restarted",
        CauseKind::Left => "a member has left",
        CauseKind::SessionExpired => {
            "a member's session has expired: no heartbeat within session.timeout.ms"
        }
        CauseKind::JoinMissed => {
            "the member did not join within its rebalance timeout (max.poll.interval.ms)"
        }
        CauseKind::SyncMissed => {
            "a member did not request its assignment within its rebalance timeout"
        }
        CauseKind::TooManyMembers => "it has more than group.max.size members",
        CauseKind::NotStored(error) => {
            return format!("its state could not be stored: {}", error.name());
        }
    };
    text.to_owned()
}
