//! The errors of the tools. Each tool prints them with the words of Kafka's tool, to the same
//! stream, and exits with code 1.

use std::io::{self, Write};
use std::process::ExitCode;

use protocol::config_key::InvalidConfig;

use client::{note, terminal};

pub type ToolResult<T = ()> = Result<T, ToolError>;

/// Why a tool failed.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// The options are invalid.
    #[error("{0}")]
    Usage(String),
    /// An error that the tool detected.
    #[error("{0}")]
    Message(String),
    /// An error that Kafka's tool prints without the words that precede its other errors.
    #[error("{0}")]
    Terse(String),
    /// The value of a setting is invalid.
    #[error(transparent)]
    Setting(#[from] InvalidConfig),
    /// A request to the cluster failed.
    #[error("{0}")]
    Client(#[from] client::ToolClientError),
    /// A request to the store of tiered storage failed.
    #[error("{0}")]
    Store(#[from] remote::Error),
    /// The tool has done what it could, and has named what it lacks.
    #[error("ERROR The result is incomplete, because a part of the cluster is not available.")]
    Incomplete,
    /// The output could not be written.
    #[error("{0}")]
    Output(#[from] io::Error),
}

impl ToolError {
    pub fn message(text: impl Into<String>) -> ToolError {
        ToolError::Message(text.into())
    }

    /// An error with the text of another one.
    pub fn message_of(error: impl std::error::Error) -> ToolError {
        ToolError::Message(error.to_string())
    }

    pub fn usage(text: impl Into<String>) -> ToolError {
        ToolError::Usage(text.into())
    }

    pub fn usage_if(is_wrong: bool, text: &str) -> ToolResult {
        match is_wrong {
            true => Err(ToolError::usage(text)),
            false => Ok(()),
        }
    }

    /// Creates Kafka's error about an option that needs another one.
    pub fn unavailable(name: &str) -> ToolError {
        ToolError::Usage(format!(
            "Option(s) [{name}] are unavailable given other options on the command line"
        ))
    }

    /// Creates Kafka's error about two options that exclude each other.
    pub fn conflict(one: &str, other: &str) -> ToolError {
        ToolError::Usage(format!(
            "Option \"[{one}]\" can't be used with option \"[{other}]\""
        ))
    }

    /// Fails if the client has noted that something is lacking.
    pub fn if_incomplete(client: &client::ToolClusterClient) -> ToolResult {
        match client.is_incomplete() {
            true => Err(ToolError::Incomplete),
            false => Ok(()),
        }
    }

    /// Returns whether the reader of the output has closed it, as `head` does.
    pub fn is_broken_pipe(&self) -> bool {
        matches!(self, ToolError::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

/// Runs a tool that prints its result to standard output, and its error to standard error.
pub fn run_tool<O>(tool: fn(&O, &mut dyn Write) -> ToolResult, options: &O) -> ExitCode {
    let result = tool(options, &mut terminal::stdout());
    exit_code(result, |failure| note!("{failure}"))
}

/// Passes a failure to `report`, unless the reader of the output has closed it.
pub fn exit_code(result: ToolResult, report: impl FnOnce(ToolError)) -> ExitCode {
    match result {
        Ok(()) => return ExitCode::SUCCESS,
        Err(failure) if failure.is_broken_pipe() => {}
        Err(failure) => report(failure),
    }
    ExitCode::FAILURE
}
