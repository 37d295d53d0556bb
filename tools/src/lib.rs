//! The `chiplog` command. Each subcommand has its own file.

mod acls;
mod bench;
mod broker_api_versions;
mod clock;
mod cluster;
mod cluster_traffic;
mod common_options;
mod completion;
mod configs;
mod connection_options;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod consumer_groups;
mod container;
mod delegation_tokens;
mod delete_records;
mod dump_log;
mod features;
mod get_offsets;
mod group_command;
mod groups;
mod health;
mod input_file;
mod java_order;
mod json_input;
mod leader_election;
mod log_dirs;
mod log_lines;
mod man_pages;
mod metadata_quorum;
mod option_spellings;
mod progress_bar;
mod reassign_partitions;
mod recover_zookeeper;
mod segments;
mod serve;
mod share_groups;
mod storage;
mod streams_groups;
mod table;
mod tiered;
mod tool_error;
mod top;
mod topic_filter;
mod topics;
mod transactions;

use std::process::ExitCode;

use clap::error::ContextKind;
use clap::{CommandFactory, Parser, Subcommand};

use crate::tool_error::run_tool;
use client::{interrupt, note};

/// A log server that speaks Apache Kafka's protocol, and its tools.
#[derive(Parser)]
#[command(
    name = "chiplog",
    version,
    propagate_version = true,
    arg_required_else_help = true,
    infer_long_args = true
)]
struct TopLevelCliArgs {
    #[command(subcommand)]
    command: TopLevelSubcommand,
}

/// The same command with only the subcommands that run a node: a node needs no memory for the options of the tools.
#[derive(Parser)]
#[command(
    name = "chiplog",
    version,
    propagate_version = true,
    infer_long_args = true
)]
struct ServeOnlyCliArgs {
    #[command(subcommand)]
    command: ServeOnlySubcommand,
}

#[derive(Subcommand)]
enum ServeOnlySubcommand {
    /// Run a node.
    Serve(serve::ServeCommandOptions),
    /// Run a node with the environment variables of Kafka's container images.
    Container(container::ContainerEntryPointOptions),
}

