//! Starts: the planner's decisions, validated once more against the state they meet.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{BitSet, JobId, Time, planted};

use crate::cluster::apply::Events;
use crate::priority::gang::Aside;
use crate::resources::cores::CoreWish;
use crate::{
    Allocation, Chosen, Cluster, Constraint, CoreMap, Cores, Event, Fences, GresPart, GresRequest,
    Hold, Job, JobBase, JobFlags, JobSpec, Launch, Layout, Limit, Memory, Node, NodeAllocation,
    NodeAllocationState, NodeAvailability, NodeBounds, NodeConf, NodeName, NodeRoom, NodeUse,
    PartitionConf, PartitionName, Placement, Reason, Reply, Sharing, Start, StartRefusal,
};

/// What is around a job on a node that it is to get.
struct Around<'c> {
    /// Who stands aside for it.
    aside: Aside<'c>,
    /// What reservations leave to it of a node on which they have parts.
    fence: Option<&'c NodeAvailability>,
}

impl Around<'_> {
    fn cpus(&self, conf: &NodeConf, free: u32) -> u32 {
        let each = u32::from(CoreMap::of(conf).cpus_per_core);
        self.fence.map_or(free, |fence| fence.cpus(free, each))
    }

    fn gres(&self, part: &GresPart, free: u64) -> u64 {
        self.fence.map_or(free, |fence| fence.gres(part, free))
    }

    fn bound(&self, free: &mut BitSet) {
        self.fence.iter().for_each(|fence| fence.bound(free));
    }
}

impl Cluster {
    pub(crate) fn schedule(
        &mut self,
        at: Time,
        starts: &[Start],
        reasons: &[(JobId, Reason)],
        events: &mut Events,
    ) -> Reply {
        let mut started = Vec::new();
        let mut refused = Vec::new();
        let mut rest = starts;
        while let Some(start) = rest.first() {
            let (group, later) = rest.split_at(self.starts_together(rest));
            rest = later;
            if self.jobs.get(&start.job).is_some_and(|job| job.het.is_some()) {
                match self.start_all(at, group, events) {
                    Ok(()) => started.extend(group.iter().map(|start| start.job)),
                    Err(refusal) => {
                        self.starts_refused = self.starts_refused.saturating_add(1);
                        refused.push(refusal);
                    }
                }
                continue;
            }
            self.enter_reservation(at, start);
            match self.check_start(at, start) {
                Ok(()) => match self.take_task(at, start, events) {
                    Ok(start) => {
                        self.start(at, &start, events);
                        started.push(start.job);
                    }
                    Err(refusal) => refused.push((start.job, refusal)),
                },
                Err(refusal) => {
                    flurm_base::sometimes!("a start was refused because the state had moved on");
                    self.starts_refused = self.starts_refused.saturating_add(1);
                    refused.push((start.job, refusal));
                }
            }
        }
        for (id, reason) in reasons {
            self.explain(at, *id, *reason, events);
        }
        Reply::Scheduled { started, refused }
    }

    fn explain(&mut self, at: Time, id: JobId, reason: Reason, events: &mut Events) {
        let Some(job) = self.jobs.get(&id) else { return };
        if !job.is_startable() || job.hold != Hold::None || job.reason == reason {
            return;
        }
        self.change_job(at, id, |job, _| {
            job.reason = reason;
            job.reason_text.clear();
            job.last_sched = Some(at);
        });
        events.push(Event::JobChanged(id));
    }

