//! Runs the balancer (`controller/kraft_control/balancer`) on the controller's shard, and logs what it does.

use std::rc::Rc;

use broker::shard::Shard;
use controller::MetadataImage;
use controller::kraft_control::balancer::{self, Action, Balancer, Change, REVIEW_INTERVAL};
use logging::rate_limit::LineLimit;
use protocol::balancer::{State, Status};
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::controller_timers::decide;
use super::voter::KraftVoterHandle;

pub(super) async fn review_forever(shard: Rc<Shard>) {
    let voter = KraftVoterHandle::of(&shard);
    let status = &voter.status;
    let (mut balancer, mut epoch) = (Balancer::new(ring::timer::now()), None);
    let mut logged = State::Off;
    loop {
        ring::timer::sleep(REVIEW_INTERVAL).await;
        let (image, now) = (voter.committed().image, ring::timer::now());
        let former = std::mem::replace(&mut epoch, status.led_epoch());
        if epoch.is_none() || epoch != former {
            balancer.stand_by(&image, now);
            continue;
        }
        let (reports, demoted) =
            status.with_sessions(|it| (it.load_reports.clone(), it.demotions.present()));
        let is_enabled = reports.any_enables();
        let review = move || {
            let review = balancer.review(&image, &reports, demoted.map(|it| it.broker), now);
            (balancer, review)
        };
        let (returned, review) = match is_enabled {
            true => ring::offload_concurrent(review).await,
            false => review(),
        };
        balancer = returned;
        if status.led_epoch() != epoch {
            continue;
        }
        status.with_sessions(|it| it.balancer_status = review.status);
        if std::mem::replace(&mut logged, review.status.state) != logged {
            report_status(review.status);
        }
        if !review.actions.is_empty() {
            carry_out(&shard, review.actions).await;
        }
    }
}

async fn carry_out(shard: &Rc<Shard>, actions: Vec<Action>) {
    static FAILURES: LineLimit = LineLimit::few();
    match decide(shard, move |context, _| {
        Ok(balancer::decide(context.image, &actions))
    })
    .await
    {
        Ok(done) => {
            let image = KraftVoterHandle::of(shard).committed().image;
            done.iter().for_each(|it| report_action(it, &image));
        }
        // The loss of the lead is logged, and the next controller does it.
        Err(error) if error.code == ErrorCode::NotController => {}
        Err(error) => {
            if let Some(more) = FAILURES.due(error.code.name()) {
                let error = error.code.name();
                tracing::warn!(
                    error,
                    "could not record the balancer's moves; retrying{more}"
                );
            }
        }
    }
}

fn report_status(status: Status) {
    match status.state.needs_operator() {
        true => tracing::warn!("the balancer {status}"),
        false => tracing::info!("the balancer {status}"),
    }
}

fn report_action(action: &Action, image: &MetadataImage) {
    let Some(topic) = image.topic_by_id(action.topic) else {
        return;
    };
    let partition = format!("{}-{}", topic.name, action.index);
    let list = |ids: &[BrokerId]| Vec::from_iter(ids.iter().map(ToString::to_string)).join(",");
    match &action.change {
        Change::Start {
            replicas,
            reason,
            bytes,
            ..
        } => {
            let (from, to) = (list(&action.replicas), list(replicas));
            tracing::info!(%partition, %from, %to, bytes, "moving a partition {reason}");
        }
        Change::Rate(bytes_per_second) => {
            tracing::debug!(%partition, bytes_per_second, "changed the rate of a move");
        }
        Change::Cancel(reason) => tracing::warn!(%partition, "cancelled a move: {reason}"),
        Change::Elect => tracing::debug!(%partition, "elected the leader of a moved partition"),
    }
}
