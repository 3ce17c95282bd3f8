//! Validation of `--constraint`, `--prefer` and `--batch`.

use flurm_model::{Cluster, Constraint, Errno, JobSpec};

use crate::refused::Refused;

/// Requires every `--batch` feature to appear in `--constraint` (`_valid_batch_features`).
pub(crate) fn check_batch(spec: &JobSpec) -> Result<(), Refused> {
    let Some(text) = spec.requests.batch_features.as_deref() else { return Ok(()) };
    let constraint = spec.features.as_deref().and_then(Constraint::parse).unwrap_or_default();
    let asked = constraint.names();
    match text.split(['&', '|']).find(|name| !asked.contains(name)) {
        None => Ok(()),
        Some(name) => {
            let text = format!("--batch={name} is not among the features of --constraint");
            Err(Refused::because(Errno::BatchConstraint.number(), text))
        }
    }
}

/// Refuses a malformed expression, or a feature that no node has.
pub(crate) fn check(cluster: &Cluster, text: Option<&str>, errno: Errno) -> Result<(), Refused> {
    let Some(text) = text else { return Ok(()) };
    let Some(constraint) = Constraint::parse(text) else {
        return Err(Refused::because(
            errno.number(),
            format!("{text}: invalid feature expression"),
        ));
    };
    let available = |name: &&str| {
        cluster.nodes().any(|node| node.conf.features.iter().any(|feature| feature == name))
    };
    match constraint.names().into_iter().find(|name| !available(name)) {
        None => Ok(()),
        Some(name) => {
            let text = format!("no node has the feature {name}");
            Err(Refused::because(errno.number(), text))
        }
    }
}