    pub(crate) fn check_start(&self, at: Time, start: &Start) -> Result<(), StartRefusal> {
        let job = self.jobs.get(&start.job).ok_or(StartRefusal::NotPending)?;
        let held = job.hold != Hold::None && !planted::is("model_starts_held_jobs");
        let waits = job.is_startable() && job.attempt == start.attempt && !held;
        let begins = job.spec.begin.is_none_or(|begin| begin <= at);
        let depends = job.dependency_reason(at).or_else(|| self.burst_reason(job)).is_some();
        if !waits || !begins || depends || self.array_is_full(job) {
            return Err(StartRefusal::NotPending);
        }
        let partition = self.partitions.get(&start.partition).ok_or(StartRefusal::Partition)?;
        let allowed = job.partitions.contains(&start.partition) && partition.conf.state.starts();
        if !allowed || self.start_over_limits(job, start) {
            return Err(StartRefusal::Partition);
        }
        check_placements(job, &start.placements)?;
        if start.time_limit.is_some_and(|minutes| !may_run(job, minutes)) {
            return Err(StartRefusal::Shape);
        }
        let closed = keeps_others_off(job, &partition.conf);
        let rows = partition.conf.rows(&job.spec);
        if start.placements.iter().any(|part| part.shared != (rows > 1)) {
            return Err(StartRefusal::Shape);
        }
        let bounds = self.bounds_of(at, start, &job.spec).map_err(|_| StartRefusal::NotPending)?;
        let fences = self.fences_of(&bounds, &start.partition);
        let members = &self.index.members[&start.partition];
        for placement in &start.placements {
            let node = self.nodes.get(&placement.node).ok_or(StartRefusal::Node)?;
            let serves = node.is_usable() || planted::is("model_starts_on_nodes_out_of_service");
            let may = bounds.allow(&placement.node);
            if !serves || !may || !members.contains(&placement.node) {
                return Err(StartRefusal::Node);
            }
            let around = self.around(&placement.node, job, &start.partition, &fences);
            self.check_room(job, node, placement, rows, &around)?;
            let tenants = self.tenants_but(&placement.node, &around.aside);
            if !tenants.admit(job.spec.tenant(), closed) {
                return Err(StartRefusal::Resources);
            }
        }
        if self.licenses_for(at, job).is_none() {
            return Err(StartRefusal::Licenses);
        }
        self.check_features(job, start)
    }

    /// What reservations leave to the job of a start.
    pub(crate) fn bounds_of(
        &self,
        at: Time,
        start: &Start,
        spec: &JobSpec,
    ) -> Result<NodeBounds, Reason> {
        let job = &self.jobs[&start.job];
        let time_max = self.partitions[&start.partition].conf.time_max;
        let limit = match (start.time_limit, job.time_limit_fixed) {
            (Some(minutes), _) => Limit::Max(minutes),
            (None, true) => job.time_limit,
            (None, false) => job.time_limit_from(at).min(time_max),
        };
        crate::node_bounds(self.reservations.values(), spec, limit, at)
    }

    /// What reservations and the partition's own limit leave of nodes.
    fn fences_of(&self, bounds: &NodeBounds, partition: &PartitionName) -> Fences {
        let mut fences = match bounds.has_parts() {
            true => bounds.fences(&self.reserved_parts(), None),
            false => Fences::new(),
        };
        crate::close_too(&mut fences, &self.socket_fences(partition));
        fences
    }

