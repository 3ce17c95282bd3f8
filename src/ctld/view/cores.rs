//! Core bitmaps for credentials and `scontrol -d show job`, concatenated over a job's nodes.

use flurm_base::BitSet;
use flurm_model::shape::request::cpus_needed;
use flurm_model::{CoreMap, Job, JobSteps, NodeAllocation, SelectUnit};
use flurm_wire::records::{CoreRuns, JobInfo, JobResources, Runs};
use flurm_wire::{Bits, NO_VAL16};

use crate::view::context::{ViewContext, ordered_hosts};
use crate::view::node::narrow;

/// The job may share its nodes (job_resources.h, `NODE_CR_ONE_ROW`).
const ONE_ROW: u32 = 1;
/// `NODE_CR_AVAILABLE` and `NODE_CR_RESERVED`.
const AVAILABLE: u32 = 0;
const RESERVED: u32 = 64_000;
/// `whole_node` of a job with `--exclusive=user`.
const WHOLE_NODE_USER: u8 = 2;

/// The socket and core layout of each of a job's nodes.
pub(crate) struct JobCores(Vec<CoreMap>);

impl JobCores {
    /// Returns the total number of cores.
    pub(crate) fn total(&self) -> u32 {
        self.0.iter().map(|map| map.count()).fold(0, u32::saturating_add)
    }

    /// Concatenates per-node core sets into one bitmap.
    pub(crate) fn bits<'c>(&self, chosen: impl IntoIterator<Item = Option<&'c BitSet>>) -> Bits {
        let mut bits = Bits::new(self.total());
        let mut base = 0;
        for (map, cores) in self.0.iter().zip(chosen) {
            let cores = cores.into_iter().flat_map(BitSet::iter);
            let cores = cores.filter_map(|core| u32::try_from(core).ok());
            cores.filter(|core| *core < map.count()).for_each(|core| bits.set(base + core));
            base += map.count();
        }
        bits
    }

    /// Returns the layouts, run-length encoded.
    pub(crate) fn runs(&self) -> CoreRuns {
        let shapes = Runs::of(self.0.iter().map(|map| (map.per_socket, map.sockets)));
        CoreRuns {
            cores_per_socket: shapes.values.iter().map(|(per_socket, _)| *per_socket).collect(),
            sockets_per_node: shapes.values.iter().map(|(_, sockets)| *sockets).collect(),
            sock_core_rep_count: shapes.repeats,
        }
    }
}

impl ViewContext<'_> {
    /// Returns the core layout of the allocated nodes.
    pub(crate) fn job_cores(&self, shares: &[NodeAllocation]) -> JobCores {
        let map = |share: &NodeAllocation| {
            let node = self.cluster.node(&share.node);
            node.map_or(CoreMap::of(&flurm_model::NodeConf::default()), |n| CoreMap::of(&n.conf))
        };
        JobCores(shares.iter().map(map).collect())
    }

    /// Returns the CPUs that the job may use on a node, given `--threads-per-core`.
    pub(crate) fn usable_cpus(&self, job: &Job, share: &NodeAllocation) -> u32 {
        let by_cpu = self.cluster.settings().select.unit == SelectUnit::Cpu;
        let threads = job.spec.size.threads_used().filter(|_| !by_cpu);
        let node = self.cluster.node(&share.node);
        let per_core = node.map_or(1, |node| CoreMap::of(&node.conf).cpus_per_core);
        flurm_model::cpus_with_memory(share.cpus, u32::from(per_core), threads)
    }

    /// Returns [`Self::usable_cpus`] of each node, run-length encoded.
    pub(crate) fn cpu_runs(&self, job: &Job, shares: &[NodeAllocation]) -> Runs<u16> {
        Runs::of(shares.iter().map(|share| narrow(self.usable_cpus(job, share))))
    }

    /// Fills in the per-node CPUs, memory and devices of a detailed listing.
    pub(crate) fn put_details(&self, job: &Job, info: &mut JobInfo) {
        if !job.base.is_terminal() {
            info.gres_detail_str = self.gres_details(job);
        }
        info.job_resrcs = self.resources(job);
    }

    fn resources(&self, job: &Job) -> Option<JobResources> {
        let allocation = job.allocation.as_ref()?;
        let shares = &allocation.shares[..];
        let cores = self.job_cores(shares);
        let runs = cores.runs();
        let none = JobSteps::default();
        let steps = self.cluster.steps_of(job.id).unwrap_or(&none);
        let in_steps: Vec<(u32, u64)> = shares.iter().map(|s| steps.used_on(&s.node)).collect();
        let used: Vec<BitSet> = shares.iter().map(|s| steps.cores_on(&s.node)).collect();
        let cpus = self.cpu_runs(job, shares);
        Some(JobResources {
            nhosts: u32::try_from(shares.len()).unwrap_or(u32::MAX),
            ncpus: cpus_needed(&job.spec, shares.len(), allocation.cpus()),
            next_step_node_inx: 0,
            node_req: match self.cluster.shown_sharing(job).1 {
                flurm_model::OverSubscribe::Exclusive => RESERVED,
                flurm_model::OverSubscribe::Force(_) => AVAILABLE,
                _ if shares.iter().any(flurm_model::NodeAllocation::is_shared) => AVAILABLE,
                _ => ONE_ROW,
            },
            nodes: Some(ordered_hosts(shares.iter().map(|share| &share.node)).into()),
            whole_node: match job.spec.sharing {
                Some(flurm_model::Sharing::User) => WHOLE_NODE_USER,
                _ => u8::from(shares.iter().all(|share| share.whole_node)),
            },
            threads_per_core: job.spec.size.threads_per_core.unwrap_or(NO_VAL16),
            cr_type: crate::config::select_bits(self.cluster.settings().select),
            cpu_array_reps: cpus.repeats.into(),
            cpu_array_value: cpus.values.into(),
            cpus: shares.iter().map(|share| narrow(share.cpus)).collect::<Vec<_>>().into(),
            cpus_used: in_steps.iter().map(|(cpus, _)| narrow(*cpus)).collect::<Vec<_>>().into(),
            memory_allocated: shares.iter().map(|share| share.memory_mb).collect::<Vec<_>>().into(),
            memory_used: in_steps.iter().map(|(_, mb)| *mb).collect::<Vec<_>>().into(),
            sockets_per_node: runs.sockets_per_node.into(),
            cores_per_socket: runs.cores_per_socket.into(),
            sock_core_rep_count: runs.sock_core_rep_count.into(),
            core_bitmap: Some(cores.bits(shares.iter().map(|share| Some(&share.cores)))),
            core_bitmap_used: Some(cores.bits(used.iter().map(Some))),
            node_bitmap: self.bits(shares.iter().map(|share| share.node.as_str())),
            node_ranks: Vec::new().into(),
        })
    }
}
