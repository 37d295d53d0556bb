//! Asks the brokers for their traffic and for the progress of their groups, as `chiplog top` does.

use std::collections::BTreeSet;
use std::sync::Arc;

use status::traffic::{ClusterReport, Query};

use super::WebConsoleClusterAccessContext;
use crate::error::WebConsoleApiResult;
use crate::now_ms;

impl WebConsoleClusterAccessContext<'_> {
    /// The rates of the newest interval, from a recent snapshot.
    pub fn traffic_tables(
        &self,
        brokers: &BTreeSet<i32>,
    ) -> WebConsoleApiResult<Arc<ClusterReport>> {
        let query = Query {
            tables: true,
            ..Query::at(now_ms())
        };
        let cache = &self.client.snapshots.traffic;
        cache.get_or_load(self, |call| Ok(call.traffic(&query, brokers)))
    }

    /// The progress of all groups, from a recent snapshot.
    pub fn group_progress(
        &self,
        brokers: &BTreeSet<i32>,
    ) -> WebConsoleApiResult<Arc<ClusterReport>> {
        let query = Query {
            groups: true,
            ..Query::at(now_ms())
        };
        let cache = &self.client.snapshots.progress;
        cache.get_or_load(self, |call| Ok(call.traffic(&query, brokers)))
    }

    /// Adds the reports of these brokers. Those that give none are named in the result, and not in a warning, since
    /// Kafka's brokers never do.
    pub fn traffic(&self, query: &Query, brokers: &BTreeSet<i32>) -> ClusterReport {
        let request = query.request();
        let (alive, others): (Vec<i32>, Vec<i32>) =
            (brokers.iter()).partition(|id| self.listener.brokers.contains_key(id));
        let alive = alive.into_iter().map(|id| (id, ()));
        let responses = self.ask_each(alive, |broker, ()| self.send(broker, &request));
        let responses = responses.into_iter();
        let responses = responses.map(|(id, it)| (id, it.map_err(|error| error.to_string())));
        let reason = || Err("It is down, or lacks the console's listener.".to_owned());
        let others = others.into_iter().map(|id| (id, reason()));
        let mut report = ClusterReport::new(query, responses.chain(others));
        // It names all registered brokers that were not asked, and a page may be about only one.
        report.missing.retain(|it| brokers.contains(&it.broker));
        report
    }
}