    fn around<'c>(
        &'c self,
        node: &'c NodeName,
        job: &Job,
        partition: &PartitionName,
        fences: &'c Fences,
    ) -> Around<'c> {
        Around { aside: self.aside_for(node, job, partition), fence: fences.get(node) }
    }

    /// Whether the nodes have the features that the job asks for, or would prefer.
    fn check_features(&self, job: &Job, start: &Start) -> Result<(), StartRefusal> {
        let wishes = [&job.spec.features, &job.spec.requests.prefer];
        let asked = job.spec.features.is_some();
        if !asked || planted::is("model_ignores_constraints") {
            return Ok(());
        }
        let nodes = start.placements.iter().map(|part| self.nodes[&part.node].features_active());
        let nodes: Vec<&[String]> = nodes.collect();
        let meets = |wish: &&Option<String>| {
            let constraint = wish.as_deref().and_then(Constraint::parse);
            constraint.is_some_and(|constraint| constraint.met_by(&nodes))
        };
        if wishes.iter().any(meets) { Ok(()) } else { Err(StartRefusal::Node) }
    }

    /// Whether the partition's limits forbid the start.
    fn start_over_limits(&self, job: &Job, start: &Start) -> bool {
        let conf = &self.partitions[&start.partition].conf;
        let count = u32::try_from(start.placements.len()).unwrap_or(u32::MAX);
        let shortest = job.spec.time_min.map_or(job.time_limit, Limit::Max);
        let too_long = !job.time_limit_fixed && !conf.time_max.allows(shortest);
        too_long || !conf.nodes_max.allows(Limit::Max(count)) || count < conf.nodes_min
    }

    fn check_room(
        &self,
        job: &Job,
        node: &Node,
        part: &Placement,
        rows: u16,
        around: &Around<'_>,
    ) -> Result<(), StartRefusal> {
        if planted::is("model_grants_more_than_a_node_has") {
            return Ok(());
        }
        let used = self.node_use_but(&node.conf.name, &around.aside);
        let memory = self.settings.select.memory;
        let cpus_used = used.cpus_of(&node.conf);
        let cpus = node.conf.cpus_beside(node.conf.kept_cores(&job.spec.size));
        let free = around.cpus(&node.conf, NodeUse::free(cpus, cpus_used, used.shared, rows));
        let fits_cpus = part.cpus <= free;
        let free_mb = node.conf.usable_memory_mb().saturating_sub(used.memory_mb);
        let fits_memory = !memory
            || part.memory_mb <= free_mb
            || planted::is("model_grants_more_memory_than_there_is");
        let alone = used.jobs == 0
            || (used.whole_node_jobs == 0 && !part.whole_node)
            || planted::is("model_shares_whole_nodes");
        // Who wants all of a node cannot have one that somebody has reserved a part of.
        let is_whole = !part.whole_node || around.fence.is_none();
        if !fits_cpus || !fits_memory || !alone || !is_whole {
            return Err(StartRefusal::Resources);
        }
        let size = &job.spec.size;
        let per_core = u32::from(CoreMap::of(&node.conf).cpus_per_core);
        let counted = crate::cpus_with_memory(part.cpus, per_core, size.threads_used());
        let of = |memory: Memory| memory.on_node(counted, node.conf.usable_memory_mb());
        let wanted = size.memory.map_or(0, of);
        let blind = planted::is("model_grants_less_memory_than_asked");
        if memory && part.memory_mb < wanted && !blind {
            return Err(StartRefusal::Shape);
        }
        self.check_gres(part, around)?;
        let chosen = self.choose(job, part, around);
        chosen.map(|_| ()).ok_or(StartRefusal::Resources)
    }

    /// The node that has the features which the batch script asks for, if it is not the first
    /// (`pick_batch_host`).
    fn batch_host_for(&self, job: &Job, shares: &[NodeAllocation]) -> Option<NodeName> {
        let wanted = job.spec.requests.batch_features.as_deref()?;
        let has = |share: &&NodeAllocation| {
            let features = self.nodes[&share.node].features_active();
            let all =
                |part: &str| part.split('&').all(|name| features.iter().any(|has| has == name));
            wanted.split('|').any(all)
        };
        let found = shares.iter().position(|share| has(&share)).filter(|at| *at > 0)?;
        Some(shares[found].node.clone())
    }

    /// Whether a node has the generic resources of a placement.
    fn check_gres(&self, part: &Placement, around: &Around<'_>) -> Result<(), StartRefusal> {
        let names: BTreeSet<_> = part.gres.iter().map(|take| (&take.name, &take.kind)).collect();
        if names.len() < part.gres.len() {
            return Err(StartRefusal::Shape);
        }
        let used = self.gres_use(&part.node);
        let parts = self.gres_of(&part.node);
        let fits = |take: &crate::GresGrant| {
            let has = parts.iter().find(|has| has.name == take.name && has.kind == take.kind);
            let in_use = used.and_then(|used| used.get(&(take.name.clone(), take.kind.clone())));
            let in_use = in_use.map_or(0, |used| used.count);
            has.is_some_and(|has| take.count <= around.gres(has, has.count.saturating_sub(in_use)))
        };
        if part.gres.iter().all(fits) { Ok(()) } else { Err(StartRefusal::Resources) }
    }

    /// The cores that a job gets that shares them with others: those with the fewest jobs first.
    fn shared_cores_for(&self, job: &Job, part: &Placement, around: &Around<'_>) -> BitSet {
        let conf = &self.nodes[&part.node].conf;
        let map = CoreMap::of(conf);
        let mut open = conf.cores_beside(conf.kept_cores(&job.spec.size));
        around.bound(&mut open);
        let mut jobs: BTreeMap<usize, usize> = BTreeMap::new();
        for (_, share) in self.shares_but(&part.node, &around.aside) {
            match share.is_shared() {
                true => share.cores.iter().for_each(|core| *jobs.entry(core).or_default() += 1),
                false => open.subtract(&share.cores),
            }
        }
        let needed = map.cores_of(part.cpus) as usize;
        let mut chosen = BitSet::new();
        for level in 0..=jobs.values().copied().max().unwrap_or(0) {
            let left = needed.saturating_sub(chosen.len());
            let mut alike = BitSet::new();
            let fits = |core: &usize| jobs.get(core).copied().unwrap_or(0) == level;
            open.iter().filter(fits).for_each(|core| _ = alike.insert(core));
            if left > 0 {
                let cpus = u32::try_from(left).unwrap_or(u32::MAX) * u32::from(map.cpus_per_core);
                chosen.union_with(&map.choose(&alike, &self.core_wish(job, cpus)));
            }
        }
        chosen
    }

    /// The cores that a job gets of a node, of those that are free.
    fn cores_for(&self, job: &Job, part: &Placement, around: &Around<'_>) -> BitSet {
        let conf = &self.nodes[&part.node].conf;
        let map = CoreMap::of(conf);
        let mut free = conf.cores_beside(conf.kept_cores(&job.spec.size));
        free.subtract(&self.cores_taken_but(&part.node, &around.aside));
        around.bound(&mut free);
        if part.whole_node {
            return free;
        }
        let wish = self.core_wish(job, part.cpus);
        // Where that suffices, nobody who stands aside has to wait for this job too.
        let mut unclaimed = free.clone();
        around.aside.iter().for_each(|(_, share)| unclaimed.subtract(&share.cores));
        let suffices = unclaimed.len() >= map.cores_of(part.cpus) as usize;
        map.choose(if suffices { &unclaimed } else { &free }, &wish)
    }

    fn core_wish(&self, job: &Job, cpus: u32) -> CoreWish {
        Layout::of(&job.spec).core_wish(self.core_rules(), cpus)
    }

    /// The cores and devices that a job gets of a node; `None` where those that are free will not do.
    fn choose(&self, job: &Job, part: &Placement, around: &Around<'_>) -> Option<Chosen> {
        let cores = || match part.shared {
            true => self.shared_cores_for(job, part, around),
            false => self.cores_for(job, part, around),
        };
        let parts = self.gres_shared(&part.node).filter(|_| !part.gres.is_empty());
        let Some(parts) = parts else {
            return Some(Chosen { cores: cores(), gres: Vec::new() });
        };
        let taken = self.cores_taken_but(&part.node, &around.aside);
        let mut room = self.room_with(&part.node, parts, Some(&taken));
        around.fence.iter().for_each(|fence| fence.close(&mut room));
        let wishes = GresRequest::of(&job.spec.requests, &job.spec.size).unwrap_or_default();
        let wanted = NodeRoom::wanted(&wishes, &part.gres, part.whole_node);
        let layout = Layout::of(&job.spec);
        if part.whole_node || part.shared {
            return room.choose(&layout, Cores::These(&cores()), &wanted);
        }
        room.choose(&layout, Cores::Free(part.cpus), &wanted)
    }

    /// A part of a node, with the cores and devices that it gets.
    fn share_of(
        &self,
        job: &Job,
        part: &Placement,
        conf: &PartitionConf,
        fences: &Fences,
    ) -> NodeAllocation {
        let rows = conf.rows(&job.spec);
        // Checked with all that a start is checked for.
        let around = self.around(&part.node, job, &conf.name, fences);
        let chosen = self.choose(job, part, &around).unwrap_or_default();
        NodeAllocation {
            node: part.node.clone(),
            cpus: part.cpus,
            memory_mb: part.memory_mb,
            tasks: part.tasks,
            whole_node: part.whole_node,
            state: NodeAllocationState::Held,
            user_only: keeps_others_off(job, conf),
            gres: chosen.gres,
            cores: chosen.cores,
            rows: if part.shared { rows } else { 0 },
        }
    }

    /// Gives a job its resources. Validated before.
    pub(crate) fn start(&mut self, at: Time, start: &Start, events: &mut Events) {
        let conf = &self.partitions[&start.partition].conf;
        let job = &self.jobs[&start.job];
        let time_max = conf.time_max;
        let bounds = self.bounds_of(at, start, &job.spec).unwrap_or_default();
        let fences = self.fences_of(&bounds, &start.partition);
        let shares = start.placements.iter().map(|part| self.share_of(job, part, conf, &fences));
        let shares: Vec<NodeAllocation> = shares.collect();
        let batch_on = self.batch_host_for(job, &shares);
        let licenses = self.licenses_for(at, job).expect("a start was validated");
        let boots = |part: &Placement| self.nodes[&part.node].boots_for_jobs();
        let restarts = job.spec.reboot && self.settings.power.reboots;
        let boots = restarts || start.placements.iter().any(boots);
        let programs = self.settings.programs;
        let prolog = programs.prolog;
        self.change_job(at, start.job, |job, _| {
            assert!(job.is_startable(), "a start was validated");
            job.base = JobBase::Running;
            job.flags = JobFlags::default();
            job.flags.set(JobFlags::CONFIGURING, boots || prolog);
            job.programs.prolog = prolog.then_some(at);
            if let Some(burst) = &mut job.burst {
                burst.enter(at, crate::BurstStage::Before);
            }
            job.reason = Reason::None;
            job.reason_text.clear();
            job.partition = start.partition.clone();
            job.start = Some(at);
            job.last_sched = Some(at);
            job.eligible = job.eligible.or(Some(at));
            job.allocation = Some(Box::new(Allocation { shares, left: Vec::new(), batch_on }));
            job.licenses = licenses;
            if !job.time_limit_fixed && job.spec.time_min.is_some() {
                job.time_limit = job.time_limit.min(time_max);
            }
            job.time_limit = job.time_limit_from(at);
            if let Some(minutes) = start.time_limit {
                job.time_limit = Limit::Max(minutes);
            }
            job.end_cause = None;
            job.depends = None;
            job.failed_node = None;
            job.warned = false;
            job.marks_told = 0;
            job.launch = if job.is_batch() { Launch::Needed { since: at } } else { Launch::None };
            job.needs_nodes_ready(programs);
        });
        self.begin_steps(at, start.job);
        if self.meets_others(&self.jobs[&start.job]) {
            self.begin_aside(at, start.job, events);
        }
        self.write_letter(at, start.job, crate::mail_types::BEGIN);
        for placement in &start.placements {
            self.change_node(at, &placement.node, events, |node| {
                node.last_busy = Some(at);
                if restarts && !node.boots_for_jobs() {
                    node.restart_for_job(at);
                }
            });
            self.touch_node(at, &placement.node, events);
        }
        events.push(Event::JobStarted(start.job, start.attempt));
    }
}

