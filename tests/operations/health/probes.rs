//! The probes and the watchdog of a standalone node that loads its logs, runs, or stalls.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::thread;

use chiplog_tests::node::Node;
use chiplog_tests::raw::{batch, produce_to};

use super::systemd::SystemdNotifySocket;
use super::{assert_health, setup, wait_for_probe};
use crate::http::HttpTestClient;

#[test]
fn a_node_that_loads_its_logs_is_live_but_not_ready() {
    let systemd = SystemdNotifySocket::open();
    let mut node = Node::start_with(systemd.of(setup()));
    let port = HttpTestClient::of(&node);
    node.create_topic("orders", 1);
    produce_to(&mut node.connect(), "orders", &batch(&[b"a"])).unwrap();
    node.kill();
    // Reading a named pipe waits for its writer.
    let file = node
        .log_directory()
        .join("orders-0/leader-epoch-checkpoint");
    let (content, pipe) = (fs::read(&file).unwrap(), file.with_file_name("../../pipe"));
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    fs::remove_file(&file).unwrap();
    std::os::unix::fs::symlink(&pipe, &file).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| node.start_again());
        let body = wait_for_probe(port, "/readyz", 503, "1 of 1 logs left to load");
        assert!(body.starts_with("not ready (RECOVERY): "), "{body}");
        assert_eq!(port.get("/livez").text_with_status(200), "live\n");
        for path in ["/in-sync", "/safe-to-stop"] {
            assert!(port.get(path).text_with_status(503).contains("logs left"));
        }
        let metrics = port.get("/metrics");
        assert!(
            metrics
                .text()
                .contains("\nkafka_server_kafkaserver_brokerstate 2\n")
        );
        assert_health(&format!("ready --url {}", port.address), 1, "RECOVERY");
        let message = systemd.wait_for("1 of 1 logs left to load");
        assert!(message.starts_with("EXTEND_TIMEOUT_USEC="), "{message}");
        let mut writer = fs::OpenOptions::new().write(true).open(&pipe).unwrap();
        fs::remove_file(&file).unwrap();
        fs::write(&file, &content).unwrap();
        writer.write_all(&content).unwrap();
    });
    systemd.wait_for("READY=1");
    assert_eq!(port.get("/readyz").text_with_status(200), "ready\n");
    assert_eq!(
        port.get("/in-sync").text_with_status(200),
        "in sync: 1 of 1 replicas are in the ISR\n"
    );
    assert_eq!(
        port.get("/safe-to-stop").text_with_status(200),
        "safe to stop\nnote: has no other replica (1): orders-0\n"
    );
}

/// A debugger that holds one thread of a node until it is dropped. Signals would stop all threads.
pub struct NodeThreadHolder(Child);

impl NodeThreadHolder {
    /// `None` if this user may not debug the node.
    pub fn hold(node: &Node, name: &str) -> Option<NodeThreadHolder> {
        const SCRIPT: &str = "import ctypes, sys\n\
            SEIZE, INTERRUPT, thread = 0x4206, 0x4207, int(sys.argv[1])\n\
            ptrace = ctypes.CDLL(None).ptrace\n\
            print(ptrace(SEIZE, thread, None, None) or ptrace(INTERRUPT, thread, None, None), flush=True)\n\
            sys.stdin.read()";
        let threads = fs::read_dir(format!("/proc/{}/task", node.process_id())).unwrap();
        let thread = threads.flatten().find(|it| {
            fs::read_to_string(it.path().join("comm")).is_ok_and(|it| it.trim() == name)
        });
        let mut command = Command::new("python3");
        command
            .args(["-c", SCRIPT])
            .arg(thread.unwrap().file_name());
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut holder = NodeThreadHolder(child.unwrap());
        let mut result = String::new();
        let mut output = BufReader::new(holder.0.stdout.take().unwrap());
        output.read_line(&mut result).unwrap();
        (result.trim().parse::<i32>().unwrap() == 0).then_some(holder)
    }
}

impl Drop for NodeThreadHolder {
    fn drop(&mut self) {
        // Waiting closes its input, and the thread goes on when the debugger has ended.
        let _ = self.0.wait();
    }
}

#[test]
fn a_stalled_shard_fails_the_liveness_probe_and_the_watchdog() {
    let systemd = SystemdNotifySocket::open();
    let setup = systemd.of(setup()).set("num.shards", "2");
    let node = Node::start_with(setup.set("chiplog.liveness.timeout.ms", "1000"));
    let port = HttpTestClient::of(&node);
    wait_for_probe(port, "/readyz", 200, "ready");
    let Some(holder) = NodeThreadHolder::hold(&node, "shard-1") else {
        test_support::skip("this user may not use ptrace");
        return;
    };
    wait_for_probe(
        port,
        "/livez",
        503,
        "not live: shard 1 has completed no turn",
    );
    assert_health(&format!("live --url {}", port.address), 1, "not live");
    let message = systemd.wait_for("STATUS=not live: shard 1");
    assert!(!message.contains("WATCHDOG"), "{message}");
    node.wait_for_line(&["ERROR", "not live: shard 1"]);
    drop(holder);
    wait_for_probe(port, "/livez", 200, "live");
    systemd.wait_for("STATUS=ready\nWATCHDOG=1\n");
}
