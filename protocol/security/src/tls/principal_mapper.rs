//! Maps the subject of a client's certificate to a user name: `ssl.principal.mapping.rules`.
//!
//! Rules are separated by commas, and the first one that applies gives the name. `DEFAULT` keeps the subject.
//! `RULE:pattern/replacement/` applies if its pattern matches the whole subject, and may end in `L` or `U` for
//! lower or upper case. A backslash protects a slash.

use std::sync::Arc;

use super::printable;
use crate::java_pattern::JavaRegexWithReplacement;

/// The longest subject that patterns are matched with, which limits their time.
const SUBJECT_BYTES_MAX: usize = 4096;

/// The rules, compiled.
#[derive(Clone, Debug)]
pub struct SslPrincipalMapper {
    text: String,
    rules: Arc<[SslPrincipalMappingRule]>,
}

/// Why a client with an accepted certificate has no principal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SslPrincipalMappingError {
    /// No rule matches the subject.
    #[error("no rule of ssl.principal.mapping.rules matches the subject {0}")]
    NoRule(String),
    /// Whether a rule matches is not known, so the later ones are not tried.
    #[error(
        "rule {number} of ssl.principal.mapping.rules cannot be applied to the subject {subject}: {cause}"
    )]
    Undecided {
        /// The position of the rule, from 1.
        number: usize,
        /// The subject, as far as it is printed.
        subject: String,
        /// The limit that was reached.
        cause: String,
    },
    /// The certificate cannot be parsed.
    #[error("the certificate is malformed")]
    MalformedCertificate,
}

#[derive(Debug)]
enum SslPrincipalMappingRule {
    Default,
    Replace(Box<JavaRegexWithReplacement>, SslPrincipalCaseConversion),
}

#[derive(Clone, Copy, Debug)]
enum SslPrincipalCaseConversion {
    Unchanged,
    Lower,
    Upper,
}

impl SslPrincipalMapper {
    /// Parses the rules. The error names the rule and the cause.
    pub fn parse(text: &str) -> Result<SslPrincipalMapper, String> {
        let mut rules = Vec::new();
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches(|char: char| char == ',' || char.is_ascii_whitespace());
            if rest.is_empty() {
                break;
            }
            let (number, rule) = (rules.len() + 1, rest);
            let parsed = SslPrincipalMappingRule::parse(&mut rest);
            rules.push(parsed.map_err(|cause| {
                format!(
                    "rule {number}, at '{}', is invalid: {cause}",
                    printable(rule)
                )
            })?);
        }
        Ok(SslPrincipalMapper {
            text: text.to_owned(),
            rules: rules.into(),
        })
    }

    /// The user name for a subject in the form of RFC 2253.
    pub fn name(&self, subject: &str) -> Result<String, SslPrincipalMappingError> {
        for (rule, number) in self.rules.iter().zip(1..) {
            let name =
                rule.apply(subject)
                    .map_err(|cause| SslPrincipalMappingError::Undecided {
                        number,
                        subject: printable(subject),
                        cause,
                    })?;
            if let Some(name) = name {
                return Ok(name);
            }
        }
        Err(SslPrincipalMappingError::NoRule(printable(subject)))
    }
}

impl PartialEq for SslPrincipalMapper {
    fn eq(&self, other: &SslPrincipalMapper) -> bool {
        self.text == other.text
    }
}

impl Eq for SslPrincipalMapper {}

impl SslPrincipalMappingRule {
    /// Parses the rule at the start of `rest`, and removes it.
    fn parse(rest: &mut &str) -> Result<SslPrincipalMappingRule, String> {
        let rule = if take(rest, "DEFAULT") {
            SslPrincipalMappingRule::Default
        } else if take(rest, "RULE:") {
            let pattern = take_to_slash(rest).ok_or("the / after the pattern is missing")?;
            let replacement =
                take_to_slash(rest).ok_or("the / after the replacement is missing")?;
            let case = if take(rest, "L") {
                SslPrincipalCaseConversion::Lower
            } else if take(rest, "U") {
                SslPrincipalCaseConversion::Upper
            } else {
                SslPrincipalCaseConversion::Unchanged
            };
            SslPrincipalMappingRule::Replace(
                Box::new(JavaRegexWithReplacement::new(pattern, replacement)?),
                case,
            )
        } else {
            return Err("it must be DEFAULT or RULE:pattern/replacement/".to_owned());
        };
        match rest.trim_ascii_start().chars().next() {
            None | Some(',') => Ok(rule),
            Some(_) => Err(format!("a comma is expected before '{}'", printable(rest))),
        }
    }

    fn apply(&self, subject: &str) -> Result<Option<String>, String> {
        let SslPrincipalMappingRule::Replace(replacement, case) = self else {
            return Ok(Some(subject.to_owned()));
        };
        if subject.len() > SUBJECT_BYTES_MAX {
            return Err(format!("it is longer than {SUBJECT_BYTES_MAX} bytes"));
        }
        Ok(replacement.apply(subject)?.map(|name| match case {
            SslPrincipalCaseConversion::Unchanged => name,
            SslPrincipalCaseConversion::Lower => name.to_lowercase(),
            SslPrincipalCaseConversion::Upper => name.to_uppercase(),
        }))
    }
}

fn take(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix)
        .map(|after| *rest = after)
        .is_some()
}

/// Removes the text up to the next slash that no backslash protects, and that slash.
fn take_to_slash<'t>(rest: &mut &'t str) -> Option<&'t str> {
    let mut is_escaped = false;
    let end = rest.find(|char| {
        let is_end = char == '/' && !is_escaped;
        is_escaped = char == '\\' && !is_escaped;
        is_end
    })?;
    let text = &rest[..end];
    *rest = &rest[end + 1..];
    Some(text)
}
