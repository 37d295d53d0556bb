//! Finds the functions that a node runs until it is idle, with Callgrind.

use std::collections::HashSet;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::step::{XtaskError, succeed, target_directory};

/// Profiles a standalone node and a node of a quorum.
pub fn symbols() -> Result<HashSet<String>, XtaskError> {
    let profiles = profile(false)? + &profile(true)?;
    let symbols = profiles.lines().filter_map(|it| it.strip_prefix("fn="));
    Ok(symbols.map(str::to_owned).collect())
}

/// Returns Callgrind's output for a node that has started and has answered a client.
fn profile(has_quorum: bool) -> Result<String, XtaskError> {
    let program = target_directory().join("release/chiplog");
    let directory = target_directory().join("link-order");
    let _ = fs::remove_dir_all(&directory);
    let address = configure(&directory, has_quorum).map_err(XtaskError::at(&directory))?;
    let tool = |line: &str| {
        let status = Command::new(&program)
            .args(line.split(' '))
            .current_dir(&directory)
            .status();
        match status.map_err(XtaskError::at(&program))?.success() {
            true => Ok(()),
            false => Err(XtaskError::new(format!("chiplog {line} failed"))),
        }
    };
    if has_quorum {
        tool("storage format --config node.properties --cluster-id MkU3OEVBNTcwNTJENDM2Qg")?;
    }
    let mut node = Command::new("valgrind")
        .args([
            "--tool=callgrind",
            "--demangle=no",
            "--compress-strings=no",
            "--callgrind-out-file=profile",
        ])
        .arg(&program)
        .args(["serve", "--config", "node.properties"])
        // Under Valgrind a thread that waits in io_uring stops all others.
        .args(["--override", "chiplog.io=epoll"])
        .current_dir(&directory)
        .stdout(Stdio::null())
        .spawn()
        .map_err(XtaskError::at(&program))?;
    let dumped = tool(&format!(
        "health in-sync --bootstrap-server {address} --broker 1 --wait 60"
    ))
    .and_then(|()| {
        tool(&format!(
            "topics --bootstrap-server {address} --create --topic t"
        ))
    })
    .and_then(|()| {
        succeed(Command::new("callgrind_control").args(["--dump", &node.id().to_string()]))
    });
    node.kill()
        .and_then(|()| node.wait())
        .map_err(XtaskError::at(&program))?;
    dumped?;
    let output = directory.join("profile.1");
    fs::read_to_string(&output).map_err(XtaskError::at(&output))
}

/// Creates `directory` with a node's properties, and returns its address.
fn configure(directory: &Path, has_quorum: bool) -> std::io::Result<String> {
    let sockets = [(); 3].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
    let [client, http, voter] = sockets.map(|it| it?.local_addr());
    let (client, http, voter) = (client?, http?, voter?);
    let mut text = format!(
        "log.dirs=data\nnode.id=1\nchiplog.http.listener={http}\nlisteners=PLAINTEXT://{client}"
    );
    if has_quorum {
        text += &format!(
            ",CONTROLLER://{voter}\ncontroller.listener.names=CONTROLLER\n\
             process.roles=broker,controller\ncontroller.quorum.voters=1@{voter}"
        );
    }
    fs::create_dir_all(directory)?;
    fs::write(directory.join("node.properties"), text)?;
    Ok(client.to_string())
}
