//! Loads this node's cgroup constraints from cgroup.conf(5).

use std::path::Path;

use flurm_conf::Conf;
use flurm_node::launch::{CgroupRules, NodeGres};
use flurm_rt::Env;

use crate::conf_files::read_cgroup_conf;
use crate::node::error::NodeError;

/// Reads cgroup.conf if task/cgroup is enabled.
pub(crate) async fn load<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Conf,
    gres: &NodeGres,
) -> Result<CgroupRules, NodeError> {
    if !conf.text("TaskPlugin").split(',').any(|name| name.trim().ends_with("cgroup")) {
        return Ok(CgroupRules::default());
    }
    let cgroup = read_cgroup_conf(env, conf_path).await?;
    for warning in &cgroup.warnings {
        tracing::warn!("{warning}");
    }
    Ok(CgroupRules::new((*cgroup).clone(), gres))
}
