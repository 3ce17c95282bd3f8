//! The custom resources. Their doc comments are the descriptions of `kubectl explain`.

mod capabilities;
mod cluster;
mod condition;
mod node_set;
mod pod;

pub(crate) use capabilities::FullNodeSet;
pub use cluster::{
    Accounting, AntiAffinity, Backup, Controllers, FlurmCluster, FlurmClusterSpec,
    FlurmClusterStatus, Login, Postgres, SecretKey, Storage,
};
pub use condition::{Condition, ConditionStatus, Conditions, PROGRESSING, READY, VALID};
use kube::CustomResourceExt;
pub use node_set::{NodeSet, NodeSetSpec, NodeSetStatus};
pub use pod::{PodOptions, PullPolicy, Resources, Volume};

/// The definitions that the Helm chart installs, as a YAML stream of JSON documents.
pub fn definitions() -> String {
    let mut node_set = NodeSet::crd();
    let mut schema = FullNodeSet::crd().spec.versions.remove(0).schema;
    if let Some(root) = schema.as_mut().and_then(|it| it.open_api_v3_schema.as_mut()) {
        root.title = Some(node_set.spec.names.kind.clone());
    }
    node_set.spec.versions[0].schema = schema;
    [FlurmCluster::crd(), node_set].map(|it| format!("---\n{:#}\n", serde_json::json!(it))).concat()
}

const fn one() -> u32 {
    1
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_chart_has_the_current_definitions() {
        let installed = include_str!("../../../packaging/helm/flurm/crds/flurm.yaml");
        assert!(
            installed == super::definitions(),
            "run `cargo run -- crds > ../packaging/helm/flurm/crds/flurm.yaml`"
        );
    }
}
