//! Runs one pod under podman as a kubelet would: with its variables, volumes, security context, probes and hook.
//!
//! It supports only what the chart uses, and applies no limits. Where a kubelet would restart a container, it fails.

use std::process::Child;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::{Value, json};

use super::control_plane::{get, in_namespace, items, request, text};
use super::shell::{POLL, ensure, shell, shell_with, start};
use crate::step::XtaskError;

const CONNECT: &str = r#"
    ip netns add "$1"
    ip link add "pod${1##*.}" master pods up type veth peer eth0 netns "$1"
    ip -n "$1" address add "$1/16" dev eth0
    ip -n "$1" link set eth0 up
    ip -n "$1" link set lo up"#;
const RUN: &str = r#"exec $PODMAN run --rm --pull never --cgroups disabled --ulimit host --read-only-tmpfs=false --no-hosts \
    --volume "$PWD/hosts:/etc/hosts:ro" --volume "$PWD/resolv.conf:/etc/resolv.conf:ro" "$@""#;

pub struct Pod {
    /// As the API server had it when it was scheduled.
    pub object: Value,
    pub address: String,
    pub is_deleted: Arc<AtomicBool>,
}

/// Runs a script in a pod's container.
pub fn execute(pod: &str, script: &str) -> Result<String, XtaskError> {
    shell_with(
        r#"$PODMAN exec "$1" bash -euo pipefail -c "$2""#,
        &[pod, script],
    )
}

/// The output of a pod's present container.
pub fn log(pod: &str) -> Result<String, XtaskError> {
    shell(&format!("$PODMAN logs {pod} 2>&1"))
}

