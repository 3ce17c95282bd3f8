//! Starting jobs: the scheduler's decisions, revalidated against the current state.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{BitSet, JobId, Time, planted};

use crate::cluster::apply::Context;
use crate::priority::gang::Preempted;
use crate::resources::cores::CoreRequest;
use crate::shape::{allocation, request};
use crate::{
    Allocation, AvailabilityMap, BurstStage, CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS,
    CLUSTER_VERSION_SHAPES, Chosen, Cluster, Constraint, CoreMap, Cores, Event, GresGrant,
    GresHeld, GresPart, GresRequest, Hold, Job, JobBase, JobFlags, JobSpec, Launch, Layout, Limit,
    Memory, Node, NodeAllocation, NodeAllocationState, NodeAvailability, NodeBounds, NodeConf,
    NodeName, NodeRoom, NodeUse, PartitionConf, PartitionName, Placement, PreemptType,
    ProgramRules, Reason, Reply, Start, StartRefusal, legacy,
};

/// The circumstances of one node that affect a starting job.
pub(crate) struct NodeContext<'c> {
    /// Suspended jobs whose CPUs the job may use.
    preempted: Preempted<'c>,
    /// The resources that partial-node reservations leave available.
    availability: Option<&'c NodeAvailability>,
    /// The cores and devices that the scheduler selected.
    selected: Option<&'c Chosen>,
}

impl NodeContext<'_> {
    fn cpus(&self, conf: &NodeConf, free: u32) -> u32 {
        let each = u32::from(CoreMap::of(conf).cpus_per_core);
        self.availability.map_or(free, |availability| availability.cpus(free, each))
    }

    fn gres(&self, part: &GresPart, free: u64) -> u64 {
        self.availability.map_or(free, |availability| availability.gres(part, free))
    }

    fn bound(&self, free: &mut BitSet) {
        self.availability.iter().for_each(|availability| availability.bound(free));
    }
}

impl Cluster {
    pub(crate) fn schedule(
        &mut self,
        cx: &mut Context<'_>,
        starts: &[Start],
        selected: &[Vec<Chosen>],
        reasons: &[(JobId, Reason)],
        submission: Option<flurm_base::RequestKey>,
    ) -> Reply {
        if let Some(key) = &submission
            && starts.iter().any(|start| self.submitted(key) != Some(start.job))
            && !flurm_base::planted::is("model_starts_another_submission")
        {
            return Reply::Stale;
        }
        let at = cx.at;
        let (mut started, mut refused, mut rest) = (Vec::new(), Vec::new(), starts);
        let over_limits = self.recheck_limits(at, starts);
        let mut places = self.accrue_before_starts(at, starts);
        while let Some(start) = rest.first() {
            let selected = selected.get(starts.len() - rest.len()..).unwrap_or_default();
            let (group, later) = rest.split_at(self.starts_together(rest));
            rest = later;
            if group.iter().any(|start| over_limits.contains(&start.job)) {
                refused.push((start.job, StartRefusal::NotPending));
                cx.events.push(Event::JobChanged(start.job));
                continue;
            }
            if self.jobs.get(&start.job).is_some_and(|job| job.het.is_some()) {
                group.iter().for_each(|start| self.take_partition_time_limit(at, start));
                match self.start_all(cx, group, selected) {
                    Ok(()) => started.extend(group.iter().map(|start| start.job)),
                    Err(refusal) => refused.push(self.count_refusal(refusal)),
                }
                continue;
            }
            let selected = selected.first().map_or(&[][..], Vec::as_slice);
            let start = &*self.enter_qos(at, start);
            self.prepare_start(at, start, selected);
            // Slurm splits off a task that has a place before it starts, so the rest inherits nothing.
            let has_place = places.get(&start.job).is_some_and(|left| *left > 0)
                && self.version() >= CLUSTER_VERSION_DETAILS;
            let take = if has_place { Self::split_first_task } else { Self::take_task };
            match self.claim_start(at, start, selected).and_then(|()| take(self, cx, start)) {
                Ok(task) => {
                    self.take_place(at, task.job, places.get_mut(&start.job));
                    self.start(cx, &task, selected);
                    started.push(task.job);
                    if task.job != start.job {
                        self.note_queued(at, start.job);
                        match has_place {
                            true => self.show_time_limit(at, start.job),
                            false => self.estimate_from_task(at, start),
                        }
                    }
                }
                Err(refusal) => refused.push((start.job, refusal)),
            }
            self.leave_qos(at, start.job);
        }
        if self.limits_accrual() {
            self.settle_accrual(at, Some(cx.events));
        }
        for (id, reason) in reasons {
            self.set_pending_reason(cx, *id, *reason);
        }
        Reply::Scheduled { started, refused }
    }

