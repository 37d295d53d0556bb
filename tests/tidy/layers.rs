//! Checks the dependencies between crates and between parts of the server.

use crate::sources::{Source, all, assert_none, crate_name};

/// The folders of the crates, each with the workspace's crates that it may depend on.
const LAYERS: &[(&str, &[&str])] = &[
    ("protocol/text", &[]),
    ("protocol", &[]),
    ("protocol/security", &["text", "protocol"]),
    ("protocol/formats", &["protocol"]),
    ("engine/ring", &[]),
    ("engine", &["text", "protocol", "ring"]),
    ("replication", &["protocol"]),
    ("replication/tiering", &["protocol"]),
    ("controller/raft", &["protocol"]),
    ("server/coordinator", &["protocol"]),
    ("controller", &["protocol"]),
    ("server/metrics", &[]),
    (
        "server/config",
        &[
            "text",
            "protocol",
            "security",
            "ring",
            "engine",
            "controller",
        ],
    ),
    (
        "server/zookeeper",
        &[
            "text",
            "protocol",
            "security",
            "ring",
            "controller",
            "metrics",
            "config",
        ],
    ),
    (
        "server/remote",
        &[
            "text", "protocol", "security", "ring", "engine", "tiering", "config",
        ],
    ),
    ("server/logging", &["protocol", "ring", "controller"]),
    (
        "server/status",
        &[
            "protocol",
            "security",
            "engine",
            "replication",
            "controller",
            "metrics",
            "config",
        ],
    ),
    (
        "server/node",
        &[
            "protocol",
            "security",
            "ring",
            "engine",
            "replication",
            "tiering",
            "raft",
            "controller",
            "metrics",
            "config",
            "remote",
            "logging",
            "status",
        ],
    ),
    (
        "server/broker",
        &[
            "protocol",
            "security",
            "ring",
            "engine",
            "replication",
            "tiering",
            "controller",
            "coordinator",
            "config",
            "remote",
            "logging",
            "status",
            "node",
        ],
    ),
    (
        "server/cluster",
        &[
            "protocol",
            "security",
            "ring",
            "engine",
            "replication",
            "raft",
            "controller",
            "config",
            "logging",
            "node",
            "broker",
        ],
    ),
    (
        "server/zk_mode",
        &[
            "protocol",
            "ring",
            "engine",
            "replication",
            "controller",
            "config",
            "zookeeper",
            "logging",
            "node",
            "broker",
            "cluster",
        ],
    ),
    (
        "server",
        &[
            "protocol",
            "security",
            "ring",
            "engine",
            "replication",
            "tiering",
            "raft",
            "controller",
            "coordinator",
            "metrics",
            "config",
            "remote",
            "logging",
            "status",
            "node",
            "broker",
            "cluster",
            "zk_mode",
        ],
    ),
    ("protocol/client", &["text", "protocol", "security"]),
    (
        "server/console",
        &[
            "protocol",
            "formats",
            "security",
            "replication",
            "controller",
            "config",
            "logging",
            "status",
            "client",
        ],
    ),
    (
        "server/web",
        &[
            "security", "ring", "metrics", "config", "logging", "status", "console",
        ],
    ),
    ("benches/launch", &[]),
    (
        "benches/generator",
        &["text", "protocol", "security", "client"],
    ),
    ("benches", &["protocol", "launch", "generator"]),
    ("tools/scan", &["protocol", "formats", "engine"]),
    (
        "tools",
        &[
            "text",
            "protocol",
            "formats",
            "security",
            "ring",
            "engine",
            "replication",
            "coordinator",
            "controller",
            "config",
            "tiering",
            "remote",
            "logging",
            "status",
            "server",
            "client",
            "console",
            "web",
            "generator",
            "scan",
        ],
    ),
    // End-to-end tests must not share code with the node.
    ("tests", &["launch"]),
    // These tests call the load generator directly.
    (
        "tests/load_generator",
        &["protocol", "security", "generator", "tests"],
    ),
    // These tests call the engine's compaction directly.
    ("tests/cleaner", &["protocol", "engine", "tests"]),
    ("tests/chaos", &["tests"]),
    ("tests/clients", &["tests"]),
    ("tests/cluster", &["tests"]),
    ("tests/crowd", &["tests"]),
    ("tests/operations", &["tests"]),
    // The tests of any crate may use these.
    ("tests/support", &[]),
    ("tests/rng", &[]),
    // Kafka's znodes are compared with what this code writes.
    ("tests/znodes", &["protocol", "controller", "tests"]),
    // Only its tests do.
    ("tools/xtask", &["launch", "tests"]),
];

/// Folders with a crate that only their tests may use: `bench-compare` is given the command and Kafka's jars,
/// and the simulated cluster has the real controller and the real quorum.
const FOR_TESTS: &[(&str, &str)] = &[
    ("benches", "tests"),
    ("replication", "controller"),
    ("replication", "raft"),
];

