//! The TRES of a request.

use flurm_base::license::LicenseList;

use super::gres::{GPU, gres_requests, total_gres};
use super::memory::nonzero;
use crate::{
    Amounts, CLUSTER_VERSION_LIMITS, CLUSTER_VERSION_SHAPES, Cluster, GresRequest, Job, JobSpec,
    MEMORY_SET, legacy,
};

impl Cluster {
    /// The TRES that a job needs on any nodes, for limits and priorities.
    pub fn minimum_tres(&self, spec: &JobSpec) -> Amounts {
        match self.version() < CLUSTER_VERSION_SHAPES {
            true => Amounts::asked(spec),
            false => self.tres_with(spec, 0),
        }
    }

    /// `ReqTRES` without billing: the submitted request, estimated for the first partition.
    pub fn requested_tres(&self, job: &Job) -> Amounts {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::requested_tres(self, job);
        }
        if job.requests_its_allocation() { Amounts::held(job) } else { self.submitted_tres(job) }
    }

    pub(crate) fn submitted_tres(&self, job: &Job) -> Amounts {
        let first = job.spec.partitions.first().and_then(|name| self.partition(name));
        let node_mb = first.map_or(0, |first| self.first_node_memory_mb(&first.conf));
        let derived = self.tres_with(&self.submitted_request(job), node_mb);
        match job.spec.recorded_tres() {
            Some([cpus, memory_mb, _]) => Amounts { cpus, memory_mb, ..derived },
            None => derived,
        }
    }

    /// The TRES of a request that limits see at submission, estimated for its first partition.
    pub(crate) fn estimated_tres(&self, spec: &JobSpec) -> Amounts {
        let first = spec.partitions.first().and_then(|name| self.partition(name));
        let node_mb = first.map_or(0, |first| self.first_node_memory_mb(&first.conf));
        let mut all = self.tres_with(spec, node_mb);
        all.billing = first.map_or(0, |first| self.billing(&first.conf.name, &all));
        all
    }

    /// A request for all memory of a node counts as `node_mb`.
    pub(crate) fn tres_with(&self, spec: &JobSpec, node_mb: u64) -> Amounts {
        let gres = gres_requests(spec);
        let mut all = Amounts::requested_without_gres(spec);
        self.add_alternative_licenses(&mut all, spec);
        if nonzero(spec.size.memory).is_none() {
            all.memory_mb = node_mb.saturating_mul(all.nodes);
        }
        all.memory_mb = self.memory_of_gpus(spec, &gres).unwrap_or(all.memory_mb);
        for request in &gres {
            all.add_gres(&request.name, request.kind.as_deref(), units(request, spec));
        }
        all
    }

    /// Adds the other licenses of a `|` list. The job may get any, so limits count all until it starts.
    pub(crate) fn add_alternative_licenses(&self, all: &mut Amounts, spec: &JobSpec) {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return;
        }
        let text = spec.requests.licenses.as_deref().filter(|text| text.contains('|'));
        let Some(list) = text.and_then(LicenseList::parse) else { return };
        for (name, count) in list.items.iter().skip(1) {
            let most =
                all.others.entry(format!("license/{}", name.to_ascii_lowercase())).or_default();
            *most = u64::from(*count).max(*most);
        }
    }

    /// The memory that follows from `--mem-per-gpu` or `DefMemPerGPU`, if either applies.
    fn memory_of_gpus(&self, spec: &JobSpec, gres: &[GresRequest]) -> Option<u64> {
        let first = gres.iter().find(|request| request.name == GPU);
        let first = first.filter(|_| spec.requests.bitflags & MEMORY_SET == 0)?;
        if spec.requests.mem_per_tres.is_some() {
            let of = |request| units(request, spec).saturating_mul(request.memory_each_mb);
            return gres.iter().map(of).reduce(u64::saturating_add);
        }
        let conf = &self.partition(spec.partitions.first()?)?.conf;
        let each = self.defaults_per_gpu(conf).memory_per_gpu_mb?;
        // Slurm estimates the default from the first GPU type alone.
        Some(each.saturating_mul(total_gres(first, &spec.size)))
    }
}

fn units(request: &GresRequest, spec: &JobSpec) -> u64 {
    if request.per_job > 0 { request.per_job } else { total_gres(request, &spec.size) }
}
