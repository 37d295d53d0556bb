//! Shows: if a broker refuses the first batch of an idempotent producer and leads a moment later, it does not store
//! the second one before it. Kafka does (`CHIPLOG_TEST_TARGET=kafka`), and refuses the first one for ever.

use chiplog_tests::cluster::BrokerKind;
use chiplog_tests::raw::{batch_by, produce_to};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

#[test]
fn no_batch_overtakes_a_refused_first_one() {
    let mut cluster = crate::start([BrokerKind::selected(); 3], |_, setup| {
        setup.set("zookeeper.session.timeout.ms", "18000")
    });
    let mut client = cluster[3].connect();
    let mut send = |topic, sequence| {
        let response = produce_to(&mut client, topic, &batch_by(7, 0, sequence, &[b"a"]));
        response.expect("the broker responds").0
    };
    let second_first_second = |rejection| match BrokerKind::selected() {
        BrokerKind::Chiplog => [rejection, 0, 0],
        BrokerKind::Kafka => [0, OUT_OF_ORDER_SEQUENCE_NUMBER, 0],
    };

    assert_eq!(send("new", 0), UNKNOWN_TOPIC_OR_PARTITION);
    cluster.create_topic_on("new", &[3], 1);
    let errors = [1, 0, 1].map(|sequence| send("new", sequence));
    assert_eq!(errors, second_first_second(UNKNOWN_TOPIC_OR_PARTITION));

    cluster.create_topic_on("moved", &[2, 3], 1);
    assert_eq!(send("moved", 0), NOT_LEADER_OR_FOLLOWER);
    cluster[2].stop();
    cluster.wait_until_gone(2);
    let errors = [1, 0, 1].map(|sequence| send("moved", sequence));
    assert_eq!(errors, second_first_second(NOT_LEADER_OR_FOLLOWER));
}
