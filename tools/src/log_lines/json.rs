//! A log line as a JSON object: `time`, `level`, `logger`, `message`, and the event's other values in `fields`.

use std::fmt;

use logging::text::json_for_terminals;
use serde_json::{Map, Value};
use tracing::Event;
use tracing::field::{Field, Visit};

/// Integers beyond this are written as text, since many readers of JSON would round them.
const EXACT_INTEGER_MAX: u64 = 1 << 53;

#[derive(Default)]
struct JsonLogFieldCollector(Map<String, Value>);

/// Returns the line without its line break. `repeats` is appended to the message.
pub fn line(event: &Event<'_>, logger: &str, repeats: &str) -> String {
    let mut fields = JsonLogFieldCollector::default();
    event.record(&mut fields);
    let message = match fields.0.remove("message") {
        Some(Value::String(message)) => message,
        other => other.map(|it| it.to_string()).unwrap_or_default(),
    };
    let time = chrono::Local::now().to_rfc3339_opts(chrono::SecondsFormat::Millis, true);
    let level = event.metadata().level();
    let (logger, message) = (Value::from(logger), Value::from(message + repeats));
    let mut line =
        format!(r#"{{"time":"{time}","level":"{level}","logger":{logger},"message":{message}"#);
    if !fields.0.is_empty() {
        line.push_str(&format!(r#","fields":{}"#, Value::Object(fields.0)));
    }
    line.push('}');
    json_for_terminals(line)
}

/// The text that a value in Rust's quotes stands for. JSON has quotes of its own, and a reader searches for the text.
fn unquoted(value: &str) -> Option<String> {
    let mut letters = value.strip_prefix('"')?.strip_suffix('"')?.chars();
    let mut text = String::new();
    while let Some(letter) = letters.next() {
        text.push(match letter {
            '"' => return None,
            '\\' => match letters.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                '0' => '\0',
                'u' => {
                    let (digits, rest) = letters.as_str().strip_prefix('{')?.split_once('}')?;
                    letters = rest.chars();
                    char::from_u32(u32::from_str_radix(digits, 16).ok()?)?
                }
                escaped @ ('"' | '\\') => escaped,
                _ => return None,
            },
            letter => letter,
        });
    }
    Some(text)
}

impl JsonLogFieldCollector {
    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}

impl Visit for JsonLogFieldCollector {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = format!("{value:?}");
        let plain = unquoted(&text).filter(|_| field.name() != "message");
        self.add(field, plain.unwrap_or(text));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        match value.unsigned_abs() <= EXACT_INTEGER_MAX {
            true => self.add(field, value),
            false => self.add(field, value.to_string()),
        }
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        match value <= EXACT_INTEGER_MAX {
            true => self.add(field, value),
            false => self.add(field, value.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use test_rng::Rng;

    use super::*;

    #[test]
    fn a_quoted_text_is_restored_and_other_values_stay() {
        let letters = [
            '"', '\'', '\\', 'u', '{', '}', '0', '\0', '\n', '\r', '\t', '\u{1b}', 'ä',
        ];
        for seed in 0..2000 {
            let rng = &mut Rng::scrambled(seed);
            let text = String::from_iter((0..seed % 9).map(|_| rng.one_of(&letters)));
            assert_eq!(unquoted(&format!("{text:?}")), Some(text.clone()));
            if let Some(plain) = unquoted(&format!("\"{text}\"")) {
                assert!(plain.len() <= text.len(), "seed {seed}");
            }
        }
        for value in ["a", "\"", r#""a"..."#, r#""a", "b""#] {
            assert_eq!(unquoted(value), None);
        }
    }

    #[test]
    fn controls_are_escaped_and_keep_their_meaning() {
        let text = "a\n\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{202e}ä\"";
        let line = json_for_terminals(Value::from(text).to_string());
        assert_eq!(line, r#""a\n\u001b[2J\u007f\u009b\u2028\u202eä\"""#);
        assert_eq!(serde_json::from_str::<String>(&line).unwrap(), text);
    }
}
