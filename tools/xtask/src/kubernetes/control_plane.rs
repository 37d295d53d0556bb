//! Starts etcd and Kubernetes' API server, controllers and scheduler in the task's network, with the namespace `shop`.

use serde_json::{Value, json};

use super::shell::{reach, shell, shell_with, start};
use crate::step::XtaskError;

/// The bridge joins the pods' networks.
const PREPARE: &str = r#"
    ip link set lo up
    ip link add pods type bridge
    ip address add 10.88.0.1/16 dev pods
    ip link set pods up
    openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=api -addext subjectAltName=IP:10.88.0.1 -keyout api.key -out api.crt
    echo 'token-of-tests,admin,admin,system:masters' >tokens
    kubectl config set-cluster tests --server https://10.88.0.1:6443 --certificate-authority api.crt
    kubectl config set-credentials admin --token token-of-tests
    kubectl config set-context tests --cluster tests --user admin --namespace shop
    kubectl config use-context tests"#;

/// Kubernetes 1.35 has PodTopologyLabels by default. Without kubelets, no machine would lose the taint that it starts with.
const API_SERVER: &str = "exec kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.88.0.1 \
    --advertise-address 10.88.0.1 --service-cluster-ip-range 10.96.0.0/16 --tls-cert-file api.crt --tls-private-key-file api.key \
    --token-auth-file tokens --authorization-mode RBAC --service-account-issuer tests --service-account-key-file api.key \
    --service-account-signing-key-file api.key --feature-gates PodTopologyLabelsAdmission=true \
    --enable-admission-plugins PodTopologyLabels --disable-admission-plugins TaintNodesByCondition";
const CONTROLLERS: &str = "exec kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 \
    --controllers statefulset,job,disruption,garbagecollector,serviceaccount,persistentvolume-binder,pvc-protection";
const SCHEDULER: &str =
    "exec kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0";

const NAMESPACE: &str = "kubectl create namespace shop
    kubectl label namespace shop pod-security.kubernetes.io/{enforce,warn}=restricted";

/// Returns when pods can be created. The servers end with the namespaces.
pub fn start_servers() -> Result<(), XtaskError> {
    shell(PREPARE)?;
    start("etcd", "exec etcd --data-dir /run/etcd", &[])?;
    start("api-server", API_SERVER, &[])?;
    reach(|| request("GET", "/readyz", &Value::Null))?;
    start("controllers", CONTROLLERS, &[])?;
    start("scheduler", SCHEDULER, &[])?;
    shell(NAMESPACE)?;
    reach(|| get("serviceaccounts/default"))?;
    create_volumes()?;
    print!(
        "{}",
        shell("kube-apiserver --version; helm version --short")?
    );
    Ok(())
}

/// They fit all machines, and are not used again after their claim.
fn create_volumes() -> Result<(), XtaskError> {
    let anywhere =
        json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]});
    (0..8).try_for_each(|index| {
        let name = format!("volume-{index}");
        let spec = json!({
            "capacity": {"storage": "100Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": format!("/volumes/{name}")},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        });
        request(
            "POST",
            "/api/v1/persistentvolumes",
            &json!({"metadata": {"name": name}, "spec": spec}),
        )
        .map(drop)
    })
}

/// Reads from the core API of the namespace.
pub fn get(path: &str) -> Result<Value, XtaskError> {
    let text = request("GET", &in_namespace(path), &Value::Null)?;
    serde_json::from_str(&text).map_err(|error| XtaskError::new(format!("{path}: {error}")))
}

pub fn in_namespace(path: &str) -> String {
    format!("/api/v1/namespaces/shop/{path}")
}

/// With curl, which takes a fraction of kubectl's CPU time.
pub fn request(method: &str, path: &str, body: &Value) -> Result<String, XtaskError> {
    let script = r#"exec curl --silent --show-error --fail-with-body --max-time 60 --noproxy '*' --cacert api.crt \
        --oauth2-bearer token-of-tests --request "$1" "https://10.88.0.1:6443$2" --header "Content-Type: $3" ${4:+--data "$4"}"#;
    let kind = match method {
        "PATCH" => "application/strategic-merge-patch+json",
        _ => "application/json",
    };
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    shell_with(script, &[method, path, kind, &body])
}

/// The elements of a list that may be missing.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// A text that may be missing.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