impl Pod {
    /// Returns when the pod is deleted.
    pub fn run(&self) -> Result<(), XtaskError> {
        shell_with(CONNECT, &[&self.address])?;
        let arguments = self.arguments()?;
        let mut podman = start(
            self.name(),
            RUN,
            &Vec::from_iter(arguments.iter().map(String::as_str)),
        )?;
        self.report("Running", "False")?;
        let exit_code = match self.watch(&mut podman)? {
            Some(code) => code,
            None => self.stop(&mut podman)?,
        };
        ensure(
            exit_code == 0 || self.is_job(),
            format!("its container ended with {exit_code}"),
        )?;
        shell_with(r#"ip netns delete "$1""#, &[&self.address])?;
        self.report(
            if exit_code == 0 {
                "Succeeded"
            } else {
                "Failed"
            },
            "False",
        )?;
        // The API server itself removes a pod that is deleted after its end.
        if self.is_deleted.load(Ordering::Relaxed) {
            let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": self.object["metadata"]["uid"]}});
            request(
                "DELETE",
                &in_namespace(&format!("pods/{}", self.name())),
                &options,
            )?;
        }
        Ok(())
    }

    /// Probes the container. Returns its exit code if it ends before the pod is deleted.
    fn watch(&self, podman: &mut Child) -> Result<Option<i32>, XtaskError> {
        let (mut has_started, mut was_ready) = (false, false);
        while !self.is_deleted.load(Ordering::Relaxed) {
            if let Ok(Some(status)) = podman.try_wait() {
                ensure(self.is_job(), format!("its container ended with {status}"))?;
                return Ok(Some(status.code().unwrap_or(1)));
            }
            has_started = has_started || self.probe("startupProbe");
            let is_ready = has_started && self.probe("readinessProbe");
            if is_ready != was_ready {
                ensure(
                    !is_ready || self.probe("livenessProbe"),
                    "it is ready, but not live",
                )?;
                self.report("Running", if is_ready { "True" } else { "False" })?;
            }
            was_ready = is_ready;
            thread::park_timeout(if is_ready { 3 * POLL } else { POLL });
        }
        Ok(None)
    }

    fn probe(&self, kind: &str) -> bool {
        let get = &self.container()[kind]["httpGet"];
        let url = format!(
            "{}://{}:{}{}",
            text(&get["scheme"]),
            self.address,
            get["port"],
            text(&get["path"])
        );
        // The kubelet does not check the certificate either.
        get.is_null()
            || shell_with(
                r#"exec curl --silent --fail --insecure --noproxy '*' --max-time 5 "$1""#,
                &[&url],
            )
            .is_ok()
    }

    /// A hook that fails is an error here, although a kubelet only reports it.
    fn stop(&self, podman: &mut Child) -> Result<i32, XtaskError> {
        let hook = items(&self.container()["lifecycle"]["preStop"]["exec"]["command"]);
        if !hook.is_empty() {
            let words = [self.name()].into_iter().chain(hook.iter().map(text));
            shell_with(r#"$PODMAN exec "$@""#, &Vec::from_iter(words))?;
        }
        let seconds = &self.object["spec"]["terminationGracePeriodSeconds"];
        shell(&format!(
            "$PODMAN stop --ignore --time {seconds} {}",
            self.name()
        ))?;
        Ok(podman.wait().ok().and_then(|it| it.code()).unwrap_or(1))
    }

    fn report(&self, phase: &str, ready: &str) -> Result<(), XtaskError> {
        let now = shell("date -u +%FT%TZ")?;
        let condition = json!({"type": "Ready", "status": ready, "lastTransitionTime": now.trim()});
        let status = json!({"phase": phase, "podIP": self.address, "conditions": [condition]});
        let path = in_namespace(&format!("pods/{}/status", self.name()));
        request("PATCH", &path, &json!({"status": status})).map(drop)
    }

    /// Those of `podman run`.
    fn arguments(&self) -> Result<Vec<String>, XtaskError> {
        let (pod, container) = (&self.object["spec"]["securityContext"], self.container());
        let own = &container["securityContext"];
        let mut all = vec![
            format!("--name={}", self.name()),
            format!("--network=ns:/run/netns/{}", self.address),
            format!("--user={}:0", pod["runAsUser"]),
            format!("--group-add={}", pod["fsGroup"]),
            format!("--read-only={}", own["readOnlyRootFilesystem"] == true),
        ];
        all.extend(
            items(&own["capabilities"]["drop"])
                .iter()
                .map(|it| format!("--cap-drop={}", text(it))),
        );
        if own["allowPrivilegeEscalation"] == false {
            all.push("--security-opt=no-new-privileges".to_owned());
        }
        if let Some(file) = pod["seccompProfile"]["localhostProfile"].as_str() {
            all.push(shell_with(
                r#"printf %s "--security-opt=seccomp=$DEPLOY/$1""#,
                &[file],
            )?);
        }
        for variable in items(&container["env"]) {
            all.push(format!(
                "--env={}={}",
                text(&variable["name"]),
                self.value_of(variable)?
            ));
        }
        for mount in items(&container["volumeMounts"]) {
            let mode = if mount["readOnly"] == true {
                "ro"
            } else {
                "rw"
            };
            all.push(format!(
                "--volume=./{}:{}:{mode}",
                self.volume(&mount["name"])?,
                text(&mount["mountPath"])
            ));
        }
        all.push(text(&container["image"]).to_owned());
        all.extend(
            items(&container["command"])
                .iter()
                .map(|it| text(it).to_owned()),
        );
        Ok(all)
    }

    fn value_of(&self, variable: &Value) -> Result<String, XtaskError> {
        let source = &variable["valueFrom"];
        if let Some(secret) = source["secretKeyRef"]["name"].as_str() {
            let data = &get(&format!("secrets/{secret}"))?["data"];
            return shell_with(
                r#"base64 -d <<<"$1""#,
                &[text(&data[text(&source["secretKeyRef"]["key"])])],
            );
        }
        let field = text(&source["fieldRef"]["fieldPath"]);
        let value = match field.split('\'').nth(1) {
            Some(label) => &self.object["metadata"]["labels"][label],
            None if source["resourceFieldRef"]["resource"] == "requests.cpu" => {
                let cpus = text(&self.container()["resources"]["requests"]["cpu"]);
                let thousandths = cpus.strip_suffix('m').and_then(|it| it.parse::<u32>().ok());
                return Ok(thousandths.map_or(cpus.to_owned(), |it| it.div_ceil(1000).to_string()));
            }
            None if source.is_null() => &variable["value"],
            None => field
                .split('.')
                .fold(&self.object, |value, key| &value[key]),
        };
        Ok(text(value).to_owned())
    }

    /// Returns its directory.
    fn volume(&self, name: &Value) -> Result<String, XtaskError> {
        let volume = items(&self.object["spec"]["volumes"])
            .iter()
            .find(|it| it["name"] == *name)
            .expect("the API server has checked it");
        let directory = match volume["persistentVolumeClaim"]["claimName"].as_str() {
            Some(claim) => format!(
                "volumes/{}",
                text(&get(&format!("persistentvolumeclaims/{claim}"))?["spec"]["volumeName"])
            ),
            None => format!("volumes/{}/{}", self.address, text(name)),
        };
        let group = &self.object["spec"]["securityContext"]["fsGroup"];
        shell(&format!("install -d -m 2770 -g {group} {directory}"))?;
        let (object, decode) = match (
            volume["configMap"]["name"].as_str(),
            volume["secret"]["secretName"].as_str(),
        ) {
            (Some(name), _) => (get(&format!("configmaps/{name}"))?, "cat"),
            (_, Some(name)) => (get(&format!("secrets/{name}"))?, "base64 -d"),
            (None, None) => return Ok(directory),
        };
        let selected = items(&volume["secret"]["items"]);
        for (key, content) in object["data"].as_object().into_iter().flatten() {
            if selected.is_empty() || selected.iter().any(|it| it["key"] == **key) {
                shell_with(
                    &format!(r#"umask 027; printf %s "$1" | {decode} >{directory}/{key}"#),
                    &[text(content)],
                )?;
            }
        }
        Ok(directory)
    }

    fn is_job(&self) -> bool {
        self.object["spec"]["restartPolicy"] == "Never"
    }

    fn name(&self) -> &str {
        text(&self.object["metadata"]["name"])
    }

    fn container(&self) -> &Value {
        &self.object["spec"]["containers"][0]
    }
}
