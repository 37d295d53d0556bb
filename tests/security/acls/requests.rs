//! The three requests on a standalone node, and ACLs in its metadata log.

use chiplog_tests::node::Target;

use super::*;

#[test]
fn filters_select_what_is_described_and_deleted() {
    let node = Node::start_with(standalone());
    let wildcard = Acl::reading("*", LITERAL, "*");
    let prefix = Acl::reading("a", PREFIXED, "or");
    let literal = Acl::reading("a", LITERAL, "orders");
    let whole_prefix = Acl::reading("b", PREFIXED, "orders");
    let other = Acl::reading("b", LITERAL, "other");
    let all = [&wildcard, &prefix, &literal, &whole_prefix, &other].map(Acl::clone);
    create(&node, &all);
    create(&node, &[literal.clone(), literal.clone()]);
    wait_for_acls(&node, &all);
    let orders = |pattern_type| Acl {
        name: Some("orders".to_owned()),
        pattern_type,
        ..EVERYTHING
    };
    let of = |principal: &str| Acl {
        principal: Some(principal.to_owned()),
        ..EVERYTHING
    };
    let with_operation = |operation| Acl {
        operation,
        ..EVERYTHING
    };
    for (filter, expected) in [
        (orders(MATCH), &all[..4]),
        (orders(ANY), &all[2..4]),
        (orders(LITERAL), &all[2..3]),
        (orders(PREFIXED), &all[3..4]),
        (of("User:*"), &all[..1]),
        (of("User:a"), &all[1..3]),
        (with_operation(ALL), &[]),
        (with_operation(99), &[]),
    ] {
        assert_eq!(describe(&node, &filter), expected, "{filter:?}");
    }
    assert_eq!(
        delete(
            &node,
            &[of("User:a"), with_operation(99), orders(ANY), of("User:c")]
        ),
        [
            (0, vec![prefix, literal.clone()]),
            (INVALID_REQUEST, vec![]),
            (0, vec![literal, whole_prefix]),
            (0, vec![]),
        ]
    );
    wait_for_acls(&node, &[wildcard, other]);

    // Version 0 has no pattern type, and supports only literal patterns.
    create(&node, &[Acl::reading("c", PREFIXED, "p")]);
    let old = Body::new()
        .i32(1)
        .i8(ANY)
        .i16(-1)
        .i16(-1)
        .i16(-1)
        .i8(ANY)
        .i8(ANY);
    node.connect().ask(DELETE_ACLS, 0, &old);
    wait_for_acls(&node, &[Acl::reading("c", PREFIXED, "p")]);
}

#[test]
fn deleting_an_acl_keeps_the_others_of_its_resource() {
    let mut node = Node::start_with(standalone());
    let kept = delete_one_of_several(&node);
    assert_others_are_kept(&node, &kept);
    node.kill();
    node.start_again();
    assert_others_are_kept(&node, &kept);
}

#[test]
fn a_start_without_acls_warns_if_everyone_is_allowed() {
    let node = Node::start_with(standalone().of(Target::Chiplog));
    node.wait_for_line(&["there are no ACLs", "a migration"]);
}

#[test]
fn invalid_acls_are_rejected_one_by_one() {
    let node = Node::start_with(standalone());
    let valid = Acl::reading("a", LITERAL, "a/b");
    let changed = |change: fn(&mut Acl)| {
        let mut acl = valid.clone();
        change(&mut acl);
        acl
    };
    let acls = [
        changed(|it| it.resource_type = 4),
        changed(|it| it.name = Some(String::new())),
        valid.clone(),
        changed(|it| it.operation = 99),
        changed(|it| it.principal = Some("a".to_owned())),
    ];
    let messages = [
        "The only valid name for the CLUSTER resource is kafka-cluster",
        "Invalid empty resource name",
        "",
        "Invalid operation UNKNOWN",
        "Could not parse principal from `a` (no colon is present separating the principal type from the \
         principal name)",
    ];
    let expected = messages.map(|it| {
        (
            if it.is_empty() { 0 } else { INVALID_REQUEST },
            it.to_owned(),
        )
    });
    assert_eq!(try_create(&mut node.connect(), &acls), expected);
    let unknown = changed(|it| it.permission = 0);
    for (api, body) in [
        (
            CREATE_ACLS,
            array(&[Acl::reading("b", LITERAL, "t"), unknown.clone()]),
        ),
        (DELETE_ACLS, array(&[EVERYTHING, unknown.clone()])),
        (DESCRIBE_ACLS, unknown.write(Body::new())),
    ] {
        let mut connection = node.connect();
        connection.send(api, 1, &body).unwrap();
        assert!(connection.is_closed_by_node(), "{api}");
    }
    wait_for_acls(&node, &[valid]);
}

#[test]
fn ten_thousand_acls_are_one_change_and_survive_a_crash() {
    const POLICY_VIOLATION: i16 = 44;
    let mut node = Node::start_with(standalone().of(Target::Chiplog));
    let acls = (0..10_001).map(|n| Acl::denying_all(LITERAL, &format!("t{n:05}")));
    let mut acls: Vec<_> = acls.collect();
    let results = try_create(&mut node.connect(), &acls);
    assert!(results.iter().all(|(code, _)| *code == POLICY_VIOLATION));
    assert!(!is_denied(&node, "t00000"));
    create(&node, &acls[1..]);
    create(&node, &acls);
    assert!(is_denied(&node, "t00000"));
    assert_eq!(delete(&node, &[EVERYTHING]), [(POLICY_VIOLATION, vec![])]);
    let first = acls.remove(0);
    assert_eq!(
        delete(&node, std::slice::from_ref(&first)),
        [(0, vec![first])]
    );
    node.kill();
    node.start_again();
    assert!(!is_denied(&node, "t00000") && is_denied(&node, "t10000"));
    assert!(describe(&node, &EVERYTHING) == acls);
}

#[test]
fn changes_and_hosts_that_match_no_client_are_logged() {
    let node = Node::start_with(standalone().of(Target::Chiplog));
    let by_name = Acl {
        host: Some("localhost".to_owned()),
        ..Acl::denying_all(LITERAL, "t")
    };
    create(&node, &[by_name]);
    node.wait_for_line(&["an ACL was created", "User:ANONYMOUS", "DENY"]);
    node.wait_for_line(&["WARN", "matches no client", "localhost"]);
    delete(&node, &[EVERYTHING]);
    node.wait_for_line(&["an ACL was deleted", "User:ANONYMOUS"]);
}

mod long {
    use super::*;

    #[test]
    fn kafka_and_chiplog_read_each_others_acls_in_the_metadata_log() {
        let mut node = Node::start_with(standalone().set("node.id", "1").of(Target::Kafka));
        let [kept, removed] = ["a", "b"].map(|user| Acl::reading(user, LITERAL, "t"));
        create(&node, &[kept.clone(), removed.clone()]);
        node.stop();
        node.start_again_as(Target::Chiplog);
        assert_eq!(
            describe(&node, &EVERYTHING),
            [kept.clone(), removed.clone()]
        );
        let added = Acl::denying_all(PREFIXED, "secret");
        create(&node, std::slice::from_ref(&added));
        delete(&node, &[removed]);
        node.stop();
        node.start_again_as(Target::Kafka);
        wait_for_acls(&node, &[kept, added]);
        assert!(is_denied(&node, "secrets"));
    }
}
