//! Routes each command to its handler.

use crate::cluster::apply::{Events, Outcome};
use crate::{Cluster, Command, Errno, Refusal};

impl Cluster {
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn dispatch(&mut self, command: &Command, events: &mut Events) -> Outcome {
        match command {
            // Submission and job control.
            Command::Submit { at, key, by, spec } => self.submit(*at, *key, *by, spec, events),
            Command::SubmitHet { at, key, by, specs, client } => {
                self.submit_het(*at, *key, *by, specs, client.as_deref(), events)
            }
            Command::SetCrontab { at, by, uid, text, specs } => {
                self.set_crontab(*at, *by, *uid, text.as_deref(), specs, events)
            }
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
            // A hetjob can only be suspended as a whole.
            Command::Suspend { job, .. }
                if self.jobs.get(job).is_some_and(|job| job.het.is_some()) =>
            {
                Err(Refusal::from(Errno::NotWholeHetJob))
            }
            Command::Suspend { at, job, by: _, resume } => self.suspend(*at, *job, *resume, events),
            Command::Top { at, by, jobs } => self.top(*at, *by, jobs, events),
            Command::OfTasks { at, by, array, tasks, act } => {
                self.act_on_tasks(*at, *by, *array, tasks.as_ref(), act, events)
            }
            Command::OfHet { at, by, leader, act } => {
                self.act_on_het(*at, *by, *leader, act, events)
            }

            // Scheduling and timers.
            Command::Schedule { at, starts, reasons } => {
                Ok(self.schedule(*at, starts, &[], reasons, events))
            }
            Command::ScheduleSelected { at, starts, selected, reasons } => {
                Ok(self.schedule(*at, starts, selected, reasons, events))
            }
            Command::Preempt { at, job, attempt, partition, victims } => {
                Ok(self.preempt(*at, (*job, *attempt), partition, victims, events))
            }
            Command::TakeTurns { at, stop, go } => {
                Ok(self.rotate_time_slices(*at, stop, go, events))
            }
            Command::EvaluateDependencies { at } => Ok(self.evaluate_deferred(*at, events)),
            Command::Warn { at, job, attempt } => Ok(self.warn(*at, *job, *attempt, events)),
            Command::MarkPassed { at, job, attempt } => Ok(self.mark_passed(*at, *job, *attempt)),
            Command::TimeLimitReached { at, job, attempt } => {
                Ok(self.time_limit_reached(*at, *job, *attempt, events))
            }
            Command::Quarantine { at, job, attempt } => {
                Ok(self.quarantine(*at, *job, *attempt, events))
            }
            Command::Purge { at } => Ok(self.purge(*at, events)),

            // Reports about jobs.
            Command::NodePrepared { at, job, attempt, node, errno } => {
                Ok(self.node_prepared(*at, (*job, *attempt), node, *errno, events))
            }
            Command::LaunchConfirmed { at, job, attempt, node } => {
                Ok(self.launch_confirmed(*at, *job, *attempt, node, events))
            }
            Command::LaunchFailed { at, job, attempt, node, errno } => {
                Ok(self.launch_failed(*at, *job, *attempt, node, *errno, events))
            }
            Command::BatchComplete { at, end } => Ok(self.batch_complete(*at, end, events)),
            Command::EpilogComplete { at, job, attempt, node, rc } => {
                Ok(self.epilog_complete(*at, *job, *attempt, node, *rc, events))
            }
            Command::SignalDelivered { job, attempt, sequence } => {
                Ok(self.signal_delivered(*job, *attempt, *sequence, events))
            }
            Command::SuspensionTold { at, job, attempt, node, sequence } => {
                Ok(self.suspension_confirmed(*at, *job, *attempt, node, *sequence, events))
            }
            Command::MailSent { at, job, kind, written } => {
                Ok(self.mail_sent(*at, *job, *kind, *written, events))
            }
            Command::ProgramRan { at, job, attempt, program, failed } => {
                Ok(self.program_ran(*at, *job, *attempt, (*program, *failed), events))
            }
            Command::OfBurst { at, job, act } => self.act_on_burst(*at, *job, act, events),

            // Allocations and steps.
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

            // Nodes.
            Command::NodeRegistered { at, node, facts, running } => {
                self.node_registered(*at, node, facts, running, events)
            }
            Command::NodeResponding { at, node, cpu_load, free_memory_mb } => {
                self.node_responding(*at, node, *cpu_load, *free_memory_mb, events)
            }
            Command::NodeNotResponding { at, node } => self.node_not_responding(*at, node, events),
            Command::NodeDown { at, node, cause } => self.node_down(*at, node, *cause, events),
            Command::NodeLost { at, node } => Ok(self.node_lost(*at, node, events)),
            Command::NodeFenced { at, node, since, fence } => {
                Ok(self.node_fenced(*at, node, (*since, *fence), events))
            }
            Command::UpdateNode { at, node, by, changes } => {
                self.update_node(*at, node, *by, changes, events)
            }
            Command::CreateNodes { at, nodes } => self.create_nodes(*at, nodes, events),
            Command::DeleteNode { at, node } => self.delete_node(*at, node, events),
            Command::Reboot { at, node, by, asap, next_state, reason } => {
                let request = (*asap, *next_state, reason.as_deref());
                self.reboot(*at, node, *by, request, events)
            }
            Command::Power { at, step, nodes } => Ok(self.power(*at, *step, nodes, events)),
            Command::PowerTold { at, program, since, nodes } => {
                Ok(self.power_program_ran(*at, (*program, *since), nodes, events))
            }
            Command::EnergyUsed { at, readings } => Ok(self.energy_used(*at, readings, events)),

            // Partitions and reservations.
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

            // The cluster as a whole.
            Command::Configure { at, config } => self.configure(*at, config, events),
            Command::Tune { at, tune } => self.tune(*at, *tune),
            Command::UsersFound { at, uids } => Ok(self.users_found(*at, uids, events)),
            Command::OfAssociations { at, act } => self.act_on_associations(*at, act, events),
            Command::OfSiteFactor { at, act } => self.act_on_site_factor(*at, act, events),
            Command::OfTriggers { at, act } => self.act_on_triggers(*at, act),
            Command::OfOutbox { at, act } => self.act_on_outbox(*at, act),
            Command::OfFederation { at, act } => self.act_on_federation(*at, act, events),
            Command::OfCluster { at, act } => self.act_on_cluster(*at, act, events),

            // `apply` has removed these wrappers, unless they are nested.
            Command::WithUsage { .. } | Command::Once { .. } => Err(Errno::NotSupported.into()),
        }
    }
}
