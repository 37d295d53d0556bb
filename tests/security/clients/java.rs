//! Java's producer and consumer at a secured node.

use chiplog_tests::java::run_client;
use chiplog_tests::node::Setup;
use chiplog_tests::secured_node::{ClientOutcome, SecuredNode};

fn assert_outcomes(is_selected: fn(ClientOutcome) -> bool) {
    let secured = SecuredNode::start(Setup::new());
    let mut cases = secured.all_cases();
    cases.retain(|case| is_selected(case.outcome));
    secured.assert_java_outcomes(&cases, |words| {
        run_client("SecuredRoundTrip", words).succeeded()
    });
}

#[test]
fn java_clients_are_accepted_or_get_the_cause() {
    assert_outcomes(|outcome| outcome != ClientOutcome::NotConnected);
}

mod long {
    use super::*;

    #[test]
    fn java_clients_with_another_protocol_than_the_listener_time_out() {
        assert_outcomes(|outcome| outcome == ClientOutcome::NotConnected);
    }
}
