//! The jobs of a workflow engine: large scripts and environments that differ in a few lines.

use flurm_base::Rng;
use flurm_wire::Text;
use flurm_wire::records::JobDesc;

const COMMON_VARIABLES: usize = 80;
const COMMON_SCRIPT_BYTES: usize = 4_000;

/// The text that all jobs of one user have in common: 6 KB of variables and 4 KB of script.
pub(crate) struct Workflow {
    environment: Vec<Text>,
    script: String,
}

impl Workflow {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = Rng::from_seed(seed);
        let mut variable = |nth: usize| {
            let (hash, version) = (rng.next_u64(), rng.below(400));
            format!("PACKAGE_{nth}_HOME=/apps/spack/linux-x86_64/{hash:016x}/{version}/install")
        };
        let environment = (0..COMMON_VARIABLES).map(|nth| variable(nth).into()).collect();
        let mut script = String::from("#!/bin/sh\n");
        while script.len() < COMMON_SCRIPT_BYTES {
            let (step, input) = (rng.below(1 << 32), rng.below(1 << 32));
            script += &format!("step_{step:x}() {{ ./convert < part.{input:x} || exit; }}\n");
        }
        Self { environment, script }
    }

    /// Gives a job its own name, directory and memory, three own variables and two own lines.
    pub(crate) fn describe(&self, number: u32, job: &mut JobDesc) {
        let hash = u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let directory = format!("/scratch/flow/{:02x}/{hash:016x}", hash >> 40 & 0xff);
        let name = format!("process_chunk_{number}");
        let own =
            [("PWD", &directory), ("SLURM_SUBMIT_DIR", &directory), ("SLURM_JOB_NAME", &name)];
        let own = own.map(|(variable, value)| Text::from(format!("{variable}={value}")));
        job.environment = self.environment.iter().cloned().chain(own).collect();
        job.script = Some(format!("{}cd {directory}\necho {name}\n", self.script).into());
        (job.name, job.work_dir) = (Some(name.into()), Some(directory.into()));
        job.pn_min_memory = 10 * (1 + (hash >> 61));
    }
}