    pub(crate) fn count_refusal<T>(&mut self, refusal: T) -> T {
        self.starts_refused = self.starts_refused.saturating_add(1);
        refusal
    }

    /// Validates a start, and in a federation claims the job.
    pub(crate) fn claim_start(
        &mut self,
        at: Time,
        start: &Start,
        selected: &[Chosen],
    ) -> Result<(), StartRefusal> {
        if let Err(refusal) = self.check_start(at, start, selected) {
            flurm_base::sometimes!("a start was refused because the state had moved on");
            return Err(self.count_refusal(refusal));
        }
        if self.claim(at, start.job) { Ok(()) } else { Err(StartRefusal::NotPending) }
    }

    fn prepare_start(&mut self, at: Time, start: &Start, selected: &[Chosen]) {
        if self.settings.preemption.kind != PreemptType::None && !self.priorities_only_rise() {
            // The priority can decide whose suspended CPUs the job may use.
            self.store_start_priority(at, start.job, &start.partition);
        }
        self.take_partition_time_limit(at, start);
        self.enter_reservation(at, start, selected);
    }

    fn set_pending_reason(&mut self, cx: &mut Context<'_>, id: JobId, reason: Reason) {
        let at = cx.at;
        if !self.job(id).is_some_and(|job| job.takes_reason(reason)) {
            return;
        }
        self.leave_throttle(at, id);
        self.skip_accrual_at_throttle(at, id);
        self.change_job(at, id, |job, _| job.set_pending_reason(at, reason));
        self.update_eligibility(at, id);
        if self.jobs[&id].eligible.is_some_and(|since| since <= at) && reason != Reason::None {
            self.note_queued(at, id);
        }
        cx.events.push(Event::JobChanged(id));
    }

