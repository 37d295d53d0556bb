//! Stands in for what Kubernetes has besides its control plane: six machines in three zones, the name server
//! and load balancers. Each pod that the scheduler assigns gets a thread of `pod`.
//!
//! There is no proxy for services and no network policy. A hosts file that all pods share has their names.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::{Value, json};

use super::control_plane::{get, in_namespace, items, request, text};
use super::pod::Pod;
use super::shell::{POLL, shell};
use crate::step::XtaskError;

/// The hosts file keeps this size, so that no reader finds it empty.
const HOSTS_BYTES: usize = 4000;

/// Registers the machines, and runs their pods from now on. A pod that fails ends the task.
pub fn start() -> Result<(), XtaskError> {
    for (index, zone) in ["a", "a", "b", "b", "c", "c"].into_iter().enumerate() {
        let name = format!("machine-{index}");
        let labels = json!({"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone});
        let capacity = json!({"cpu": "8", "memory": "32Gi", "pods": "100"});
        let node =
            json!({"metadata": {"name": name, "labels": labels}, "status": {"capacity": capacity}});
        request("POST", "/api/v1/nodes", &node)?;
    }
    shell("touch hosts; echo nameserver 127.0.0.1 >resolv.conf; chmod 644 hosts resolv.conf")?;
    start_load_balancers();
    spawn("the machines".to_owned(), || {
        let mut deletions = BTreeMap::new();
        loop {
            let pods = get("pods")?;
            publish_names(items(&pods["items"]))?;
            run_pods(items(&pods["items"]), &mut deletions);
            thread::park_timeout(POLL);
        }
    });
    Ok(())
}

/// `deletions` has a flag for each pod that was started, by its uid.
fn run_pods(pods: &[Value], deletions: &mut BTreeMap<String, Arc<AtomicBool>>) {
    for object in pods.iter().filter(|it| it["spec"]["nodeName"].is_string()) {
        let (metadata, number) = (&object["metadata"], deletions.len() + 2);
        let is_deleted = deletions
            .entry(text(&metadata["uid"]).to_owned())
            .or_insert_with(|| {
                let pod = Pod {
                    object: object.clone(),
                    address: format!("10.88.0.{number}"),
                    is_deleted: Arc::default(),
                };
                let is_deleted = pod.is_deleted.clone();
                spawn(text(&metadata["name"]).to_owned(), move || pod.run());
                is_deleted
            });
        is_deleted.store(metadata["deletionTimestamp"].is_string(), Ordering::Relaxed);
    }
}

fn publish_names(pods: &[Value]) -> Result<(), XtaskError> {
    let mut hosts = "127.0.0.1 localhost\n".to_owned();
    for pod in pods {
        let (spec, address) = (&pod["spec"], text(&pod["status"]["podIP"]));
        if spec["subdomain"].is_string() && !address.is_empty() {
            let name = format!(
                "{}.{}.shop.svc",
                text(&spec["hostname"]),
                text(&spec["subdomain"])
            );
            hosts.push_str(&format!("{address} {name} {name}.cluster.local\n"));
        }
    }
    let file = File::options().write(true).open("hosts");
    file.and_then(|it| it.write_all_at(format!("{hosts:\n<HOSTS_BYTES$}").as_bytes(), 0))
        .map_err(XtaskError::at(Path::new("hosts")))
}

/// Gives each load balancer an address from now on, for which Helm waits.
fn start_load_balancers() {
    spawn("the load balancers".to_owned(), || {
        loop {
            for service in items(&get("services?fieldSelector=spec.type=LoadBalancer")?["items"]) {
                if service["status"]["loadBalancer"]["ingress"].is_null() {
                    let name = text(&service["metadata"]["name"]);
                    let path = in_namespace(&format!("services/{name}/status"));
                    let status = json!({"loadBalancer": {"ingress": [{"ip": "10.88.0.1"}]}});
                    request("PATCH", &path, &json!({"status": status}))?;
                }
            }
            thread::park_timeout(5 * POLL);
        }
    });
}

fn spawn(name: String, work: impl FnOnce() -> Result<(), XtaskError> + Send + 'static) {
    thread::spawn(move || {
        if let Err(error) = work() {
            eprintln!("xtask: {name}: {error}");
            std::process::exit(1);
        }
    });
}
