//! Shows: franz-go works in cooperative groups and with transactions.

use std::process::Command;

use crate::program::fetched;
use crate::scenarios;

pub fn franz_go(scenario: &str, words: &[String]) -> Command {
    let mut command = Command::new(fetched("go/franz-go"));
    command.arg(scenario).args(words);
    command
}

#[test]
fn franz_go_groups_rebalance_and_resume() {
    scenarios::group(|words| franz_go("group", words));
}

#[test]
fn franz_go_consumer_groups_rebalance_and_resume() {
    scenarios::consumer_group(|words| franz_go("consumer-group", words));
}

#[test]
fn franz_go_copies_exactly_once() {
    scenarios::transactions(|words| franz_go("transactions", words));
}
