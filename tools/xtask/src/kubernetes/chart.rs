//! Does with the Helm chart what an operator would, and checks the cluster after each step.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::control_plane::{self, get, in_namespace, items, request, text};
use super::image::IMAGE;
use super::pod::{execute, log};
use super::shell::{ensure, reach, refused, shell, shell_with};
use super::{client, machines};
use crate::step::{XtaskError, timed};

const VALUE_SETS: [&str; 5] = [
    "replicas=3",
    "replicas=7,racks=true,storage.className=fast,storage.size=2Ti,resources.limits.cpu=2,seccompProfile=chiplog.json",
    "tls.secretName=tls,shareMachines=true,networkPolicy=false,hooks=false,podAnnotations.team=shop,nodeSelector.disk=ssd,\
     tolerations[0].operator=Exists,imagePullSecrets[0].name=registry,podSecurityContext.runAsUser=null",
    "tls.secretName=tls,users.secretName=users,external.type=LoadBalancer,external.host=kafka-{id}.example.com,\
     external.annotations.name=kafka-{id}",
    "external.type=NodePort,external.host=kafka.example.com,external.allowAnonymous=true",
];

const SECRETS: &str = "
    openssl req -x509 -newkey ed25519 -noenc -subj /CN=authority -keyout ca.key -out ca.crt
    openssl req -x509 -newkey ed25519 -noenc -subj /CN=chiplog -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
        -addext 'subjectAltName=DNS:*.chiplog-nodes.shop.svc,DNS:chiplog.shop.svc' -keyout - >tls-combined.pem
    kubectl create secret generic tls --from-file ca.crt --from-file tls-combined.pem
    kubectl create secret generic users --from-literal chiplog-node=$(openssl rand -hex 16) --from-literal shop=of-shop";
/// A new broker is filled after a fifth of the balancer's time.
const SECURED: &str = r"tls.secretName=tls,users.secretName=users,racks=true,settings.chiplog\.balance\.wait\.ms=120000";
/// The pods' own names stand for those of their load balancers.
const EXTERNAL: &str =
    "external.type=LoadBalancer,external.host=chiplog-{id}.chiplog-nodes.shop.svc";

type Step = fn() -> Result<(), XtaskError>;

