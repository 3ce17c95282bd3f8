//! `CR_Pack_Nodes`, which srun turns into `--distribution=Pack` but sbatch and salloc do not.

use flurm_conf::Conf;
use flurm_model::Operation;
use flurm_model::shape::task::pack_by_default;

use crate::Action;

/// `CR_Pack_Nodes` among `SelectTypeParameters`.
const PACK_NODES: u16 = 1 << 9;

/// Records `CR_Pack_Nodes`, which is not replicated, in the jobs that `action` submits.
pub fn with_pack_nodes(mut action: Action, conf: &Conf) -> Action {
    if conf.select_type_parameters & PACK_NODES != 0
        && let Action::Propose(command, _) = &mut action
    {
        if let Operation::Submit { spec, .. } | Operation::Allocate { spec, .. } =
            &mut command.operation
        {
            pack_by_default(spec);
        }
        if let Operation::SubmitHet { specs, .. } | Operation::SetCrontab { specs, .. } =
            &mut command.operation
        {
            specs.iter_mut().for_each(pack_by_default);
        }
    }
    action
}
