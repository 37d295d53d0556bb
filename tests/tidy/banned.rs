//! Words and calls that are banned in the code, each with a replacement.
//!
//! The banned texts are concatenated from pieces, so that this file does not contain them.

use crate::sources::{Source, all, assert_none};

/// A text that is banned in some files.
struct Ban {
    /// The banned text.
    piece: String,
    /// The replacement or the reason.
    instead: &'static str,
    /// Returns whether the rule applies to a file.
    applies: fn(&Source) -> bool,
    /// Whether tests may contain the text.
    allowed_in_tests: bool,
    /// Files that may contain the text, each with a reason.
    except: &'static [&'static str],
}

fn everywhere(_: &Source) -> bool {
    true
}

/// The load harness has to pause to pace its load and to take samples.
fn except_load_harness(source: &Source) -> bool {
    !["benches/src/", "benches/generator/src/"]
        .iter()
        .any(|it| source.path.starts_with(it))
}

fn in_tests(source: &Source) -> bool {
    source.is_test() && !source.path.starts_with("benches/")
}

/// Code that runs on shards, where a blocking call stops a core.
fn on_shards(source: &Source) -> bool {
    [
        "server/src/",
        "server/broker/src/",
        "server/cluster/src/",
        "server/logging/src/",
        "server/node/src/",
        "server/status/src/",
        "server/zk_mode/src/",
        "server/config/src/",
        "server/zookeeper/src/",
        "replication/src/",
        "replication/tiering/src/",
        "controller/raft/src/",
        "controller/src/",
        "server/coordinator/src/",
    ]
    .iter()
    .any(|folder| source.path.starts_with(folder))
}

/// Pure code, which uses no clocks, threads, sockets or files.
fn pure(source: &Source) -> bool {
    [
        "replication/src/",
        "replication/tiering/src/",
        "controller/raft/src/",
        "controller/src/",
        "server/coordinator/src/",
    ]
    .iter()
    .any(|folder| source.path.starts_with(folder))
}

/// Code of the node, which logs instead of printing.
fn in_node(source: &Source) -> bool {
    ["protocol/src/", "engine/ring/src/", "engine/src/"]
        .iter()
        .any(|folder| source.path.starts_with(folder))
        || on_shards(source)
}

fn bans() -> Vec<Ban> {
    const UNPINNED: &str = "ring::affinity::spawn_unpinned: a thread inherits the CPU of its shard";
    let ban = |pieces: [&str; 2], instead, applies| Ban {
        piece: pieces.concat(),
        instead,
        applies,
        allowed_in_tests: false,
        except: &[],
    };
    vec![
        ban(["#[ign", "ore"], "fix or delete the test", everywhere),
        ban(["to", "do!("], "implement it", everywhere),
        ban(
            ["unimpl", "emented!("],
            "implement it, or return a typed error",
            everywhere,
        ),
        ban(["db", "g!("], "use tracing", everywhere),
        ban(
            ["thread::", "sleep"],
            "wait for the state: chiplog_tests::state::reach, ring::timer",
            except_load_harness,
        ),
        Ban {
            except: &["tests/src/state.rs"],
            ..ban(
                ["park_", "timeout"],
                "chiplog_tests::state::reach",
                in_tests,
            )
        },
        Ban {
            allowed_in_tests: true,
            // Calls may block before the shards run, on the control and helper threads and in a scrape.
            except: &[
                "server/node/src/audit/files.rs",
                "server/node/src/directories/vanished_directories.rs",
                "server/zookeeper/src/security.rs",
                "server/config/src/file.rs",
                "server/node/src/state/memory_budget.rs",
                "server/src/start/pin_shards/process_cpus.rs",
                "server/src/monitor/process_samples.rs",
            ],
            ..ban(
                ["std::f", "s"],
                "use ring::file, or ring::offload for rare calls",
                on_shards,
            )
        },
        Ban {
            allowed_in_tests: true,
            // Its caller blocks, so it is no shard.
            except: &["server/broker/src/listeners/advertised.rs"],
            ..ban(["thread::", "spawn"], UNPINNED, on_shards)
        },
        Ban {
            allowed_in_tests: true,
            // The main thread starts the shards.
            except: &["server/src/start/shard_threads.rs"],
            ..ban(["thread::", "Builder"], UNPINNED, on_shards)
        },
        Ban {
            allowed_in_tests: true,
            ..ban(["Instant::", "now"], "take `now` as a parameter", pure)
        },
        Ban {
            allowed_in_tests: true,
            ..ban(["SystemTime::", "now"], "take `now` as a parameter", pure)
        },
        Ban {
            // It only asks whether the test has failed.
            except: &["server/coordinator/src/group/modern/testing.rs"],
            ..ban(["std::th", "read"], "pure code uses no threads", pure)
        },
        ban(["std::n", "et"], "pure code uses no sockets", pure),
        ban(
            ["std::", "sync::Mutex"],
            "pure code has a single owner",
            pure,
        ),
        ban(["tok", "io::"], "pure code uses no runtime", pure),
        Ban {
            allowed_in_tests: true,
            ..ban([" print", "ln!("], "tracing", in_node)
        },
        Ban {
            allowed_in_tests: true,
            ..ban(["eprint", "ln!("], "tracing", in_node)
        },
    ]
}

