//! The texts of the files of `cluster init`. Each has its certificates inline, so it works wherever it is put.

use client::join::join;
use config::{FIRST_USERS_KEY, FIRST_VOTERS_KEY};
use protocol::base64;
use protocol::scram_formatter::ScramMechanism;
use security::sasl::random_salt;

use super::authority::Identity;
use super::nodes::Node;

const ADMIN: &str = "admin";
/// The user as whom the nodes log in to each other.
const NODE: &str = "chiplog-node";
const ITERATIONS: u32 = 4096;

/// Returns the settings of all nodes, and the administrator's file.
pub fn of_new_cluster(nodes: &[Node], voters: &[Node], trusted: &str) -> (String, String) {
    let (of_admin, of_nodes) = (new_password(), new_password());
    let voter = |it: &Node| {
        format!(
            "{}@{}:{}",
            it.id,
            it.controller_address(),
            server::random_uuid()
        )
    };
    let voters = join(voters.iter().map(voter), ",");
    let credentials = join(
        [credential(ADMIN, &of_admin), credential(NODE, &of_nodes)],
        " ",
    );
    let (cluster_id, login) = (server::random_uuid(), login(NODE, &of_nodes));
    let truststore = line("ssl.truststore.certificates", trusted);
    let common = format!(
        "\
# The settings of all nodes. Every key: docs/settings.md.
process.roles=broker,controller
controller.listener.names=CONTROLLER
inter.broker.listener.name=BROKER
listener.security.protocol.map=BROKER:SASL_SSL,CONTROLLER:SASL_SSL

default.replication.factor=3
# Only the cluster's first start reads this. Change it later with `chiplog configs`.
min.insync.replicas=2
chiplog.balance.enable=true
chiplog.quorum.rejoin.enable=true
chiplog.verify.bytes.per.second=10485760

# Whatever no ACL allows is denied.
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{ADMIN};User:{NODE}
sasl.enabled.mechanisms=SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
sasl.mechanism.controller.protocol=SCRAM-SHA-512
listener.name.broker.scram-sha-512.sasl.jaas.config={login}
listener.name.controller.scram-sha-512.sasl.jaas.config={login}
ssl.truststore.type=PEM
{truststore}
# `chiplog cluster install` formats a new node with these.
chiplog.cluster.id={cluster_id}
{FIRST_VOTERS_KEY}={voters}
{FIRST_USERS_KEY}={credentials}
"
    );
    let connection = format!(
        "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nssl.truststore.type=PEM\n{truststore}",
        join(nodes.iter().map(Node::address), ",")
    );
    (common, client_file(&connection, ADMIN, &of_admin))
}

/// The settings in which a node differs from the others.
pub fn of_node(node: &Node, all: &[Node], log_dirs: &str, identity: &Identity) -> String {
    let (port, controller_port) = (node.port, node.controller_port());
    let (address, controller) = (node.address(), node.controller_address());
    let controllers = join(all.iter().map(Node::controller_address), ",");
    let rack = node.rack.as_deref().map(|it| line("broker.rack", it));
    [
        "# The settings of this node.\n".to_owned(),
        line("node.id", &node.id.to_string()),
        rack.unwrap_or_default(),
        line("log.dirs", log_dirs),
        format!("listeners=BROKER://:{port},CONTROLLER://:{controller_port}\n"),
        format!("advertised.listeners=BROKER://{address},CONTROLLER://{controller}\n"),
        line("controller.quorum.bootstrap.servers", &controllers),
        format!("chiplog.http.listener=https://:{}\n", node.http_port()),
        format!("# The certificate is valid until {}.\n", identity.last_day),
        line("ssl.keystore.type", "PEM"),
        line("ssl.keystore.key", &identity.key),
        line("ssl.keystore.certificate.chain", &identity.chain),
    ]
    .concat()
}

/// The properties of a user, after those of the `connection`.
pub fn client_file(connection: &str, user: &str, password: &str) -> String {
    let login = login(user, password);
    format!("{connection}sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n")
}

/// 122 random bits, in characters that need no quoting.
pub fn new_password() -> String {
    server::random_uuid().to_string()
}

/// A line of a properties file. A value with several lines keeps them.
pub fn line(key: &str, value: &str) -> String {
    let escaped = value.trim().chars().map(|it| match it {
        '\n' => "\\n\\\n  ".to_owned(),
        '\\' => "\\\\".to_owned(),
        ' '..='~' => it.to_string(),
        _ => join(
            it.encode_utf16(&mut [0; 2])
                .iter()
                .map(|it| format!("\\u{it:04x}")),
            "",
        ),
    });
    format!("{key}={}\n", String::from_iter(escaped))
}

fn login(user: &str, password: &str) -> String {
    format!(
        r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{password}";"#
    )
}

/// A value of `--add-scram` without the password.
fn credential(user: &str, password: &str) -> String {
    let salt = random_salt();
    let salted = ScramMechanism::Sha512.salted_password(password.as_bytes(), &salt, ITERATIONS);
    let (salt, salted) = (base64::encode(&salt), base64::encode(&salted));
    format!(
        "SCRAM-SHA-512=[name={user},iterations={ITERATIONS},salt={salt},saltedpassword={salted}]"
    )
}

#[cfg(test)]
mod tests {
    use security::properties_file::PropertiesFile;

    use super::*;

    #[test]
    fn a_value_is_read_as_it_was_written() {
        let value = "/däta\\🦀\n#=: x\r\ny";
        let file = PropertiesFile::parse(line("k", value).as_bytes(), |_| true).unwrap();
        assert_eq!(file.values["k"], value);
    }
}
