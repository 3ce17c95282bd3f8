//! Unsupported values of supported options.

use flurm_base::BitSet;
use flurm_model::shape::request::flags::ONE_TASK_PER_SHARING;
use flurm_model::{Cluster, JobSpec, Refusal};
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, NO_VAL};

use crate::options::is_set;

/// Longest list of node counts.
const NODE_COUNTS_BYTES_MAX: usize = 4 << 10;

/// Refuses a value with the error of a Slurm that is not configured for it, if there is one.
pub(super) fn refuse_unsupported(desc: &JobDesc) -> Result<(), Refusal> {
    let (errno, value) = if desc.bitflags & ONE_TASK_PER_SHARING != 0 {
        (Errno::ESLURM_INVALID_GRES, "--gres-flags=one-task-per-sharing")
    } else if lacks_nodes(desc) {
        (Errno::ESLURM_INVALID_NODE_COUNT, "--nodes=0")
    } else {
        return Ok(());
    };
    Err(Refusal::new(errno, format!("{value}: not supported by this controller")))
}

/// Whether the node count is zero. As in Slurm, a single batch job may have a range from zero.
fn lacks_nodes(desc: &JobDesc) -> bool {
    let is_range = (1..NO_VAL).contains(&desc.max_nodes);
    desc.min_nodes == 0 && (!is_range || desc.script.is_none() || is_set(&desc.array_inx))
}

/// Returns the normalized list of `--nodes`, if it is more than one range. Clients merge adjacent
/// counts.
pub(crate) fn node_counts(desc: &JobDesc) -> Result<Option<String>, Refusal> {
    let Some(list) = desc.job_size_str.as_deref().filter(|list| list.contains([',', ':'])) else {
        return Ok(None);
    };
    let most = JobSpec::LISTED_NODES_MAX;
    let counts = (list.len() <= NODE_COUNTS_BYTES_MAX).then(|| BitSet::parse(list, most)).flatten();
    let counts = counts.filter(|counts| !counts.is_empty()).ok_or_else(|| {
        let text =
            format!("--nodes: expected counts up to {most}, in {NODE_COUNTS_BYTES_MAX} bytes");
        Refusal::new(Errno::ESLURM_INVALID_NODE_COUNT, text)
    })?;
    Ok(Some(counts.to_string()))
}

/// Refuses the options whose support depends on the cluster.
pub(crate) fn refuse_on_cluster(spec: &JobSpec, cluster: &Cluster) -> Result<(), Refusal> {
    if spec.requests.delay_boot_s > Some(0) && cluster.setting_details().helpers.is_some() {
        let text = "--delay-boot is not supported: a node reboots as soon as a job needs that";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    if spec.requests_expediting() && !cluster.expedites() {
        let text = "--requeue=expedite needs SlurmctldParameters=enable_expedited_requeue";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    Ok(())
}
