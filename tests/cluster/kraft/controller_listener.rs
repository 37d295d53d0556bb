//! Shows: Kafka's tools describe and change a quorum of chiplog's controllers, through a broker and on the
//! controllers' listener. With SASL_SSL on that listener, voters and brokers log in, and ACLs decide about direct and
//! about forwarded requests.

mod long {
    use std::fs;

    use chiplog_tests::certificates::path;
    use chiplog_tests::cluster::BrokerKind::{Chiplog, Kafka};
    use chiplog_tests::cluster::{
        Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource, POLL,
    };
    use chiplog_tests::command_line::chiplog;
    use chiplog_tests::java::{self, Tool, ToolOutput};
    use chiplog_tests::secured_node::SecuredClient;
    use chiplog_tests::state::{SOON, reach_in_steps};
    use tempfile::NamedTempFile;

    use crate::kraft::voter_commands::{identity, properties_file, wait_for_voters};
    use crate::kraft::{move_lead_to, under};

    /// The settings of brokers and controllers. Anonymous clients of the brokers may do what no ACL covers.
    const SECURED: &str = "\
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL\n\
        sasl.mechanism.controller.protocol=PLAIN\n\
        listener.name.controller.sasl.enabled.mechanisms=PLAIN\n\
        listener.name.controller.plain.sasl.jaas.config=\
            org.apache.kafka.common.security.plain.PlainLoginModule required \
            username=\"kafka\" password=\"kafka\" user_kafka=\"kafka\" user_alice=\"alice\";\n\
        listener.name.controller.ssl.keystore.location={key_store}\n\
        listener.name.controller.ssl.keystore.password=changeit\n\
        listener.name.controller.ssl.key.password=changeit\n\
        listener.name.controller.ssl.truststore.location={trust_store}\n\
        listener.name.controller.ssl.truststore.password=changeit\n\
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
        allow.everyone.if.no.acl.found=true\n\
        super.users=User:kafka\n";

    #[test]
    fn kafkas_tools_describe_and_change_the_quorum() {
        let cluster = Cluster::start(under(three_dynamic(), Chiplog.with_ids([1])));
        let (quorum, active) = (cluster.quorum(), cluster.active_controller());
        let follower = *quorum.ids().iter().find(|id| **id != active).unwrap();
        let kafka = |tool, line: String| java::run(tool, &words(&line)).succeeded();
        let broker = format!("--bootstrap-server {}", cluster[1].bootstrap());
        let controller = format!("--bootstrap-controller {}", quorum.address(follower));
        for through in [&broker, &controller] {
            let status = kafka(Tool::MetadataQuorum, format!("{through} describe --status"));
            assert!(
                has_row(&status, &["LeaderId:", &active.to_string()]),
                "{status}"
            );
            assert!(status.contains(quorum.address(follower)), "{status}");
            let table = kafka(
                Tool::MetadataQuorum,
                format!("{through} describe --replication"),
            );
            let counts = ["Leader", "Follower", "Observer"].map(|it| table.matches(it).count());
            assert_eq!(counts, [1, 2, 1], "{table}");
            let features = kafka(Tool::Features, format!("{through} describe"));
            for level in ["3.9-IV0", "1"] {
                let finalized = format!("FinalizedVersionLevel: {level}");
                assert!(features.contains(&finalized), "{features}");
            }

            let directory = identity(&quorum[follower], "directory.id");
            let remove =
                format!("remove-controller -i {follower} --controller-directory-id={directory}");
            kafka(Tool::MetadataQuorum, format!("{through} {remove}"));
            let mut voters = quorum.ids();
            voters.retain(|id| *id != follower);
            wait_for_voters(&cluster[1], &[&quorum[voters[0]], &quorum[voters[1]]]);
            let file = properties_file(&quorum[follower]);
            kafka(
                Tool::MetadataQuorum,
                format!("{through} --command-config {file} add-controller"),
            );
            wait_for_voters(&cluster[1], &[&quorum[101], &quorum[102], &quorum[103]]);
        }
    }

    #[test]
    fn kafka_features_upgrades_the_metadata_version() {
        let quorum = KraftQuorumOptions {
            kinds: vec![Chiplog],
            release_version: "3.7",
            ..KraftQuorumOptions::default()
        };
        let cluster = Cluster::start(under(quorum, Chiplog.with_ids([1])));
        crate::ask(
            Tool::Features,
            &cluster[1],
            &["upgrade", "--metadata", "3.9"],
        );
        reach_in_steps(POLL, "the broker knows the level", SOON, || {
            let features = crate::ask(Tool::Features, &cluster[1], &["describe"]);
            features
                .contains("FinalizedVersionLevel: 3.9-IV0")
                .then_some(())
        });
    }

    #[test]
    fn logins_and_acls_protect_the_listener() {
        let secured = SECURED
            .replace("{key_store}", &path("broker.jks"))
            .replace("{trust_store}", &path("trust.p12"));
        let settings: Vec<_> = secured
            .lines()
            .filter_map(|it| it.split_once('='))
            .collect();
        let quorum = KraftQuorumOptions {
            properties: secured.clone(),
            ..three_dynamic()
        };
        let mut cluster = Cluster::start(ClusterOptions {
            settings: &settings,
            ..under(quorum, vec![(1, Chiplog), (2, Kafka)])
        });
        let deny = "acls --add --deny-principal User:ANONYMOUS --operation Delete --topic kept";
        cluster.create_topic_on("kept", &[1, 2], 2);
        for command in [
            "acls --add --allow-principal User:ANONYMOUS --operation All --topic kept",
            deny,
            "acls --add --allow-principal User:ANONYMOUS --operation Alter --operation AlterConfigs --cluster",
        ] {
            cluster.run(1, command).succeeded();
        }
        // Another leader has the ACLs from the log.
        let next = 101 + cluster.active_controller() % 100 % 3;
        move_lead_to(&mut cluster, next);
        for broker in [1, 2] {
            let refused = cluster.run(broker, "topics --delete --topic kept");
            assert!(refused.output.contains("Not authorized"), "{refused:?}");
        }
        describe_as(&cluster, "kafka", "kafka").succeeded();
        for (password, reason) in [("alice", "uthoriz"), ("wrong", "uthentication")] {
            let refused = describe_as(&cluster, "alice", password);
            assert_ne!(refused.exit, 0);
            assert!(format!("{refused:?}").contains(reason), "{refused:?}");
        }
        let allow = "acls --add --allow-principal User:alice --operation All --cluster";
        cluster.run(2, allow).succeeded();
        reach_in_steps(POLL, "alice may describe the quorum", SOON, || {
            (describe_as(&cluster, "alice", "alice").exit == 0).then_some(())
        });
    }

    fn three_dynamic() -> KraftQuorumOptions {
        KraftQuorumOptions::three_of_chiplog(KraftRoles::Separate, KraftVoterSource::Dynamic)
    }

    fn describe_as(cluster: &Cluster, user: &str, password: &str) -> ToolOutput {
        let file = NamedTempFile::new().unwrap();
        let client = SecuredClient::with_login("PLAIN", user, password);
        fs::write(&file, client.java_properties()).unwrap();
        let address = cluster.quorum().address(cluster.active_controller());
        let connect = format!(
            "--bootstrap-controller {address} --command-config {}",
            file.path().display()
        );
        chiplog(&words(&format!(
            "metadata-quorum {connect} describe --status"
        )))
    }

    fn has_row(table: &str, cells: &[&str]) -> bool {
        table.lines().any(|line| words(line) == cells)
    }

    fn words(line: &str) -> Vec<&str> {
        line.split_whitespace().collect()
    }
}
