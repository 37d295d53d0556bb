//! Java's `jdk.tls.disabledAlgorithms` and `jdk.certpath.disabledAlgorithms`: names with optional conditions,
//! such as `TLSv1.2, RSA keySize < 3072, SHA1 jdkCA & usage TLSServer`.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use x509_parser::time::ASN1Time;

use crate::jvm::Jvm;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DisabledAlgorithms(Vec<Rule>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    /// Normalized. That of a cipher suite may have wildcards.
    name: String,
    conditions: Vec<Condition>,
    origin: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Condition {
    KeySize(&'static [Ordering], usize),
    /// One of these must apply. `jdkCA` is treated as a usage.
    Usage(Vec<String>),
    /// `2030-01-31`.
    DenyAfter(String),
}

/// One use of an algorithm.
#[derive(Clone, Copy, Default)]
pub(super) struct AlgorithmUse<'u> {
    /// Java's names for it and for its parts, separated by spaces.
    pub names: &'u str,
    pub key_bits: Option<usize>,
    pub usages: &'u [&'u str],
}

impl DisabledAlgorithms {
    pub fn of(jvm: &Jvm, name: &str) -> Result<DisabledAlgorithms, String> {
        let Some(property) = jvm.security(name) else {
            return Ok(DisabledAlgorithms::default());
        };
        let entries = property
            .list()
            .flat_map(|entry| match entry.strip_prefix("include ") {
                Some(other) => jvm
                    .security(other.trim())
                    .into_iter()
                    .flat_map(|it| it.list())
                    .collect(),
                None => vec![entry],
            });
        let rules = entries.map(|entry| {
            let origin = format!("'{entry}' of {}", property.origin);
            // Some curves have a name with a space.
            let entry = entry.strip_prefix("X9.62 ").unwrap_or(entry);
            let (name, conditions) = entry.split_once(char::is_whitespace).unwrap_or((entry, ""));
            let conditions: Option<_> = conditions
                .split_terminator('&')
                .map(Condition::parse)
                .collect();
            Ok(Rule {
                name: normalized(name),
                conditions: conditions.ok_or_else(|| {
                    format!("{origin}: a condition must be keySize, usage, jdkCA or denyAfter")
                })?,
                origin,
            })
        });
        rules.collect::<Result<_, _>>().map(DisabledAlgorithms)
    }

    /// The rule that forbids the use, for messages.
    pub fn forbidding(&self, used: AlgorithmUse<'_>) -> Option<&str> {
        let names: Vec<String> = used.names.split(' ').map(normalized).collect();
        let applies = |rule: &&Rule| {
            names.iter().any(|name| matches(&rule.name, name))
                && rule.conditions.iter().all(|it| it.is_met(used))
        };
        self.0.iter().find(applies).map(|rule| &*rule.origin)
    }
}

impl Condition {
    fn parse(text: &str) -> Option<Condition> {
        let text = text.to_lowercase();
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["keysize", operator, bits] => {
                let orders: &[Ordering] = match operator {
                    "<" => &[Less],
                    "<=" => &[Less, Equal],
                    "==" => &[Equal],
                    "!=" => &[Less, Greater],
                    ">=" => &[Greater, Equal],
                    ">" => &[Greater],
                    _ => return None,
                };
                Some(Condition::KeySize(orders, bits.parse().ok()?))
            }
            ["usage", ref usages @ ..] | ref usages @ ["jdkca"] => Some(Condition::Usage(
                usages.iter().copied().map(normalized).collect(),
            )),
            ["denyafter", date] if date.split('-').map(str::len).eq([4, 2, 2]) => {
                Some(Condition::DenyAfter(date.to_owned()))
            }
            _ => None,
        }
    }

    fn is_met(&self, used: AlgorithmUse<'_>) -> bool {
        match self {
            Condition::KeySize(orders, bits) => used
                .key_bits
                .is_some_and(|it| orders.contains(&it.cmp(bits))),
            Condition::Usage(usages) => used
                .usages
                .iter()
                .any(|it| usages.contains(&normalized(it))),
            Condition::DenyAfter(date) => {
                let today = ASN1Time::now().to_datetime().date().to_string();
                today >= *date
            }
        }
    }
}

/// `SHA-256` and `sha256` are the same.
fn normalized(name: &str) -> String {
    name.to_lowercase().replace('-', "")
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, others)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (middle, suffix) = others.rsplit_once('*').unwrap_or(("", others));
    let between = name
        .strip_prefix(prefix)
        .and_then(|it| it.strip_suffix(suffix));
    between.is_some_and(|between| {
        let rest = middle
            .split('*')
            .try_fold(between, |rest, piece| Some(rest.split_once(piece)?.1));
        rest.is_some()
    })
}
