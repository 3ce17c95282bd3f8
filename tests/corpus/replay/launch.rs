//! Replays the launches of batch scripts and tasks.

use flurm_base::JobId;
use flurm_wire::records::{BatchJobLaunch, LaunchTasks};
use flurm_wire::{Errno, Message};

use super::nodes::Spawned;
use super::{Replay, fields, step};
use crate::corpus::{JOB_ID, Process, RELEASE};
use crate::difference::Stage;
use crate::variables::{self, Variables};

const TERM: u64 = 1;

impl Replay<'_> {
    /// Launches the script with FLURM's own message.
    pub(super) fn script(&mut self, slurm: &BatchJobLaunch, processes: &[Process]) {
        self.stage = Stage::Batch;
        let launch = self.leader.view().launch(self.leader.job(JobId(JOB_ID)), TERM);
        let launch = launch.expect("the job runs a script");
        let mut expected = variables::of(&slurm.environment);
        for process in processes {
            let spawned = self.leader.nodes.script(&process.node, &launch);
            variables::apply(&mut expected, &process.changes);
            self.compare_process("script", &expected, process, &spawned.expect("a launch"));
        }
    }

    /// Launches a step with srun's message, and with FLURM's credential if the step agreed.
    pub(super) fn tasks(&mut self, launch: &LaunchTasks, reply: &Message, processes: &[Process]) {
        self.stage = Stage::Task;
        let recorded = launch.cred.credential.body(RELEASE).expect("a credential");
        let own = self.credentials.remove(&launch.step_id);
        let (credential, step) = (own.as_ref().unwrap_or(&recorded), step::subject(launch.step_id));
        let (mut nodes, mut errno) = (Vec::new(), Errno::SLURM_SUCCESS);
        for node in fields::hosts(recorded.step_hostlist.as_deref()) {
            match self.leader.nodes.tasks(&node, launch, credential) {
                Ok(tasks) => nodes.push((node, tasks)),
                Err(error) => errno = error.errno(),
            }
        }
        let [expected, actual] = [fields::errno(reply), errno].map(|errno| errno.to_string());
        if !self.differences.field((Stage::Task, &step), "errno", &expected, &actual) {
            return;
        }
        let mut expected = variables::of(&launch.env);
        for process in processes {
            let Process { node, local_id, changes, .. } = process;
            let subject = format!("{step}, local task {local_id} on {node}");
            let tasks = nodes.iter().find(|(name, _)| name == node);
            variables::apply(&mut expected, changes);
            match tasks.and_then(|(_, tasks)| tasks.get(*local_id as usize)) {
                Some(spawned) => self.compare_process(&subject, &expected, process, spawned),
                None => _ = self.differences.field((Stage::Task, &subject), "runs", "yes", "no"),
            }
        }
    }

    fn compare_process(
        &mut self,
        subject: &str,
        expected: &Variables<'_>,
        slurm: &Process,
        flurm: &Spawned,
    ) {
        let place = (self.stage, subject);
        self.differences.field(place, "affinity", &slurm.cpus, &flurm.cpus);
        self.differences.fields(place, expected, &variables::of(&flurm.environment));
    }
}
