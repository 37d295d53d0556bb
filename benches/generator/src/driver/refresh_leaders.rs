//! The thread that looks up the leaders again after a client's error, and tells the load threads of changes.

use std::sync::mpsc::Receiver;

use super::mailbox::{BenchLoadThreadMailbox, BenchLoadThreadMessage};
use super::run_context::{BenchRunContext, RETRY_BACKOFF};
use crate::admin_client::BenchAdminClient;

/// After this number of responses without a change another broker is asked, since one may be cut off from its
/// controller.
const UNCHANGED_RESPONSES_MAX: u32 = 10;

/// Serves requests until the load threads have ended. It goes on by itself while a partition has no leader.
pub fn serve(run: &BenchRunContext, requests: &Receiver<()>, threads: &[BenchLoadThreadMailbox]) {
    let mut connection: Option<BenchAdminClient> = None;
    let (mut is_complete, mut unchanged) = (run.leaders().is_complete(), 0);
    while (!is_complete || requests.recv().is_ok()) && !run.is_over() {
        let admin = connection
            .take()
            .map_or_else(|| run.connect_to_any_broker(), Ok);
        match admin.and_then(|mut admin| Ok((admin.leader_map(&run.plan.topics)?, admin))) {
            Ok((leaders, admin)) => {
                is_complete = leaders.is_complete();
                unchanged += 1;
                if leaders != *run.leaders() {
                    unchanged = 0;
                    run.set_leaders(leaders);
                    (threads.iter()).for_each(|it| it.send(BenchLoadThreadMessage::LeadersChanged));
                }
                let is_exhausted = unchanged > 0 && unchanged % UNCHANGED_RESPONSES_MAX == 0;
                connection = (!is_exhausted).then_some(admin);
            }
            Err(error) if error.is_retriable() => {
                is_complete = false;
                run.errors.count(error);
            }
            Err(error) => return run.errors.fail(error),
        }
        RETRY_BACKOFF.pause();
    }
}
