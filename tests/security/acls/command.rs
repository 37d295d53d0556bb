//! `chiplog acls` beside kafka-acls.

use chiplog_tests::command_line::{assert_same, chiplog, chiplog_with_input};
use chiplog_tests::java::{self, Tool};

use super::*;

fn arguments<'a>(bootstrap: &'a str, command: &'a str) -> Vec<&'a str> {
    let connect = ["--bootstrap-server", bootstrap].into_iter();
    connect.chain(command.split(' ')).collect()
}

/// Kafka's order is undefined, and it prints spaces before the first entry and after the last.
fn lines(output: &str) -> Vec<String> {
    let mut lines: Vec<_> = output.lines().map(|it| it.trim().to_owned()).collect();
    lines.sort();
    lines
}

/// Runs commands with each tool on a node of its own, and compares the output and the ACLs after each.
fn assert_same_effects(commands: &[&str]) {
    let nodes = [(); 2].map(|()| Node::start_with(standalone()));
    let [ours, kafkas] = nodes.each_ref().map(Node::bootstrap);
    for command in commands {
        let expected = java::run(Tool::Acls, &arguments(&kafkas, command)).succeeded();
        let output = chiplog(&[vec!["acls"], arguments(&ours, command)].concat()).succeeded();
        assert_eq!(lines(&output), lines(&expected), "{command}");
        let what = format!("both nodes have the same ACLs after {command}");
        chiplog_tests::state::reach(&what, chiplog_tests::state::SOON, || {
            let [ours, kafkas] = nodes.each_ref().map(|node| describe(node, &EVERYTHING));
            (ours == kafkas).then_some(())
        });
    }
}

#[test]
fn the_command_does_what_kafkas_does() {
    assert_same_effects(&[
        "--add --producer --consumer --topic t --topic u --group g --transactional-id x --allow-principal User:a",
        "--add --topic t --resource-pattern-type prefixed --operation read --operation DescribeConfigs \
         --allow-principal User:* --deny-principal User:b --deny-host 10.0.0.1 --deny-host 10.0.0.2",
        "--list --topic t --resource-pattern-type MATCH --principal User:a --principal User:b",
        "--remove --force --topic t --resource-pattern-type any --operation Read --allow-principal User:*",
    ]);
}

#[test]
fn removing_needs_a_confirmation() {
    let node = Node::start_with(standalone());
    let (bootstrap, acl) = (node.bootstrap(), [Acl::reading("a", LITERAL, "t")]);
    create(&node, &acl);
    wait_for_acls(&node, &acl);
    assert_same(Tool::Acls, "acls", &arguments(&bootstrap, "--list"));
    let run = |command, input: &str| {
        let arguments = [vec!["acls"], arguments(&bootstrap, command)].concat();
        chiplog_with_input(&arguments, input.as_bytes())
    };
    let json = run("--list --output json", "").succeeded();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json[0]["principal"], "User:a");
    assert_eq!(
        run("--remove --topic t", "n\n").succeeded(),
        "Are you sure you want to delete all ACLs for resource filter `ResourcePattern(resourceType=TOPIC, \
         name=t, patternType=LITERAL)`? (y/n)\n"
    );
    let without_answer = run("--remove --topic t", "");
    assert!(without_answer.exit == 1 && without_answer.output.contains("--force"));
    assert_eq!(describe(&node, &EVERYTHING), acl);
    run("--remove --topic t", "Y\n").succeeded();
    wait_for_acls(&node, &[]);
}

/// Commands with the first line of their error, which is Kafka's.
const INVALID: [(&str, &str); 9] = [
    ("--add --list", "Command must include exactly one action"),
    (
        "--list --producer",
        "\"[list]\" can't be used with option \"[producer]\"",
    ),
    (
        "--add --consumer --operation Read",
        "\"[consumer]\" can't be used with option \"[operation]\"",
    ),
    (
        "--add --producer",
        "With --producer you must specify a --topic",
    ),
    (
        "--add --consumer --topic t --group g --cluster",
        "With --consumer you must specify",
    ),
    ("--remove --force", "You must provide at least one resource"),
    (
        "--add --topic t",
        "You must specify one of: --allow-principal",
    ),
    (
        "--add --topic t --resource-pattern-type any",
        "value of 'ANY' is not valid",
    ),
    (
        "--add --group g --operation Write --allow-principal User:a",
        "ResourceType GROUP only supports operations",
    ),
];

#[test]
fn invalid_options_and_errors_of_the_broker_are_reported() {
    let node = Node::start();
    let bootstrap = node.bootstrap();
    let run = |command| chiplog(&[vec!["acls"], arguments(&bootstrap, command)].concat());
    let direct = (
        "--list --authorizer-properties a=b",
        "Use --bootstrap-server",
    );
    for (command, expected) in INVALID.into_iter().chain([direct]) {
        let failed = run(command);
        assert!(
            failed.exit == 1 && failed.errors.contains(expected),
            "{command}: {failed:?}"
        );
    }
    let failed = run("--list");
    assert_eq!(
        (failed.exit, failed.output.as_str()),
        (
            1,
            "Error while executing ACL command: org.apache.kafka.common.errors.SecurityDisabledException: No \
             Authorizer is configured on the broker\n"
        )
    );
}

mod long {
    use super::*;

    #[test]
    fn all_resources_and_roles_are_kafkas() {
        assert_same_effects(&[
            "--add --cluster --allow-principal User:ANONYMOUS --allow-host 127.0.0.1",
            "--add --producer --idempotent --topic * --resource-pattern-type prefixed --allow-principal User:a",
            "--add --producer --cluster --group g --topic t --allow-principal User:a",
            "--add --delegation-token d --operation Describe --deny-principal Group:x",
            "--add --user-principal User:b --operation CreateTokens --allow-principal User:CN=a,O=b",
            "--list",
            "--list --cluster --resource-pattern-type any",
            "--list --cluster --user-principal User:b",
            "--remove --force --consumer --topic t --group g --allow-principal User:a",
            "--remove --force --topic *x --resource-pattern-type match",
            "--list --principal User:a",
        ]);
    }

    #[test]
    fn kafka_rejects_the_same_options() {
        let node = Node::start();
        let bootstrap = node.bootstrap();
        for (command, expected) in INVALID {
            let failed = java::run(Tool::Acls, &arguments(&bootstrap, command));
            assert!(
                failed.exit == 1 && failed.errors.contains(expected),
                "{command}: {failed:?}"
            );
        }
    }
}