#[derive(Subcommand)]
enum TopLevelSubcommand {
    #[command(flatten)]
    Node(ServeOnlySubcommand),
    /// Print what is in log segments, indexes and snapshots, as kafka-dump-log does; or search and summarize them.
    DumpLog(Box<dump_log::DumpLogOptions>),
    /// Verify, compare and repair the files of logs.
    #[command(subcommand)]
    Segments(segments::Command),
    /// Restore topics from the bucket of tiered storage, list it, or compare it with a cluster.
    #[command(subcommand)]
    Tiered(tiered::Command),
    /// Create, list, describe, alter and delete topics, as kafka-topics does.
    Topics(Box<topics::TopicCommandOptions>),
    /// Print offsets of partitions, as kafka-get-offsets does.
    GetOffsets(get_offsets::GetOffsetsCommandOptions),
    /// Describe and alter settings, as kafka-configs does.
    Configs(Box<configs::ConfigCommandOptions>),
    /// Add, remove and list ACLs, as kafka-acls does.
    Acls(Box<acls::AclCommandOptions>),
    /// Print records, as kafka-console-consumer does.
    ConsoleConsumer(Box<console_consumer::ConsoleConsumerOptions>),
    /// List, describe and delete groups and reset their offsets, as kafka-consumer-groups does.
    ConsumerGroups(Box<consumer_groups::ConsumerGroupCommandOptions>),
    /// Print and acknowledge records in a share group, as kafka-console-share-consumer does.
    ConsoleShareConsumer(Box<console_share_consumer::ShareConsumerOptions>),
    /// List, describe and delete share groups and reset their offsets, as kafka-share-groups does.
    ShareGroups(Box<share_groups::ShareGroupsOptions>),
    /// List, describe and delete streams groups and reset their offsets, as kafka-streams-groups does.
    StreamsGroups(Box<streams_groups::StreamsGroupsOptions>),
    /// List the groups of all types, as kafka-groups does.
    Groups(groups::GroupsCommandOptions),
    /// Send lines of standard input as records, as kafka-console-producer does.
    ConsoleProducer(Box<console_producer::ConsoleProducerOptions>),
    /// Delete records before given offsets, as kafka-delete-records does.
    DeleteRecords(delete_records::DeleteRecordsCommandOptions),
    /// Print what is in log directories, as kafka-log-dirs does.
    LogDirs(log_dirs::LogDirsCommandOptions),
    /// List and describe transactions, find and abort hanging ones, as kafka-transactions does.
    Transactions(transactions::TransactionsCommandOptions),
    /// Move replicas, drain brokers and balance a cluster, as kafka-reassign-partitions does.
    ReassignPartitions(Box<reassign_partitions::ReassignPartitionsCommandOptions>),
    /// Elect preferred or unclean leaders, as kafka-leader-election does.
    LeaderElection(Box<leader_election::LeaderElectionCommandOptions>),
    /// Create, renew, expire and describe delegation tokens, as kafka-delegation-tokens does.
    DelegationTokens(Box<delegation_tokens::DelegationTokenCommandOptions>),
    /// Format and describe the log directories of a KRaft node, as kafka-storage does.
    #[command(subcommand)]
    Storage(storage::StorageToolSubcommand),
    /// Describe a KRaft quorum and change its voters, as kafka-metadata-quorum does.
    MetadataQuorum(metadata_quorum::MetadataQuorumCommandOptions),
    /// Describe and change the levels of features, as kafka-features does.
    Features(features::FeatureCommandOptions),
    /// Print the versions of requests that each broker supports, as kafka-broker-api-versions does.
    BrokerApiVersions(broker_api_versions::BrokerApiVersionsOptions),
    /// Measure a cluster under load, or compare clusters.
    #[command(subcommand)]
    Bench(bench::BenchSubcommand),
    /// Print brokers, leaders, and how far replicas are behind. Its subcommands set up a cluster, add users and retire
    /// nodes, and do what kafka-cluster does.
    Cluster(cluster::ClusterCommandOptions),
    /// Show who loads the cluster, and how far its groups are behind.
    Top(Box<top::TopOptions>),
    /// Check whether a broker is live, ready, in sync or safe to stop.
    Health(health::HealthCommandOptions),
    /// Rebuild a lost or restored ZooKeeper from the logs of the stopped brokers.
    RecoverZookeeper(recover_zookeeper::RecoverZooKeeperOptions),
    /// Print a completion script for a shell.
    Completion(completion::ShellCompletionOptions),
    /// Write manual pages into a directory.
    ManPages(man_pages::ManPagesCommandOptions),
}