#[test]
fn banned_calls_are_not_used() {
    let sources = all(".rs");
    let mut faults = Vec::new();
    for ban in bans() {
        let mut used = Vec::new();
        for source in sources.iter().filter(|source| (ban.applies)(source)) {
            if ban.allowed_in_tests && source.is_test() {
                continue;
            }
            let text = if ban.allowed_in_tests {
                source.without_tests()
            } else {
                &source.text
            };
            for (number, code) in Source::code(text) {
                if !code.contains(&ban.piece) {
                    continue;
                }
                if ban.except.contains(&source.path.as_str()) {
                    used.push(source.path.as_str());
                } else {
                    let Ban { piece, instead, .. } = &ban;
                    faults.push(format!("{}:{number}: {piece}: {instead}", source.path));
                }
            }
        }
        for listed in ban.except {
            if !used.contains(listed) {
                faults.push(format!(
                    "{listed}: no longer contains {}, remove the exception",
                    ban.piece
                ));
            }
        }
    }
    assert_none("banned words and calls", &faults);
}

/// Files outside engine/ring/ that may contain `unsafe`.
const UNSAFE: &[&str] = &[
    // The bare broker is compared with `ring`, so it submits its writes itself.
    "benches/src/floor/broker/write_ring.rs",
    // MIT's Kerberos library is written in C, and takes the name of its configuration from the environment.
    "protocol/security/src/kerberos/config_file.rs",
    "protocol/security/src/kerberos/gss.rs",
    "protocol/security/src/kerberos/krb5.rs",
    "protocol/security/src/kerberos/library.rs",
    "tools/src/main.rs",
    // The ZooKeeper client marks connections that do not check names, which concerns no memory.
    "server/zookeeper/src/security/tls.rs",
];

#[test]
fn unsafe_is_in_ring_only() {
    let word = ["uns", "afe"].concat();
    let forms = ["{", "fn ", "impl ", "extern ", "trait "].map(|next| format!("{word} {next}"));
    let mut faults = Vec::new();
    let mut used = Vec::new();
    for source in all(".rs") {
        if source.path.starts_with("engine/ring/") {
            continue;
        }
        for (number, code) in Source::code(&source.text) {
            if !forms.iter().any(|form| code.contains(form.as_str())) {
                continue;
            }
            if let Some(listed) = UNSAFE.iter().find(|listed| **listed == source.path) {
                used.push(*listed);
            } else {
                faults.push(format!("{}:{number}: {word}: move it to ring", source.path));
            }
        }
    }
    let unused = UNSAFE.iter().filter(|listed| !used.contains(listed));
    faults.extend(
        unused.map(|listed| format!("{listed}: no longer contains {word}, remove the exception")),
    );
    assert_none("unsafe code", &faults);
}

#[test]
fn no_file_contains_paths_of_a_machine() {
    let places = [
        ["/wo", "rk/"].concat(),
        ["/ho", "me/"].concat(),
        ["/ro", "ot/"].concat(),
    ];
    let mut faults = Vec::new();
    for extension in [
        ".rs",
        ".md",
        ".toml",
        ".py",
        ".java",
        ".xml",
        ".properties",
        "run",
    ] {
        for source in all(extension) {
            for (index, line) in source.text.lines().enumerate() {
                if let Some(place) = places.iter().find(|place| line.contains(place.as_str())) {
                    faults.push(format!("{}:{}: {place}", source.path, index + 1));
                }
            }
        }
    }
    assert_none("paths of one machine", &faults);
}
