//! The log levels from the variables with which Kafka's images configure Log4j.

use logging::levels;

use super::LOGGER;
use super::variables::ContainerEnvironmentVariables;
use crate::log_lines;

const ROOT_LEVEL: &str = "KAFKA_LOG4J_ROOT_LOGLEVEL";
const LOGGERS: &str = "KAFKA_LOG4J_LOGGERS";

/// Kafka's loggers that have a counterpart with another name.
const COUNTERPARTS: [(&str, &str); 5] = [
    ("kafka", "server"),
    ("kafka.controller", "controller"),
    ("kafka.coordinator", "coordinator"),
    ("kafka.log", "engine"),
    ("kafka.request.logger", "protocol"),
];

/// Takes the variables, and returns the levels in the form of `RUST_LOG`.
pub fn read(
    variables: &mut ContainerEnvironmentVariables,
    warnings: &mut Vec<String>,
) -> Result<String, String> {
    let root = variables.take(ROOT_LEVEL);
    let root = root.map_or(Ok("info"), |text| level(&text, ROOT_LEVEL))?;
    // Testcontainers waits for lines of the entry point, whatever the level is.
    let mut directives = format!("{},{LOGGER}=info", log_lines::with_libraries(root));
    let (own, mut unknown) = (levels::all(), Vec::new());
    let loggers = variables.take(LOGGERS).unwrap_or_default();
    for entry in loggers.split(',').filter(|entry| !entry.trim().is_empty()) {
        let malformed = || format!("{LOGGERS} must have the form LOGGER=LEVEL,LOGGER=LEVEL");
        let (name, text) = entry.split_once('=').ok_or_else(malformed)?;
        let (name, level) = (name.trim(), level(text, LOGGERS)?);
        let counterpart = COUNTERPARTS.iter().find(|(kafkas, _)| *kafkas == name);
        let logger = counterpart.map_or(name, |(_, ours)| ours);
        match logger != "root" && own.iter().any(|(known, _)| *known == logger) {
            true => directives.push_str(&format!(",{logger}={level}")),
            false => unknown.push(name),
        }
    }
    if !unknown.is_empty() {
        warnings.push(format!(
            "{LOGGERS} names loggers that do not exist here: {}.",
            unknown.join(", ")
        ));
    }
    Ok(directives)
}

fn level(text: &str, variable: &str) -> Result<&'static str, String> {
    match text.trim().to_uppercase().as_str() {
        "OFF" => Ok("off"),
        "FATAL" | "ERROR" => Ok("error"),
        "WARN" => Ok("warn"),
        "INFO" => Ok("info"),
        "DEBUG" => Ok("debug"),
        "TRACE" | "ALL" => Ok("trace"),
        _ => Err(format!(
            "{variable}: a level must be OFF, FATAL, ERROR, WARN, INFO, DEBUG, TRACE or ALL"
        )),
    }
}
