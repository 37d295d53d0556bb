//! A TCP proxy in front of a listener. It can hold back all bytes of one process, like a network that loses
//! all packets between two machines: connections stay open, and continue after the repair. Or it closes them,
//! like a firewall that rejects them.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;

use crate::state::{SOON, reach};

/// A proxy for the connections to one port.
#[derive(Clone, Debug)]
pub struct TcpProxy {
    port: u16,
    cuts: Arc<ProxyInterruptions>,
}

/// The interruptions of a proxy, shared with the threads of its connections.
#[derive(Debug, Default)]
struct ProxyInterruptions {
    state: Mutex<InterruptionRules>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct InterruptionRules {
    /// The processes whose connections are interrupted.
    processes: BTreeSet<u32>,
    /// If set, all other processes are interrupted.
    only: Option<u32>,
    /// Interrupted connections are closed.
    rejects: bool,
    /// New connections are closed.
    refuses_new: bool,
    /// A process, and the bytes at which it is to be interrupted.
    trigger: Option<(u32, Vec<u8>)>,
    /// The client's port of the connection that sent these bytes, until its response arrives.
    in_flight: Option<u16>,
}

/// One direction of a connection.
#[derive(Clone, Copy)]
struct ProxiedDirection {
    /// The client's process.
    process: u32,
    /// The client's port.
    port: u16,
    is_from_client: bool,
}

impl TcpProxy {
    /// Starts a proxy for the listener on `target`.
    pub fn to(target: u16) -> TcpProxy {
        TcpProxy::start(target, Arc::default())
    }

    /// Starts a proxy for another listener. Each of the two interrupts and repairs the connections of both.
    pub fn with_same_interruptions(&self, target: u16) -> TcpProxy {
        TcpProxy::start(target, Arc::clone(&self.cuts))
    }

    fn start(target: u16, cuts: Arc<ProxyInterruptions>) -> TcpProxy {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        let shared = Arc::clone(&cuts);
        thread::spawn(move || {
            for client in listener.incoming().filter_map(Result::ok) {
                // On a busy machine, finding the process can take longer than a client waits. In a queue, the
                // connections that it has given up would then delay all its later ones.
                let shared = Arc::clone(&shared);
                // Either end may be gone, which closes the other one.
                thread::spawn(move || connect(client, port, target, &shared));
            }
        });
        TcpProxy { port, cuts }
    }

    /// The port of the proxy.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Interrupts all connections of a process, also new ones.
    pub fn cut(&self, process: u32) {
        self.cuts.lock().processes.insert(process);
    }

    /// Interrupts the connections of all other processes, also of those that start later.
    pub fn cut_all_except(&self, process: u32) {
        self.cuts.lock().only = Some(process);
    }

    /// From now on an interrupted connection is closed at its next bytes.
    pub fn reject_interrupted(&self) {
        self.cuts.lock().rejects = true;
    }

    /// Closes all new connections, and leaves the existing ones alone.
    pub fn refuse_new(&self) {
        self.cuts.lock().refuses_new = true;
    }

    /// Calls `cause`, and waits until the process sends `bytes`. Its connections are interrupted right before them.
    pub fn cut_at(&self, process: u32, bytes: &[u8], cause: impl FnOnce()) {
        self.cuts.lock().trigger = Some((process, bytes.to_vec()));
        cause();
        reach("the request is held back", SOON, || {
            self.cuts.lock().trigger.is_none().then_some(())
        });
    }

    /// Ends all interruptions.
    pub fn repair(&self) {
        let mut state = self.cuts.lock();
        state.processes.clear();
        (state.only, state.refuses_new) = (None, false);
        self.cuts.changed.notify_all();
    }

    /// Waits for the response to the request that [`TcpProxy::cut_at`] held back.
    pub fn wait_for_response(&self) {
        reach("the request has a response", SOON, || {
            self.cuts.lock().in_flight.is_none().then_some(())
        });
    }
}

impl ProxyInterruptions {
    fn lock(&self) -> MutexGuard<'_, InterruptionRules> {
        self.state.lock().expect("lock poisoned")
    }

