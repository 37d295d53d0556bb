//! Reads the fields of the JSON files that Kafka's tools take. Errors name the field and what was found.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::tool_error::{ToolError, ToolResult};
use client::ClientTopicPartition;

/// An error shows this many characters of a wrong value.
const SHOWN_CHARS_MAX: usize = 200;

/// Parses a file, which must be an object.
pub fn object(text: &str) -> ToolResult<Value> {
    if text.trim().is_empty() {
        return Err(ToolError::message("The JSON file is empty"));
    }
    let json: Value = serde_json::from_str(text).map_err(|error| {
        ToolError::message(format!("The input string is not a valid JSON: {error}"))
    })?;
    match json.is_object() {
        true => Ok(json),
        false => Err(expected("JSON object", &json)),
    }
}

/// Returns a field that an object must have.
pub fn field<'a>(object: &'a Value, name: &str) -> ToolResult<&'a Value> {
    let missing = || format!("No such field exists: `{name}` in {}", shown(object));
    object
        .get(name)
        .ok_or_else(|| ToolError::Message(missing()))
}

/// Returns the fields `topic` and `partition`.
pub fn topic_partition(object: &Value) -> ToolResult<ClientTopicPartition> {
    let topic = string(field(object, "topic")?)?;
    let partition = integer(field(object, "partition")?)?;
    Ok(ClientTopicPartition::new(topic, partition))
}

pub fn list<T>(json: &Value, element: impl Fn(&Value) -> ToolResult<T>) -> ToolResult<Vec<T>> {
    let elements = json
        .as_array()
        .ok_or_else(|| expected("JSON array", json))?;
    elements.iter().map(element).collect()
}

pub fn string(json: &Value) -> ToolResult<String> {
    let text = json.as_str().map(str::to_owned);
    text.ok_or_else(|| expected("`String` value", json))
}

pub fn integer(json: &Value) -> ToolResult<i32> {
    let number = json.as_i64().and_then(|it| i32::try_from(it).ok());
    number.ok_or_else(|| expected("`Integer` value", json))
}

/// Returns the items that occur more than once, sorted.
pub fn duplicates<T: Ord + Copy>(items: impl IntoIterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(|it| !seen.insert(*it)).collect()
}

fn expected(what: &str, found: &Value) -> ToolError {
    ToolError::Message(format!("Expected {what}, received {}", shown(found)))
}

fn shown(json: &Value) -> String {
    let text = json.to_string();
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
