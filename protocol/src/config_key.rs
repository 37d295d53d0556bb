//! A configuration key: its type, default and allowed values, and how its value is parsed. The
//! tables of topic keys (`topic_config`) and of broker keys (in the server) consist of these.
//!
//! Invariant: the default of a key passes the key's own check; a test verifies this for all keys.
//!
//! Error messages are Kafka's, since clients show them and tools search for them.

use std::fmt;

use crate::metadata_version::MetadataVersion;

/// The type of a value, as DescribeConfigs numbers them (KIP-569).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigType {
    /// `true` or `false`, in any case.
    Boolean = 1,
    /// Text, trimmed.
    String,
    /// 32 bits, signed.
    Int,
    /// 16 bits, signed.
    Short,
    /// 64 bits, signed.
    Long,
    /// Double precision.
    Double,
    /// Strings separated by commas.
    List,
    /// The name of a Java class. It is accepted as text, since no class is loaded.
    Class,
    /// A string that is never shown.
    Password,
}

impl ConfigType {
    /// The number in a DescribeConfigs response.
    pub fn wire_id(self) -> i8 {
        self as i8
    }

    /// The name in Kafka's error messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// A parsed value. `Short`, `Int` and `Long` keys all give `Whole`, in the range of the type.
#[derive(Clone, Debug, PartialEq)]
pub enum ConfigValue {
    /// Null: the key is not set and has no default.
    Absent,
    /// The value of a Boolean key.
    Boolean(bool),
    /// The value of a Short, Int or Long key.
    Whole(i64),
    /// The value of a Double key.
    Double(f64),
    /// The value of a String, Class or Password key.
    Text(String),
    /// The value of a List key.
    List(Vec<String>),
}

impl fmt::Display for ConfigValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("null"),
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Whole(value) => write!(f, "{value}"),
            Self::Double(value) => f.write_str(&java_double(*value)),
            Self::Text(value) => f.write_str(value),
            Self::List(values) => write!(f, "[{}]", values.join(", ")),
        }
    }
}

/// A double as Java prints it: `0.5`, `1.0`, `1.7976931348623157E308`.
pub fn java_double(value: f64) -> String {
    let size = value.abs();
    if value == 0.0 || (1e-3..1e7).contains(&size) {
        return format!("{value:?}");
    }
    if !value.is_finite() {
        return match (value.is_nan(), value > 0.0) {
            (true, _) => "NaN".into(),
            (false, true) => "Infinity".into(),
            (false, false) => "-Infinity".into(),
        };
    }
    let text = format!("{value:e}").replace('e', "E");
    match text.split_once('E') {
        Some((digits, power)) if !digits.contains('.') => format!("{digits}.0E{power}"),
        _ => text,
    }
}

/// The allowed values of a key, beyond its type.
#[derive(Clone, Copy, Debug)]
pub enum ConfigValidator {
    /// Any value of the type.
    Any,
    /// A number of at least this.
    AtLeast(i64),
    /// A number from the first to the second, inclusive.
    Between(f64, f64),
    /// A number from the first to the second, inclusive, or the third (-1 for gzip).
    BetweenOr(i64, i64, i64),
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// One of these strings, in any case.
    OneOfAnyCase(&'static [&'static str]),
    /// One of these Java classes, which are built in.
    ClassOf(&'static [&'static str]),
    /// A list of these strings.
    ListOf(&'static [&'static str]),
    /// A string that is not empty.
    NonEmpty,
    /// A list that is not empty if it is set.
    NonEmptyList,
    /// A version such as `3.9-IV0`.
    MetadataVersion,
    /// `*`, or `partition:broker` pairs.
    ThrottledReplicas,
}

/// When a change of a broker key takes effect (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigUpdateMode {
    /// Only at the next start.
    ReadOnly,
    /// At once, for one broker.
    PerBroker,
    /// At once, for one broker or as the cluster's default.
    ClusterWide,
}

impl ConfigUpdateMode {
    /// The name in Kafka's documentation.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReadOnly => "read-only",
            Self::PerBroker => "per-broker",
            Self::ClusterWide => "cluster-wide",
        }
    }
}

/// A row of a table of configuration keys.
#[derive(Clone, Copy, Debug)]
pub struct ConfigKey {
    /// The name in files and requests.
    pub name: &'static str,
    /// The type of the value.
    pub kind: ConfigType,
    /// The default as text; `None` is null.
    pub default: Option<&'static str>,
    /// The allowed values.
    pub check: ConfigValidator,
    /// When a change takes effect.
    pub update: ConfigUpdateMode,
    /// The description that DescribeConfigs returns.
    pub doc: &'static str,
}

