//! Completes the options with which all tools connect. They may stand before or after any subcommand, and those that are
//! missing come from the environment and from the client's file.
//!
//! The server is the first of: an option, `bootstrap.servers` in the file of an option, [`SERVER_VARIABLE`], and
//! `bootstrap.servers` in the file of [`CONFIG_VARIABLE`]. So a file that is given names the cluster that it is for.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::{Arg, Command};

use crate::input_file;

const SERVER_VARIABLE: &str = "CHIPLOG_BOOTSTRAP_SERVER";
const CONFIG_VARIABLE: &str = "CHIPLOG_COMMAND_CONFIG";
const SERVER: &str = "bootstrap-server";
const CONTROLLER: &str = "bootstrap-controller";
const CONFIG: &str = "command-config";

/// A command line, divided at its subcommands.
struct Line<'c> {
    /// The program and each subcommand, with its name and the words up to the next one.
    parts: Vec<(&'c Command, Vec<OsString>)>,
    /// The common options that were taken out of those words.
    common: Vec<(&'static str, OsString)>,
    /// The common options that stay where they are.
    placed: Vec<(&'static str, OsString)>,
    /// The long names of the other options.
    others: Vec<&'c str>,
}

/// `words` begin with the name of the program, and have the full names of options. `program` must be built.
pub fn complete(
    program: &Command,
    words: Vec<OsString>,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Vec<OsString> {
    let mut line = Line::of(program, words);
    let variable = |name| variable(name).filter(|it| !it.is_empty());
    if line.owner_of(SERVER).is_some() {
        let given_file = line.value_of(CONFIG);
        let default_file = variable(CONFIG_VARIABLE).filter(|_| given_file.is_none());
        if line.needs_server() {
            let server = (servers_in(given_file).or_else(|| variable(SERVER_VARIABLE)))
                .or_else(|| servers_in(default_file.as_ref()));
            line.common.extend(server.map(|it| (SERVER, it)));
        }
        line.common.extend(default_file.map(|it| (CONFIG, it)));
    }
    line.into_words()
}

/// A pipe can be read only once, which is left to the tool. A file that cannot be read names an empty list, so that the
/// tool gets as far as to report the file.
fn servers_in(file: Option<&OsString>) -> Option<OsString> {
    let path = (file.map(Path::new)).filter(|it| it.is_file() || !it.exists())?;
    let servers = input_file::property(path, "bootstrap.servers");
    servers.unwrap_or(Some(String::new())).map(OsString::from)
}

impl<'c> Line<'c> {
    fn of(program: &'c Command, words: Vec<OsString>) -> Self {
        let mut words = words.into_iter().peekable();
        let mut line = Line {
            parts: vec![(program, Vec::from_iter(words.next()))],
            common: Vec::new(),
            placed: Vec::new(),
            others: Vec::new(),
        };
        while let Some(word) = words.next() {
            let (command, own) = line.parts.last_mut().expect("the program is the first");
            let (command, text) = (*command, word.to_string_lossy().into_owned());
            let (long, value) = name_and_value(command, &text);
            let option = option_of(command, long);
            let common = [SERVER, CONTROLLER, CONFIG].into_iter().find(|it| {
                *it == long || option.is_some_and(|own| option_of(command, it) == Some(own))
            });
            let is_value = |next: &OsString| !next.as_encoded_bytes().starts_with(b"--");
            if let Some(common) = common
                && let Some(value) = value
                    .map(OsString::from)
                    .or_else(|| words.next_if(is_value))
            {
                // Without it, the word before might take the word after it for its value.
                if option.is_some() && !command.has_subcommands() {
                    own.push(word_of(common, &value));
                    line.placed.push((common, value));
                } else {
                    line.common.push((common, value));
                }
            } else if let Some(subcommand) = command.find_subcommand(&text) {
                line.parts.push((subcommand, vec![word]));
            } else {
                let counts = option.and_then(Arg::get_num_args);
                let has_value = value.is_none() && counts.is_some_and(|it| it.min_values() > 0);
                let following = if text == "--" {
                    usize::MAX
                } else {
                    has_value.into()
                };
                own.extend([word].into_iter().chain(words.by_ref().take(following)));
                line.others.extend(option.and_then(Arg::get_long));
            }
        }
        line
    }

    /// The position of the last command that has an option. The own options of `cluster` are not for its subcommands.
    fn owner_of(&self, name: &str) -> Option<usize> {
        (0..self.parts.len()).rfind(|at| {
            let (command, is_last) = (self.parts[*at].0, at + 1 == self.parts.len());
            option_of(command, name).is_some()
                && (is_last || !command.is_args_conflicts_with_subcommands_set())
        })
    }

    fn value_of(&self, name: &str) -> Option<&OsString> {
        let mut all = self.common.iter().chain(&self.placed);
        all.find(|it| it.0 == name).map(|it| &it.1)
    }

    fn needs_server(&self) -> bool {
        let is_named = self
            .value_of(SERVER)
            .or(self.value_of(CONTROLLER))
            .is_some();
        let has = |option| self.others.contains(&option);
        match self.parts.last().map(|it| it.0.get_name()) {
            _ if is_named || has("help") || has("version") => false,
            Some("console-producer") => !has("broker-list"),
            // Otherwise it asks an HTTP port.
            Some("health") => has("broker"),
            _ => true,
        }
    }

    /// An option that no command has goes to the last one, for clap to report.
    fn into_words(mut self) -> Vec<OsString> {
        for (name, value) in std::mem::take(&mut self.common).into_iter().rev() {
            let owner = self.owner_of(name).unwrap_or(self.parts.len() - 1);
            self.parts[owner].1.insert(1, word_of(name, &value));
        }
        self.parts.into_iter().flat_map(|it| it.1).collect()
    }
}

/// The long name of the option that a word begins with, or an empty one, and the value that is attached to it.
fn name_and_value<'a>(command: &'a Command, word: &'a str) -> (&'a str, Option<&'a str>) {
    if let Some(long) = word.strip_prefix("--") {
        return long
            .split_once('=')
            .map_or((long, None), |it| (it.0, Some(it.1)));
    }
    let mut options = command.get_arguments();
    let short = options.find_map(|it| {
        let rest = word.strip_prefix('-')?.strip_prefix(it.get_short()?)?;
        let value = rest.strip_prefix('=').unwrap_or(rest);
        Some((it.get_long()?, Some(value).filter(|it| !it.is_empty())))
    });
    short.unwrap_or_default()
}

fn word_of(name: &str, value: &OsStr) -> OsString {
    OsString::from_iter([OsStr::new(&format!("--{name}=")), value])
}

fn option_of<'c>(command: &'c Command, long: &str) -> Option<&'c Arg> {
    let mut options = command.get_arguments();
    options.find(|it| {
        it.get_long() == Some(long) || it.get_all_aliases().unwrap_or_default().contains(&long)
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    /// Checks lines with these values of the two variables. In both, `FILE` stands for a file that names `f:1`.
    fn check(variables: [&str; 2], cases: &[(&str, &str)]) {
        let mut program = crate::TopLevelCliArgs::command();
        program.build();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "bootstrap.servers=f:1\r\n").unwrap();
        let with_file = |text: &str| text.replace("FILE", file.path().to_str().unwrap());
        let variable =
            |name: &str| Some(with_file(variables[usize::from(name == CONFIG_VARIABLE)]).into());
        for (given, meant) in cases {
            let [given, meant] = [given, meant].map(|it| with_file(&format!("chiplog {it}")));
            let words = complete(
                &program,
                given.split(' ').map(OsString::from).collect(),
                variable,
            );
            assert_eq!(words, Vec::from_iter(meant.split(' ')));
        }
    }

    #[test]
    #[rustfmt::skip]
    fn options_go_to_the_command_that_has_them() {
        check(["", ""], &[
            ("--bootstrap-server a topics --list", "topics --bootstrap-server=a --list"),
            ("features describe --bootstrap-controller=a", "features --bootstrap-controller=a describe"),
            ("cluster --bootstrap-server a retire 4", "cluster retire --bootstrap-server=a 4"),
            ("topics --topic --bootstrap-server -- --command-config", "topics --topic --bootstrap-server -- --command-config"),
            ("bench run --json --bootstrap-server a w", "bench run --json --bootstrap-server=a w"),
            ("topics --bootstrap-server --list", "topics --bootstrap-server --list"),
        ]);
    }

    #[test]
    #[rustfmt::skip]
    fn what_is_given_wins_over_the_environment() {
        check(["e:1", "other"], &[
            ("topics", "topics --bootstrap-server=e:1 --command-config=other"),
            ("topics --bootstrap-server a", "topics --command-config=other --bootstrap-server=a"),
            ("cluster cluster-id -ba", "cluster cluster-id --command-config=other --bootstrap-server=a"),
            ("topics --command-config missing", "topics --bootstrap-server= --command-config=missing"),
            ("acls --bootstrap-controller a", "acls --command-config=other --bootstrap-controller=a"),
            ("console-consumer --consumer.config FILE", "console-consumer --bootstrap-server=f:1 --command-config=FILE"),
            ("console-producer --broker-list a", "console-producer --command-config=other --broker-list a"),
            ("health ready", "health --command-config=other ready"),
            ("cluster init --dir d h", "cluster init --dir d h"),
            ("bench compare w", "bench compare w"),
        ]);
        check(["", "FILE"], &[("cluster", "cluster --bootstrap-server=f:1 --command-config=FILE")]);
    }
}
