//! The errors of the tools. Each tool prints them with the words of Kafka's tool, to the same
//! stream, and exits with code 1.

use std::io;

use controller::config_key::InvalidConfig;

use crate::client;

/// Why a tool failed.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// The options are invalid.
    #[error("{0}")]
    Usage(String),
    /// An error that the tool detected.
    #[error("{0}")]
    Message(String),
    /// The value of a setting is invalid.
    #[error(transparent)]
    Setting(#[from] InvalidConfig),
    /// A request to the cluster failed.
    #[error("{0}")]
    Client(#[from] client::ClientError),
    /// The tool has done what it could, and has named what it lacks.
    #[error("ERROR The result is incomplete, because a part of the cluster is not available.")]
    Incomplete,
    /// The output could not be written.
    #[error("{0}")]
    Output(#[from] io::Error),
}

impl ToolError {
    /// Creates an error that the tool detected.
    pub fn message(text: impl Into<String>) -> ToolError {
        ToolError::Message(text.into())
    }

    /// Creates an error about invalid options.
    pub fn usage(text: impl Into<String>) -> ToolError {
        ToolError::Usage(text.into())
    }

    /// Fails if the client has noted that something is lacking.
    pub fn if_incomplete(client: &client::ClusterClient) -> Result<(), ToolError> {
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