    pub(crate) fn check_start(
        &self,
        at: Time,
        start: &Start,
        selected: &[Chosen],
    ) -> Result<(), StartRefusal> {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::check_start(self, at, start, selected);
        }
        let (job, conf) = self.startable(at, start)?;
        if self.access_error(&job.spec, conf, job.spec.uid).is_some() {
            return Err(StartRefusal::Partition);
        }
        let spec = self.request_in(&job.spec, conf).ok_or(StartRefusal::Partition)?;
        check_request(&spec, &start.placements)?;
        let is_open = job.spec.time_min.is_none()
            && job.time_limit == Limit::Unlimited
            && !job.spec.has_own_time_limit();
        if !is_open && !has_enough_time(job, start) {
            return Err(StartRefusal::Shape);
        }
        self.check_resources(at, start, &spec, selected)
    }

    /// The job and the partition of a start, if the job may start there now.
    pub(crate) fn startable(
        &self,
        at: Time,
        start: &Start,
    ) -> Result<(&Job, &PartitionConf), StartRefusal> {
        let job = self.jobs.get(&start.job).ok_or(StartRefusal::NotPending)?;
        let held = job.hold != Hold::None && !planted::is("model_starts_held_jobs");
        let waits = job.is_startable() && job.attempt == start.attempt && !held;
        let begins = job.spec.begin.is_none_or(|begin| begin <= at);
        let depends = job.dependency_reason(at).or_else(|| self.burst_reason(job)).is_some();
        if !waits || !begins || depends || self.array_is_full(job) || self.is_inactive() {
            return Err(StartRefusal::NotPending);
        }
        let partition = self.partitions.get(&start.partition).ok_or(StartRefusal::Partition)?;
        let allowed = job.partitions.contains(&start.partition) && partition.conf.state.starts();
        let allowed = allowed && self.association_reason(&job.spec, &start.partition).is_none();
        if !allowed || self.start_over_limits(job, start) {
            return Err(StartRefusal::Partition);
        }
        Ok((job, &partition.conf))
    }

    /// Checks that the nodes, licenses and channels of a start are available to the request `spec`.
    pub(crate) fn check_resources(
        &self,
        at: Time,
        start: &Start,
        spec: &JobSpec,
        selected: &[Chosen],
    ) -> Result<(), StartRefusal> {
        let (job, conf) = (&self.jobs[&start.job], &self.partitions[&start.partition].conf);
        let closed = is_tenant_exclusive(job, conf);
        let rows = conf.rows(&job.spec);
        if start.placements.iter().any(|part| part.shared != (rows > 1)) {
            return Err(StartRefusal::Shape);
        }
        let bounds = self.bounds_of(at, start, &job.spec).map_err(|_| StartRefusal::NotPending)?;
        let fences = self.availability_for(&bounds, &start.partition);
        let members = &self.index.members[&start.partition];
        for (nth, placement) in start.placements.iter().enumerate() {
            let node = self.nodes.get(&placement.node).ok_or(StartRefusal::Node)?;
            let serves = node.is_usable() || planted::is("model_starts_on_nodes_out_of_service");
            let may = bounds.allow(&placement.node);
            if !serves || !may || !members.contains(&placement.node) {
                return Err(StartRefusal::Node);
            }
            if self.awaits_epilog(&placement.node) {
                return Err(StartRefusal::Resources);
            }
            let context =
                self.context(&placement.node, job, &start.partition, &fences, selected.get(nth));
            self.check_free_resources(job, spec, node, placement, conf, &context)?;
            let tenants = self.tenants_except(&placement.node, &context.preempted);
            if !tenants.admit(job.spec.tenant(), closed) {
                return Err(StartRefusal::Resources);
            }
        }
        let nodes = start.placements.iter().map(|part| &self.nodes[&part.node]);
        if !self.allows_nodes(&job.spec, nodes.clone()) {
            return Err(StartRefusal::Node);
        }
        if !self.fits_layers(&job.spec, nodes.map(|node| node.index)) {
            return Err(StartRefusal::Licenses);
        }
        if self.shares_closed_block(job, start) {
            return Err(StartRefusal::Resources);
        }
        let channels = self.imex_channels_needed(&job.spec, &start.partition);
        let lacks_channels = self.imex_channels_free().is_some_and(|free| free < channels);
        if self.licenses_for(at, job).is_none() || lacks_channels {
            return Err(StartRefusal::Licenses);
        }
        self.check_features(job, start)
    }

    /// The node restrictions that reservations impose on a start.
    pub(crate) fn bounds_of(
        &self,
        at: Time,
        start: &Start,
        spec: &JobSpec,
    ) -> Result<NodeBounds, Reason> {
        let job = &self.jobs[&start.job];
        let time_max = self.exemptions(spec).time_max(&self.partitions[&start.partition].conf);
        let limit = match (start.time_limit, job.time_limit_fixed) {
            (Some(minutes), _) => Limit::Max(minutes),
            (None, true) => job.time_limit,
            (None, false) => job.time_limit_from(at).min(time_max),
        };
        let own = spec.requests.reservation.as_ref().and_then(|name| self.reservations.get(name));
        if own.is_some_and(|own| !self.reservation_admits(own, spec, &start.partition)) {
            return Err(Reason::Reservation);
        }
        crate::node_bounds(self.reservations.values(), spec, limit, at)
    }

    /// Per-node availability under reservations and the partition's `MaxCPUsPerSocket`.
    fn availability_for(&self, bounds: &NodeBounds, partition: &PartitionName) -> AvailabilityMap {
        let mut fences = match bounds.has_parts() {
            true => bounds.availability(&self.reserved_parts(), None),
            false => AvailabilityMap::new(),
        };
        crate::merge_exclusions(&mut fences, &self.socket_fences(partition));
        fences
    }

    fn context<'c>(
        &'c self,
        node: &'c NodeName,
        job: &Job,
        partition: &PartitionName,
        fences: &'c AvailabilityMap,
        selected: Option<&'c Chosen>,
    ) -> NodeContext<'c> {
        NodeContext {
            preempted: self.preempted_on(node, job, partition),
            availability: fences.get(node),
            selected,
        }
    }

    /// Whether the nodes have the features that the job asks for, or would prefer.
    fn check_features(&self, job: &Job, start: &Start) -> Result<(), StartRefusal> {
        let requested = [&job.spec.features, &job.spec.requests.prefer];
        let has_constraint = job.spec.features.is_some();
        if !has_constraint || planted::is("model_ignores_constraints") {
            return Ok(());
        }
        let nodes = start.placements.iter().map(|part| self.nodes[&part.node].features_active());
        let nodes: Vec<&[String]> = nodes.collect();
        let meets = |request: &&Option<String>| {
            let constraint = request.as_deref().and_then(Constraint::parse);
            constraint.is_some_and(|constraint| constraint.met_by(&nodes))
        };
        let is_met = requested.iter().any(meets) || self.feature_changes(job, start).is_some();
        if is_met { Ok(()) } else { Err(StartRefusal::Node) }
    }

    /// Whether the partition's limits forbid the start.
    fn start_over_limits(&self, job: &Job, start: &Start) -> bool {
        let conf = &self.partitions[&start.partition].conf;
        let count = u32::try_from(start.placements.len()).unwrap_or(u32::MAX);
        let shortest = job.spec.time_min.map_or(job.time_limit, Limit::Max);
        let exempt = self.exemptions(&job.spec);
        let too_long = !job.time_limit_fixed && !exempt.time_max(conf).allows(shortest);
        too_long
            || !exempt.nodes_max(conf).allows(Limit::Max(count))
            || count < exempt.nodes_min(conf)
    }

    fn check_free_resources(
        &self,
        job: &Job,
        spec: &JobSpec,
        node: &Node,
        part: &Placement,
        conf: &PartitionConf,
        context: &NodeContext<'_>,
    ) -> Result<(), StartRefusal> {
        if planted::is("model_grants_more_than_a_node_has") {
            return Ok(());
        }
        let used = self.node_use_except(&node.conf.name, &context.preempted);
        let memory = self.settings.select.memory;
        let cpus_used = used.cpus_of(&node.conf);
        let cpus = node.conf.cpus_beside(node.conf.kept_cores(&job.spec.size));
        let (rows, others) =
            (conf.rows(&job.spec), self.cpus_shared_by_others(conf, &node.conf.name));
        let free = context
            .cpus(&node.conf, NodeUse::free_beside(cpus, cpus_used, used.shared, rows, others));
        let fits_cpus = part.cpus <= free;
        let free_mb = node.conf.usable_memory_mb().saturating_sub(used.memory_mb);
        let fits_memory = !memory
            || part.memory_mb <= free_mb
            || planted::is("model_grants_more_memory_than_there_is");
        let alone = used.jobs == 0
            || (used.whole_node_jobs == 0 && !part.whole_node)
            || planted::is("model_shares_whole_nodes");
        // A partly reserved node cannot be allocated exclusively.
        let is_whole = !part.whole_node || context.availability.is_none();
        if !fits_cpus || !fits_memory || !alone || !is_whole {
            return Err(StartRefusal::Resources);
        }
        let size = &spec.size;
        let per_core = u32::from(CoreMap::of(&node.conf).cpus_per_core);
        // With `CR_CPU`, a job can have fewer CPUs than the threads that it may use on a core.
        let counted =
            crate::cpus_with_memory(part.cpus, per_core, size.threads_used()).min(part.cpus);
        let of = |memory: Memory| memory.on_node(counted, node.conf.usable_memory_mb());
        let wanted = size.memory.map_or(0, of);
        let is_planted = planted::is("model_grants_less_memory_than_asked");
        if memory && part.memory_mb < wanted && !is_planted {
            return Err(StartRefusal::Shape);
        }
        self.check_gres(part, context)?;
        let chosen = self.choose(job, part, context);
        chosen.map(|_| ()).ok_or(StartRefusal::Resources)
    }

    /// The first node with the `--batch` features; `None` selects the job's first node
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

    /// Checks that a placement's GRES are free on its node.
    fn check_gres(&self, part: &Placement, context: &NodeContext<'_>) -> Result<(), StartRefusal> {
        let names: BTreeSet<_> = part.gres.iter().map(|take| (&take.name, &take.kind)).collect();
        if names.len() < part.gres.len() {
            return Err(StartRefusal::Shape);
        }
        let used = self.gres_use(&part.node);
        let parts = self.gres_of(&part.node);
        let fits = |take: &GresGrant| {
            let has = parts.iter().find(|has| has.name == take.name && has.kind == take.kind);
            let in_use = used.and_then(|used| used.get(&(take.name.clone(), take.kind.clone())));
            let in_use = in_use.map_or(0, |used| used.count);
            has.is_some_and(|has| take.count <= context.gres(has, has.count.saturating_sub(in_use)))
        };
        if part.gres.iter().all(fits) { Ok(()) } else { Err(StartRefusal::Resources) }
    }

    /// Selects cores for an oversubscribing job, least loaded first.
    fn shared_cores_for(&self, job: &Job, part: &Placement, context: &NodeContext<'_>) -> BitSet {
        let conf = &self.nodes[&part.node].conf;
        let map = CoreMap::of(conf);
        let mut open = conf.cores_beside(conf.kept_cores(&job.spec.size));
        context.bound(&mut open);
        let mut jobs: BTreeMap<usize, usize> = BTreeMap::new();
        for (_, share) in self.shares_except(&part.node, &context.preempted) {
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
                chosen.union_with(&map.choose(&alike, &self.core_request(job, cpus)));
            }
        }
        chosen
    }

    /// Selects free cores for a job on one node.
    fn cores_for(&self, job: &Job, part: &Placement, context: &NodeContext<'_>) -> BitSet {
        let conf = &self.nodes[&part.node].conf;
        let map = CoreMap::of(conf);
        let mut free = conf.cores_beside(conf.kept_cores(&job.spec.size));
        free.subtract(&self.cores_taken_except(&part.node, &context.preempted));
        context.bound(&mut free);
        if part.whole_node {
            return free;
        }
        let request = self.core_request(job, part.cpus);
        // Prefer cores that no suspended job claims, so as not to delay its resumption.
        let mut unclaimed = free.clone();
        context.preempted.iter().for_each(|(_, share)| unclaimed.subtract(&share.cores));
        let suffices = unclaimed.len() >= map.cores_of(part.cpus) as usize;
        map.choose(if suffices { &unclaimed } else { &free }, &request)
    }

    fn core_request(&self, job: &Job, cpus: u32) -> CoreRequest {
        Layout::of(&job.spec).core_request(self.core_rules(), cpus)
    }

    /// Selects a job's cores and devices on one node; `None` if the free ones do not suffice.
    fn choose(&self, job: &Job, part: &Placement, context: &NodeContext<'_>) -> Option<Chosen> {
        if self.version() < CLUSTER_VERSION_SHAPES {
            return legacy::rules::choose(self, job, part, context);
        }
        if part.whole_node {
            return Some(Chosen {
                cores: self.cores_of(job, part, context),
                gres: self.all_devices(part),
            });
        }
        self.choose_free(job, part, context, &[])
    }

    fn cores_of(&self, job: &Job, part: &Placement, context: &NodeContext<'_>) -> BitSet {
        match part.shared {
            true => self.shared_cores_for(job, part, context),
            false => self.cores_for(job, part, context),
        }
    }

    /// Takes the scheduler's selection if it is still free, and otherwise makes one.
    pub(crate) fn choose_free(
        &self,
        job: &Job,
        part: &Placement,
        context: &NodeContext<'_>,
        requested: &[GresRequest],
    ) -> Option<Chosen> {
        let cores = || self.cores_of(job, part, context);
        if let Some(selected) = context.selected.filter(|one| self.is_free(one, part, context)) {
            return Some(selected.clone());
        }
        let parts = self.gres_shared(&part.node).filter(|_| !part.gres.is_empty());
        let Some(parts) = parts else {
            return Some(Chosen { cores: cores(), gres: Vec::new() });
        };
        let taken = self.cores_taken_except(&part.node, &context.preempted);
        let mut room = self.room_with(&part.node, parts, Some(&taken));
        context.availability.iter().for_each(|availability| availability.close(&mut room));
        let wanted = NodeRoom::wanted(requested, &part.gres, part.whole_node);
        let layout = Layout::of(&job.spec);
        if part.whole_node || part.shared {
            return room.choose(&layout, Cores::These(&cores()), &wanted);
        }
        room.choose(&layout, Cores::Free(part.cpus), &wanted)
    }

    /// Every device of the GRES that an exclusive placement has.
    fn all_devices(&self, part: &Placement) -> Vec<GresHeld> {
        let mut all = Vec::new();
        for grant in &part.gres {
            let held = |count, devices| GresHeld {
                name: grant.name.clone(),
                kind: grant.kind.clone(),
                count,
                devices,
            };
            let own = self
                .gres_of(&part.node)
                .iter()
                .find(|one| one.name == grant.name && one.kind == grant.kind);
            let devices = own.map_or(&[][..], |own| &own.devices);
            if crate::is_shared_gres(&grant.name) && !devices.is_empty() {
                all.extend(devices.iter().map(|one| held(one.amount, vec![one.number])));
            } else {
                let numbers = devices.iter().zip(0..grant.count).map(|(one, _)| one.number);
                all.push(held(grant.count, numbers.collect()));
            }
        }
        all
    }

    /// Whether the scheduler's cores and devices match its placement and are still free.
    fn is_free(&self, selected: &Chosen, part: &Placement, context: &NodeContext<'_>) -> bool {
        let node = &self.nodes[&part.node];
        let mut room = self.room_on(node, self.gres_shared(&part.node).unwrap_or_default());
        context.availability.iter().for_each(|availability| availability.close(&mut room));
        let granted = part.gres.iter().map(|one| (&one.name, &one.kind, one.count));
        let cores = CoreMap::of(&node.conf).cores_of(part.cpus) as usize..=part.cpus as usize;
        cores.contains(&selected.cores.len())
            && selected.cores.is_subset(room.free())
            && granted.eq(selected.gres.iter().map(|one| (&one.name, &one.kind, one.count)))
            && selected.gres.iter().all(|held| room.has_free(held))
    }

    /// Turns a placement into an allocation of specific cores and devices.
    fn share_of(
        &self,
        job: &Job,
        part: &Placement,
        conf: &PartitionConf,
        fences: &AvailabilityMap,
        selected: Option<&Chosen>,
    ) -> NodeAllocation {
        let rows = conf.rows(&job.spec);
        // `check_start` has verified that the selection succeeds.
        let context = self.context(&part.node, job, &conf.name, fences, selected);
        let chosen = self.choose(job, part, &context).unwrap_or_default();
        NodeAllocation {
            node: part.node.clone(),
            cpus: part.cpus,
            memory_mb: part.memory_mb,
            tasks: part.tasks,
            whole_node: part.whole_node,
            state: NodeAllocationState::Held,
            user_only: is_tenant_exclusive(job, conf),
            gres: chosen.gres,
            cores: chosen.cores,
            rows: if part.shared { rows } else { 0 },
            unfenced: false,
        }
    }

    /// Fixes the priority and the request with which a job starts.
    fn leave_queue(&mut self, at: Time, start: &Start) {
        self.leave_throttle(at, start.job);
        self.skip_accrual(at, start);
        self.store_start_priority(at, start.job, &start.partition);
        self.store_choice_priorities(at, start.job);
        self.set_last_tried(at, start.job, &self.jobs[&start.job].spec.target(&start.partition));
        self.fix_request(at, start.job, &start.partition);
        self.limit_deadline_to_queue(at, start.job);
        self.store_preference(at, start);
        self.assign_imex_channels(at, start);
        self.end_expediting(at, start.job);
        self.begin_leases(at, start);
    }

    /// As in Slurm, a deadline ends only a job that has no allocation.
    pub(super) fn limit_deadline_to_queue(&mut self, at: Time, id: JobId) {
        if self.jobs[&id].spec.deadline.is_some() {
            self.change_details(at, id, |it| it.set_pending_deadline(true));
        }
    }

    /// Later attempts of a job with a deadline keep the time limit with which it has started.
    fn keep_deadline_limit(&mut self, at: Time, id: JobId) {
        let spec = &self.jobs[&id].spec;
        if self.version() >= CLUSTER_VERSION_DETAILS
            && spec.deadline.is_some()
            && spec.time_limit.is_none()
        {
            self.change_job(at, id, |job, _| job.spec_mut().time_limit = Some(job.time_limit));
        }
    }

    /// Allocates resources to a job. The start must have passed `check_start`.
    pub(crate) fn start(&mut self, cx: &mut Context<'_>, start: &Start, selected: &[Chosen]) {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::start(self, cx, start, selected);
        }
        let at = cx.at;
        self.change_features(cx, start);
        self.begin_run_time(at, start);
        self.leave_queue(at, start);
        let mut grant = self.grant(at, start, selected);
        grant.allocation.shares.iter_mut().for_each(|share| self.release_unconsumed(share));
        self.change_job(at, start.job, |job, _| {
            job.begin_run(at, &start.partition, grant);
            job.exit_status = 0;
            job.accrue = job.accrue.or(job.eligible);
            job.meet_deadline(at);
            job.time_limit = start.time_limit.map_or(job.time_limit, Limit::Max);
        });
        self.keep_deadline_limit(at, start.job);
        self.store_unused_cpus(at, start.job);
        self.charge_layers(start.job);
        self.announce_start(cx, start);
    }

    pub(crate) fn grant(&self, at: Time, start: &Start, selected: &[Chosen]) -> Grant {
        let conf = &self.partitions[&start.partition].conf;
        let job = &self.jobs[&start.job];
        let time_max = self.exemptions(&job.spec).time_max(conf);
        let bounds = self.bounds_of(at, start, &job.spec).unwrap_or_default();
        let fences = self.availability_for(&bounds, &start.partition);
        let share = |(nth, part)| self.share_of(job, part, conf, &fences, selected.get(nth));
        let shares: Vec<NodeAllocation> = start.placements.iter().enumerate().map(share).collect();
        let batch_on = self.batch_host_for(job, &shares);
        let licenses = self.licenses_for(at, job).expect("a start was validated");
        let boots = |part: &Placement| self.nodes[&part.node].boots_for_jobs();
        let boots = self.reboots_for(job) || start.placements.iter().any(boots);
        let allocation = Box::new(Allocation { shares, left: Vec::new(), batch_on });
        Grant { allocation, licenses, time_max, boots, programs: self.settings.programs }
    }

    fn reboots_for(&self, job: &Job) -> bool {
        job.spec.reboot && self.settings.power.reboots
    }

    /// Updates the steps, mail and nodes of a job that has just started.
    pub(crate) fn announce_start(&mut self, cx: &mut Context<'_>, start: &Start) {
        let (at, restarts) = (cx.at, self.reboots_for(&self.jobs[&start.job]));
        self.begin_steps(at, start.job);
        if self.needs_time_slice(&self.jobs[&start.job]) {
            self.start_suspended(cx, start.job);
        }
        self.queue_mail(at, start.job, crate::mail_types::BEGIN);
        for Placement { node, .. } in &start.placements {
            if restarts && !self.nodes[node].boots_for_jobs() {
                self.change_node(cx, node, |node| node.restart_for_job(at));
            }
            self.touch_node(cx, node);
        }
        cx.events.push(Event::JobStarted(start.job, start.attempt));
    }
}

