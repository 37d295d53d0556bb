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

fn start(test: &str) -> Option<Cluster> {
    if !own_network::enter(&format!("kraft::host_names::{test}"), "machine", LOCAL) {
        return None;
    }
    let settings = tempfile::NamedTempFile::new().unwrap();
    fs::write(&settings, "nameserver 127.0.0.1\n").unwrap();
    let mounted = Command::new("mount")
        .arg("--bind")
        .arg(settings.path())
        .arg("/etc/resolv.conf")
        .status();
    assert!(mounted.unwrap().success());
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
