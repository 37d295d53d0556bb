//! What runs the pods, and how the task looks into them.

use super::shell::{shell, shell_with};
use crate::step::XtaskError;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Runtime {
    /// On the six machines of `machines`.
    Podman,
    /// On the one machine of `guests`.
    Kubelet,
}

impl Runtime {
    /// Runs a script in a pod's container.
    pub fn execute(self, pod: &str, script: &str) -> Result<String, XtaskError> {
        let start = match self {
            Runtime::Podman => r#"$PODMAN exec "$1""#,
            Runtime::Kubelet => r#"kubectl exec "$1" --"#,
        };
        shell_with(
            &format!(r#"{start} bash -euo pipefail -c "$2""#),
            &[pod, script],
        )
    }

    /// Runs a tool in the first node's pod.
    pub fn tool(self, arguments: &str) -> Result<String, XtaskError> {
        self.execute("chiplog-0", &format!("chiplog {arguments}"))
    }

    /// The output of a pod's present container.
    pub fn log(self, pod: &str) -> Result<String, XtaskError> {
        shell(&match self {
            Runtime::Podman => format!("$PODMAN logs {pod} 2>&1"),
            Runtime::Kubelet => format!("kubectl logs {pod}"),
        })
    }
}
