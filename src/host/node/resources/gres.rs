//! Loads this node's GRES from gres.conf and GPU detection.

use std::path::{Path, PathBuf};

use flurm_conf::{Detect, GresLine, NodeConf};
use flurm_node::binding::Topology;
use flurm_node::launch::{NodeGres, add_detected_gpus};
use flurm_rt::Env;

use crate::conf_files::read_gres_conf;
use crate::node::error::NodeError;
use crate::node::resources::detect;

/// Combines gres.conf, detected GPUs and the counts in slurm.conf. `programs` is the directory of
/// `flurmgpu`.
pub(crate) async fn load<E: Env>(
    env: &E,
    conf_path: &Path,
    node: &NodeConf,
    topology: &Topology,
    programs: &Path,
) -> Result<NodeGres, NodeError> {
    if node.gres.is_none() {
        return Ok(NodeGres::default());
    }
    let conf = read_gres_conf(env, conf_path).await?;
    for warning in &conf.warnings {
        tracing::warn!("{warning}");
    }
    let mut lines: Vec<GresLine> = conf.of_node(&node.name).cloned().collect();
    let detect = conf.detect_on(&node.name);
    let mut found = Vec::new();
    if detect != Detect::Off {
        let root = PathBuf::from("/");
        found = detect::gpus(env, detect, &root, &programs.join("flurmgpu")).await;
        tracing::info!("AutoDetect found {} GPUs", found.len());
        add_detected_gpus(&mut lines, node, topology, detect, &found);
    }
    let gres = NodeGres::new(lines, node)?;
    Ok(gres.numbered_as(&found))
}
