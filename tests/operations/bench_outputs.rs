//! Shows: the outputs of `chiplog bench` agree with each other and with the tools that read them;
//! `bench report` repeats them from JSON; no mistake with a flag costs a file.

use std::fs;
use std::process::Command;

use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::chiplog_command;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::browser::run_script_at;

/// It ends after its records, so that the counts are the same on any machine.
const WORKLOAD: &str = "\
description = 'Orders'
interval = '100ms'
[topics]
partitions = 2
[producers]
rate = 500
records = 500
[[groups]]
";
const HOSTILE_NAME: &str = "</title></script>'\"><img src=x onerror=alert(1)>";

/// A node, and a working directory with `orders.toml`.
struct BenchOutputFixture {
    node: Node,
    directory: TempDir,
}

impl BenchOutputFixture {
    fn start() -> Self {
        let setup = Setup::new()
            .set("group.initial.rebalance.delay.ms", "0")
            .set("offsets.topic.num.partitions", "1");
        let (node, directory) = (Node::start_with(setup), TempDir::new().unwrap());
        fs::write(directory.path().join("orders.toml"), WORKLOAD).unwrap();
        Self { node, directory }
    }

    /// `NODE` in the arguments is the node's address.
    fn bench(&self, arguments: &str) -> ToolOutput {
        let ended = Command::new(chiplog_command())
            .arg("bench")
            .args(arguments.replace("NODE", &self.node.bootstrap()).split(' '))
            .current_dir(&self.directory)
            .output()
            .unwrap();
        ToolOutput {
            exit: ended.status.code().unwrap_or(-1),
            output: String::from_utf8(ended.stdout).unwrap(),
            errors: String::from_utf8(ended.stderr).unwrap(),
        }
    }

    fn run(&self, options: &str) -> ToolOutput {
        self.bench(&format!(
            "run orders.toml --bootstrap-server NODE {options}"
        ))
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory.path().join(file)).unwrap()
    }

    fn json(&self, file: &str) -> Value {
        serde_json::from_str(&self.read(file)).unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.directory.path().join(file), text).unwrap();
    }
}

#[test]
fn a_report_repeats_the_outputs_of_its_run() {
    let fixture = BenchOutputFixture::start();
    let run = fixture.run("--name a --json a.json --html a.html --hdr-log a.hlog --svg a");
    let has_progress = |line: &str| line.starts_with("orders: ") && line.contains(" produced ");
    assert!(run.errors.lines().any(has_progress), "{}", run.errors);
    assert!(!run.errors.contains(['\r', '\u{1b}']), "{:?}", run.errors);
    let text = run.succeeded();
    let rows = Vec::from_iter(text.lines().map(|it| Vec::from_iter(it.split_whitespace())));
    assert!(rows.contains(&vec!["acknowledged", "500"]), "{text}");

    let again = fixture.bench("report a.json --hdr-log b.hlog --svg b");
    assert_eq!(again.succeeded(), text);
    let page = fixture.bench("report a.json --html").succeeded();
    assert_eq!(page, fixture.read("a.html"));
    for file in [".hlog", "/produced.svg", "/end-to-end-percentiles.svg"] {
        let [first, second] = ["a", "b"].map(|it| fixture.read(&format!("{it}{file}")));
        assert_eq!(first, second);
    }

    let latency = &fixture.json("a.json")["runs"][0]["measurements"]["publish_latency"];
    assert_eq!(latency["count"], 500);
    let lines = fixture.bench("report a.json --format producer-perf");
    let lines = lines.succeeded();
    let total = lines.lines().last().unwrap();
    let p99 = format!(
        ", {:.0} ms 99th,",
        latency["p99_ns"].as_f64().unwrap() / 1e6
    );
    assert!(total.starts_with("500 records sent, ") && total.contains(&p99));
}

#[test]
fn a_search_that_an_earlier_release_saved_gets_the_plot_that_it_has_figures_for() {
    let fixture = BenchOutputFixture::start();
    fixture.write("a.json", include_str!("bench_outputs/earlier_search.json"));
    let text = fixture.bench("report a.json --html a.html").succeeded();
    assert!(
        text.contains("Rate search on earlier") && !text.contains("on the wire"),
        "{text}"
    );
    let page = fixture.read("a.html");
    assert!(page.contains("Latency p99 by rate") && !page.contains("p50 by rate"));
}

#[test]
fn mistakes_with_outputs_are_named_and_change_no_file() {
    let fixture = BenchOutputFixture::start();
    let run = fixture.run("--set producers.records=1 --quiet --json");
    assert!(!run.errors.contains("orders: "), "{}", run.errors);
    let saved = run.succeeded();
    fixture.write("a.json", &saved);
    fixture.write("b.json", &saved);
    fixture.write("cut.json", &saved[..saved.len() / 2]);
    for (arguments, cause) in [
        ("--html a.json b.json", "named like an input"),
        ("--json a.json b.json", "--json would replace a.json"),
        ("a.json --html --json", "both write to standard output"),
        ("a.json --html x --hdr-log ./x", "would both write to ./x"),
        (
            "a.json --html missing/x",
            "--html: cannot write to missing/x",
        ),
        ("a.json --html .", "Is a directory"),
        ("a.json --svg b.json", "--svg: cannot write to b.json"),
        ("a.json a.json", "a.json is given twice"),
        ("a.json cut.json --html x", "cut.json: not valid JSON"),
        ("orders.toml", "orders.toml: not valid JSON"),
        ("absent.json", "absent.json: No such file"),
    ] {
        let ToolOutput { exit, errors, .. } = fixture.bench(&format!("report {arguments}"));
        assert!(exit == 1 && errors.contains(cause), "{arguments}: {errors}");
    }
    assert_eq!(fixture.read("a.json"), saved);
    assert_eq!(fs::read_dir(&fixture.directory).unwrap().count(), 4);

    let full = fixture.bench("report a.json --html /dev/full");
    assert!(full.exit == 1 && full.errors.contains("No space left"));
    assert!(full.output.contains("acknowledged"), "{}", full.output);
}

