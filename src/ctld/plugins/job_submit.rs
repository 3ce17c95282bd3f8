//! `JobSubmitPlugins`: the requests that they apply to, and the built-in plugins.

use flurm_model::{Memory, PartitionConf, PartitionState, Refusal};
use flurm_wire::messages::RcMsg;
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, INFINITE, Message, NO_VAL};

use crate::access;
use crate::access::identity::Identity;
use crate::job::submit::{memory, owner_uid};
use crate::view::context::ViewContext;

/// One of `JobSubmitPlugins`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubmitPlugin {
    /// A plugin that needs no state in the controller.
    Rule(SiteRule),
    /// Limits each user's rate of submissions; see [`crate::SubmitThrottle`].
    Throttle,
}

impl SubmitPlugin {
    /// Parses the plugin list, keeping its order. The configuration parser refuses unknown names.
    pub fn of(plugins: &[String]) -> Vec<Self> {
        let plugin = |name: &String| match name.trim_start_matches("job_submit/") {
            "throttle" => Some(Self::Throttle),
            _ => SiteRule::of(std::slice::from_ref(name)).pop().map(Self::Rule),
        };
        plugins.iter().filter_map(plugin).collect()
    }
}

/// One of `JobSubmitPlugins` that needs no state in the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteRule {
    /// Jobs without a partition may run in all.
    AllPartitions,
    /// Logs every request.
    Logging,
    /// Runs `job_submit.lua`.
    Lua,
    /// Jobs without a partition get the one of the highest tier that their user may use.
    Partition,
    /// Requires a finite time limit.
    RequireTimeLimit,
}

impl SiteRule {
    /// Parses the plugin list, keeping its order. `defaults` has no effect, as in Slurm.
    pub fn of(plugins: &[String]) -> Vec<Self> {
        let rule = |name: &String| match name.trim_start_matches("job_submit/") {
            "all_partitions" => Some(Self::AllPartitions),
            "logging" => Some(Self::Logging),
            "lua" => Some(Self::Lua),
            "partition" => Some(Self::Partition),
            "require_timelimit" => Some(Self::RequireTimeLimit),
            _ => None,
        };
        plugins.iter().filter_map(rule).collect()
    }

