//! Reads the keys at the top of a YAML file, with their lines. Nested values are skipped, and never expanded.

use std::collections::HashMap;

use saphyr_parser::{Event, Parser, ScalarStyle};

pub(super) struct YamlEntry {
    pub key: String,
    pub line: usize,
    pub value: YamlValue,
}

#[derive(Clone, PartialEq)]
pub(super) enum YamlValue {
    Null,
    Scalar(std::rc::Rc<str>),
    /// A list or a mapping.
    Nested,
}

/// The error is a line and a cause.
pub(super) fn parse(yaml: &str) -> Result<Vec<YamlEntry>, (usize, String)> {
    let (mut entries, mut anchors) = (Vec::new(), HashMap::new());
    let (mut depth, mut key) = (0_usize, None);
    for event in Parser::new_from_str(yaml) {
        let (event, span) = event.map_err(|it| (it.marker().line(), it.info().to_owned()))?;
        let (line, level) = (span.start.line(), depth);
        let is_mapping = matches!(event, Event::MappingStart(..));
        let value = match event {
            Event::Scalar(text, style, anchor, _) => {
                let value = match (style, &*text) {
                    (ScalarStyle::Plain, "" | "~" | "null" | "Null" | "NULL") => YamlValue::Null,
                    (_, text) => YamlValue::Scalar(text.into()),
                };
                anchors.insert(anchor, value.clone());
                value
            }
            Event::Alias(anchor) => anchors.get(&anchor).cloned().unwrap_or(YamlValue::Nested),
            Event::MappingStart(..) | Event::SequenceStart(..) => {
                depth += 1;
                YamlValue::Nested
            }
            Event::MappingEnd | Event::SequenceEnd => {
                depth -= 1;
                continue;
            }
            _ => continue,
        };
        match (level, key.take(), value) {
            (2.., ..) | (0, _, YamlValue::Null) => {}
            (0, ..) if !entries.is_empty() => {
                return Err((
                    line,
                    "a second document begins; a file has one workload".into(),
                ));
            }
            (0, ..) if is_mapping => {}
            (1, None, YamlValue::Scalar(name)) => key = Some((name.to_string(), line)),
            (1, Some((key, line)), value) => entries.push(YamlEntry { key, line, value }),
            _ => return Err((line, "expected a key and a value, such as topics: 1".into())),
        }
    }
    Ok(entries)
}
