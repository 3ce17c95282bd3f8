//! The environment of the programs that a controller runs for a job (`job_common_env_vars`).

use flurm_base::{AttemptId, JobId};
use flurm_model::NodeFlags;
use flurm_model::{Job, JobBase, JobProgram, Node, Reason};
use flurm_wire::launch_fields::{job_control_variables, sharing_names};
use flurm_wire::token::sluid_text;

use crate::view::context::{ViewContext, ordered_hosts, unix};

/// Slurm's value for a missing account or node list.
const NULL: &str = "(null)";

/// A wait status has an exit code only if it has no signal.
fn code_and_signal(status: u32) -> String {
    match status & 0x7f {
        0 => format!("{}:0", status >> 8 & 0xff),
        signal => format!("0:{signal}"),
    }
}

impl ViewContext<'_> {
    /// The environment of `PrologSlurmctld` or `EpilogSlurmctld`; `None` where it is not to be run.
    pub fn program_environment(
        &self,
        id: JobId,
        attempt: AttemptId,
        program: JobProgram,
    ) -> Option<Vec<String>> {
        let job = self.cluster.job(id).filter(|job| job.attempt == attempt)?;
        job.programs.since(program)?;
        let (status, restarts) = self.epilog_values(job);
        let (ended, context) = match program {
            JobProgram::Prolog => (None, "prolog_slurmctld"),
            JobProgram::Epilog => (Some(status), "epilog_slurmctld"),
        };
        let mut job = job.clone();
        job.restarts = restarts;
        let mut environment = self.job_environment(&job, ended);
        environment.push(format!("SLURM_SCRIPT_CONTEXT={context}"));
        Some(environment)
    }

    /// The wait status and the restart count that a job's epilogs get. For a node that goes DOWN,
    /// slurmctld starts them as for a failed job, and counts the requeue afterwards.
    pub(crate) fn epilog_values(&self, job: &Job) -> (u32, u16) {
        let failed = job.failed_node.as_ref().and_then(|name| self.cluster.node(name.as_str()));
        let is_requeued = job.base == JobBase::Pending && job.reason == Reason::NodeDown;
        // It finds a script that a boot has ended before it sets the node DOWN.
        let batch_host = job.allocation.as_ref().map(|all| all.batch_host());
        let is_out = |node: &Node| node.is_down() || node.flags.has(NodeFlags::POWER_DOWN);
        let has_lost_script =
            |node: &Node| node.is_down_for_reboot() && batch_host == Some(&node.conf.name);
        match is_requeued && failed.is_some_and(|node| is_out(node) && !has_lost_script(node)) {
            true => (1, job.restarts.saturating_sub(1)),
            false => (job.exit_status, job.restarts),
        }
    }

    /// Builds the variables common to all programs. `ended` is the wait status of a finished job.
    pub(crate) fn job_environment(&self, job: &Job, ended: Option<u32>) -> Vec<String> {
        let spec = &job.spec;
        let shares = job.allocation.as_ref().map(|all| &all.shares[..]);
        let over = |text: fn(u32) -> String| ended.map(text);
        let array = job.array.as_ref().filter(|array| array.task.is_some());
        let het = job.het.as_ref();
        let offset = het.map(|het| het.members.iter().take_while(|id| **id != job.id).count());
        let [exclusive, oversubscribe] = sharing_names(self.split_sharing(job));
        let nodes = shares.map(|all| ordered_hosts(all.iter().map(|share| &share.node)));
        let cpus = shares.map(|all| crate::job::het::compressed(all.iter().map(|it| it.cpus)));
        let streams = &spec.streams;
        let variables = [
            ("SLURM_JOB_ACCOUNT", spec.account.clone().or(Some(NULL.to_owned()))),
            ("SLURM_JOB_QOS", spec.qos.clone()),
            ("SLURM_WCKEY", spec.requests.wckey.clone()),
            ("SLURM_JOB_EXTRA", spec.requests.extra.clone()),
            ("SLURM_JOB_SELINUX_CONTEXT", spec.requests.selinux_context.clone()),
            ("SLURM_JOB_SLUID", Some(sluid_text(job.attempt.0))),
            ("SLURM_JOB_START_TIME", Some(unix(job.start.or(job.end)).0.to_string())),
            ("SLURM_JOB_END_TIME", Some(unix(super::exported_end_time(job)).0.to_string())),
            ("SLURM_JOB_EXCLUSIVE", Some(exclusive.to_owned())),
            ("SLURM_JOB_OVERSUBSCRIBE", Some(oversubscribe.to_owned())),
            ("SLURM_JOB_DERIVED_EC", ended.map(|_| job.derived_exit_status.to_string())),
            ("SLURM_JOB_EXIT_CODE2", over(code_and_signal)),
            ("SLURM_JOB_EXIT_CODE", over(|status| status.to_string())),
            ("SLURM_ARRAY_JOB_ID", array.map(|array| array.job.to_string())),
            ("SLURM_ARRAY_TASK_ID", array.and_then(|array| Some(array.task?.to_string()))),
            ("SLURM_CLUSTER_NAME", Some(self.cluster.settings().cluster_name.clone())),
            ("SLURM_JOB_COMMENT", spec.comment.clone()),
            ("SLURM_PACK_JOB_ID", het.map(|het| het.leader.to_string())),
            ("SLURM_PACK_JOB_OFFSET", offset.map(|offset| offset.to_string())),
            ("SLURM_HET_JOB_ID", het.map(|het| het.leader.to_string())),
            ("SLURM_HET_JOB_OFFSET", offset.map(|offset| offset.to_string())),
            ("SLURM_JOB_GID", Some(spec.gid.to_string())),
            ("SLURM_JOBID", Some(job.id.to_string())),
            ("SLURM_JOB_ID", Some(job.id.to_string())),
            ("SLURM_JOB_LICENSES", spec.requests.licenses.clone()),
            ("SLURM_JOB_NAME", Some(spec.name.clone())),
            ("SLURM_JOB_NODELIST", nodes.or(Some(NULL.to_owned()))),
            ("SLURM_JOB_CPUS_PER_NODE", cpus),
            ("SLURM_JOB_NUM_NODES", shares.map(|all| all.len().to_string())),
            ("SLURM_JOB_PARTITION", Some(job.partition.to_string())),
            ("SLURM_JOB_RESERVATION", spec.requests.reservation_text()),
            ("SLURM_JOB_RESTART_COUNT", Some(job.restarts.to_string())),
            ("SLURM_JOB_UID", Some(spec.uid.to_string())),
            ("SLURM_JOB_USER", spec.user_name.clone()),
            ("SLURM_JOB_CONSTRAINTS", spec.features.clone()),
            ("SLURM_JOB_STDERR", streams.std_err.clone()),
            ("SLURM_JOB_STDIN", streams.std_in.clone()),
            ("SLURM_JOB_STDOUT", self.output_pattern(job)),
            ("SLURM_JOB_WORK_DIR", Some(spec.work_dir.clone())),
        ];
        let variables =
            variables.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?)));
        let nodes = self.nodes_of_components(job);
        let nodes = nodes.iter().flat_map(|nodes| {
            ["PACK", "HET"].map(|word| format!("SLURM_{word}_JOB_NODELIST={nodes}"))
        });
        let tasks = spec.array.as_deref().into_iter().flat_map(crate::view::array::environment);
        let spank = job_control_variables(spec.spank_variables());
        variables
            .chain(nodes)
            .chain(tasks)
            .chain(spank.map(|(name, value)| name + "=" + &value))
            .collect()
    }

    /// All nodes of a heterogeneous job, for its first component.
    fn nodes_of_components(&self, job: &Job) -> Option<String> {
        let het = job.het.as_ref().filter(|het| het.leader == job.id)?;
        let jobs = het.members.iter().filter_map(|id| self.cluster.job(*id));
        let shares = jobs.filter_map(|job| job.allocation.as_ref()).flat_map(|all| &all.shares);
        Some(self.host_list(shares.map(|share| &share.node)))
    }
}