    /// Applies a built-in plugin.
    ///
    /// # Errors
    /// The plugin refuses the job.
    pub fn apply(
        self,
        desc: &mut JobDesc,
        context: &SubmitContext<'_>,
        view: &ViewContext<'_>,
    ) -> Result<(), Refusal> {
        let is_new = !context.changes;
        match self {
            Self::Lua | Self::Logging => Ok(()),
            Self::RequireTimeLimit if is_new && desc.time_limit == NO_VAL => {
                Err(Refusal::from(Errno::ESLURM_MISSING_TIME_LIMIT))
            }
            Self::RequireTimeLimit if desc.time_limit == INFINITE => {
                Err(Refusal::from(Errno::ESLURM_INVALID_TIME_LIMIT))
            }
            Self::AllPartitions | Self::Partition if is_new && desc.partition.is_none() => {
                desc.partition =
                    self.partition(desc, context, view).map(|name| name.as_str().into());
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The partition, or partitions, of a job that names none.
    fn partition(
        self,
        desc: &JobDesc,
        context: &SubmitContext<'_>,
        view: &ViewContext<'_>,
    ) -> Option<String> {
        let takes_jobs = |state| matches!(state, PartitionState::Up | PartitionState::Down);
        let open = view.cluster.partitions().filter(|one| takes_jobs(one.conf.state));
        if self == Self::AllPartitions {
            let names: Vec<String> = open.map(|one| one.conf.name.to_string()).collect();
            return (!names.is_empty()).then(|| names.join(","));
        }
        let owner = owner_uid(desc, context.identity.uid);
        let usable = open.filter(|one| context.may_use(owner, &one.conf, view));
        let usable = usable.filter(|one| allows_memory(&one.conf, desc));
        // The first partition wins a tie.
        let best = usable.reduce(|best, one| {
            if one.conf.priority_tier > best.conf.priority_tier { one } else { best }
        });
        best.map(|one| one.conf.name.to_string())
    }
}

/// Compares the job's memory with the partition's limit if both are per node or per CPU.
fn allows_memory(conf: &PartitionConf, desc: &JobDesc) -> bool {
    match (memory(desc.pn_min_memory), conf.memory_max) {
        (Some(Memory::PerCpu(requested)), Some(Memory::PerCpu(most)))
        | (Some(Memory::PerNode(requested)), Some(Memory::PerNode(most))) => {
            most == 0 || requested <= most
        }
        _ => true,
    }
}

/// The caller and the kind of request, as plugins see them.
#[derive(Clone, Copy, Debug)]
pub struct SubmitContext<'a> {
    /// From the credential.
    pub identity: Identity,
    /// Login name of the job's owner, where known.
    pub user_name: Option<&'a str>,
    /// The owner's group names, if any partition sets `AllowGroups`.
    pub groups: &'a [String],
    /// True for an update, false for a submission.
    pub changes: bool,
}

impl SubmitContext<'_> {
    pub(super) fn may_use(&self, owner: u32, conf: &PartitionConf, view: &ViewContext<'_>) -> bool {
        access::check_user(view.cluster, conf, self.identity, owner, self.groups).is_ok()
    }
}

/// Returns whether the plugins apply to this message type.
pub fn runs_submit_plugins(message: &Message) -> bool {
    matches!(
        message,
        Message::RequestSubmitBatchJob(_)
            | Message::RequestResourceAllocation(_)
            | Message::RequestJobWillRun(_)
            | Message::RequestUpdateJob(_)
            | Message::RequestSubmitBatchHetJob(_)
            | Message::RequestHetJobAllocation(_)
            | Message::RequestUpdateCrontab(_)
    )
}

/// Returns the job descriptions in a message that the plugins apply to. Those of a crontab are given
/// its owner.
pub fn job_descs(message: &mut Message) -> Vec<&mut JobDesc> {
    match message {
        Message::RequestSubmitBatchJob(desc)
        | Message::RequestResourceAllocation(desc)
        | Message::RequestJobWillRun(desc)
        | Message::RequestUpdateJob(desc) => vec![&mut **desc],
        Message::RequestSubmitBatchHetJob(list) | Message::RequestHetJobAllocation(list) => {
            list.components.iter_mut().collect()
        }
        Message::RequestUpdateCrontab(update) => {
            for desc in &mut update.jobs {
                (desc.user_id, desc.group_id) = (update.uid, update.gid);
            }
            update.jobs.iter_mut().collect()
        }
        _ => Vec::new(),
    }
}

/// Attaches the plugins' user message to a reply.
pub fn with_user_message(reply: Message, message: Option<String>) -> Message {
    let Some(message) = message else { return reply };
    let with = |text: Option<String>| match text.filter(|text| !text.is_empty()) {
        Some(text) => Some(format!("{message}\n{text}")),
        None => Some(message.clone()),
    };
    match reply {
        Message::ResponseSubmitBatchJob(mut answer) => {
            answer.job_submit_user_msg = with(None);
            Message::ResponseSubmitBatchJob(answer)
        }
        Message::ResponseResourceAllocation(mut answer) => {
            answer.job_submit_user_msg = with(None);
            Message::ResponseResourceAllocation(answer)
        }
        Message::ResponseHetJobAllocation(mut list) => {
            if let Some(first) = list.components.first_mut() {
                first.job_submit_user_msg = with(None);
            }
            Message::ResponseHetJobAllocation(list)
        }
        Message::ResponseJobWillRun(mut answer) => {
            answer.job_submit_user_msg = with(None);
            Message::ResponseJobWillRun(answer)
        }
        Message::ResponseUpdateCrontab(mut answer) => {
            answer.job_submit_user_msg = with(None);
            Message::ResponseUpdateCrontab(answer)
        }
        Message::ResponseSlurmRc(code) => {
            let answer = RcMsg { return_code: code.return_code, err_msg: with(None) };
            Message::ResponseSlurmRcMsg(answer)
        }
        Message::ResponseSlurmRcMsg(answer) => {
            Message::ResponseSlurmRcMsg(RcMsg { err_msg: with(answer.err_msg), ..answer })
        }
        other => other,
    }
}
