//! The project's development tasks: `cargo xtask <task>`.
//!
//! Each one is in the module of the same name. They never prompt for input, so that they run without a
//! terminal.

mod architecture;
mod chaos;
mod check;
mod clients;
mod cluster;
mod compare_kafka;
mod console;
mod data;
mod defects;
mod fuzz;
mod gen_messages;
mod kubernetes;
mod machines;
mod package;
mod peers;
mod step;
mod system_packages;

use std::process::ExitCode;

use check::Suite;
use console::LintMode;
use gen_messages::CodegenMode;
use step::XtaskError;

const USAGE: &str = "\
usage: cargo xtask <chore>
  check [--quick | --full]
                 format, build, lints and one test of every behaviour, with the time of each program;
                 --quick leaves out what needs Java, a download or a running node; --full adds
                 repetitions, long simulations, all faults of chaos, `clients`, `defects` and `fuzz --build`
  clients [NAME] [--long] [--cluster [--kraft QUORUM]]
                 run clients of other languages, Kafka Streams and Kafka Connect against a node
                 (needs Java, Maven, Python, pip, Node and Go); --long for five minutes of a group
                 whose members come and go; --cluster against three brokers with three replicas,
                 with --kraft under KRaft controllers, such as 4.4,dynamic,three or chiplog,combined
  cluster up [--brokers 3] [--zookeeper | --kraft] [--kafka 0] | status | kill N | stop N | start N | pause N | resume N | down
                 brokers on this machine, from localhost:9092 on, which are their own controllers; or
                 with ZooKeeper or one of Kafka's controllers (these need Java and Maven)
  chaos [--seed S] [--minutes M]
                 check what clients of three brokers observe during random faults; --help for more
  machines [--kernel NAME] [--architecture NAME]
                 the crash tests and a load with three nodes on other kernels and on aarch64, in qemu; --help for more
  package [--architecture NAME] [--output DIRECTORY]
                 a static binary, a Debian package and the context for a container image; --help for more
  kubernetes [PART]
                 the image under podman, and the Helm chart on an API server; needs root; --help for more
  console [--write]
                 format, lints and types of the console's scripts (needs Node.js and npm); --write
                 formats them, and renews the vendored files
  peers          bring Apache Kafka's jars, SeaweedFS and Helm into target/peers (needs Java, Maven, micromamba)
  data           bring the real data set of the tests into target/data (needs Python and pip)
  gen-messages [--check] [--jars DIRECTORY]
                 write protocol/src/messages from the schemas of Kafka's jars; --check compares
  compare-kafka [VERSION]
                 list the messages, feature levels, errors, settings and tools' options of a release of Kafka
                 that chiplog lacks; by default of the newest one in tests/peers (needs Java and Maven)
  fuzz [MINUTES [TARGET]]  run every fuzz target, or one, for MINUTES each (10 if not given)
  fuzz --build   only compile them
  defects        build each bug-* feature, and require that a test fails";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("xtask: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<(), XtaskError> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        ["check"] => check::run(Suite::Standard),
        ["check", "--full"] => check::run(Suite::Full),
        ["check", "--quick"] => check::run_quick(),
        ["clients", arguments @ ..] => clients::run(arguments),
        ["cluster", arguments @ ..] => cluster::run(arguments),
        ["chaos", arguments @ ..] => chaos::run(arguments),
        ["machines", arguments @ ..] => machines::run(arguments),
        ["package", arguments @ ..] => package::run(arguments),
        ["kubernetes", arguments @ ..] => kubernetes::run(arguments),
        ["console"] => console::run(LintMode::Check),
        ["console", "--write"] => console::run(LintMode::Write),
        ["peers"] => peers::run()
            .and_then(|()| peers::install_seaweedfs())
            .and_then(|()| peers::install_helm()),
        ["peers", "kafka-4"] => peers::run(),
        ["data"] => data::run(),
        ["gen-messages"] => gen_messages::run(CodegenMode::Write, None),
        ["gen-messages", "--check"] => gen_messages::run(CodegenMode::Check, None),
        ["gen-messages", "--jars", directory] => {
            gen_messages::run(CodegenMode::Write, Some(directory))
        }
        ["gen-messages", "--check", "--jars", directory] => {
            gen_messages::run(CodegenMode::Check, Some(directory))
        }
        ["compare-kafka"] => compare_kafka::run(gen_messages::NEWEST_RELEASE),
        ["compare-kafka", version] => compare_kafka::run(version),
        ["defects"] => defects::run(),
        ["fuzz", "--build"] => fuzz::build(),
        ["fuzz", minutes @ ..] => fuzz::run(minutes),
        _ => Err(XtaskError::new(USAGE)),
    }
}
