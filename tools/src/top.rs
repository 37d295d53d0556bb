//! `chiplog top`: shows who loads a cluster and how far its groups are behind, `live` in a terminal or once.
//!
//! `cluster_traffic` asks the brokers, `views` turns their report into tables, and `layout` fits those to a width.
//! `keys` samples a partition.

mod keys;
pub mod layout;
mod live;
pub mod views;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use clap::Args;
use client::{ClientTopicMetadata, ClientTopicPartition, ToolClusterClient};
use client::{interrupt, note, terminal};
use protocol::error::ErrorCode;
use serde_json::{Value, json};
use status::traffic::{ClusterReport, Query};

use self::views::{Order, View};
use crate::clock::now_millis;
use crate::cluster_traffic::Brokers;
use crate::connection_options::{ToolConnectionOptions, ToolOutputFormatOptions};
use crate::tool_error::{ToolError, ToolResult, exit_code};

const CLIENT_ID: &str = "chiplog-top";

#[derive(Args)]
pub struct TopOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// Print once and exit. This is the default unless the output is text on a terminal.
    #[arg(long)]
    once: bool,
    /// Show only this table.
    #[arg(long, value_enum, value_name = "table")]
    by: Option<View>,
    /// The order of the rows.
    #[arg(long, value_enum, default_value_t)]
    sort: Order,
    /// Limit the topics, partitions and groups to this topic.
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// The most rows of each table that is printed once.
    #[arg(long, value_name = "rows", default_value_t = 10)]
    limit: usize,
    /// Read the newest records of a partition such as orders-3, and print their most frequent and largest keys.
    #[arg(long, value_name = "topic-partition", value_parser = parse_partition, conflicts_with_all = ["by", "sort", "topic"])]
    keys: Option<ClientTopicPartition>,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

pub fn run(options: &TopOptions) -> ExitCode {
    let result = show(options);
    match interrupt::is_requested() {
        true => interrupt::exit_code(),
        false => exit_code(result, |failure| note!("{failure}")),
    }
}

fn show(options: &TopOptions) -> ToolResult {
    interrupt::catch()?;
    let mut client = options.connect.client(CLIENT_ID)?;
    let is_json = options.output.is_json();
    if let Some(partition) = &options.keys {
        let (sample, mut out) = (keys::sample(&mut client, partition)?, terminal::stdout());
        return Ok(match is_json {
            true => writeln!(out, "{}", sample.json(options.limit)),
            false => print(
                &[sample.heading()],
                &sample.tables(),
                options.limit,
                &mut out,
            ),
        }?);
    }
    let mut brokers = Brokers::find(&mut client)?;
    if let Some(topic) = &options.topic {
        find_topic(&mut client, topic)?;
    }
    if !options.once && !is_json && io::stdin().is_terminal() && io::stdout().is_terminal() {
        return live::run(options, brokers);
    }
    let mut cluster = brokers.ask(&query(options.topic.clone()));
    views::sort(&mut cluster.sum, options.sort);
    let shown = options.by.map_or(View::ALL.to_vec(), |it| vec![it]);
    let mut out = terminal::stdout();
    if is_json {
        writeln!(out, "{}", to_json(&cluster, &shown, options.limit))?;
    } else {
        let shown = shown.iter().filter(|_| cluster.sum.end_ms.is_some());
        let tables: Vec<_> = shown
            .map(|it| it.table(&cluster.sum, options.sort))
            .collect();
        print(&views::headings(&cluster), &tables, options.limit, &mut out)?;
    }
    match cluster.sum.end_ms {
        Some(_) => Ok(()),
        None => Err(ToolError::message("No broker has reported its traffic.")),
    }
}

fn find_topic(client: &mut ToolClusterClient, name: &str) -> ToolResult<ClientTopicMetadata> {
    client.topic(name).map_err(|error| match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => {
            ToolError::message(format!("There is no topic {name}."))
        }
        _ => error.into(),
    })
}

fn query(topic: Option<String>) -> Query {
    Query {
        tables: true,
        groups: true,
        topic,
        ..Query::at(now_millis())
    }
}

fn print(
    headings: &[String],
    tables: &[layout::Table],
    rows_max: usize,
    out: &mut dyn Write,
) -> io::Result<()> {
    for heading in headings {
        writeln!(out, "{}", terminal::single_line(heading))?;
    }
    for table in tables {
        writeln!(out, "\n{}", table.lines(0..rows_max, usize::MAX).join("\n"))?;
        if table.len() > rows_max {
            writeln!(out, "({} more; see --limit)", table.len() - rows_max)?;
        }
    }
    Ok(())
}

fn to_json(cluster: &ClusterReport, shown: &[View], rows_max: usize) -> Value {
    let mut json = json!({
        "endMs": cluster.sum.end_ms,
        "missing": cluster.missing,
        "hidesOtherUsers": cluster.sum.hides_other_users,
    });
    for view in shown {
        json[view.name()] = match view.rows(&cluster.sum) {
            Some(rows) => rows.iter().take(rows_max).map(|it| json!(it)).collect(),
            None => (cluster
                .sum
                .groups
                .iter()
                .take(rows_max)
                .map(views::group_json))
            .collect(),
        };
    }
    json
}

fn parse_partition(text: &str) -> Result<ClientTopicPartition, &'static str> {
    let parts = text.rsplit_once(['-', ':']).filter(|it| !it.0.is_empty());
    let partition = parts.and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    let (topic, index) = partition.ok_or("write a topic and a partition, as in orders-3")?;
    Ok(ClientTopicPartition::new(topic, index))
}
