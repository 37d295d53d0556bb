//! Shows: a quorum needs no name server to replace its leader, and finds its voters after all have got new names.

use std::fs;
use std::net::UdpSocket;
use std::process::Command;

use chiplog_tests::cluster::{Cluster, KraftVoterSource, POLL};
use chiplog_tests::own_network;
use chiplog_tests::records::{count_missing, write};
use chiplog_tests::state::{SOON, reach_in_steps};
use rustix::process::Signal;

use super::combined;

const LOCAL: &str = "127.0.0.1 localhost machine\n";

#[test]
fn a_leader_is_replaced_while_the_name_server_is_silent() {
    let Some(mut cluster) = start("a_leader_is_replaced_while_the_name_server_is_silent") else {
        return;
    };
    let active = cluster.active_controller();
    let (second, third) = (active % 3 + 1, (active + 1) % 3 + 1);
    cluster.create_topic_on("t", &[active, second, third], 2);
    write(&cluster[active], "t", 0..5);
    let _silent = UdpSocket::bind("127.0.0.1:53").unwrap();
    fs::write("/etc/hosts", LOCAL).unwrap();
    cluster[active].kill();
    cluster.wait_for_isr(&[second, third], "t", second, &[second, third]);
    assert_eq!(count_missing(&cluster[second], "t", 5), 0);
}

#[test]
fn all_hosts_get_new_names_while_they_are_stopped() {
    let Some(mut cluster) = start("all_hosts_get_new_names_while_they_are_stopped") else {
        return;
    };
    cluster.create_topic_on("t", &[1, 2, 3], 2);
    write(&cluster[1], "t", 0..5);
    rename(&mut cluster, "new");
    assert_eq!(count_missing(&cluster[1], "t", 5), 0);
}

mod long {
    use chiplog_tests::cluster::{ClusterOptions, Host, Network};

    use super::*;

    #[test]
    fn a_controller_that_advertises_no_usable_host_keeps_its_listed_address() {
        if !enter("long::a_controller_that_advertises_no_usable_host_keeps_its_listed_address") {
            return;
        }
        let mut cluster = start_and_kill_in_namespaces();
        for host in ["", "localhost"] {
            for id in 1..=3 {
                let own = Host::Broker(id).address().to_string();
                let controller = cluster.quorum().address(id).replace(&own, host);
                cluster[id].set(
                    "advertised.listeners",
                    &format!("PLAINTEXT://{own}:{{port}},CONTROLLER://{controller}"),
                );
            }
            cluster.start_all_again();
            cluster.wait_until_settled();
            cluster.stop_all_by(Signal::KILL);
        }
    }

    #[test]
    fn followers_leave_the_broker_to_which_an_outdated_name_has_led() {
        if !enter("long::followers_leave_the_broker_to_which_an_outdated_name_has_led") {
            return;
        }
        let mut cluster = start_and_kill_in_namespaces();
        for id in 1..=3 {
            for (key, host) in [
                ("listeners", String::new()),
                ("advertised.listeners", format!("pod{id}")),
            ] {
                let listeners =
                    format!("{},PEERS://{host}:9000", cluster[id].setting(key).unwrap());
                cluster[id].set(key, &listeners);
            }
            cluster[id].set(
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PEERS:PLAINTEXT",
            );
            cluster[id].set("inter.broker.listener.name", "PEERS");
        }
        let publish = |hosts: [i32; 3]| {
            let lines = (1..)
                .zip(hosts)
                .map(|(id, host)| format!("{} pod{id}\n", Host::Broker(host).address()));
            fs::write("/etc/hosts", String::from_iter(lines) + LOCAL).unwrap();
        };
        publish([2, 3, 1]);
        cluster.start_all_again();
        cluster.create_topic_on("later", &[1, 2, 3], 1);
        write(&cluster[1], "later", 0..1);
        cluster.wait_for_isr(&[1], "later", 1, &[1]);
        publish([1, 2, 3]);
        cluster.wait_until_settled();
    }

    fn start_and_kill_in_namespaces() -> Cluster {
        let mut cluster = Cluster::start(ClusterOptions {
            network: Network::Namespaces,
            ..combined(KraftVoterSource::Dynamic)
        });
        cluster.create_topic_on("t", &[1, 2, 3], 2);
        cluster.stop_all_by(Signal::KILL);
        cluster
    }
}

/// Gives the test its own hosts file, and a name server that does not run.
fn enter(test: &str) -> bool {
    if !own_network::enter(&format!("kraft::host_names::{test}"), "machine", LOCAL) {
        return false;
    }
    let settings = tempfile::NamedTempFile::new().unwrap();
    fs::write(&settings, "nameserver 127.0.0.1\n").unwrap();
    let mounted = Command::new("mount")
        .arg("--bind")
        .arg(settings.path())
        .arg("/etc/resolv.conf")
        .status();
    assert!(mounted.unwrap().success());
    true
}

fn start(test: &str) -> Option<Cluster> {
    enter(test).then_some(())?;
    let mut cluster = Cluster::start(combined(KraftVoterSource::Dynamic));
    rename(&mut cluster, "old");
    Some(cluster)
}

/// Restarts all nodes under names that begin with `prefix`. No others can be resolved.
fn rename(cluster: &mut Cluster, prefix: &str) {
    cluster.stop_all_by(Signal::KILL);
    fs::write(
        "/etc/hosts",
        format!("{LOCAL}127.0.0.1 {prefix}1 {prefix}2 {prefix}3\n"),
    )
    .unwrap();
    let addresses = [1, 2, 3].map(|id| {
        cluster
            .quorum()
            .address(id)
            .replace("127.0.0.1", &format!("{prefix}{id}"))
    });
    for (id, address) in (1..).zip(&addresses) {
        cluster[id].set(
            "advertised.listeners",
            &format!("PLAINTEXT://{prefix}{id}:{{port}},CONTROLLER://{address}"),
        );
        cluster[id].set("controller.quorum.bootstrap.servers", &addresses.join(","));
    }
    cluster.start_all_again();
    cluster.wait_until_settled();
    reach_in_steps(POLL, "the voters have the new names", SOON, || {
        let status = cluster.run(1, "metadata-quorum describe --status").output;
        addresses.iter().all(|it| status.contains(it)).then_some(())
    });
}
