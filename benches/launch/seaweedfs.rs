//! SeaweedFS as an S3 server on loopback.
//!
//! It verifies signed requests, and also accepts the unsigned ones that this module sends.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use crate::http_proxy::Peer;

/// The only access key that the server knows.
pub const ACCESS_KEY: &str = "dummy";
/// Its secret.
pub const SECRET_KEY: &str = "dummy-secret";

const TIMEOUT: Duration = Duration::from_secs(120);
const PORT_OPTIONS: [&str; 8] = [
    "s3.port",
    "s3.port.grpc",
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port",
    "filer.port.grpc",
];
const OPTIONS: &str = "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none \
    -master.volumeSizeLimitMB=1024 -volume.max=1000 -s3 -s3.config=s3.json -s3.port.iceberg=0 \
    -filer.localSocket=filer.sock -s3.localSocket=s3.sock";
/// Runs the server until standard input is closed, which also happens if the owner is killed.
const SUPERVISOR: &str = r#""$@" & read -r _; kill -9 $!; wait; rm -rf "$0"
    for port in $PORTS; do rm -f /tmp/seaweedfs-*-$port.sock; done"#;

/// The server. It ends and its directory is deleted when it is dropped, or when this process ends.
#[derive(Debug)]
pub struct SeaweedFs {
    supervisor: Child,
    port: u16,
}

/// The program `weed`: below `target/peers`, or on the path.
pub fn program(peers: &Path) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = [peers.join("seaweedfs/bin")]
        .into_iter()
        .chain(env::split_paths(&path));
    folders.map(|it| it.join("weed")).find(|it| it.is_file())
}

impl SeaweedFs {
    /// Creates `directory`, starts the server in it on these free ports, and waits until it stores objects.
    pub fn start(program: &Path, directory: &Path, ports: [u16; 8]) -> io::Result<SeaweedFs> {
        fs::create_dir(directory)?;
        // With the right Admin, an upload would create a missing bucket.
        let actions = r#""actions":["Read","Write","List"]"#;
        let keys = format!(r#""accessKey":"{ACCESS_KEY}","secretKey":"{SECRET_KEY}""#);
        let identities = format!(
            r#"{{"identities":[{{"name":"test","credentials":[{{{keys}}}],{actions}}},{{"name":"anonymous","actions":["Admin"]}}]}}"#
        );
        fs::write(directory.join("s3.json"), identities)?;
        let log = directory.join("output.log");
        let (output, directory) = (File::create(&log)?, directory.canonicalize()?);
        let port_options = PORT_OPTIONS.iter().zip(ports);
        let supervisor = crate::tiering::clear_variables(&mut Command::new("sh"))
            .args(["-c", SUPERVISOR])
            .args([&directory, &program.canonicalize()?])
            .args(OPTIONS.split_whitespace())
            .args(port_options.map(|(name, port)| format!("-{name}={port}")))
            .env("PORTS", ports.map(|it| it.to_string()).join(" "))
            .env("TMPDIR", &directory)
            .env("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1")
            .current_dir(&directory)
            // Ctrl-C must not end the supervisor before the server.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        let server = SeaweedFs {
            supervisor,
            port: ports[0],
        };
        if let Err(error) = server.create_bucket("probe") {
            let output = fs::read_to_string(&log)?;
            return Err(io::Error::other(format!(
                "SeaweedFS does not start: {error}\n{output}"
            )));
        }
        Ok(server)
    }

    /// The port of S3 on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Creates an empty bucket, and waits until it stores objects: soon after the start the server delays or refuses that.
    pub fn create_bucket(&self, bucket: &str) -> io::Result<()> {
        let probe = format!("{bucket}/probe");
        self.put_when_ready(bucket, &[])?;
        self.put_when_ready(&probe, &[0; 4096])?;
        self.request("DELETE", &probe, &[]).map(drop)
    }

    /// The keys of a bucket. They must need no escaping in XML or URLs.
    pub fn keys(&self, bucket: &str) -> io::Result<Vec<String>> {
        let mut keys = Vec::<String>::new();
        loop {
            let after = keys.last().map_or("", String::as_str);
            let page = self.request("GET", &format!("{bucket}?marker={after}"), &[])?;
            let page = String::from_utf8_lossy(&page);
            let listed = page.split("<Key>").filter_map(|it| it.split_once("</Key>"));
            keys.extend(listed.map(|(key, _)| key.to_owned()));
            assert!(page.contains("<IsTruncated>"), "a listing: {page}");
            if !page.contains("<IsTruncated>true") {
                return Ok(keys);
            }
        }
    }

    /// Sends a request for `bucket` or `bucket/key`, and returns the body of a successful response.
    pub fn request(&self, method: &str, path: &str, body: &[u8]) -> io::Result<Vec<u8>> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        // With HTTP/1.0 the response has no chunks.
        let length = body.len();
        let head = format!(
            "{method} /{path} HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: {length}\r\n\r\n"
        );
        stream.write_all(&[head.as_bytes(), body].concat())?;
        // The server may close the connection only minutes after its response.
        let (mut server, mut content) = (Peer::new(stream)?, Vec::new());
        let response = server.read_head()?;
        server.copy_body(&response, &mut content)?;
        let status = response.word(1);
        if !status.starts_with('2') {
            let text = String::from_utf8_lossy(&content);
            return Err(io::Error::other(format!(
                "{method} /{path}: {status} {text}"
            )));
        }
        Ok(content)
    }

    fn put_when_ready(&self, path: &str, body: &[u8]) -> io::Result<()> {
        let begin = Instant::now();
        loop {
            match self.request("PUT", path, body) {
                Err(_) if begin.elapsed() < TIMEOUT => {
                    thread::park_timeout(Duration::from_millis(100))
                }
                result => return result.map(drop),
            }
        }
    }
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        // This closes standard input first.
        let _ = self.supervisor.wait();
    }
}
