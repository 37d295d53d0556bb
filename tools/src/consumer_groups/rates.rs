//! `consumer-groups --describe --rates`: the lag in seconds and the rates of each topic, as `chiplog top` has them.

use std::io::{self, Write};

use client::{ToolClusterClient, note};
use serde_json::Value;
use status::traffic::{GroupProgress, Query};

use crate::cluster_traffic::Brokers;
use crate::tool_error::ToolResult;
use crate::top::views::{group_json, groups_table};

/// What the coordinators have reported.
pub struct Rates(Vec<GroupProgress>);

impl Rates {
    pub fn ask(client: &mut ToolClusterClient, ids: &[String]) -> ToolResult<Rates> {
        let query = Query {
            groups: true,
            group: ids.first().filter(|_| ids.len() == 1).cloned(),
            ..Query::default()
        };
        let cluster = Brokers::find(client)?.ask(&query);
        cluster.missing.iter().for_each(|it| note!("WARN {it}"));
        Ok(Rates(cluster.sum.groups))
    }

    pub fn print(&self, group: &str, out: &mut dyn Write) -> io::Result<()> {
        let table = groups_table(&Vec::from_iter(self.of(group).cloned()));
        writeln!(
            out,
            "\n{}",
            table.lines(0..table.len(), usize::MAX).join("\n")
        )
    }

    pub fn json(&self, group: &str) -> Value {
        self.of(group).map(group_json).collect()
    }

    fn of(&self, group: &str) -> impl Iterator<Item = &GroupProgress> {
        self.0.iter().filter(move |it| it.group == group)
    }
}