#[test]
fn the_page_shows_runs_side_by_side_in_a_browser() {
    let fixture = BenchOutputFixture::start();
    let targets = "--target old=NODE --target new=NODE --rounds 2 --warmup-rounds 0";
    let short = "--set producers.records=200";
    let compare = format!("compare orders.toml {targets} {short} --json compared.json");
    fixture.bench(&compare).succeeded();
    // A retried error, such as that of a coordinator which still loads, would add a row to the page.
    let mut compared = fixture.json("compared.json");
    for run in compared["runs"].as_array_mut().unwrap() {
        run["measurements"]["errors"] = json!([]);
    }
    fixture.write("compared.json", &compared.to_string());
    fixture.run("--json single.json").succeeded();
    let mut single = fixture.json("single.json");
    let run = &mut single["runs"][0];
    run["target"] = json!(HOSTILE_NAME);
    run["description"] = json!(HOSTILE_NAME);
    run["notes"] = json!([HOSTILE_NAME]);
    run["settings"] = json!([{"name": HOSTILE_NAME, "value": HOSTILE_NAME}]);
    run["measurements"]["end"] = json!({"failed": HOSTILE_NAME});
    run["measurements"]["errors"] = json!([{"message": HOSTILE_NAME, "count": 7}]);
    let search = |target: &str, rates: [f64; 2]| {
        let steps = rates.map(|rate| {
            json!({"intended_records_per_second": rate, "records_per_second": rate,
                   "p50_ms": rate / 200.0, "p99_ms": rate / 100.0, "p999_ms": rate / 50.0})
        });
        json!({"target": target, "latency": "publish", "p99_ms_max": 8.0, "steps": steps})
    };
    single["rate_searches"] = json!([
        search(HOSTILE_NAME, [100.0, 600.0]),
        search("b", [200.0, 700.0])
    ]);
    fixture.write("single.json", &single.to_string());
    let report = "report compared.json single.json --html page.html --svg plots";
    fixture.bench(report).succeeded();

    let path = |file| fixture.directory.path().join(file).display().to_string();
    let address = format!("file://{}", path("page.html"));
    run_script_at(&address, "bench-page.js", &[HOSTILE_NAME, &path("plots")]);
}

mod long {
    use chiplog_tests::java::{self, Tool};
    use chiplog_tests::paths::target_directory;

    use super::*;

    #[test]
    fn javas_hdr_histogram_reads_the_interval_log() {
        let libs = target_directory().join("clients/hdr-histogram/libs");
        assert!(libs.exists(), "{libs:?} is missing: cargo xtask clients");
        let fixture = BenchOutputFixture::start();
        fixture.run("--json a.json --hdr-log a.hlog").succeeded();
        let measured = &fixture.json("a.json")["runs"][0]["measurements"];
        for (tag, field) in [
            ("publish", "publish_latency"),
            ("end-to-end", "end_to_end_latency"),
        ] {
            let ended = Command::new("java")
                .args(["-Duser.language=en", "-cp"])
                .arg(libs.join("*"))
                .args(["org.HdrHistogram.HistogramLogProcessor", "-i", "a.hlog"])
                .args(["-tag", tag])
                .current_dir(&fixture.directory)
                .output()
                .expect("java is installed");
            let printed = String::from_utf8_lossy(&ended.stdout).replace(' ', "");
            let number_after = |name: &str| {
                let (_, rest) = printed.split_once(name).expect(&printed);
                let digits = rest.split([',', ']']).next().unwrap();
                digits.parse::<f64>().unwrap()
            };
            assert_eq!(number_after("Totalcount="), 500.0);
            for (name, ours) in [("#[Mean=", "mean_ns"), ("#[Max=", "max_ns")] {
                let ours = measured[field][ours].as_f64().unwrap() / 1e6;
                assert!(
                    (number_after(name) - ours).abs() < 0.001,
                    "{ours} {printed}"
                );
            }
        }
    }

    #[test]
    fn lines_differ_from_those_of_kafkas_tool_only_in_their_numbers() {
        let fixture = BenchOutputFixture::start();
        fixture.node.create_topic("theirs", 1);
        let arguments = format!(
            "--topic theirs --num-records 1000 --record-size 100 --throughput 100 \
             --producer-props bootstrap.servers={}",
            fixture.node.bootstrap()
        );
        let arguments = Vec::from_iter(arguments.split(' '));
        let theirs = java::run(Tool::ProducerPerfTest, &arguments).succeeded();
        let ours = fixture.run("--rate 50 --format producer-perf").succeeded();
        // 12.50 becomes 0.00, and 345 becomes 0.
        let formats = |output: &str| {
            let word = |word: &str| {
                let zeroes = word.replace(|it: char| it.is_ascii_digit(), "0");
                let (whole, rest) = zeroes.split_at(zeroes.find('.').unwrap_or(zeroes.len()));
                match whole.trim_start_matches('(').trim_matches('0') {
                    "" if !word.contains("th") => format!("{}0{rest}", whole.trim_matches('0')),
                    _ => word.to_owned(),
                }
            };
            let lines = output.lines();
            let lines = lines.map(|it| Vec::from_iter(it.split(' ').map(word)).join(" "));
            let mut formats = Vec::from_iter(lines);
            formats.dedup();
            formats
        };
        assert_eq!(formats(&theirs).len(), 2, "{theirs}");
        assert_eq!(formats(&ours), formats(&theirs));
    }
}
