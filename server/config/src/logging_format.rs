//! The form of the node's log lines.

use super::ServerConfig;

/// `chiplog.logging.format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLineFormat {
    /// The layout of Kafka's Log4j configuration.
    Text,
    /// One object on each line.
    Json,
}

impl ServerConfig {
    /// The form in which the program is to write log lines.
    pub fn logging_format(&self) -> LogLineFormat {
        match self.values.text("chiplog.logging.format").as_deref() {
            Some("json") => LogLineFormat::Json,
            _ => LogLineFormat::Text,
        }
    }
}