/// The allocation and other values that a start assigns to a job.
pub(crate) struct Grant {
    allocation: Box<Allocation>,
    licenses: Vec<(String, u32)>,
    time_max: Limit,
    /// Whether the job waits for a node to boot.
    boots: bool,
    programs: ProgramRules,
}

impl Job {
    /// Whether the scheduler's `reason` replaces the job's.
    pub(crate) fn takes_reason(&self, reason: Reason) -> bool {
        self.is_startable() && self.hold == Hold::None && self.reason != reason
    }

    pub(crate) fn set_pending_reason(&mut self, at: Time, reason: Reason) {
        (self.reason, self.last_sched) = (reason, Some(at));
        self.reason_text = Box::default();
    }

    pub(crate) fn begin_run(&mut self, at: Time, partition: &PartitionName, grant: Grant) {
        assert!(self.is_startable(), "a start was validated");
        self.base = JobBase::Running;
        self.flags = JobFlags::default();
        self.flags.set(JobFlags::CONFIGURING, grant.boots || grant.programs.prolog);
        self.programs.prolog = grant.programs.prolog.then_some(at);
        if let Some(burst) = &mut self.burst {
            burst.enter(at, BurstStage::Before);
        }
        self.reason = Reason::None;
        self.reason_text = Box::default();
        self.partition = partition.clone();
        self.start = Some(at);
        self.last_sched = Some(at);
        self.eligible = self.eligible.or(Some(at));
        self.allocation = Some(grant.allocation);
        self.licenses = grant.licenses;
        if !self.time_limit_fixed && self.spec.time_min.is_some() {
            self.time_limit = self.time_limit.min(grant.time_max);
        }
        self.end_cause = None;
        self.depends = None;
        self.failed_node = None;
        self.warned = false;
        self.time_limit_mail_sent = 0;
        self.launch = if self.is_batch() { Launch::Needed { since: at } } else { Launch::None };
        self.queue_node_prologs(grant.programs);
    }
}