/// Whether the parts hold the generic resources that the job asked for.
fn has_gres(spec: &crate::JobSpec, parts: &[Placement]) -> bool {
    let Ok(wishes) = GresRequest::of(&spec.requests, &spec.size) else { return false };
    wishes.iter().all(|wish| {
        let on = |part: &Placement| {
            let like = |take: &&crate::GresGrant| wish.is_met_by(&take.name, take.kind.as_deref());
            part.gres.iter().filter(like).map(|take| take.count).fold(0, u64::saturating_add)
        };
        let total = parts.iter().map(on).fold(0, u64::saturating_add);
        total >= wish.per_job && parts.iter().all(|part| on(part) >= wish.on_node(0))
    })
}

/// Whether the parts together are something the job asked for.
fn check_placements(job: &Job, parts: &[Placement]) -> Result<(), StartRefusal> {
    let spec = &job.spec;
    let names: BTreeSet<&str> = parts.iter().map(|part| part.node.as_str()).collect();
    let count = u32::try_from(parts.len()).unwrap_or(u32::MAX);
    let cpus: u64 = parts.iter().map(|part| u64::from(part.cpus)).sum();
    let enough_nodes =
        count >= spec.size.nodes_min.max(1) || planted::is("model_starts_part_of_a_gang");
    let few_nodes = spec.size.nodes_max.is_none_or(|most| count <= most);
    let enough_cpus = spec.size.overcommit
        || cpus >= u64::from(spec.size.cpus_min)
        || planted::is("model_grants_fewer_cpus_than_asked");
    let named = spec.nodes_required.iter().all(|node| names.contains(node.as_str()));
    let unnamed = !spec.nodes_excluded.iter().any(|node| names.contains(node.as_str()));
    let each = parts.iter().all(|part| part.cpus > 0);
    let right = enough_nodes && few_nodes && enough_cpus && named && unnamed && each;
    let right = right && has_gres(spec, parts);
    if right && names.len() == parts.len() { Ok(()) } else { Err(StartRefusal::Shape) }
}

/// Whether a job may be given so many minutes only.
fn may_run(job: &Job, minutes: u32) -> bool {
    let enough = job.spec.time_min.is_some_and(|least| least <= minutes);
    enough && job.time_limit.allows(Limit::Max(minutes))
}

/// Whether a job shares its nodes with jobs of its own user only: it or its partition says so.
fn keeps_others_off(job: &Job, conf: &PartitionConf) -> bool {
    job.spec.sharing.is_some_and(Sharing::keeps_others_off) || conf.exclusive_user
}
