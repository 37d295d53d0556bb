//! The patterns that Kafka 4 gives to RE2. The crate `regex` has nearly its syntax, but no `\Q...\E`.

use regex::Regex;

/// A pattern that must match a whole text. The error is one line.
pub fn whole(pattern: &str) -> Result<Regex, String> {
    let escapes = Regex::new(r"(?s)\\Q(.*?)(?:\\E|$)|\\.").expect("a valid pattern");
    let pattern = escapes.replace_all(pattern, |found: &regex::Captures<'_>| {
        found.get(1).map_or_else(
            || found[0].to_owned(),
            |quoted| regex::escape(quoted.as_str()),
        )
    });
    // `a)(b` would be valid inside the group.
    let compiled = Regex::new(&pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
    compiled.map_err(|error| {
        error
            .to_string()
            .rsplit("error: ")
            .next()
            .unwrap_or_default()
            .to_owned()
    })
}
