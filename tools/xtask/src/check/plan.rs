//! Decides which programs a check runs, with which tests and variables, and in which order.

use std::process::Command;

use super::Suite;
use super::build::{TestProgram, cargo_for_check};
use super::jobs::{Job, Schedule};
use crate::step::{XtaskError, workspace_root};

/// It reads the source tree, in which tests of `ring` create and delete files.
const TIDY: &str = "tests:tidy";
const END_TO_END: &str = "tests:end_to_end";
const CLUSTER: &str = "tests/cluster:cluster";
const MIXED: &str = "tests/cluster:mixed";
const TIERED: &str = "tests/cluster:tiered";
const CHAOS: &str = "tests/chaos:chaos";
const CLIENTS: &str = "tests/clients:clients";

/// The tests that wait for a node's cleaner, which has a low priority. They run before all others.
const WITH_CLEANER: &[(&str, &str)] = &[
    (MIXED, "stale_logs::"),
    (MIXED, "long::nodes_of_kafka_4"),
    (MIXED, "long::secured_nodes_of_kafka_4"),
    (END_TO_END, "compaction"),
    (END_TO_END, "segments::random::long::"),
];

/// The programs that take long. They start first, so that none of them runs alone at the end.
const LONGEST_FIRST: &[&str] = &[
    MIXED,
    END_TO_END,
    CLUSTER,
    CLIENTS,
    "tests/operations:operations",
    "benches:compare",
    "tests:security",
    TIERED,
    "tests/crowd:crowd",
    CHAOS,
    "engine",
];

/// The directories whose tests only compute or use files, and pass however little CPU time they get.
const WITHOUT_DEADLINES: &[&str] = &[
    "controller",
    "controller/raft",
    "engine",
    "protocol",
    "replication",
    "replication/tiering",
    "server/coordinator",
];

/// The end-to-end tests that every check repeats with epoll, one group for each use of the ring:
/// sockets and reads from disk, timers, flushes, offloaded calls, stop and kill -9.
const EPOLL_END_TO_END: &[&str] = &[
    "compaction::",
    "fetch_wait::",
    "librdkafka::",
    "metadata_durability::",
    "record_durability::",
    "zero_padding::",
];
/// Those that a full check repeats too.
const EPOLL_END_TO_END_FULL: &[&str] = &["groups::", "moves::", "round_trip::"];
/// The engine's tests that only a full check repeats with epoll: they replace the results of the
/// disk's calls, damage files or compact them by blocking calls, which is the same with both interfaces.
const EPOLL_ENGINE_SKIPPED: &[&str] = &[
    "--skip=tests::call_sites::",
    "--skip=tests::compaction::",
    "--skip=tests::crash::",
    "--skip=tests::damage::",
    "--skip=tests::power_loss::",
    "--skip=tests::repair::",
];

/// The secured tests need the controllers to have the brokers' authorizer and token key, as only combined nodes do.
/// The test of older releases uses no cluster.
const CLIENTS_IN_CLUSTER: &[&str] = &["--test-threads=1", "--skip=secured::", "--skip=releases::"];
const WITH_CLUSTER: EnvVariable = ("CHIPLOG_TEST_CLUSTER", "1");
const ALL_FAULTS: EnvVariable = ("CHIPLOG_CHAOS_FAULTS", "all");
const PORCUPINE: EnvVariable = ("CHIPLOG_CHAOS_PORCUPINE", "1");
const MIXED_ACKS: EnvVariable = ("CHIPLOG_CHAOS_MIXED", "1");
const UNCLEAN: EnvVariable = ("CHIPLOG_CHAOS_UNCLEAN", "1");
/// The faults after which an unclean election is never needed, so that no committed record may be lost.
const LOSSLESS_FAULTS: EnvVariable = (
    "CHIPLOG_CHAOS_FAULTS",
    "kill,stop,pause,isolate,reject,clone,disk,kill-all",
);
const FLUSH: EnvVariable = ("CHIPLOG_CHAOS_FLUSH", "1");

