//! The patterns that Kafka 4 gives to RE2. The crate `regex` has nearly its syntax, but no `\Q...\E`, and its
//! classes such as `\w` are not limited to ASCII.

pub use regex::Regex;
use regex::RegexBuilder;

/// The length of a pattern.
const PATTERN_BYTES_MAX: usize = 32 << 10;
/// The size of a compiled pattern, to which the time of a match is proportional.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A pattern that must match a whole text. The error is one line.
pub fn whole(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("longer than {PATTERN_BYTES_MAX} bytes"));
    }
    let escapes = Regex::new(r"(?s)\\Q(.*?)(?:\\E|$)|\\.").expect("a valid pattern");
    let pattern = escapes.replace_all(pattern, |found: &regex::Captures<'_>| {
        found.get(1).map_or_else(
            || in_ascii(&found[0]).to_owned(),
            |quoted| regex::escape(quoted.as_str()),
        )
    });
    let compile = |pattern: &str| {
        RegexBuilder::new(pattern)
            .size_limit(COMPILED_BYTES_MAX)
            .build()
    };
    // `a)(b` would be valid inside the group.
    let compiled = compile(&pattern).and_then(|_| compile(&format!("^(?:{pattern})$")));
    compiled.map_err(|error| {
        error
            .to_string()
            .rsplit("error: ")
            .next()
            .unwrap_or_default()
            .to_owned()
    })
}

fn in_ascii(escape: &str) -> &str {
    match escape {
        r"\d" => "[0-9]",
        r"\D" => "[^0-9]",
        r"\w" => "[[:word:]]",
        r"\W" => "[[:^word:]]",
        r"\s" => r"[\t\n\f\r ]",
        r"\S" => r"[^\t\n\f\r ]",
        other => other,
    }
}
