//! Renders the Helm chart, as the release `chiplog` in the namespace `shop`.

use std::env;
use std::fs;
use std::process::Command;

use chiplog_tests::paths::{target_directory, tests_directory};
use serde_json::Value;

use super::overlay_root::output_of;

/// A template with which Helm turns YAML into JSON.
const TO_JSON: &str = r#"list: {{ $all := list }}
    {{- range splitList "\n---\n" .Values.text }}{{ $all = append $all (fromYaml .) }}{{ end }}{{ toJson $all }}"#;

/// The objects of a release.
pub struct Rendered(Vec<Value>);

impl Rendered {
    /// `values` has the form of `--set`.
    pub fn with(values: &str) -> Rendered {
        let converter = tempfile::tempdir().unwrap();
        let write = |name, text: &str| fs::write(converter.path().join(name), text).unwrap();
        fs::create_dir(converter.path().join("templates")).unwrap();
        write("Chart.yaml", "{apiVersion: v2, name: json, version: 1.0.0}");
        write("templates/json.yaml", TO_JSON);
        write("text", &output_of(&mut template(values)));
        let mut helm = helm();
        helm.current_dir(&converter);
        let json = output_of(helm.args(["template", ".", "--set-file", "text=text"]));
        Rendered(serde_json::from_str(json.split_once("list: ").unwrap().1).unwrap())
    }

    pub fn object(&self, kind: &str, name: &str) -> &Value {
        let is_wanted = |it: &&Value| it["kind"] == kind && it["metadata"]["name"] == name;
        self.0.iter().find(is_wanted).expect(name)
    }

    /// The only container of a StatefulSet or a job.
    pub fn container(&self, kind: &str, name: &str) -> &Value {
        &self.object(kind, name)["spec"]["template"]["spec"]["containers"][0]
    }
}

fn template(values: &str) -> Command {
    let mut helm = helm();
    helm.args(["template", "chiplog", "--namespace", "shop"]);
    helm.arg(tests_directory().join("../tools/deploy/helm/chiplog"));
    helm.args(["--set", "image=chiplog", "--set", values]);
    helm
}

fn helm() -> Command {
    let fetched = target_directory().join("peers/helm/bin");
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = [fetched].into_iter().chain(env::split_paths(&path));
    let program = folders.map(|it| it.join("helm")).find(|it| it.exists());
    Command::new(program.expect("Helm is installed: cargo xtask peers"))
}

#[test]
fn unsafe_values_are_refused() {
    for (values, reason) in [
        ("replicas=2", "replicas"),
        ("replica=5", "replica"),
        ("users.secretName=u", "needs tls.secretName"),
        ("external.type=NodePort,external.host=a", "needs users"),
        (
            "external.type=LoadBalancer,external.host=a,external.allowAnonymous=true",
            "must contain {id}",
        ),
        (r"settings.log\.dirs=/tmp", "sets log.dirs itself"),
    ] {
        let ended = template(values).output().unwrap();
        let errors = String::from_utf8_lossy(&ended.stderr);
        assert!(!ended.status.success(), "{values}");
        assert!(errors.contains(reason), "{values}: {errors}");
    }
}

#[test]
fn a_setting_restarts_the_pods_and_scaling_does_not() {
    let pod = |it| Rendered::with(it).object("StatefulSet", "chiplog")["spec"]["template"].clone();
    let first = pod("replicas=3");
    assert_eq!(first, pod("replicas=5"));
    assert_ne!(first, pod(r"settings.num\.partitions=6"));
}