/// The runs that a full check repeats under other KRaft controllers: the program, the value of `CHIPLOG_TEST_KRAFT`,
/// arguments and more variables.
const KRAFT_RUNS: &[(&str, &str, &[&str], &[EnvVariable])] = &[
    (CHAOS, "3.9,three", &[], &[ALL_FAULTS, PORCUPINE]),
    (
        CHAOS,
        "chiplog,combined,dynamic",
        &[],
        &[ALL_FAULTS, PORCUPINE, FLUSH],
    ),
    (
        CHAOS,
        "chiplog,combined",
        &[],
        &[LOSSLESS_FAULTS, UNCLEAN, MIXED_ACKS],
    ),
    (CLIENTS, "4.4,dynamic", CLIENTS_IN_CLUSTER, &[WITH_CLUSTER]),
    (
        CLIENTS,
        "chiplog,combined,dynamic",
        &["--test-threads=1", "--skip=at_kafka"],
        &[WITH_CLUSTER],
    ),
    (
        END_TO_END,
        "chiplog,combined,dynamic",
        &["java_clients::"],
        &[WITH_CLUSTER],
    ),
    (CLUSTER, "chiplog", &["kraft::operator_errors::"], &[]),
];

/// The long simulations of replication, also that of a KRaft cluster.
const REPLICATION_SIMULATION: &[&str] =
    &["test", "--workspace", "--locked", "--test=simulation", "--"];
/// Each with its tests and its number of seeds. A seed of the whole cluster takes about 20 times as long as the others.
const LONG_SIMULATIONS: [(&str, &[&str], &str); 2] = [
    (
        "long simulation of replication",
        &["random_schedules_keep", "--skip=kraft::"],
        "100000",
    ),
    (
        "long simulation of a KRaft cluster",
        &["kraft::random_schedules_keep"],
        "5000",
    ),
];

type EnvVariable = (&'static str, &'static str);

/// Returns the jobs for `programs`. Fails if one that this file names does not exist, since its
/// additional runs would be lost.
pub fn schedule(programs: &[TestProgram], coverage: Suite) -> Result<Schedule, XtaskError> {
    for name in [
        TIDY,
        END_TO_END,
        CLUSTER,
        MIXED,
        TIERED,
        CHAOS,
        "engine",
        "engine/ring",
    ] {
        if !programs.iter().any(|program| program.name() == name) {
            return Err(XtaskError::new(format!("no test program is named {name}")));
        }
    }
    let mut programs: Vec<_> = programs.iter().collect();
    if coverage == Suite::Standard {
        programs.retain(|program| program.name() != CLIENTS);
    }
    programs.sort_by_cached_key(|program| {
        let name = program.name();
        let rank = LONGEST_FIRST.iter().position(|long| *long == name);
        (rank.unwrap_or(LONGEST_FIRST.len()), name)
    });
    let (mut runs, mut background, mut with_cleaner) = (Vec::new(), Vec::new(), Vec::new());
    for program in &programs {
        let mut run = first_run(program, coverage);
        for (name, tests) in WITH_CLEANER.iter().filter(|(of, _)| *of == program.name()) {
            run.command.arg(format!("--skip={tests}"));
            if coverage == Suite::Full || !tests.contains("long::") {
                with_cleaner.push(test_job(format!("{name} {tests}"), program, &[tests], &[]));
            }
        }
        let jobs = match WITHOUT_DEADLINES.contains(&program.directory.as_str()) {
            true => &mut background,
            false => &mut runs,
        };
        jobs.push(run);
        jobs.extend(epoll_run(program, coverage));
        if coverage == Suite::Full {
            jobs.extend(kraft_runs(program));
        }
    }
    let (mut exclusive, mut queued): (_, Vec<_>) =
        runs.into_iter().partition(|job| job.name == TIDY);
    exclusive.extend(with_cleaner);
    if programs.iter().any(|program| program.has_doc_tests) {
        let arguments = ["test", "--workspace", "--doc", "--locked"];
        queued.push(cargo_job("doc tests", coverage, &arguments, &[]));
    }
    if coverage == Suite::Full {
        for (name, tests, seeds) in LONG_SIMULATIONS {
            let arguments = [REPLICATION_SIMULATION, tests].concat();
            background.push(cargo_job(
                name,
                coverage,
                &arguments,
                &[("CHIPLOG_SEEDS", seeds)],
            ));
        }
        background.push(xtask_job("injected defects", &["defects"]));
        background.push(xtask_job("fuzz targets", &["fuzz", "--build"]));
    }
    Ok(Schedule {
        exclusive,
        queued,
        background,
    })
}

