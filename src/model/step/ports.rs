//! Port reservation for steps (slurm.conf(5), `MpiParams`; srun(1), `--resv-ports`).

use std::collections::BTreeSet;

use flurm_base::JobId;

use crate::{Cluster, Errno, Refusal, StepPart, StepSpec};

impl Cluster {
    /// Reserves ports that no other step uses on the same nodes. The default count is the highest
    /// per-node task count plus one (`resv_port_alloc`).
    pub(crate) fn ports_for(
        &self,
        job: JobId,
        spec: &StepSpec,
        parts: &[StepPart],
    ) -> Result<Vec<u16>, Refusal> {
        let tasks = parts.iter().map(|part| part.tasks.len()).max().unwrap_or(0);
        let requested = spec.ports.map(usize::from);
        let Some((first, last)) = self.settings.mpi_ports else {
            return match requested {
                None | Some(0) => Ok(Vec::new()),
                Some(_) => Err(Refusal::from(Errno::ESLURM_PORTS_INVALID)),
            };
        };
        let (count, all) = (requested.unwrap_or(tasks + 1), usize::from(last - first) + 1);
        if count > all {
            return Err(Refusal::from(Errno::ESLURM_PORTS_INVALID));
        }
        let taken = self.ports_taken(parts);
        // Each job starts at a different offset, so that a port is not reused immediately.
        let begin = job.0 as usize % all;
        let ports = (first..=last).cycle().skip(begin).take(all);
        let mut free: Vec<u16> = ports.filter(|port| !taken.contains(port)).take(count).collect();
        if free.len() < count {
            return Err(Refusal::from(Errno::ESLURM_PORTS_BUSY));
        }
        free.sort_unstable();
        Ok(free)
    }

    /// Ports of other steps on the same nodes.
    fn ports_taken(&self, parts: &[StepPart]) -> BTreeSet<u16> {
        let jobs: BTreeSet<JobId> =
            parts.iter().flat_map(|part| self.jobs_on(&part.node)).map(|job| job.id).collect();
        let steps = jobs.iter().filter_map(|id| self.steps_of(*id));
        let steps = steps.flat_map(|steps| steps.running.values()).filter(|step| {
            let there = |part: &StepPart| parts.iter().any(|own| own.node == part.node);
            step.parts.iter().any(there)
        });
        steps.flat_map(|step| step.ports.iter().copied()).collect()
    }
}
