//! One row for each command. Every column becomes one exhaustive `match`, and none has a default.
//!
//! | Column | Gives |
//! |---|---|
//! | `time` | [`Command::at`] |
//! | `since` | [`Command::version_needed`] |
//! | `data` | The user and the bytes for [`Cluster::data_growth`], if a user's request stores data |
//! | `apply` | The handler |

use std::slice::from_ref;

use flurm_base::Time;

use crate::cluster::apply::{Context, Outcome};
use crate::{
    CLUSTER_VERSION_FAULTS as FAULTS, CLUSTER_VERSION_FEDERATION as FEDERATION,
    CLUSTER_VERSION_OLDEST as OLDEST, CLUSTER_VERSION_PACKING as PACKING,
    CLUSTER_VERSION_POLICY as POLICY, CLUSTER_VERSION_SHAPES as SHAPES, Cluster, Command, Errno,
};

macro_rules! commands {
    (
        |$cluster:ident, $cx:ident, $room:ident|
        $($variant:ident $fields:tt {
            time: $time:expr,
            since: $since:expr,
            data: $data:expr,
            apply: $apply:expr,
        })*
    ) => {
        #[expect(unused_variables, reason = "a row binds the fields of all its columns")]
        impl Command {
            /// The time at which the leader proposed the command, if it records one.
            pub fn at(&self) -> Option<Time> {
                match self {
                    $(Self::$variant $fields => $time,)*
                }
            }

            /// The cluster version that introduced the command, whatever it wraps.
            pub(super) fn since(&self) -> u8 {
                match self {
                    $(Self::$variant $fields => $since,)*
                }
            }
        }

        #[expect(unused_variables, reason = "a row binds the fields of all its columns")]
        impl Cluster {
            pub(super) fn added_data(
                &self,
                command: &Command,
                $room: &dyn Fn(u32) -> u64,
            ) -> Option<(u32, u64)> {
                let $cluster = self;
                match command {
                    $(Command::$variant $fields => $data,)*
                }
            }

            pub(crate) fn dispatch(&mut self, $cx: &mut Context<'_>, command: &Command) -> Outcome {
                let $cluster = self;
                match command {
                    $(Command::$variant $fields => $apply,)*
                }
            }
        }
    };
}

