//! The counts, sharing and TRES in a job's record.

use flurm_model::shape::request::{flags::IMPLICIT_MAX_NODES, gres_requests, nodes_max};
use flurm_model::{
    Amounts, CoreMap, GresRequest, Job, JobBase, JobSpec, NodeName, OverSubscribe, Sharing, Size,
};
use flurm_wire::records::{JobInfo, MultiCore};
use flurm_wire::{NO_VAL, NO_VAL16, Release};

use crate::view::context::{ViewContext, memory};

/// "Any" on the wire where Slurm prints `*`.
pub(crate) const ANY: u16 = u16::MAX;
/// How many of a partition's nodes are examined to estimate a pending job's node count.
const NODES_SAMPLED: usize = 16;

impl ViewContext<'_> {
    /// Fills in the counts of `spec`, the job's effective request.
    pub(super) fn put_shape(&self, job: &Job, spec: &JobSpec, info: &mut JobInfo) {
        let size = &spec.size;
        if let Some(allocation) = &job.allocation {
            let cpus = allocation.shares.iter().map(|share| self.cluster.charged_cpus(share));
            info.num_cpus = cpus.fold(0, u32::saturating_add);
            if flurm_base::planted::is("ctld_lists_requested_cpus") {
                info.num_cpus = size.cpus_min;
            }
            info.num_nodes = u32::try_from(allocation.shares.len()).unwrap_or(u32::MAX);
            (info.max_cpus, info.max_nodes) = (0, 0);
            info.num_tasks = size.tasks.unwrap_or_else(|| size.tasks_on(info.num_nodes));
            if job.resized.is_some() {
                info.num_tasks =
                    info.num_tasks.min(info.num_cpus / size.cpus_per_task_or_default());
            }
        } else {
            (info.num_cpus, info.max_cpus) = (size.cpus_min, size.cpus_max.unwrap_or(0));
            (info.num_nodes, info.max_nodes) = self.node_range(job, spec);
            let is_unknown = size.tasks.is_none()
                && job.base.is_terminal()
                && job.last_tres().is_none()
                && self.release >= Release::V26_05;
            info.num_tasks = if is_unknown { NO_VAL } else { size.tasks_or_default() };
        }
        info.job_size_str = spec.node_counts().map(|counts| {
            let counts: Vec<u32> = counts.iter().flat_map(u32::try_from).collect();
            flurm_wire::Bits::from_indices(counts.last().map_or(1, |last| last + 1), counts)
        });
        info.cpus_per_task = size.cpus_per_task.unwrap_or(1);
        info.ntasks_per_node = size.tasks_per_node.unwrap_or(0);
        info.ntasks_per_tres = size.tasks_per_tres.unwrap_or(0);
        info.pn_min_cpus = size.cpus_per_node_min.unwrap_or(1);
        if let Some([cpus, ..]) = spec.recorded_tres()
            && job.allocation.is_none()
            && size.memory == job.spec.size.memory
            && size.cpus_per_task == job.spec.size.cpus_per_task
        {
            info.num_cpus = u32::try_from(cpus).unwrap_or(size.cpus_min);
            info.pn_min_cpus = job.spec.size.cpus_per_node_min.unwrap_or(1);
        }
        if job.allocation.is_none()
            && job.base.is_terminal()
            && let Some(cpus) = job.spec.placed_cpus()
        {
            (info.num_cpus, info.max_cpus) = (cpus, 0);
        }
        info.pn_min_memory = memory(size.memory);
        info.pn_min_tmp_disk = size.tmp_disk_mb;
        info.core_spec = size.core_spec.unwrap_or(NO_VAL16);
        info.contiguous = u16::from(spec.contiguous);
        info.shared = self.legacy_sharing(job);
        (info.exclusive, info.oversubscribe) = self.split_sharing(job);
        info.mc = Some(multi_core(size, spec.requests.plane_size));
        self.put_tres(job, info);
    }

    /// `NumNodes` of a job without an allocation; the maximum is 0 if there is none.
    fn node_range(&self, job: &Job, spec: &JobSpec) -> (u32, u32) {
        let size = &spec.size;
        let is_implicit =
            spec.recorded_tres().is_none() || spec.requests.bitflags & IMPLICIT_MAX_NODES != 0;
        let max = if is_implicit && self.release >= Release::V26_05 {
            nodes_max(size)
        } else {
            size.nodes_max
        };
        let max = max.unwrap_or(0);
        if !spec.requests.details.is_unselected {
            return (self.estimate_nodes(job, spec), max);
        }
        // For a job that never reached node selection, Slurm considers only one option.
        let tasks = size.tasks.unwrap_or(0);
        let cpus = self.cluster.largest_node_cpus(job.partition.as_str()).unwrap_or(1).max(1);
        let nodes = match (size.tasks_per_node, size.cpus_per_task, size.tasks_per_core) {
            (Some(per_node @ 1..), ..) => tasks / u32::from(per_node),
            (_, Some(per_task @ 2..), _) => tasks / (cpus / u32::from(per_task)).max(1),
            (.., Some(per_core @ 1..)) => {
                let nodes = self.sampled_nodes(job).filter_map(|name| self.cluster.node(name));
                let cores = nodes.map(|node| CoreMap::of(&node.conf).count()).fold(1, u32::max);
                tasks.div_ceil(per_core.into()).div_ceil(cores)
            }
            _ => {
                let nodes = tasks.div_ceil(cpus).max(size.nodes_min);
                let shows_range = max > 0 || self.release >= Release::V26_05;
                return (nodes, if shows_range { max.max(nodes) } else { 0 });
            }
        };
        (nodes.max(size.nodes_min), max)
    }

    fn sampled_nodes(&self, job: &Job) -> impl Iterator<Item = &NodeName> {
        let nodes = self.cluster.partition(&job.partition).map_or(&[][..], |it| &it.conf.nodes);
        nodes.iter().step_by(nodes.len() / NODES_SAMPLED + 1)
    }

    /// Estimates the node count of a job without an allocation.
    pub fn nodes_needed(&self, job: &Job) -> u32 {
        self.estimate_nodes(job, &self.cluster.effective_request(job))
    }

    /// The node count found at admission, or else the planned one, or else as many of the
    /// partition's largest nodes as the job needs.
    fn estimate_nodes(&self, job: &Job, spec: &JobSpec) -> u32 {
        let size = &spec.size;
        if let Some(nodes) = spec.requests.details.node_estimate {
            return nodes;
        }
        if let Some(expected) = self.expected(job) {
            return u32::try_from(expected.nodes.len()).unwrap_or(u32::MAX);
        }
        if job.base != JobBase::Pending || size.nodes_max == Some(size.nodes_min) {
            return size.nodes_min;
        }
        let Some(cpus) = self.cluster.largest_node_cpus(job.partition.as_str()) else {
            return size.nodes_min;
        };
        let fit = if size.overcommit { u32::MAX } else { cpus / size.cpus_per_task_or_default() };
        let per_node = size.tasks_per_node.map_or(fit, |given| fit.min(given.into()));
        let by_tasks = size.tasks_or_default().div_ceil(per_node.max(1));
        let by_gres = gres_requests(spec).iter().filter_map(|it| self.nodes_for(job, it)).max();
        let by_cpus = size.cpus_min.div_ceil(cpus.max(1));
        size.nodes_min.max(by_tasks).max(by_cpus).max(by_gres.unwrap_or(0))
    }

    /// The nodes that a GRES count per job needs.
    fn nodes_for(&self, job: &Job, request: &GresRequest) -> Option<u32> {
        let units = self.sampled_nodes(job).take_while(|_| request.per_job > 1).map(|node| {
            let parts = self.cluster.gres_of(node).iter();
            let parts = parts.filter(|part| request.is_met_by(&part.name, part.kind.as_deref()));
            parts.map(|part| part.count).fold(0, u64::saturating_add)
        });
        u32::try_from(request.per_job.div_ceil(units.max().filter(|units| *units > 0)?)).ok()
    }

    /// The single sharing value of releases before 26.05 (slurm.h, `JOB_SHARED_*`).
    fn legacy_sharing(&self, job: &Job) -> u16 {
        match self.cluster.shown_sharing(job) {
            (Some(Sharing::Exclusive), _) => 0,
            (Some(Sharing::Oversubscribe), _) | (None, OverSubscribe::Force(2..)) => 1,
            (Some(Sharing::User), _) => 2,
            (Some(Sharing::Mcs), _) => 3,
            (Some(Sharing::Topology), _) => 4,
            (None, _) => NO_VAL16,
        }
    }

    /// The separate values of 26.05 (slurm.h, `JOB_EXCLUSIVE_*` and `JOB_OVERSUBSCRIBE_*`).
    pub(crate) fn split_sharing(&self, job: &Job) -> (u16, u16) {
        let (exclusive, oversubscribe) = self.cluster.sharing_codes(job);
        (exclusive.into(), oversubscribe.into())
    }

    fn put_tres(&self, job: &Job, info: &mut JobInfo) {
        let requested = self.cluster.billed_request(job);
        info.tres_req_str = Some(self.tres_text(&requested).into());
        info.billable_tres = job.last_billing().unwrap_or(f64::from(NO_VAL));
        if let Some(mut last) = job.last_tres() {
            last.billing = (info.billable_tres * 1_000.0) as u64;
            info.tres_alloc_str = Some(self.tres_text(&last).into());
        }
        let Some(allocation) = &job.allocation else { return };
        let counts_all = self.counts_all_tres(&job.partition);
        let mut held = Amounts {
            cpus: info.num_cpus.into(),
            memory_mb: allocation.shares.iter().map(|share| share.memory_mb).sum(),
            nodes: info.num_nodes.into(),
            ..if counts_all { Amounts::held(job) } else { Amounts::default() }
        };
        held.billing = self.cluster.job_billing(&job.spec, &job.partition, &held);
        info.tres_alloc_str = Some(self.tres_text(&held).into());
        info.billable_tres = self.cluster.exact_job_billing(&job.spec, &job.partition, &held);
    }
}

fn multi_core(size: &Size, plane_size: Option<u16>) -> MultiCore {
    MultiCore {
        boards_per_node: size.boards_per_node.unwrap_or(0),
        sockets_per_board: size.sockets_per_board.unwrap_or(0),
        sockets_per_node: size.sockets_per_node.unwrap_or(NO_VAL16),
        cores_per_socket: size.cores_per_socket.unwrap_or(NO_VAL16),
        threads_per_core: size.threads_per_core.unwrap_or(NO_VAL16),
        ntasks_per_board: size.tasks_per_board.unwrap_or(0),
        ntasks_per_socket: size.tasks_per_socket.unwrap_or(ANY),
        ntasks_per_core: size.tasks_per_core.unwrap_or(ANY),
        plane_size: plane_size.unwrap_or(0),
    }
}
