//! Validation of `--constraint`, `--prefer`, `--batch` and `--extra`.

use std::borrow::Cow;

use flurm_model::{
    Cluster, Constraint, EXTRA_TERMS_MAX, Errno, ExtraConstraint, JobSpec, Refusal, job_spec,
};

/// Requires every `--batch` feature to appear in `--constraint` (`_valid_batch_features`).
pub(crate) fn check_batch(spec: &JobSpec) -> Result<(), Refusal> {
    let Some(text) = spec.requests.batch_features.as_deref() else { return Ok(()) };
    let constraint = spec.features.as_deref().and_then(Constraint::parse).unwrap_or_default();
    let requested = constraint.names();
    match text.split(['&', '|']).find(|name| !requested.contains(name)) {
        None => Ok(()),
        Some(name) => {
            let text = format!("--batch={name} is not among the features of --constraint");
            Err(Refusal::new(Errno::ESLURM_BATCH_CONSTRAINT, text))
        }
    }
}

/// With `extra_constraints`, refuses an `--extra` that is no expression.
pub(crate) fn check_extra(cluster: &Cluster, extra: Option<&str>) -> Result<(), Refusal> {
    let extra =
        extra.filter(|text| !text.is_empty() && cluster.setting_details().has_extra_constraints);
    if extra.is_none_or(|text| ExtraConstraint::parse(text).is_some()) {
        return Ok(());
    }
    let text = format!(
        "--extra must be an expression of at most {EXTRA_TERMS_MAX} terms, such as a>=2&b=x"
    );
    Err(Refusal::new(Errno::ESLURM_INVALID_EXTRA, text))
}

/// Refuses a malformed expression, or a feature that no node has or can get for the job's user.
pub(crate) fn check(
    cluster: &Cluster,
    spec: &JobSpec,
    text: Option<&str>,
    errno: Errno,
) -> Result<(), Refusal> {
    let Some(text) = text else { return Ok(()) };
    let Some(constraint) = Constraint::parse(text) else {
        return Err(Refusal::new(errno, format!("{text}: invalid feature expression")));
    };
    if !cluster.allows_features(&constraint) {
        let text =
            "changeable features are mutually exclusive, or combined with brackets or counts";
        return Err(Refusal::new(errno, text));
    }
    if errno == Errno::ESLURM_INVALID_PREFER && !validates_prefer(cluster) {
        return Ok(());
    }
    let must_be_active =
        cluster.setting_details().helpers.is_some() && cluster.feature_rules_for(spec).is_none();
    let available = |name: &&str| {
        cluster.nodes().any(|node| {
            let all = if must_be_active { node.features_active() } else { &node.conf.features[..] };
            all.iter().any(|feature| feature == name)
        })
    };
    match constraint.names().into_iter().find(|name| !available(name)) {
        None => Ok(()),
        Some(name) => {
            let text = format!("no node has the feature {name}");
            Err(Refusal::new(errno, text))
        }
    }
}

/// The request that must fit on an idle cluster: there, `--prefer` counts as the constraint,
/// except on a cluster that keeps the rules of release 0.2.0.
pub(crate) fn as_validated<'s>(cluster: &Cluster, spec: &'s JobSpec) -> Cow<'s, JobSpec> {
    let must_fit = validates_prefer(cluster) && !cluster.predates_limits();
    match spec.requests.prefer.as_ref().filter(|_| must_fit) {
        Some(prefer) => Cow::Owned(job_spec! { features: Some(prefer.clone()), ..spec.clone() }),
        None => Cow::Borrowed(spec),
    }
}

fn validates_prefer(cluster: &Cluster) -> bool {
    !cluster.settings().programs.ignores_prefer_validation
}
