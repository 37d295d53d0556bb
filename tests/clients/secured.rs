//! Shows: librdkafka, franz-go, kafka-python and the Java client 4.1 work over SSL and SASL_SSL with each mechanism,
//! and end as they do at Kafka if their settings are wrong.

use std::process::Command;

use chiplog_tests::node::Setup;
use chiplog_tests::secured_node::{ClientCase, SecuredClient, SecuredNode};

use crate::franz_go::franz_go;
use crate::java_4_1::java_4_1;
use crate::program::Program;
use crate::python::python;

fn assert_outcomes(
    settings: fn(&SecuredClient<'static>) -> Vec<(String, String)>,
    program: impl Fn(&[String]) -> Command,
) {
    SecuredNode::start(Setup::new()).assert_outcomes(ClientCase::all(), settings, |words| {
        Program::run(&mut program(words))
    });
}

#[test]
fn librdkafka_is_accepted_or_learns_why_not() {
    assert_outcomes(SecuredClient::librdkafka_settings, |words| {
        python("confluent_kafka_secured.py", words)
    });
}

#[test]
fn kafka_python_is_accepted_or_learns_why_not() {
    assert_outcomes(SecuredClient::librdkafka_settings, |words| {
        python("kafka_python_secured.py", words)
    });
}

#[test]
fn franz_go_is_accepted_or_learns_why_not() {
    assert_outcomes(SecuredClient::librdkafka_settings, |words| {
        franz_go("secured", words)
    });
}

#[test]
fn java_4_1_is_accepted_or_learns_why_not() {
    assert_outcomes(SecuredClient::java_settings, |words| {
        java_4_1("SecuredRoundTrip", words)
    });
}