commands! {
    |cluster, cx, room|

    // Submission and job control.
    Submit { at, key, by, spec } {
        time: Some(*at), since: OLDEST, data: cluster.submission_growth(*key, from_ref(spec), room),
        apply: cluster.submit(cx, *key, *by, spec),
    }
    SubmitHet { at, key, by, specs, client } {
        time: Some(*at), since: OLDEST, data: cluster.submission_growth(*key, specs, room),
        apply: cluster.submit_het(cx, *key, *by, specs, client.as_deref()),
    }
    SetCrontab { at, by, uid, text, specs } {
        time: Some(*at), since: OLDEST,
        data: Some(cluster.crontab_growth(*uid, text.as_deref(), specs, room)),
        apply: cluster.set_crontab(cx, *by, *uid, text.as_deref(), specs),
    }
    Update { at, job, by, changes } {
        time: Some(*at), since: OLDEST, data: cluster.update_growth(*job, changes, room),
        apply: cluster.update_federated(cx, *job, *by, changes, None),
    }
    Requeue { at, job, by: _, flags } {
        time: Some(*at), since: OLDEST, data: None,
        apply: {
            cluster.check_controlled_here(*job, true)?;
            cluster.requeue_job(cx, *job, *flags)
        },
    }
    Kill { at, job, by, signal, flags } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.kill(cx, *job, *by, *signal, *flags),
    }
    Suspend { at, job, by: _, resume } {
        time: Some(*at), since: OLDEST, data: None,
        apply: if cluster.job(*job).is_some_and(|job| job.het.is_some()) {
            // A hetjob can only be suspended as a whole.
            Err(Errno::NotWholeHetJob.into())
        } else {
            cluster.suspend(cx, *job, *resume)
        },
    }
    Top { at, by, jobs } {
        time: Some(*at), since: OLDEST, data: cluster.top_growth(jobs),
        apply: cluster.top(cx, *by, jobs),
    }
    OfTasks { at, by, array, tasks, act } {
        time: Some(*at), since: OLDEST,
        data: cluster.tasks_growth(*array, tasks.as_ref(), act, room),
        apply: cluster.act_on_tasks(cx, *by, *array, tasks.as_ref(), act),
    }
    OfHet { at, by, leader, act } {
        time: Some(*at), since: OLDEST, data: cluster.hetjob_growth(*leader, act, room),
        apply: cluster.act_on_het(cx, *by, *leader, act),
    }

    // Scheduling and timers.
    Schedule { at, starts, reasons } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.schedule(cx, starts, &[], reasons)),
    }
    ScheduleSelected { at, starts, selected, reasons } {
        time: Some(*at), since: SHAPES, data: None,
        apply: Ok(cluster.schedule(cx, starts, selected, reasons)),
    }
    Preempt { at, job, attempt, partition, victims } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.preempt(cx, (*job, *attempt), partition, victims)),
    }
    TakeTurns { at, stop, go } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.rotate_time_slices(cx, stop, go)),
    }
    EvaluateDependencies { at } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.evaluate_deferred(cx)),
    }
    Warn { at, job, attempt } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.warn(cx, *job, *attempt)),
    }
    MarkPassed { at, job, attempt } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.mark_passed(cx.at, *job, *attempt)),
    }
    TimeLimitReached { at, job, attempt } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.time_limit_reached(cx, *job, *attempt)),
    }
    Quarantine { at, job, attempt } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.quarantine(cx, *job, *attempt)),
    }
    Purge { at } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.purge(cx)),
    }

    // Reports about jobs.
    NodePrepared { at, job, attempt, node, errno } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.node_prepared(cx, *job, *attempt, node, *errno)),
    }
    LaunchConfirmed { at, job, attempt, node } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.launch_confirmed(cx, *job, *attempt, node)),
    }
    LaunchFailed { at, job, attempt, node, errno } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.launch_failed(cx, *job, *attempt, node, *errno)),
    }
    BatchComplete { at, end } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.batch_complete(cx, end)),
    }
    EpilogComplete { at, job, attempt, node, rc } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.epilog_complete(cx, *job, *attempt, node, *rc)),
    }
    SignalDelivered { job, attempt, sequence } {
        time: None, since: OLDEST, data: None,
        apply: Ok(cluster.signal_delivered(*job, *attempt, *sequence, cx.events)),
    }
    SuspensionTold { at, job, attempt, node, sequence } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.suspension_confirmed(cx, *job, *attempt, node, *sequence)),
    }
    MailSent { at, job, kind, written } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.mail_sent(cx, *job, *kind, *written)),
    }
    ProgramRan { at, job, attempt, program, failed } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.program_ran(cx, *job, *attempt, *program, *failed)),
    }
    OfBurst { at, job, act } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.act_on_burst(cx, *job, act),
    }

    // Allocations and steps.
    Allocate { at, key, by, spec, client } {
        time: Some(*at), since: OLDEST, data: cluster.submission_growth(*key, from_ref(spec), room),
        apply: cluster.allocate(cx, *key, *by, spec, client),
    }
    AllocationOver { at, job, by, status } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.allocation_over(cx, *job, *by, *status),
    }
    ClientSilent { at, job, attempt } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.client_timed_out(cx, *job, *attempt)),
    }
    NewsTold { at, job, attempt, news } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.notice_delivered(cx.at, *job, *attempt, *news)),
    }
    CreateStep { at, job, key, spec } {
        time: Some(*at), since: OLDEST, data: cluster.step_growth(*job, *key, spec),
        apply: cluster.create_step(cx, *job, *key, spec, None),
    }
    PlaceStep { at, job, key, spec, options } {
        time: Some(*at), since: SHAPES, data: cluster.step_growth(*job, *key, spec),
        apply: cluster.create_step(cx, *job, *key, spec, Some(options)),
    }
    StepPartEnded { at, job, attempt, step, range, status } {
        time: Some(*at), since: OLDEST, data: None,
        apply: {
            let part = (*step, range.0, range.1);
            Ok(cluster.step_part_ended(cx, *job, *attempt, part, *status))
        },
    }
    SignalStep { at, job, step, signal, flags } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.signal_step(cx, *job, *step, *signal, *flags),
    }
    StepSignalDelivered { job, attempt, step, sequence } {
        time: None, since: OLDEST, data: None,
        apply: Ok(cluster.step_signal_delivered(*job, *attempt, *step, *sequence)),
    }
    UpdateStep { at, job, step, time_limit } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.update_step(cx, *job, *step, *time_limit),
    }
    StepTimeLimitReached { at, job, attempt, step } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.step_limit_reached(cx, *job, *attempt, *step)),
    }

    // Nodes.
    NodeRegistered { at, node, facts, running } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.node_registered(cx, node, facts, running),
    }
    NodeResponding { at, node, cpu_load, free_memory_mb } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.node_responding(cx, node, *cpu_load, *free_memory_mb),
    }
    NodeNotResponding { at, node } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.node_not_responding(cx, node),
    }
    NodeDown { at, node, cause } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.node_down(cx, node, *cause),
    }
    NodeLost { at, node } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.node_lost(cx, node)),
    }
    NodeFenced { at, node, since, fence } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.node_fenced(cx, node, *since, *fence)),
    }
    UpdateNode { at, node, by, changes } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.update_node(cx, node, *by, changes),
    }
    CreateNodes { at, nodes } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.create_nodes(cx, nodes),
    }
    DeleteNode { at, node } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.delete_node(cx, node),
    }
    Reboot { at, node, by, asap, next_state, reason } {
        time: Some(*at), since: OLDEST, data: None,
        apply: {
            let request = (*asap, *next_state, reason.as_deref());
            cluster.reboot(cx, node, *by, request)
        },
    }
    Power { at, step, nodes } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.power(cx, *step, nodes)),
    }
    PowerTold { at, program, since, nodes } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.power_program_ran(cx, (*program, *since), nodes)),
    }
    EnergyUsed { at, readings } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.energy_used(cx, readings)),
    }

    // Partitions and reservations.
    UpdatePartition { at, by: _, create, partition } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.update_partition(cx, *create, partition),
    }
    DeletePartition { at, by: _, partition } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.delete_partition(cx, partition),
    }
    PutReservation { at, by: _, create, reservation } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.put_reservation(cx, *create, reservation),
    }
    DeleteReservation { at, by: _, name } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.delete_reservation(cx, name),
    }
    JudgeReservation { at, name } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.evaluate_reservation(cx, name)),
    }
    ReservationOver { at, name } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.reservation_over(cx, name)),
    }

    // The cluster as a whole.
    Configure { at, config } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.configure(cx, config),
    }
    Tune { at, tune } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.tune(cx.at, *tune),
    }
    UsersFound { at, uids } {
        time: Some(*at), since: OLDEST, data: None,
        apply: Ok(cluster.users_found(cx, uids)),
    }
    OfAssociations { at, act } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.act_on_associations(cx, act),
    }
    OfSiteFactor { at, act } {
        time: Some(*at), since: POLICY, data: None,
        apply: cluster.act_on_site_factor(cx, act),
    }
    OfTriggers { at, act } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.act_on_triggers(cx.at, act),
    }
    OfOutbox { at, act } {
        time: Some(*at), since: OLDEST, data: None,
        apply: cluster.act_on_outbox(cx.at, act),
    }
    OfFederation { at, act } {
        time: Some(*at), since: FEDERATION, data: None,
        apply: cluster.act_on_federation(cx, act),
    }
    OfCluster { at, act } {
        time: Some(*at), since: act.version_needed(), data: None,
        apply: cluster.act_on_cluster(cx, act),
    }

    // `apply` has removed these wrappers, unless they are nested.
    WithUsage { report, .. } {
        time: report.at(), since: OLDEST, data: None,
        apply: Err(Errno::NotSupported.into()),
    }
    Once { at, .. } {
        time: Some(*at), since: FAULTS, data: None,
        apply: Err(Errno::NotSupported.into()),
    }
    Packed { texts, command } {
        time: command.at(),
        since: texts.addition.as_deref().map_or(PACKING, crate::Addition::version_needed),
        data: None,
        apply: Err(Errno::NotSupported.into()),
    }
}
