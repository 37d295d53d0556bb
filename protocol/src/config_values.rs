//! The values of a configuration file and command line, checked against a table of keys.
//!
//! Invariant: every value of a known key can be parsed.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::config_key::{ConfigKey, ConfigValue, InvalidConfig};

/// Returns the row of a key.
pub type ConfigKeyLookup = fn(&str) -> Option<&'static ConfigKey>;

/// The checked values of a configuration.
#[derive(Clone)]
pub struct ValidatedConfigValues {
    given: BTreeMap<String, String>,
    find: ConfigKeyLookup,
}

/// Shows only the keys: values may be passwords.
impl fmt::Debug for ValidatedConfigValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.given.keys()).finish()
    }
}

impl ValidatedConfigValues {
    /// Checks the values of all known keys. Unknown keys are kept, for a warning.
    pub fn new(
        given: BTreeMap<String, String>,
        find: ConfigKeyLookup,
    ) -> Result<Self, InvalidConfig> {
        for (name, text) in &given {
            if let Some(key) = find(name) {
                key.parse(text)?;
            }
        }
        Ok(Self { given, find })
    }

    /// All values that were set, including those of unknown keys.
    pub fn given(&self) -> &BTreeMap<String, String> {
        &self.given
    }

    /// Whether the key was set.
    pub fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// The keys that are in no table.
    pub fn unknown(&self) -> impl Iterator<Item = &str> {
        let names = self.given.keys().map(String::as_str);
        names.filter(|name| (self.find)(name).is_none())
    }

    /// The value of a key, or its default.
    ///
    /// # Panics
    ///
    /// If no table has the key.
    pub fn value(&self, name: &str) -> ConfigValue {
        let key = (self.find)(name).unwrap_or_else(|| panic!("no table has the key {name}"));
        match self.given.get(name) {
            Some(text) => key.parse(text).expect("values were checked"),
            None => key.default_value(),
        }
    }

    /// The value of an integer key; `None` is null.
    pub fn whole_if_set(&self, name: &str) -> Option<i64> {
        match self.value(name) {
            ConfigValue::Whole(number) => Some(number),
            ConfigValue::Absent => None,
            other => panic!("{name} is not an integer but {other}"),
        }
    }

    /// The value of an integer key.
    pub fn whole(&self, name: &str) -> i64 {
        self.whole_if_set(name)
            .unwrap_or_else(|| panic!("{name} has no default"))
    }

    /// The value of an integer key as a count; negative values become 0.
    pub fn count(&self, name: &str) -> usize {
        usize::try_from(self.whole(name)).unwrap_or(0)
    }

    /// The value of a key in milliseconds; negative values become 0.
    pub fn millis(&self, name: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.whole(name)).unwrap_or(0))
    }

    /// The value of a Boolean key.
    pub fn flag(&self, name: &str) -> bool {
        match self.value(name) {
            ConfigValue::Boolean(flag) => flag,
            other => panic!("{name} is not a Boolean but {other}"),
        }
    }

    /// The value of a Double key.
    pub fn ratio(&self, name: &str) -> f64 {
        match self.value(name) {
            ConfigValue::Double(number) => number,
            other => panic!("{name} is not a Double but {other}"),
        }
    }

    /// The value of a String key; `None` if it is null or empty.
    pub fn text(&self, name: &str) -> Option<String> {
        match self.value(name) {
            ConfigValue::Text(text) => Some(text).filter(|text| !text.is_empty()),
            ConfigValue::Absent => None,
            other => panic!("{name} is not a string but {other}"),
        }
    }

    /// The value of a List key; null gives an empty list.
    pub fn words(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            ConfigValue::List(words) => words,
            ConfigValue::Absent => Vec::new(),
            other => panic!("{name} is not a list but {other}"),
        }
    }
}