/// Whether the placements satisfy the job's GRES request.
fn has_gres(requested: &[GresRequest], parts: &[Placement]) -> bool {
    requested.iter().all(|request| {
        let on = |part: &Placement| {
            let like = |take: &&GresGrant| request.is_met_by(&take.name, take.kind.as_deref());
            part.gres.iter().filter(like).map(|take| take.count).fold(0, u64::saturating_add)
        };
        let total = parts.iter().map(on).fold(0, u64::saturating_add);
        total >= request.per_job && parts.iter().all(|part| on(part) >= request.on_node(0))
    })
}

/// Checks that the placements together satisfy the job's request.
pub(crate) fn check_request(spec: &JobSpec, parts: &[Placement]) -> Result<(), StartRefusal> {
    let spreads = spec.requests.bitflags & request::flags::SPREAD_JOB != 0;
    let nodes_max = spec.size.nodes_max.filter(|_| !spreads);
    check_placements(
        spec,
        parts,
        nodes_max,
        allocation::cpus_least(spec),
        &request::gres_requests(spec),
    )
}

pub(crate) fn check_placements(
    spec: &JobSpec,
    parts: &[Placement],
    nodes_max: Option<u32>,
    cpus_least: u64,
    gres: &[GresRequest],
) -> Result<(), StartRefusal> {
    let names: BTreeSet<&str> = parts.iter().map(|part| part.node.as_str()).collect();
    let count = u32::try_from(parts.len()).unwrap_or(u32::MAX);
    let cpus: u64 = parts.iter().map(|part| u64::from(part.cpus)).sum();
    let enough_nodes =
        count >= spec.size.nodes_min.max(1) || planted::is("model_starts_part_of_a_gang");
    let few_nodes = nodes_max.is_none_or(|most| count <= most);
    let enough_cpus = spec.size.overcommit
        || cpus >= cpus_least
        || planted::is("model_grants_fewer_cpus_than_asked");
    let given = spec.nodes_required.iter().filter(|node| names.contains(node.as_str())).count();
    let named =
        given == if spec.chooses_among_nodes() { names.len() } else { spec.nodes_required.len() };
    let unnamed = !spec.nodes_excluded.iter().any(|node| names.contains(node.as_str()));
    let each = parts.iter().all(|part| part.cpus > 0);
    let right = enough_nodes && few_nodes && enough_cpus && named && unnamed && each;
    let right = right && has_gres(gres, parts);
    if right && names.len() == parts.len() { Ok(()) } else { Err(StartRefusal::Shape) }
}

/// Whether a shortened time limit lies between the job's `--time-min` and its own limit.
pub(crate) fn has_enough_time(job: &Job, start: &Start) -> bool {
    let Some(minutes) = start.time_limit else { return true };
    job.spec.time_min.is_some_and(|least| least <= minutes)
        && job.time_limit.allows(Limit::Max(minutes))
}

/// Whether the job or its partition requires nodes exclusive to the user or MCS label.
fn is_tenant_exclusive(job: &Job, conf: &PartitionConf) -> bool {
    job.spec.is_tenant_exclusive() || conf.exclusive_user
}
