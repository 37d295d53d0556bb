//! Selects topics by a regular expression that matches whole names. Commas separate alternatives.

use security::java_pattern::CompiledJavaRegex;

use crate::tool_error::{ToolError, ToolResult};
use client::ClientTopicMetadata;

/// A pattern for names of topics.
pub struct TopicFilter {
    text: String,
    pattern: CompiledJavaRegex,
}

impl TopicFilter {
    pub fn new(pattern: &str) -> ToolResult<TopicFilter> {
        let text = with_alternatives(&pattern.replace(' ', ""));
        let text = text.trim().trim_matches(['"', '\'']);
        let invalid =
            |reason| ToolError::message(format!("{text} is an invalid regex. ({reason})"));
        let pattern = CompiledJavaRegex::whole(text).map_err(invalid)?;
        let text = text.to_owned();
        Ok(TopicFilter { text, pattern })
    }

    /// Returns the topics whose names match.
    pub fn choose(&self, topics: Vec<ClientTopicMetadata>) -> ToolResult<Vec<ClientTopicMetadata>> {
        let mut chosen = Vec::new();
        for topic in topics {
            if self.allows(&topic.name)? {
                chosen.push(topic);
            }
        }
        Ok(chosen)
    }

    /// Returns whether the whole name matches, or an error if matching takes too long.
    pub fn allows(&self, name: &str) -> ToolResult<bool> {
        let unknown = |reason| {
            let text = &self.text;
            ToolError::message(format!(
                "{text} cannot be matched with the topic {name}: {reason}"
            ))
        };
        self.pattern.matches(name).map_err(unknown)
    }
}

/// Replaces commas by `|`, except in repetitions such as `{1,3}`.
fn with_alternatives(pattern: &str) -> String {
    let mut is_in_braces = false;
    let letters = pattern.chars().map(|letter| {
        is_in_braces = letter == '{' || is_in_braces && letter != '}';
        match letter {
            ',' if !is_in_braces => '|',
            other => other,
        }
    });
    letters.collect()
}

/// Returns whether this is an internal topic, which `--exclude-internal` omits.
pub fn is_internal(topic: &ClientTopicMetadata) -> bool {
    let names = [
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
    ];
    topic.is_internal || names.contains(&topic.name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed<'n>(pattern: &str, names: &[&'n str]) -> Vec<&'n str> {
        let filter = TopicFilter::new(pattern).unwrap();
        let names = names.iter().copied();
        names.filter(|name| filter.allows(name).unwrap()).collect()
    }

    #[test]
    fn patterns_match_whole_names_and_commas_separate() {
        let names = ["ships", "harbours", "ships2", "a-ships", "__own"];
        for (pattern, expected) in [
            ("\"ships, har.*\"", &["ships", "harbours"][..]),
            ("(?!__).*", &names[..4]),
            (r"\Qships\E.{0,1}", &["ships", "ships2"]),
            // In Java, this matches one of the characters in the inner brackets.
            ("[[:alpha:]]+", &[]),
        ] {
            assert_eq!(allowed(pattern, &names), expected, "{pattern}");
        }
        assert!(TopicFilter::new("(").is_err());
    }

    #[test]
    fn patterns_that_take_too_long_are_errors() {
        let filter = TopicFilter::new("(?!x)(a|aa)+b").unwrap();
        let rejected = filter.allows(&"a".repeat(200)).unwrap_err();
        assert!(
            rejected.to_string().contains("cannot be matched"),
            "{rejected}"
        );
    }
}
