//! The state machine's `apply`: command dispatch and the primitives that mutate the state.
//!
//! `apply` is total: an invalid command gets a refusal and changes nothing but timestamps, except
//! for the record of a [rejected job](crate::JobSpec::reject). Late or
//! duplicate node reports get [`Reply::Stale`].

use std::collections::BTreeSet;

use flurm_base::{AttemptId, JobId, Time};

use crate::cluster::index::over_time_limit_of;
use crate::{
    Allocation, Applied, Cluster, Command, Errno, Event, Job, JobBase, JobFlags, Node,
    NodeAllocation, NodeAllocationState, NodeName, Refusal, Reply,
};

/// The result of a command handler; `apply` turns an error into [`Reply::Refused`].
pub(crate) type Outcome = Result<Reply, Refusal>;
/// Events emitted by the current command.
pub(crate) type Events = Vec<Event>;
/// The table of nodes.
pub(crate) type Nodes = crate::cluster::table::Table<NodeName, Node>;

impl Cluster {
    /// Applies a committed command. Never fails: an invalid command gets a refusal and changes
    /// nothing.
    pub fn apply(&mut self, command: &Command) -> Applied {
        // Sizes and fingerprints of encoded values are part of the state.
        flurm_base::codec::in_version(self.version(), || match command {
            Command::Once { at, request, part, command } => {
                self.apply_once(*at, *request, part, command.as_deref())
            }
            plain => self.apply_command(plain),
        })
    }

    pub(super) fn apply_command(&mut self, command: &Command) -> Applied {
        let mut events = Vec::new();
        self.touched.0.clear();
        let (command, usage) = command.split_usage();
        self.record_report(command, usage);
        let stored_priorities = self.stores_priorities();
        let prices = self.prices_before(command);
        let outcome = self.dispatch(command, &mut events);
        if let Some((at, earlier)) = command.at().zip(prices) {
            self.keep_earlier_prices(at, &earlier, &mut events);
        }
        let reply = outcome.unwrap_or_else(Reply::Refused);
        // Re-evaluate the dependents of each job that started or ended. This can append events, so
        // the effect propagates along dependency chains.
        let mut next = 0;
        let mut settled = crate::job::dependency::dependents::Settled::default();
        while let Some(event) = events.get(next) {
            next += 1;
            if let Event::JobStarted(id, _)
            | Event::JobEnded(id, _)
            | Event::JobRequeued(id, _)
            | Event::BurstOver(id) = *event
            {
                self.evaluate_dependents(self.updated.jobs, id, &mut settled, &mut events);
            }
        }
        self.settle_federation(&mut events);
        if !matches!(reply, Reply::Refused(_) | Reply::Stale) {
            self.settle_priorities(command, stored_priorities);
        }
        self.note_nodes(&events);
        self.update_awaited(command, &events);
        let mut seen = BTreeSet::new();
        events.retain(|event| seen.insert(event.clone()));
        self.record_changes(command, &events);
        Applied { reply, events }
    }