/// Runs the subcommand that the process's arguments name.
pub fn run() -> ExitCode {
    let is_node = std::env::args_os()
        .nth(1)
        .is_some_and(|name| name == "serve" || name == "container");
    let parsed = if is_node {
        ServeOnlyCliArgs::try_parse().map(|parsed| TopLevelSubcommand::Node(parsed.command))
    } else {
        let mut program = TopLevelCliArgs::command();
        program.build();
        let words = option_spellings::normalize(&program, std::env::args_os());
        let words = common_options::complete(&program, words, |name| std::env::var_os(name));
        TopLevelCliArgs::try_parse_from(words).map(|parsed| parsed.command)
    };
    let command = match parsed {
        Ok(command) => command,
        Err(parse_error) => {
            // If standard error is closed, there is no way to report anything.
            let _ = parse_error.print();
            if parse_error
                .get(ContextKind::InvalidArg)
                .is_some_and(|it| it.to_string() == "--zookeeper")
            {
                note!(
                    "As in Kafka 4, the tools connect to a broker: replace --zookeeper by --bootstrap-server HOST:PORT."
                );
            }
            return ExitCode::from(match (parse_error.use_stderr(), is_node) {
                (false, _) => 0,
                // Kafka's tools exit with code 1 if options are invalid.
                (true, false) => 1,
                // As for a wrong configuration: a service manager does not start the node again.
                (true, true) => 2,
            });
        }
    };
    let catches_signals = matches!(
        command,
        TopLevelSubcommand::Node(_)
            | TopLevelSubcommand::ConsoleConsumer(_)
            | TopLevelSubcommand::ConsoleShareConsumer(_)
            | TopLevelSubcommand::ConsoleProducer(_)
            | TopLevelSubcommand::Top(_)
    ) || matches!(&command, TopLevelSubcommand::Bench(it) if it.catches_signals());
    if !catches_signals && let Err(error) = interrupt::end_at_once() {
        note!("WARN Signals may not end this command: {error}");
    }
    match command {
        TopLevelSubcommand::Node(ServeOnlySubcommand::Serve(options)) => serve::run(options),
        TopLevelSubcommand::Node(ServeOnlySubcommand::Container(options)) => {
            container::run(&options)
        }
        TopLevelSubcommand::ManPages(options) => man_pages::run::<TopLevelCliArgs>(&options),
        TopLevelSubcommand::DumpLog(options) => dump_log::run(&options),
        TopLevelSubcommand::Segments(command) => segments::run(&command),
        TopLevelSubcommand::Tiered(command) => tiered::run(&command),
        TopLevelSubcommand::Topics(options) => topics::run(&options),
        TopLevelSubcommand::GetOffsets(options) => get_offsets::run(&options),
        TopLevelSubcommand::Configs(options) => configs::run(&options),
        TopLevelSubcommand::Acls(options) => acls::run(&options),
        TopLevelSubcommand::ConsoleConsumer(options) => console_consumer::run(&options),
        TopLevelSubcommand::ConsumerGroups(options) => consumer_groups::run(&options),
        TopLevelSubcommand::ConsoleShareConsumer(options) => console_share_consumer::run(&options),
        TopLevelSubcommand::ShareGroups(options) => share_groups::run(&options),
        TopLevelSubcommand::StreamsGroups(options) => streams_groups::run(&options),
        TopLevelSubcommand::Groups(options) => run_tool(groups::run, &options),
        TopLevelSubcommand::Transactions(options) => run_tool(transactions::run, &options),
        TopLevelSubcommand::ConsoleProducer(options) => console_producer::run(&options),
        TopLevelSubcommand::DeleteRecords(options) => run_tool(delete_records::run, &options),
        TopLevelSubcommand::LogDirs(options) => run_tool(log_dirs::run, &options),
        TopLevelSubcommand::ReassignPartitions(options) => reassign_partitions::run(&options),
        TopLevelSubcommand::LeaderElection(options) => run_tool(leader_election::run, &*options),
        TopLevelSubcommand::DelegationTokens(options) => {
            run_tool(delegation_tokens::run, &*options)
        }
        TopLevelSubcommand::Storage(command) => run_tool(storage::run, &command),
        TopLevelSubcommand::MetadataQuorum(options) => run_tool(metadata_quorum::run, &options),
        TopLevelSubcommand::Features(options) => run_tool(features::run, &options),
        TopLevelSubcommand::Cluster(options) => run_tool(cluster::run, &options),
        TopLevelSubcommand::BrokerApiVersions(options) => {
            run_tool(broker_api_versions::run, &options)
        }
        TopLevelSubcommand::Top(options) => top::run(&options),
        TopLevelSubcommand::Health(options) => health::run(&options),
        TopLevelSubcommand::RecoverZookeeper(options) => recover_zookeeper::run(options),
        TopLevelSubcommand::Bench(bench) => bench::run(bench),
        TopLevelSubcommand::Completion(options) => completion::run::<TopLevelCliArgs>(&options),
    }
}
