//! Routes each command to its handler.

use crate::cluster::apply::{Context, Outcome};
use crate::{Cluster, Command, Errno, Refusal};

impl Cluster {
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn dispatch(&mut self, cx: &mut Context<'_>, command: &Command) -> Outcome {
        match command {
            // Submission and job control.
            Command::Submit { at: _, key, by, spec } => self.submit(cx, *key, *by, spec),
            Command::SubmitHet { at: _, key, by, specs, client } => {
                self.submit_het(cx, *key, *by, specs, client.as_deref())
            }
            Command::SetCrontab { at: _, by, uid, text, specs } => {
                self.set_crontab(cx, *by, *uid, text.as_deref(), specs)
            }
            Command::Update { at: _, job, by, changes } => {
                self.update_federated(cx, *job, *by, changes, None)
            }
            Command::Requeue { at: _, job, by: _, flags } => {
                self.check_controlled_here(*job, true)?;
                self.requeue_job(cx, *job, *flags)
            }
            Command::Kill { at: _, job, by, signal, flags } => {
                self.kill(cx, *job, *by, *signal, *flags)
            }
            // A hetjob can only be suspended as a whole.
            Command::Suspend { job, .. }
                if self.jobs.get(job).is_some_and(|job| job.het.is_some()) =>
            {
                Err(Refusal::from(Errno::NotWholeHetJob))
            }
            Command::Suspend { at: _, job, by: _, resume } => self.suspend(cx, *job, *resume),
            Command::Top { at: _, by, jobs } => self.top(cx, *by, jobs),
            Command::OfTasks { at: _, by, array, tasks, act } => {
                self.act_on_tasks(cx, *by, *array, tasks.as_ref(), act)
            }
            Command::OfHet { at: _, by, leader, act } => self.act_on_het(cx, *by, *leader, act),

            // Scheduling and timers.
            Command::Schedule { at: _, starts, reasons } => {
                Ok(self.schedule(cx, starts, &[], reasons))
            }
            Command::ScheduleSelected { at: _, starts, selected, reasons } => {
                Ok(self.schedule(cx, starts, selected, reasons))
            }
            Command::Preempt { at: _, job, attempt, partition, victims } => {
                Ok(self.preempt(cx, (*job, *attempt), partition, victims))
            }
            Command::TakeTurns { at: _, stop, go } => Ok(self.rotate_time_slices(cx, stop, go)),
            Command::EvaluateDependencies { at: _ } => Ok(self.evaluate_deferred(cx)),
            Command::Warn { at: _, job, attempt } => Ok(self.warn(cx, *job, *attempt)),
            Command::MarkPassed { at: _, job, attempt } => {
                Ok(self.mark_passed(cx.at, *job, *attempt))
            }
            Command::TimeLimitReached { at: _, job, attempt } => {
                Ok(self.time_limit_reached(cx, *job, *attempt))
            }
            Command::Quarantine { at: _, job, attempt } => Ok(self.quarantine(cx, *job, *attempt)),
            Command::Purge { at: _ } => Ok(self.purge(cx)),

            // Reports about jobs.
            Command::NodePrepared { at: _, job, attempt, node, errno } => {
                Ok(self.node_prepared(cx, *job, *attempt, node, *errno))
            }
            Command::LaunchConfirmed { at: _, job, attempt, node } => {
                Ok(self.launch_confirmed(cx, *job, *attempt, node))
            }
            Command::LaunchFailed { at: _, job, attempt, node, errno } => {
                Ok(self.launch_failed(cx, *job, *attempt, node, *errno))
            }
            Command::BatchComplete { at: _, end } => Ok(self.batch_complete(cx, end)),
            Command::EpilogComplete { at: _, job, attempt, node, rc } => {
                Ok(self.epilog_complete(cx, *job, *attempt, node, *rc))
            }
            Command::SignalDelivered { job, attempt, sequence } => {
                Ok(self.signal_delivered(*job, *attempt, *sequence, cx.events))
            }
            Command::SuspensionTold { at: _, job, attempt, node, sequence } => {
                Ok(self.suspension_confirmed(cx, *job, *attempt, node, *sequence))
            }
            Command::MailSent { at: _, job, kind, written } => {
                Ok(self.mail_sent(cx, *job, *kind, *written))
            }
            Command::ProgramRan { at: _, job, attempt, program, failed } => {
                Ok(self.program_ran(cx, *job, *attempt, *program, *failed))
            }
            Command::OfBurst { at: _, job, act } => self.act_on_burst(cx, *job, act),

            // Allocations and steps.
            Command::Allocate { at: _, key, by, spec, client } => {
                self.allocate(cx, *key, *by, spec, client)
            }
            Command::AllocationOver { at: _, job, by, status } => {
                self.allocation_over(cx, *job, *by, *status)
            }
            Command::ClientSilent { at: _, job, attempt } => {
                Ok(self.client_timed_out(cx, *job, *attempt))
            }
            Command::NewsTold { at: _, job, attempt, news } => {
                Ok(self.notice_delivered(cx.at, *job, *attempt, *news))
            }
            Command::CreateStep { at: _, job, key, spec } => {
                self.create_step(cx, *job, *key, spec, None)
            }
            Command::PlaceStep { at: _, job, key, spec, options } => {
                self.require_version(crate::CLUSTER_VERSION_SHAPES, "this step")?;
                self.create_step(cx, *job, *key, spec, Some(options))
            }
            Command::StepPartEnded { at: _, job, attempt, step, range, status } => {
                let part = (*step, range.0, range.1);
                Ok(self.step_part_ended(cx, *job, *attempt, part, *status))
            }
            Command::SignalStep { at: _, job, step, signal, flags } => {
                self.signal_step(cx, *job, *step, *signal, *flags)
            }
            Command::StepSignalDelivered { job, attempt, step, sequence } => {
                Ok(self.step_signal_delivered(*job, *attempt, *step, *sequence))
            }
            Command::UpdateStep { at: _, job, step, time_limit } => {
                self.update_step(cx, *job, *step, *time_limit)
            }
            Command::StepTimeLimitReached { at: _, job, attempt, step } => {
                Ok(self.step_limit_reached(cx, *job, *attempt, *step))
            }

            // Nodes.
            Command::NodeRegistered { at: _, node, facts, running } => {
                self.node_registered(cx, node, facts, running)
            }
            Command::NodeResponding { at: _, node, cpu_load, free_memory_mb } => {
                self.node_responding(cx, node, *cpu_load, *free_memory_mb)
            }
            Command::NodeNotResponding { at: _, node } => self.node_not_responding(cx, node),
            Command::NodeDown { at: _, node, cause } => self.node_down(cx, node, *cause),
            Command::NodeLost { at: _, node } => Ok(self.node_lost(cx, node)),
            Command::NodeFenced { at: _, node, since, fence } => {
                Ok(self.node_fenced(cx, node, *since, *fence))
            }
            Command::UpdateNode { at: _, node, by, changes } => {
                self.update_node(cx, node, *by, changes)
            }
            Command::CreateNodes { at: _, nodes } => self.create_nodes(cx, nodes),
            Command::DeleteNode { at: _, node } => self.delete_node(cx, node),
            Command::Reboot { at: _, node, by, asap, next_state, reason } => {
                let request = (*asap, *next_state, reason.as_deref());
                self.reboot(cx, node, *by, request)
            }
            Command::Power { at: _, step, nodes } => Ok(self.power(cx, *step, nodes)),
            Command::PowerTold { at: _, program, since, nodes } => {
                Ok(self.power_program_ran(cx, (*program, *since), nodes))
            }
            Command::EnergyUsed { at: _, readings } => Ok(self.energy_used(cx, readings)),

            // Partitions and reservations.
            Command::UpdatePartition { at: _, by: _, create, partition } => {
                self.update_partition(cx, *create, partition)
            }
            Command::DeletePartition { at: _, by: _, partition } => {
                self.delete_partition(cx, partition)
            }
            Command::PutReservation { at: _, by: _, create, reservation } => {
                self.put_reservation(cx, *create, reservation)
            }
            Command::DeleteReservation { at: _, by: _, name } => self.delete_reservation(cx, name),
            Command::JudgeReservation { at: _, name } => Ok(self.evaluate_reservation(cx, name)),
            Command::ReservationOver { at: _, name } => Ok(self.reservation_over(cx, name)),

            // The cluster as a whole.
            Command::Configure { at: _, config } => self.configure(cx, config),
            Command::Tune { at: _, tune } => self.tune(cx.at, *tune),
            Command::UsersFound { at: _, uids } => Ok(self.users_found(cx, uids)),
            Command::OfAssociations { at: _, act } => self.act_on_associations(cx, act),
            Command::OfSiteFactor { at: _, act } => self.act_on_site_factor(cx, act),
            Command::OfTriggers { at: _, act } => self.act_on_triggers(cx.at, act),
            Command::OfOutbox { at: _, act } => self.act_on_outbox(cx.at, act),
            Command::OfFederation { at: _, act } => self.act_on_federation(cx, act),
            Command::OfCluster { at: _, act } => self.act_on_cluster(cx, act),

            // `apply` has removed these wrappers, unless they are nested.
            Command::WithUsage { .. } | Command::Once { .. } => Err(Errno::NotSupported.into()),
        }
    }
}