/// An invalid value, with Kafka's error message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InvalidConfig {
    /// The complete error message.
    pub message: String,
}

impl InvalidConfig {
    /// `Invalid value <value> for configuration <name>: <reason>`.
    pub fn value(name: &str, value: impl fmt::Display, reason: impl fmt::Display) -> Self {
        let message = format!("Invalid value {value} for configuration {name}: {reason}");
        Self { message }
    }

    /// An error with this message.
    pub fn other(message: impl Into<String>) -> Self {
        let message = message.into();
        Self { message }
    }
}

impl ConfigKey {
    /// Whether the value is never shown.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Parses and checks a value.
    pub fn parse(&self, text: &str) -> Result<ConfigValue, InvalidConfig> {
        let value = self.parse_type(text)?;
        self.ensure(&value)?;
        Ok(value)
    }

    /// The parsed default.
    ///
    /// # Panics
    ///
    /// If the default is invalid; a test verifies this for all keys.
    pub fn default_value(&self) -> ConfigValue {
        let parsed = self
            .default
            .map_or(Ok(ConfigValue::Absent), |text| self.parse_type(text));
        parsed.expect("a key's default is of the key's type")
    }

    fn parse_type(&self, text: &str) -> Result<ConfigValue, InvalidConfig> {
        let trimmed = match self.kind {
            // As in Java: in ISO-8859-1 the last byte of a letter such as à is a no-break space.
            ConfigType::Password => text.trim_matches(|char| char <= ' '),
            _ => text.trim(),
        };
        let reject = |reason: &str| Err(InvalidConfig::value(self.name, text, reason));
        match self.kind {
            ConfigType::Boolean => match trimmed.to_ascii_lowercase().parse() {
                Ok(flag) => Ok(ConfigValue::Boolean(flag)),
                Err(_) => reject("Expected value to be either true or false"),
            },
            ConfigType::String | ConfigType::Class | ConfigType::Password => {
                Ok(ConfigValue::Text(trimmed.into()))
            }
            ConfigType::Short | ConfigType::Int | ConfigType::Long => {
                match parse_whole(self.kind, trimmed) {
                    Some(number) => Ok(ConfigValue::Whole(number)),
                    None => reject(&format!("Not a number of type {}", self.kind.name())),
                }
            }
            ConfigType::Double => match trimmed.parse::<f64>() {
                Ok(number) => Ok(ConfigValue::Double(number)),
                Err(_) => reject("Not a number of type DOUBLE"),
            },
            ConfigType::List if trimmed.is_empty() => Ok(ConfigValue::List(Vec::new())),
            ConfigType::List => Ok(ConfigValue::List(
                trimmed.split(',').map(|word| word.trim().into()).collect(),
            )),
        }
    }

    fn ensure(&self, value: &ConfigValue) -> Result<(), InvalidConfig> {
        use ConfigValidator as Check;
        use ConfigValue::{List, Text, Whole};
        let one_of = |words: &[&str]| format!("String must be one of: {}", words.join(", "));
        let reason = match (self.check, value) {
            (Check::AtLeast(least), _) if number(value) < least as f64 => {
                format!("Value must be at least {least}")
            }
            (Check::Between(least, _), _) if number(value) < least => {
                format!("Value must be at least {least}")
            }
            (Check::Between(_, most), _) if number(value) > most => {
                format!("Value must be no more than {most}")
            }
            (Check::BetweenOr(least, most, or), Whole(given))
                if given != &or && !(least..=most).contains(given) =>
            {
                format!("Value must be between {least} and {most} or equal to {or}")
            }
            (Check::OneOf(words), Text(given)) if !words.contains(&&**given) => one_of(words),
            (Check::OneOfAnyCase(words), Text(given))
                if !words.iter().any(|word| word.eq_ignore_ascii_case(given)) =>
            {
                let allowed = words.join(", ");
                format!("String must be one of (case insensitive): {allowed}")
            }
            (Check::ClassOf(names), Text(given)) if !names.contains(&&**given) => format!(
                "Class {given} could not be found. Java classes cannot be loaded; allowed: {}",
                names.join(", ")
            ),
            (Check::ListOf(words), List(given)) => {
                return match given.iter().find(|word| !words.contains(&&***word)) {
                    None => Ok(()),
                    Some(word) => Err(InvalidConfig::value(self.name, word, one_of(words))),
                };
            }
            (Check::NonEmpty, Text(given)) if given.is_empty() => "String must be non-empty".into(),
            (Check::MetadataVersion, Text(given)) if MetadataVersion::parse(given).is_none() => {
                format!("Version {given} is not a valid version")
            }
            (Check::ThrottledReplicas, List(given)) if !is_throttle(given) => format!(
                "{} must be the literal '*' or a list of replicas in the following format: \
                 [partitionId]:[brokerId],[partitionId]:[brokerId],...",
                self.name
            ),
            _ => return Ok(()),
        };
        Err(InvalidConfig::value(self.name, value, reason))
    }
}