/// A warning counts as an error, since Pod Security only warns of templates.
pub fn validate() -> Result<(), XtaskError> {
    let script = r#"helm template chiplog "$DEPLOY/helm/chiplog" --namespace shop --set "image=chiplog,$1" |
        kubectl apply --dry-run=server --validate=strict --warnings-as-errors -f -"#;
    timed(
        "validate the chart",
        "cargo xtask kubernetes values",
        || {
            control_plane::start_servers()?;
            shell(r#"helm lint --strict "$DEPLOY/helm/chiplog" --set image=chiplog"#)?;
            for values in VALUE_SETS {
                let objects = shell_with(script, &[values])?.lines().count();
                println!("{objects} objects are accepted with {values}");
            }
            refused(
                shell_with(script, &["podSecurityContext.runAsNonRoot=false"]),
                "violate PodSecurity",
            )
        },
    )
}

pub fn operate() -> Result<(), XtaskError> {
    let steps: [(&str, Step); 9] = [
        ("install", install),
        ("roll", roll),
        ("scale up", scale_up),
        ("evict a pod", evict),
        ("lose a voter's volume", lose_volume),
        ("refuse to scale down", refuse_to_scale_down),
        ("scale down", scale_down),
        ("roll back to five brokers", roll_back),
        ("read all records", client::verify),
    ];
    control_plane::start_servers()?;
    machines::start()?;
    steps
        .into_iter()
        .try_for_each(|(title, step)| timed(title, "cargo xtask kubernetes chart", step))
}

fn install() -> Result<(), XtaskError> {
    shell(SECRETS)?;
    let script =
        r#"helm install chiplog "$DEPLOY/helm/chiplog" --wait --timeout 10m --set "image=$1,$2""#;
    shell_with(
        script,
        &[
            IMAGE,
            &format!("{SECURED},{EXTERNAL},resources.requests.cpu=1"),
        ],
    )?;
    tool("topics --create --topic orders --partitions 12")?;
    tool(
        "acls --add --allow-principal User:shop --producer --consumer --topic orders --group readers",
    )?;
    let racks = BTreeSet::from_iter(column("cluster list-endpoints", 3)?.into_values());
    ensure(
        racks.iter().eq(["a", "b", "c"]),
        format!("the voters have the racks {racks:?}"),
    )?;
    client::start()
}

fn roll() -> Result<(), XtaskError> {
    let before = uids()?;
    upgrade("seccompProfile=seccomp.json")?;
    ensure(uids()?.is_disjoint(&before), "a pod was not replaced")?;
    let log = log("chiplog-0")?;
    ensure(log.contains("io=io_uring"), log)
}

fn scale_up() -> Result<(), XtaskError> {
    let before = uids()?;
    upgrade("replicas=5")?;
    ensure(uids()?.is_superset(&before), "scaling has restarted a pod")?;
    reach(|| have_replicas(5))
}

fn evict() -> Result<(), XtaskError> {
    let eviction = |pod: &str| {
        let body =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        request(
            "POST",
            &in_namespace(&format!("pods/{pod}/eviction")),
            &body,
        )
    };
    let before = uids()?;
    reach(|| eviction("chiplog-4"))?;
    refused(eviction("chiplog-3"), "disruption budget")?;
    wait_for_replacement(&before)?;
    let settings = tool("configs --describe --broker 4")?;
    ensure(
        !settings.contains("cordoned"),
        format!("the eviction has retired the broker: {settings}"),
    )?;
    have_replicas(5)
}

fn lose_volume() -> Result<(), XtaskError> {
    let before = uids()?;
    shell("kubectl delete --wait=false pvc/data-chiplog-1 pod/chiplog-1")?;
    wait_for_replacement(&before)?;
    let log = log("chiplog-1")?;
    ensure(log.contains("formatted a new log directory"), log)?;
    // Its copies are then among those that the client reads at the end.
    reach(|| tool("leader-election --election-type preferred --all-topic-partitions")).map(drop)
}

fn refuse_to_scale_down() -> Result<(), XtaskError> {
    let before = uids()?;
    tool("topics --create --topic wide --replication-factor 5")?;
    refused(upgrade("replicas=3"), "pre-upgrade hooks failed")?;
    ensure(
        uids()? == before,
        "pods were removed although a topic needs them",
    )?;
    tool("topics --delete --topic wide").map(drop)
}

fn scale_down() -> Result<(), XtaskError> {
    upgrade("replicas=3")?;
    let brokers = column("cluster list-endpoints --include-fenced-brokers", 4)?;
    ensure(
        brokers.keys().eq(&[0, 1, 2]),
        format!("the registered brokers are {brokers:?}"),
    )?;
    let lacking = tool("topics --describe --under-replicated-partitions")?;
    ensure(lacking.is_empty(), lacking)
}

/// Revision 3 is that of [`scale_up`].
fn roll_back() -> Result<(), XtaskError> {
    shell("helm rollback chiplog 3 --wait --timeout 10m")?;
    reach(|| have_replicas(5))
}

fn upgrade(values: &str) -> Result<String, XtaskError> {
    shell_with(
        r#"helm upgrade chiplog "$DEPLOY/helm/chiplog" --reuse-values --wait --timeout 10m --set "$1""#,
        &[values],
    )
}

fn wait_for_replacement(before: &BTreeSet<String>) -> Result<(), XtaskError> {
    reach(|| {
        let now = uids()?;
        ensure(
            now.len() == before.len() && now != *before,
            "the pod is not replaced",
        )
    })?;
    shell("kubectl wait --for condition=Ready --timeout 10m pod --selector app=chiplog").map(drop)
}

/// Those of the nodes' pods.
fn uids() -> Result<BTreeSet<String>, XtaskError> {
    let pods = get("pods?labelSelector=app=chiplog")?;
    Ok(items(&pods["items"])
        .iter()
        .map(|it| text(&it["metadata"]["uid"]).to_owned())
        .collect())
}

fn have_replicas(brokers: usize) -> Result<(), XtaskError> {
    let replicas = column("cluster", 5)?;
    let used = replicas.values().filter(|it| *it != "0").count();
    ensure(
        used == brokers,
        format!("the brokers' replicas are {replicas:?}"),
    )
}

/// A column of a tool's table, by the broker in its first.
fn column(arguments: &str, index: usize) -> Result<BTreeMap<u32, String>, XtaskError> {
    let table = tool(arguments)?;
    let rows = table
        .lines()
        .map(|it| Vec::from_iter(it.split_whitespace()));
    Ok(rows
        .filter_map(|it| Some((it.first()?.parse().ok()?, (*it.get(index)?).to_owned())))
        .collect())
}

/// Runs it in the first node's pod.
fn tool(arguments: &str) -> Result<String, XtaskError> {
    execute("chiplog-0", &format!("chiplog {arguments}"))
}
