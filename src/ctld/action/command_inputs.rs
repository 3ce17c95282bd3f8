//! The last stage of a decision, which adds to a command what the request's message lacks.

use flurm_conf::Conf;
use flurm_model::shape::task::pack_by_default;
use flurm_model::{Cluster, Operation, SubmitKey};
use flurm_wire::Message;

use crate::job::data_budget;
use crate::{Action, PrivilegedFields};

/// `CR_Pack_Nodes` among `SelectTypeParameters`.
const PACK_NODES: u16 = 1 << 9;

/// Inputs of a command that come from the leader's files, disks and plugins.
#[derive(Clone, Debug, Default)]
pub struct CommandInputs {
    /// `CR_Pack_Nodes`, which srun turns into `--distribution=Pack` but sbatch and salloc do not.
    pub packs_nodes: bool,
    /// The bytes of job data for which the disks have room.
    pub disk_space: Option<u64>,
    /// The fields that the job_submit plugins have set, for each description in the request.
    pub privileged: Vec<PrivilegedFields>,
    /// The [key](crate::submit_key) of the submission as it was before the plugins.
    pub submit_key: Option<SubmitKey>,
}

impl CommandInputs {
    /// The inputs that depend only on slurm.conf.
    pub fn of(conf: &Conf) -> Self {
        Self { packs_nodes: conf.select_type_parameters & PACK_NODES != 0, ..Self::default() }
    }

    pub(super) fn finish(
        &self,
        mut action: Action,
        message: &Message,
        cluster: &Cluster,
    ) -> Action {
        if self.disk_space.is_some() && !flurm_base::planted::is("ctld_ignores_disk_space") {
            action = data_budget::enforce(action, cluster, self.disk_space);
        }
        let Action::Propose(command, _) = &mut action else { return action };
        let operation = &mut command.operation;
        if let Operation::Submit { submit_key, .. } | Operation::SubmitHet { submit_key, .. } =
            operation
        {
            *submit_key = self.submit_key;
        }
        crate::federation::with_clusters(message, operation, cluster);
        let (by, specs) = match operation {
            Operation::Submit { by, spec, .. } | Operation::Allocate { by, spec, .. } => {
                (by, std::slice::from_mut(&mut **spec))
            }
            Operation::SubmitHet { by, specs, .. } | Operation::SetCrontab { by, specs, .. } => {
                (by, &mut specs[..])
            }
            _ => return action,
        };
        if self.packs_nodes {
            specs.iter_mut().for_each(pack_by_default);
        }
        // In a submission, the actor's privilege only makes an explicit priority count.
        by.privileged |= self.privileged.iter().any(|fields| fields.priority.is_some());
        self.privileged.iter().zip(specs).for_each(|(fields, spec)| fields.add_to(spec));
        action
    }
}