/// Parses an integer in the type's range.
fn parse_whole(kind: ConfigType, text: &str) -> Option<i64> {
    match kind {
        ConfigType::Short => text.parse::<i16>().ok().map(i64::from),
        ConfigType::Int => text.parse::<i32>().ok().map(i64::from),
        _ => text.parse::<i64>().ok(),
    }
}

fn number(value: &ConfigValue) -> f64 {
    match value {
        ConfigValue::Whole(given) => *given as f64,
        ConfigValue::Double(given) => *given,
        _ => f64::NAN,
    }
}

fn is_throttle(entries: &[String]) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_pair = |entry: &String| match entry.split_once(':') {
        Some((partition, broker)) => digits(partition) && digits(broker),
        None => entry.is_empty(),
    };
    entries.iter().all(is_pair) || entries.concat() == "*"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(kind: ConfigType, check: ConfigValidator) -> ConfigKey {
        let update = ConfigUpdateMode::ReadOnly;
        ConfigKey {
            name: "some.key",
            kind,
            default: None,
            check,
            update,
            doc: "",
        }
    }

    #[test]
    fn errors_match_kafka() {
        let cases: [(ConfigKey, &str, &str); 8] = [
            (
                key(ConfigType::Int, ConfigValidator::Any),
                "x",
                "Invalid value x for configuration some.key: Not a number of type INT",
            ),
            (
                key(ConfigType::Int, ConfigValidator::AtLeast(14)),
                "5",
                "Invalid value 5 for configuration some.key: Value must be at least 14",
            ),
            (
                key(ConfigType::Double, ConfigValidator::Between(0.0, 1.0)),
                "2",
                "Invalid value 2.0 for configuration some.key: Value must be no more than 1",
            ),
            (
                key(ConfigType::Boolean, ConfigValidator::Any),
                "yes",
                "Invalid value yes for configuration some.key: Expected value to be either true or false",
            ),
            (
                key(ConfigType::String, ConfigValidator::OneOf(&["a", "b"])),
                "c",
                "Invalid value c for configuration some.key: String must be one of: a, b",
            ),
            (
                key(ConfigType::Class, ConfigValidator::ClassOf(&["a.B"])),
                "c.D",
                "Invalid value c.D for configuration some.key: Class c.D could not be found. \
                 Java classes cannot be loaded; allowed: a.B",
            ),
            (
                key(
                    ConfigType::List,
                    ConfigValidator::ListOf(&["compact", "delete"]),
                ),
                "delete,gone",
                "Invalid value gone for configuration some.key: String must be one of: compact, delete",
            ),
            (
                key(ConfigType::Int, ConfigValidator::BetweenOr(1, 9, -1)),
                "10",
                "Invalid value 10 for configuration some.key: Value must be between 1 and 9 or equal to -1",
            ),
        ];
        for (key, text, message) in cases {
            assert_eq!(key.parse(text).unwrap_err().message, message);
        }
    }

    #[test]
    fn doubles_are_formatted_like_java() {
        assert_eq!(java_double(0.5), "0.5");
        assert_eq!(java_double(1.0), "1.0");
        assert_eq!(java_double(f64::MAX), "1.7976931348623157E308");
        assert_eq!(java_double(1e7), "1.0E7");
        assert_eq!(java_double(0.0001), "1.0E-4");
    }

    #[test]
    fn throttles_are_validated() {
        let throttle = key(ConfigType::List, ConfigValidator::ThrottledReplicas);
        for text in ["", "*", "0:1", "0:1,12:3"] {
            assert!(throttle.parse(text).is_ok(), "{text}");
        }
        for text in ["**", "0:", "a:b", "0:1,x"] {
            assert!(throttle.parse(text).is_err(), "{text}");
        }
    }
}