    #[rustfmt::skip]
    fn dispatch(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            Command::Configure { at, config } => self.configure(*at, config, events),
            Command::UsersFound { at, uids } => Ok(self.users_found(*at, uids, events)),
            Command::OfAssociations { at, act } => self.act_on_associations(*at, act, events),
            Command::OfOutbox { .. } | Command::OfCluster { .. } => self.maintain(command, events),
            Command::OfSiteFactor { at, act } => self.act_on_site_factor(*at, act, events),
            Command::OfFederation { .. } | Command::Purge { .. } => self.maintain(command, events),
            Command::WithUsage { .. } | Command::Once { .. } => Err(Errno::NotSupported.into()),
            Command::Submit { at, key, by, spec } => self.submit(*at, *key, *by, spec, events),
            Command::Update { .. } | Command::Requeue { .. } | Command::Kill { .. } => {
                self.dispatch_control(command, events)
            }
            Command::LaunchConfirmed { .. }
            | Command::LaunchFailed { .. }
            | Command::NodePrepared { .. }
            | Command::BatchComplete { .. }
            | Command::EpilogComplete { .. }
            | Command::NodeNotResponding { .. }
            | Command::NodeLost { .. }
            | Command::NodeFenced { .. }
            | Command::NodeDown { .. } => self.dispatch_reports(command, events),
            Command::EvaluateDependencies { at } => Ok(self.evaluate_deferred(*at, events)),
            Command::UpdateNode { .. }
            | Command::NodeRegistered { .. }
            | Command::NodeResponding { .. }
            | Command::EnergyUsed { .. }
            | Command::Reboot { .. }
            | Command::CreateNodes { .. }
            | Command::DeleteNode { .. }
            | Command::Power { .. }
            | Command::PowerTold { .. } => self.dispatch_nodes(command, events),
            Command::Allocate { .. }
            | Command::AllocationOver { .. }
            | Command::ClientSilent { .. }
            | Command::NewsTold { .. }
            | Command::CreateStep { .. } | Command::PlaceStep { .. }
            | Command::StepPartEnded { .. }
            | Command::SignalStep { .. }
            | Command::StepSignalDelivered { .. }
            | Command::UpdateStep { .. }
            | Command::StepTimeLimitReached { .. } => self.dispatch_steps(command, events),
            Command::Suspend { .. }
            | Command::Schedule { .. } | Command::ScheduleSelected { .. }
            | Command::UpdatePartition { .. }
            | Command::DeletePartition { .. }
            | Command::SuspensionTold { .. }
            | Command::PutReservation { .. }
            | Command::DeleteReservation { .. }
            | Command::ReservationOver { .. }
            | Command::JudgeReservation { .. }
            | Command::Preempt { .. }
            | Command::TakeTurns { .. }
            | Command::TimeLimitReached { .. }
            | Command::OfTriggers { .. }
            | Command::Tune { .. }
            | Command::Top { .. } => self.dispatch_operators(command, events),
            Command::Warn { .. }
            | Command::Quarantine { .. }
            | Command::SignalDelivered { .. }
            | Command::MarkPassed { .. }
            | Command::MailSent { .. }
            | Command::SubmitHet { .. }
            | Command::OfHet { .. }
            | Command::SetCrontab { .. }
            | Command::OfBurst { .. }
            | Command::ProgramRan { .. }
            | Command::OfTasks { .. } => self.dispatch_groups(command, events),
        }
    }

    /// Dispatches the commands that maintain the state itself.
    fn maintain(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            Command::OfOutbox { at, act } => self.act_on_outbox(*at, act),
            Command::OfCluster { at, act } => self.act_on_cluster(*at, act, events),
            Command::OfFederation { at, act } => self.act_on_federation(*at, act, events),
            Command::Purge { at } => Ok(self.purge(*at, events)),
            _ => unreachable!("not a maintenance command"),
        }
    }

    /// Dispatches users' commands for one job.
    fn dispatch_control(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            Command::Update { at, job, by, changes } => {
                self.update_federated(*at, *job, *by, (changes, None), events)
            }
            Command::Requeue { at, job, by: _, flags } => {
                self.check_controlled_here(*job, true)?;
                self.requeue_job(*at, *job, *flags, events)
            }
            Command::Kill { at, job, by, signal, flags } => {
                self.kill(*at, *job, *by, *signal, *flags, events)
            }
            _ => unreachable!("not a job control command"),
        }
    }

    /// Dispatches job reports from nodes, and node failures.
    fn dispatch_reports(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            Command::LaunchConfirmed { at, job, attempt, node } => {
                Ok(self.launch_confirmed(*at, *job, *attempt, node, events))
            }
            Command::LaunchFailed { at, job, attempt, node, errno } => {
                Ok(self.launch_failed(*at, *job, *attempt, node, *errno, events))
            }
            Command::NodePrepared { at, job, attempt, node, errno } => {
                Ok(self.node_prepared(*at, (*job, *attempt), node, *errno, events))
            }
            Command::BatchComplete { at, end } => Ok(self.batch_complete(*at, end, events)),
            Command::EpilogComplete { at, job, attempt, node, rc } => {
                Ok(self.epilog_complete(*at, *job, *attempt, node, *rc, events))
            }
            Command::NodeNotResponding { at, node } => self.node_not_responding(*at, node, events),
            Command::NodeDown { at, node, cause } => self.node_down(*at, node, *cause, events),
            Command::NodeLost { at, node } => Ok(self.node_lost(*at, node, events)),
            Command::NodeFenced { at, node, since, fence } => {
                Ok(self.node_fenced(*at, node, (*since, *fence), events))
            }
            _ => unreachable!("not a node report"),
        }
    }

    /// Dispatches commands for arrays, hetjobs, signals, mail, crontabs, burst buffers and
    /// controller programs.
    fn dispatch_groups(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            Command::SubmitHet { at, key, by, specs, client } => {
                self.submit_het(*at, *key, *by, specs, client.as_deref(), events)
            }
            Command::OfBurst { at, job, act } => self.act_on_burst(*at, *job, act, events),
            Command::ProgramRan { at, job, attempt, program, failed } => {
                Ok(self.program_ran(*at, *job, *attempt, (*program, *failed), events))
            }
            Command::SetCrontab { at, by, uid, text, specs } => {
                self.set_crontab(*at, *by, *uid, text.as_deref(), specs, events)
            }
            Command::MarkPassed { at, job, attempt } => Ok(self.mark_passed(*at, *job, *attempt)),
            Command::MailSent { at, job, kind, written } => {
                Ok(self.mail_sent(*at, *job, *kind, *written, events))
            }
            Command::OfHet { at, by, leader, act } => {
                self.act_on_het(*at, *by, *leader, act, events)
            }
            Command::Quarantine { at, job, attempt } => {
                Ok(self.quarantine(*at, *job, *attempt, events))
            }
            Command::Warn { at, job, attempt } => Ok(self.warn(*at, *job, *attempt, events)),
            Command::OfTasks { at, by, array, tasks, act } => {
                self.act_on_tasks(*at, *by, *array, tasks.as_ref(), act, events)
            }
            Command::SignalDelivered { job, attempt, sequence } => {
                Ok(self.signal_delivered(*job, *attempt, *sequence, events))
            }
            _ => unreachable!("command routed to the wrong dispatcher"),
        }
    }

    /// Dispatches administrative commands, scheduling, preemption and time limits.
    fn dispatch_operators(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            // A hetjob can only be suspended as a whole.
            Command::Suspend { job, .. }
                if self.jobs.get(job).is_some_and(|job| job.het.is_some()) =>
            {
                Err(Refusal::from(Errno::NotWholeHetJob))
            }
            Command::Suspend { at, job, by: _, resume } => self.suspend(*at, *job, *resume, events),
            Command::SuspensionTold { at, job, attempt, node, sequence } => {
                Ok(self.suspension_confirmed(*at, *job, *attempt, node, *sequence, events))
            }
            Command::UpdatePartition { at, by: _, create, partition } => {
                self.update_partition(*at, *create, partition, events)
            }
            Command::DeletePartition { at, by: _, partition } => {
                self.delete_partition(*at, partition, events)
            }
            Command::PutReservation { at, by: _, create, reservation } => {
                self.put_reservation(*at, *create, reservation, events)
            }
            Command::DeleteReservation { at, by: _, name } => {
                self.delete_reservation(*at, name, events)
            }
            Command::JudgeReservation { at, name } => {
                Ok(self.evaluate_reservation(*at, name, events))
            }
            Command::ReservationOver { at, name } => Ok(self.reservation_over(*at, name, events)),
            Command::Preempt { at, job, attempt, partition, victims } => {
                Ok(self.preempt(*at, (*job, *attempt), partition, victims, events))
            }
            Command::TakeTurns { at, stop, go } => {
                Ok(self.rotate_time_slices(*at, stop, go, events))
            }
            Command::TimeLimitReached { at, job, attempt } => {
                Ok(self.time_limit_reached(*at, *job, *attempt, events))
            }
            Command::Schedule { at, starts, reasons } => {
                Ok(self.schedule(*at, starts, &[], reasons, events))
            }
            Command::ScheduleSelected { at, starts, selected, reasons } => {
                Ok(self.schedule(*at, starts, selected, reasons, events))
            }
            Command::OfTriggers { at, act } => self.act_on_triggers(*at, act),
            Command::Tune { at, tune } => self.tune(*at, *tune),
            Command::Top { at, by, jobs } => self.top(*at, *by, jobs, events),
            _ => unreachable!("not an administrative command"),
        }
    }

    /// Dispatches node registrations, updates and power commands.
    fn dispatch_nodes(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            Command::Reboot { at, node, by, asap, next_state, reason } => {
                let request = (*asap, *next_state, reason.as_deref());
                self.reboot(*at, node, *by, request, events)
            }
            Command::Power { at, step, nodes } => Ok(self.power(*at, *step, nodes, events)),
            Command::PowerTold { at, program, since, nodes } => {
                Ok(self.power_program_ran(*at, (*program, *since), nodes, events))
            }
            Command::UpdateNode { at, node, by, changes } => {
                self.update_node(*at, node, *by, changes, events)
            }
            Command::NodeResponding { at, node, cpu_load, free_memory_mb } => {
                self.node_responding(*at, node, *cpu_load, *free_memory_mb, events)
            }
            Command::NodeRegistered { at, node, facts, running } => {
                self.node_registered(*at, node, facts, running, events)
            }
            Command::EnergyUsed { at, readings } => Ok(self.energy_used(*at, readings, events)),
            Command::CreateNodes { at, nodes } => self.create_nodes(*at, nodes, events),
            Command::DeleteNode { at, node } => self.delete_node(*at, node, events),
            _ => unreachable!("not a node command"),
        }
    }

    /// Dispatches commands for allocations and steps.
    fn dispatch_steps(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            Command::Allocate { at, key, by, spec, client } => {
                self.allocate(*at, *key, *by, spec, client, events)
            }
            Command::AllocationOver { at, job, by, status } => {
                self.allocation_over(*at, *job, *by, *status, events)
            }
            Command::ClientSilent { at, job, attempt } => {
                Ok(self.client_timed_out(*at, *job, *attempt, events))
            }
            Command::NewsTold { at, job, attempt, news } => {
                Ok(self.notice_delivered(*at, *job, *attempt, *news))
            }
            Command::CreateStep { at, job, key, spec } => {
                self.create_step(*at, *job, *key, (spec, None), events)
            }
            Command::PlaceStep { at, job, key, spec, options } => {
                self.require_version(crate::CLUSTER_VERSION_SHAPES, "this step")?;
                self.create_step(*at, *job, *key, (spec, Some(options)), events)
            }
            Command::StepPartEnded { at, job, attempt, step, range, status } => {
                let part = (*step, range.0, range.1);
                Ok(self.step_part_ended(*at, *job, *attempt, part, *status, events))
            }
            Command::SignalStep { at, job, step, signal, flags } => {
                self.signal_step(*at, *job, *step, *signal, *flags, events)
            }
            Command::StepSignalDelivered { job, attempt, step, sequence } => {
                Ok(self.step_signal_delivered(*job, *attempt, *step, *sequence))
            }
            Command::UpdateStep { at, job, step, time_limit } => {
                self.update_step(*at, *job, *step, *time_limit, events)
            }
            Command::StepTimeLimitReached { at, job, attempt, step } => {
                Ok(self.step_limit_reached(*at, *job, *attempt, *step, events))
            }
            _ => unreachable!("not an allocation or step command"),
        }
    }

    /// Mutates a job and updates the indexes. The job must exist.
    pub(crate) fn change_job<R>(
        &mut self,
        at: Time,
        id: JobId,
        change: impl FnOnce(&mut Job, &Nodes) -> R,
    ) -> R {
        let job = self.jobs.get_mut(&id).expect("the job to change exists");
        let over = over_time_limit_of(&self.partitions, &self.settings, job);
        self.index.remove(job, over);
        let spec = std::sync::Arc::clone(&job.spec);
        let result = change(job, &self.nodes);
        update_completing(job);
        self.touched.0.push(id);
        let over = over_time_limit_of(&self.partitions, &self.settings, job);
        self.index.insert(job, over);
        self.jobs.reshare(&id, &spec);
        self.updated.jobs = self.updated.jobs.max(at);
        result
    }

    /// Marks a job's open allocation on `node` as freed, and returns whether it had one.
    ///
    /// Unlike [`Self::change_job`] it leaves the index entries of the job's other nodes alone, so
    /// the epilogs of a job do not each cost time for all of its nodes.
    pub(crate) fn release_share(&mut self, at: Time, id: JobId, node: &NodeName) -> bool {
        let job = self.jobs.get_mut(&id).expect("the job to change exists");
        let over = over_time_limit_of(&self.partitions, &self.settings, job);
        let is_own = |share: &NodeAllocation| share.node == *node && share.is_open();
        self.index.update_record(job, over, false);
        if let Some(share) = job.allocation.iter().flat_map(|all| all.all()).find(|it| is_own(it)) {
            self.index.count_share(job, share, false);
        }
        let share = job.allocation.iter_mut().flat_map(|all| all.all_mut()).find(|it| is_own(it));
        let freed = share.map(|share| share.state = NodeAllocationState::Freed).is_some();
        update_completing(job);
        self.touched.0.push(id);
        self.index.update_record(job, over, true);
        self.updated.jobs = self.updated.jobs.max(at);
        freed
    }

    /// Adds a job. Its ID must be unused.
    pub(crate) fn add_job(&mut self, at: Time, job: Job) {
        let over = over_time_limit_of(&self.partitions, &self.settings, &job);
        self.index.insert(&job, over);
        self.touched.0.push(job.id);
        let earlier = self.jobs.insert(job);
        assert!(earlier.is_none(), "job ID assigned twice");
        self.updated.jobs = self.updated.jobs.max(at);
    }

    /// Removes a job and its steps. The job must exist.
    pub(crate) fn remove_job(&mut self, at: Time, id: JobId) {
        self.record_last(at, id, true);
        self.submitted_requests.remove(&id);
        let job = self.jobs.remove(&id).expect("the job to remove exists");
        self.touched.0.push(id);
        let over = over_time_limit_of(&self.partitions, &self.settings, &job);
        self.index.remove(&job, over);
        self.step_details.remove_job(id);
        if let Some(steps) = self.steps.remove(&id) {
            self.index.update_steps(id, job.spec.uid, &steps, false);
        }
        self.updated.jobs = self.updated.jobs.max(at);
    }

    /// Changes a node. It must exist.
    pub(crate) fn change_node<R>(
        &mut self,
        at: Time,
        name: &NodeName,
        events: &mut Events,
        change: impl FnOnce(&mut Node) -> R,
    ) -> R {
        let node = self.nodes.get_mut(name).expect("the node to change exists");
        let before = node.clone();
        let result = change(node);
        if *node != before {
            self.touch_node(at, name, events);
        }
        result
    }

    /// Records that a node changed: updates its index entries and emits an event.
    pub(crate) fn touch_node(&mut self, at: Time, name: &NodeName, events: &mut Events) {
        self.updated.nodes = self.updated.nodes.max(at);
        if let Some(node) = self.nodes.get(name) {
            self.index.update_node(node);
        }
        events.push(Event::NodeChanged(name.clone()));
    }

    /// Allocates a strictly increasing attempt ID. As in Slurm, it consists of the cluster ID, a
    /// millisecond timestamp and a counter.
    pub(crate) fn next_attempt(&mut self, at: Time) -> AttemptId {
        let millis = u64::try_from(at.0 / 1_000).unwrap_or(0) & ((1 << ATTEMPT_MILLIS_BITS) - 1);
        let fresh = millis << ATTEMPT_COUNT_BITS;
        let cluster = u64::from(self.cluster_id) << (ATTEMPT_MILLIS_BITS + ATTEMPT_COUNT_BITS);
        self.attempt_last = (cluster | fresh).max(self.attempt_last.saturating_add(1));
        AttemptId(self.attempt_last)
    }

    /// The FIFO priority of a newly queued job: one less than the previous job's, minus `nice`.
    /// Under `priority/multifactor` it is the least one, until [`Self::settle_priorities`] runs.
    pub(crate) fn next_priority(&mut self, nice: i32) -> u32 {
        if self.stores_priorities() {
            return 1;
        }
        self.priority_next = self.priority_next.saturating_sub(1).max(1);
        let wanted = i64::from(self.priority_next) - i64::from(nice);
        let priority = wanted.clamp(1, i64::from(PRIORITY_MAX));
        u32::try_from(priority).expect("clamped to the u32 range")
    }

    /// Looks up a job, refusing with [`Errno::InvalidJobId`].
    pub(crate) fn find_job(&self, id: JobId) -> Result<&Job, Refusal> {
        self.jobs.get(&id).ok_or_else(|| Refusal::from(Errno::InvalidJobId))
    }

    /// Looks up a node, refusing with [`Errno::InvalidNodeName`].
    pub(crate) fn find_node(&self, name: &NodeName) -> Result<&Node, Refusal> {
        self.nodes.get(name).ok_or_else(|| Refusal::from(Errno::InvalidNodeName))
    }
}

/// Width of the millisecond timestamp in an attempt ID.
const ATTEMPT_MILLIS_BITS: u32 = 42;
/// Width of the per-millisecond counter in an attempt ID.
const ATTEMPT_COUNT_BITS: u32 = 10;
/// Initial value of the FIFO priority counter; the first job gets one less.
pub(crate) const PRIORITY_FIRST: u32 = 0xffff_0000;
/// The highest priority: above it lie Slurm's NO_VAL and INFINITE.
pub(crate) const PRIORITY_MAX: u32 = 0xffff_fffd;

/// Sets COMPLETING if and only if the job is neither running nor suspended but still holds
/// resources or awaits `EpilogSlurmctld`.
fn update_completing(job: &mut Job) {
    let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
    let holds = job.allocation.as_deref().is_some_and(Allocation::is_open);
    let cleans = holds || job.programs.epilog.is_some();
    job.flags.set(JobFlags::COMPLETING, cleans && !runs);
}