/// Crates inside the folder of another crate. They may depend on that crate and on its
/// dependencies.
const NESTED: &[(&str, &str)] = &[
    ("protocol/fuzz", "protocol"),
    ("engine/fuzz", "engine"),
    ("protocol/security/fuzz", "protocol/security"),
];

/// The parts of the server's larger crates. Each may use the parts before it.
const SERVER_PARTS: &[(&str, &[&str])] = &[
    (
        "server/node/src/",
        &[
            "clock",
            "entropy",
            "audit",
            "metrics",
            "delegation_tokens",
            "directories",
            "quota",
            "state",
            "traffic",
        ],
    ),
    (
        "server/broker/src/",
        &[
            "partition",
            "shard",
            "request",
            "transport",
            "authorizer",
            "audit",
            "shard_requests",
            "outbound",
            "peers",
            "replica_fetcher",
            "transaction",
            "handlers",
            "transactional_append",
            "partition_walker",
            "request_fields",
            "leader_hints",
            "produce",
            "fetch",
            "connection",
            "listeners",
        ],
    ),
    (
        "server/cluster/src/",
        &["metadata", "inter_broker", "kraft"],
    ),
    (
        "server/src/",
        &[
            "admin",
            "log_dir_moves",
            "coordination",
            "share",
            "maintenance",
            "tiered",
            "handle",
            "reconfigure_listeners",
            "monitor",
            "stop",
            "start",
        ],
    ),
];

#[test]
fn parts_of_the_server_use_only_lower_layers() {
    let mut faults = Vec::new();
    for source in all(".rs") {
        let mut crates = SERVER_PARTS.iter();
        let Some((path, parts)) =
            crates.find_map(|(folder, parts)| Some((source.path.strip_prefix(folder)?, parts)))
        else {
            continue;
        };
        let place = |part: &str| parts.iter().position(|known| *known == part);
        let part = path.split(['/', '.']).next().unwrap_or_default();
        if part == "lib" {
            continue;
        }
        let Some(own) = place(part) else {
            faults.push(format!("{}: add {part} to SERVER_PARTS", source.path));
            continue;
        };
        for (line, code) in Source::code(&source.text) {
            for used in code.split("crate::").skip(1) {
                let end = used.find(|c: char| !c.is_alphanumeric() && c != '_');
                let used = &used[..end.unwrap_or(used.len())];
                if place(used).is_none_or(|used| used > own) {
                    faults.push(format!("{}:{line}: must not use {used}", source.path));
                }
            }
        }
    }
    assert_none("the order of the server's parts", &faults);
}

#[test]
fn crates_depend_only_on_lower_layers() {
    let mut faults = Vec::new();
    for manifest in all("Cargo.toml") {
        let Some((folder, _)) = manifest.path.rsplit_once('/') else {
            continue;
        };
        let owner = NESTED
            .iter()
            .find(|(nested, _)| *nested == folder)
            .map(|(_, owner)| *owner);
        let layer = LAYERS
            .iter()
            .find(|(layer, _)| *layer == owner.unwrap_or(folder));
        let Some((_, allowed)) = layer else {
            faults.push(format!("{}: add {folder} to LAYERS", manifest.path));
            continue;
        };
        let without_tests = dependencies(&manifest.text.replace("[dev-dependencies]", "[tests]"));
        for dependency in dependencies(&manifest.text) {
            let Some(name) = workspace_crate(&dependency) else {
                continue;
            };
            let is_for_tests =
                FOR_TESTS.contains(&(folder, name)) && !without_tests.contains(&dependency);
            if !is_for_tests && !allowed.contains(&name) && owner.map(crate_name) != Some(name) {
                faults.push(format!("{}: must not depend on {name}", manifest.path));
            }
        }
    }
    assert_none("layers of ARCHITECTURE.md", &faults);
}

/// Returns the names in all dependency tables of a manifest, including those for tests and build
/// scripts.
fn dependencies(manifest: &str) -> Vec<String> {
    let mut inside = false;
    let mut names = Vec::new();
    for line in manifest.lines() {
        if let Some(table) = line.strip_prefix('[') {
            let table = table.trim_end_matches(']');
            inside = table.ends_with("dependencies");
            if let Some((_, name)) = table.split_once("dependencies.") {
                names.push(name.into());
            }
        } else if inside && let Some(name) = line.split(['=', '.']).next() {
            names.push(name.trim().trim_matches('"').into());
        }
    }
    names
}

/// Returns the name of a dependency that is in the workspace.
fn workspace_crate(dependency: &str) -> Option<&'static str> {
    let name = dependency.strip_prefix("chiplog-").unwrap_or(dependency);
    let name = if name == "chiplog" { "tools" } else { name };
    LAYERS
        .iter()
        .map(|(folder, _)| crate_name(folder))
        .find(|known| *known == name)
}
