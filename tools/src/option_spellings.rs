//! Rewrites the spellings of options that Kafka's tools accept and clap does not: `-topic` is `--topic`.
//!
//! Invariant: values are never changed, even if they look like options.

use std::ffi::OsString;

use clap::{Arg, Command};

/// An abbreviation stands for one of these only if it fits no other option: `--ver` is `--verbose`. Scripts that were
/// written for Kafka 3.9 or for a chiplog without these options rely on that.
const YIELDING: &[&str] = &[
    "bootstrap-controller",
    "client-metrics",
    "command-config",
    "command-property",
    "delete-config",
    "disallow-replication-factor-change",
    "formatter-property",
    "reader-property",
    "share-group-state-decoder",
    "validate-regex",
    "version",
];

/// The options under this heading of the help yield in the same way.
pub const YIELDING_HEADING: &str = "Search (not in Kafka's tool)";

/// `words` begin with the name of the program. `program` must be built.
pub fn normalize(program: &Command, words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let (mut command, mut words) = (program, Vec::from_iter(words));
    let mut is_value = true;
    for word in &mut words {
        let was_value = std::mem::take(&mut is_value);
        let Some(text) = word.to_str().filter(|_| !was_value) else {
            continue;
        };
        if text == "--" {
            break;
        }
        let (spelling, value) = text.split_at(text.find('=').unwrap_or(text.len()));
        if let Some((name, option)) = find_option(command, spelling) {
            is_value =
                value.is_empty() && option.get_num_args().is_some_and(|it| it.min_values() > 0);
            *word = format!("--{name}{value}").into();
        } else if let Some(subcommand) = command.find_subcommand(text) {
            command = subcommand;
        }
    }
    words
}

/// The option with its full name, unless the spelling is unknown or ambiguous.
fn find_option<'c>(command: &'c Command, spelling: &str) -> Option<(&'c str, &'c Arg)> {
    let after_hyphen = spelling.strip_prefix('-')?;
    let given = after_hyphen.strip_prefix('-').unwrap_or(after_hyphen);
    let names = command.get_arguments().flat_map(|option| {
        let names = option
            .get_long()
            .into_iter()
            .chain(option.get_all_aliases().unwrap_or_default());
        names.map(move |name| (name, option))
    });
    let mut fitting =
        Vec::from_iter(names.filter(|(name, _)| !given.is_empty() && name.starts_with(given)));
    if let Some(exact) = fitting.iter().find(|(name, _)| *name == given) {
        return Some(*exact);
    }
    let letter = after_hyphen.chars().next()?;
    if let Some(short) = command
        .get_arguments()
        .find(|it| it.get_short() == Some(letter))
    {
        // A longer word has the value appended.
        return (given.len() == 1).then_some((short.get_long()?, short));
    }
    if fitting.len() > 1 {
        fitting.retain(|(name, option)| {
            !YIELDING.contains(name) && option.get_help_heading() != Some(YIELDING_HEADING)
        });
    }
    fitting.pop().filter(|_| fitting.is_empty())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn options_get_their_full_names_and_values_stay() {
        let mut program = crate::TopLevelCliArgs::command();
        program.build();
        for (given, meant) in [
            ("topics -list -topic=a=b", "topics --list --topic=a=b"),
            ("topics -topic -list -h", "topics --topic -list --help"),
            ("topics -nope - -- -list", "topics -nope - -- -list"),
            ("topics -under", "topics -under"),
            ("get-offsets -time -1", "get-offsets --time -1"),
            (
                "consumer-groups -state --ver",
                "consumer-groups --state --verbose",
            ),
            (
                "dump-log --f a --o --key b --with-k c",
                "dump-log --files a --offsets-decoder --key-decoder-class b --with-key c",
            ),
            ("configs --bootstrap a", "configs --bootstrap-server a"),
            (
                "storage format -cfile -t x",
                "storage format -cfile --cluster-id x",
            ),
            (
                "transactions describe -output json",
                "transactions describe --output json",
            ),
        ] {
            let words = ["chiplog"]
                .into_iter()
                .chain(given.split(' '))
                .map(OsString::from);
            let words = normalize(&program, words);
            assert_eq!(words[1..], Vec::from_iter(meant.split(' ')));
        }
    }
}
