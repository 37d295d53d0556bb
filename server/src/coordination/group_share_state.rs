//! Initializes or deletes a share group's state for its group coordinator, and reports the result.

use std::rc::Rc;
use std::sync::Arc;

use broker::shard::STEPS_MAX;
use coordinator::group::GroupCoordinator;
use coordinator::group::request::Refusal;
use coordinator::group::share::{Failures, StateChange};
use coordinator::share::state::{Key, Operation, Request};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::ids::PartitionIndex;

use super::{CoordinatorDriver, share_state};

pub async fn change(
    driver: Rc<CoordinatorDriver<GroupCoordinator>>,
    id: Rc<str>,
    change: StateChange,
) {
    static LINES: LineLimit = LineLimit::few();
    let (operations, problem): (Vec<_>, _) = match change {
        StateChange::Initialize {
            state_epoch,
            starts,
        } => {
            let initialize =
                |(partition, start)| (partition, Operation::Initialize { state_epoch, start });
            (
                starts.into_iter().map(initialize).collect(),
                "could not initialize partitions of a share group; new ones are not assigned until a retry succeeds",
            )
        }
        StateChange::Delete(partitions) => (
            partitions
                .into_iter()
                .map(|it| (it, Operation::Delete))
                .collect(),
            "could not delete the state of a share group; repeat the deletion",
        ),
    };
    let (group, mut failures) = (Arc::<str>::from(&*id), Failures::new());
    for some in operations.chunks(STEPS_MAX) {
        if driver.has_ended() {
            return;
        }
        let requests = some.iter().map(|((topic, index), operation)| Request {
            key: Key {
                group: group.clone(),
                topic: *topic,
                partition: PartitionIndex(*index),
            },
            operation: operation.clone(),
        });
        let results = share_state::call(&driver.shard, requests.collect()).await;
        for ((partition, _), result) in some.iter().zip(results) {
            if let Err(it) = result {
                failures.insert(*partition, Refusal(it.code, it.message.unwrap_or_default()));
            }
        }
    }
    if let Some(Refusal(error, reason)) = failures.values().next()
        && !driver.has_ended()
        && let Some(more) = LINES.due((&id, problem))
    {
        let (group, partitions) = (Quoted(&id), failures.len());
        tracing::warn!(%group, partitions, error = error.name(), reason = %Quoted(reason), "{problem}{more}");
    }
    driver.report_effect(move |groups, now, out| groups.on_share_state(now, &id, failures, out));
}