fn first_run(program: &TestProgram, coverage: Suite) -> Job {
    let name = program.name();
    if coverage == Suite::Standard {
        return test_job(name, program, &["--skip=long::"], &[]);
    }
    let mut variables = vec![("CHIPLOG_FULL", "1")];
    variables.extend(
        [ALL_FAULTS, PORCUPINE, MIXED_ACKS]
            .into_iter()
            .filter(|_| name == CHAOS),
    );
    // Most tests of clients start several programs.
    let arguments = (name == CLIENTS).then_some("--test-threads=1");
    test_job(name, program, arguments.as_slice(), &variables)
}

/// The second run of a program that uses the ring, with epoll instead of io_uring.
fn epoll_run(program: &TestProgram, coverage: Suite) -> Option<Job> {
    let name = program.name();
    let (mut arguments, mut variables) = (Vec::new(), vec![("CHIPLOG_IO", "epoll")]);
    match (name.as_str(), coverage) {
        (END_TO_END, Suite::Standard) => arguments.extend(EPOLL_END_TO_END),
        (END_TO_END, Suite::Full) => {
            arguments.extend(EPOLL_END_TO_END.iter().chain(EPOLL_END_TO_END_FULL));
        }
        (TIERED, Suite::Standard) => arguments.push("retention::without_copying"),
        (TIERED, Suite::Full) => arguments.push("retention::"),
        ("engine", Suite::Standard) => arguments.extend(EPOLL_ENGINE_SKIPPED),
        // Compaction makes blocking calls.
        ("engine:compaction_memory", Suite::Standard) => return None,
        // Every call of the disk still fails once.
        ("engine", Suite::Full) => variables.push(("CHIPLOG_SEEDS", "24")),
        _ if ["engine/ring", "engine"].contains(&program.directory.as_str()) => {}
        _ => return None,
    }
    match coverage {
        Suite::Standard => arguments.push("--skip=long::"),
        Suite::Full => variables.push(("CHIPLOG_FULL", "1")),
    }
    let name = format!("{name} with epoll");
    Some(test_job(name, program, &arguments, &variables))
}

fn kraft_runs(program: &TestProgram) -> impl Iterator<Item = Job> {
    let runs = KRAFT_RUNS.iter().filter(|(of, ..)| *of == program.name());
    runs.map(|(name, quorum, arguments, more)| {
        let variables = [&[("CHIPLOG_TEST_KRAFT", *quorum)], *more].concat();
        test_job(
            format!("{name} with KRaft {quorum}"),
            program,
            arguments,
            &variables,
        )
    })
}

/// Runs `program` in the directory of its package, as `cargo test` does.
fn test_job(
    name: String,
    program: &TestProgram,
    arguments: &[&str],
    variables: &[EnvVariable],
) -> Job {
    let package = workspace_root().join(&program.directory);
    let mut command = Command::new(&program.path);
    command
        .args(arguments)
        .envs(variables.iter().copied())
        .env("CARGO_MANIFEST_DIR", &package)
        .current_dir(package);
    let manifest = format!("--manifest-path={}/Cargo.toml", program.directory);
    let selection = ["test", &manifest, &program.selection, "--"];
    Job {
        name,
        command,
        repeat_with: cargo_line(&[&selection, arguments].concat(), variables),
    }
}

fn cargo_job(name: &str, coverage: Suite, arguments: &[&str], variables: &[EnvVariable]) -> Job {
    let mut command = cargo_for_check(coverage, arguments);
    command.envs(variables.iter().copied());
    Job {
        name: name.to_owned(),
        command,
        repeat_with: cargo_line(arguments, variables),
    }
}

/// Runs this program again. The build has replaced its file.
fn xtask_job(name: &str, arguments: &[&str]) -> Job {
    let mut command = Command::new("/proc/self/exe");
    command.args(arguments);
    Job {
        name: name.to_owned(),
        command,
        repeat_with: format!("cargo xtask {}", arguments.join(" ")),
    }
}

fn cargo_line(arguments: &[&str], variables: &[EnvVariable]) -> String {
    let assignments = variables
        .iter()
        .map(|(key, value)| format!("{key}={value} "));
    let assignments: String = assignments.collect();
    format!("{assignments}cargo {}", arguments.join(" "))
}