    /// Interrupts the flow's process if `bytes` contain the trigger, and returns the trigger's position.
    fn inspect(&self, flow: ProxiedDirection, bytes: &[u8]) -> Option<usize> {
        let mut state = self.lock();
        if !flow.is_from_client {
            state
                .in_flight
                .take_if(|port| *port == flow.port && !bytes.is_empty());
            return None;
        }
        let (_, trigger) = state.trigger.as_ref().filter(|it| it.0 == flow.process)?;
        let at = bytes.windows(trigger.len()).position(|it| it == trigger)?;
        state.trigger = None;
        state.in_flight = Some(flow.port);
        state.processes.insert(flow.process);
        Some(at)
    }

    /// Returns whether the connection goes on.
    fn wait_for_repair(&self, process: u32) -> bool {
        let is_cut = |state: &InterruptionRules| {
            state.processes.contains(&process) || state.only.is_some_and(|it| it != process)
        };
        let waited = (self.changed).wait_while(self.lock(), |it| is_cut(it) && !it.rejects);
        !is_cut(&waited.expect("lock poisoned"))
    }
}

/// Forwards both directions of a connection that was accepted on `port`.
fn connect(
    client: TcpStream,
    port: u16,
    target: u16,
    cuts: &Arc<ProxyInterruptions>,
) -> io::Result<()> {
    if cuts.lock().refuses_new {
        return Ok(());
    }
    // First, since clients of a server that is down come often, and finding their process is slow.
    let server = TcpStream::connect((Ipv4Addr::LOCALHOST, target))?;
    let client_port = client.peer_addr()?.port();
    // The kernel's table can omit a socket while others are closed. Such a connection could not be interrupted,
    // so its client has to connect again.
    let process = process_of(client_port, port).ok_or(io::ErrorKind::NotFound)?;
    let requests = (client.try_clone()?, server.try_clone()?, true);
    for (from, to, is_from_client) in [requests, (server, client, false)] {
        from.set_nodelay(true)?;
        let cuts = Arc::clone(cuts);
        let flow = ProxiedDirection {
            process,
            port: client_port,
            is_from_client,
        };
        thread::spawn(move || forward(from, to, flow, &cuts));
    }
    Ok(())
}

fn forward(
    mut from: TcpStream,
    mut to: TcpStream,
    flow: ProxiedDirection,
    cuts: &ProxyInterruptions,
) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let received = from.read(&mut buffer).unwrap_or(0);
        let bytes = &buffer[..received];
        let (before_cut, rest) = bytes.split_at(cuts.inspect(flow, bytes).unwrap_or(0));
        let sent = to.write_all(before_cut);
        let goes_on = cuts.wait_for_repair(flow.process);
        if !goes_on || received == 0 || sent.and_then(|()| to.write_all(rest)).is_err() {
            break;
        }
    }
    // A connection of brokers ends as a whole. Both calls fail if it has ended already.
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

/// The process with the socket that is connected from port `local` to port `remote` on this machine;
/// `None` if the connection is closed.
fn process_of(local: u16, remote: u16) -> Option<u32> {
    // A closed socket has the inode 0, which the search would look for in all processes.
    let inode = inode_of(local, remote).filter(|inode| inode != "0")?;
    let socket = format!("socket:[{inode}]");
    let processes = fs::read_dir("/proc").ok()?.flatten();
    let numbers = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    // Brokers are among the youngest processes.
    let numbers: Vec<u32> = numbers.collect();
    numbers.into_iter().rev().find(|process: &u32| {
        // Processes of others, and those that have ended, cannot be read.
        let files = fs::read_dir(format!("/proc/{process}/fd"));
        let mut files = files.into_iter().flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|it| it.as_os_str() == &*socket))
    })
}

/// Java's sockets are in the table of IPv6.
fn inode_of(local: u16, remote: u16) -> Option<String> {
    let ports = [local, remote].map(|port| format!(":{port:04X}"));
    ["/proc/net/tcp", "/proc/net/tcp6"]
        .iter()
        .find_map(|table| {
            let table = fs::read_to_string(table).ok()?;
            let mut lines = table.lines().map(|line| line.split_whitespace().collect());
            let line = lines.find(|words: &Vec<&str>| {
                words.len() > 9 && words[1].ends_with(&ports[0]) && words[2].ends_with(&ports[1])
            })?;
            Some(line[9].to_owned())
        })
}
