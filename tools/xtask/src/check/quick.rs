//! Selects the tests of `check --quick`: the unit tests of the product's crates, and the simulations of the pure ones.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::step::{XtaskError, cargo_command, workspace_root};

/// The folders whose crates are not the product, or whose tests start servers.
const LEFT_OUT: &[&str] = &["benches", "tests", "tools/xtask"];

/// The folders of the pure crates. Their programs in `tests/` are simulations, which only compute.
const PURE: &[&str] = &["controller", "replication", "server/coordinator"];

/// The arguments of the one call of Cargo that runs them all.
pub fn test_arguments() -> Result<Vec<String>, XtaskError> {
    let mut cargo = cargo_command();
    cargo.args(["metadata", "--no-deps", "--locked", "--format-version=1"]);
    let output = cargo.output().map_err(XtaskError::at(workspace_root()))?;
    let metadata = serde_json::from_slice(&output.stdout).map_err(|_| {
        let errors = String::from_utf8_lossy(&output.stderr);
        XtaskError::new(format!("cargo metadata failed: {errors}"))
    })?;
    Ok(arguments_for(&metadata))
}

fn arguments_for(metadata: &Value) -> Vec<String> {
    let (mut excluded, mut simulations) = (BTreeSet::new(), BTreeSet::new());
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap_or_default());
        let is_in = |folder: &&str| manifest.starts_with(workspace_root().join(folder));
        if LEFT_OUT.iter().any(is_in) {
            excluded.extend(package["name"].as_str());
        } else if PURE.iter().any(is_in) {
            let targets = package["targets"].as_array().into_iter().flatten();
            let tests = targets.filter(|target| target["kind"][0] == "test");
            simulations.extend(tests.filter_map(|target| target["name"].as_str()));
        }
    }
    let common = "test --locked --no-fail-fast --workspace --lib --bins".split(' ');
    (common.map(str::to_owned))
        .chain(excluded.iter().map(|name| format!("--exclude={name}")))
        .chain(simulations.iter().map(|name| format!("--test={name}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulations_are_selected_and_end_to_end_tests_are_not() {
        let arguments = test_arguments().expect("Cargo describes the workspace");
        let has = |argument: &str| arguments.iter().any(|it| it == argument);
        assert!(has("--test=simulation") && has("--test=quorum_simulation"));
        assert!(has("--test=groups") && has("--test=transactions"));
        assert!(has("--exclude=chiplog-cluster-tests") && has("--exclude=xtask"));
        assert!(!has("--exclude=chiplog") && !has("--test=end_to_end"));
    }
}
