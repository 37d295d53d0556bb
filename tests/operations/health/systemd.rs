//! The messages on `NOTIFY_SOCKET`, from a node without an HTTP port.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::state::SOON;
use rustix::process::Signal;

/// The socket of a service manager.
pub struct SystemdNotifySocket {
    socket: UnixDatagram,
    variable: String,
}

impl SystemdNotifySocket {
    /// One with an abstract address.
    pub fn open() -> SystemdNotifySocket {
        let name = format!("chiplog-test-{}", free_port());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        SystemdNotifySocket::at(&address, format!("@{name}"))
    }

    fn at(address: &SocketAddr, variable: String) -> SystemdNotifySocket {
        let socket = UnixDatagram::bind_addr(address).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        SystemdNotifySocket { socket, variable }
    }

    /// Lets a node notify this socket.
    pub fn of(&self, setup: Setup) -> Setup {
        let variables = self.variables().into_iter();
        variables.fold(setup, |setup, (name, value)| setup.variable(name, value))
    }

    /// The variables for this socket, with a watchdog of 600 ms.
    pub fn variables(&self) -> [(&str, &str); 2] {
        [
            ("NOTIFY_SOCKET", &self.variable),
            ("WATCHDOG_USEC", "600000"),
        ]
    }

    /// Receives messages until one contains `text`, and returns that one.
    pub fn wait_for(&self, text: &str) -> String {
        let mut buffer = [0; 4096];
        for _ in 0..600 {
            let received = self.socket.recv(&mut buffer);
            let length = received.unwrap_or_else(|error| panic!("no message has {text}: {error}"));
            let message = std::str::from_utf8(&buffer[..length]).unwrap();
            if message.contains(text) {
                return message.to_owned();
            }
        }
        panic!("none of many messages has {text}");
    }
}

#[test]
fn systemd_is_notified_of_the_start_the_stop_and_a_failure() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let address = SocketAddr::from_pathname(&path).unwrap();
    let systemd = SystemdNotifySocket::at(&address, path.display().to_string());
    let setup = systemd.of(Setup::new().of(Target::Chiplog));
    let mut node = Node::start_with(setup.clone());
    let ready = systemd.wait_for("READY=1");
    assert_eq!(ready, "READY=1\nSTATUS=ready\nWATCHDOG=1\n");
    assert_eq!(systemd.wait_for(""), "WATCHDOG=1\n");
    node.signal(Signal::TERM);
    systemd.wait_for("STOPPING=1\n");
    node.stop();

    let systemd = SystemdNotifySocket::open();
    let setup = systemd.of(setup).set("log.dirs", "/proc/no-directory");
    Node::try_start_with(setup).unwrap_err();
    assert!(
        systemd
            .wait_for("/proc/no-directory")
            .starts_with("STATUS=")
    );
}

#[test]
fn a_socket_that_cannot_be_used_causes_only_a_warning() {
    for (socket, warning) in [
        ("relative", "systemd is not notified"),
        ("/proc/no-socket", "could not notify systemd"),
    ] {
        let setup = Setup::new().of(Target::Chiplog);
        let mut node = Node::start_with(setup.variable("NOTIFY_SOCKET", socket));
        node.wait_for_line(&["WARN", warning]);
        node.stop();
    }
}
