//! One row for each operation. Every column becomes one exhaustive `match`, and none has a default.
//!
//! | Column | Gives |
//! |---|---|
//! | `data` | The user and the bytes for [`Cluster::data_growth`], if a user's request stores data |
//! | `apply` | The handler |

use std::slice::from_ref;

use crate::cluster::apply::{Context, Outcome};
use crate::{Cluster, Errno, Operation, Reply};

macro_rules! operations {
    (
        |$cluster:ident, $cx:ident, $room:ident|
        $($variant:ident $fields:tt { data: $data:expr, apply: $apply:expr, })*
    ) => {
        #[expect(unused_variables, reason = "a row binds the fields of all its columns")]
        impl Cluster {
            pub(super) fn added_data(
                &self,
                operation: &Operation,
                $room: &dyn Fn(u32) -> u64,
            ) -> Option<(u32, u64)> {
                let $cluster = self;
                match operation {
                    $(Operation::$variant $fields => $data,)*
                }
            }

            pub(crate) fn dispatch(&mut self, $cx: &mut Context<'_>, operation: &Operation) -> Outcome {
                let $cluster = self;
                match operation {
                    $(Operation::$variant $fields => $apply,)*
                }
            }
        }
    };
}

operations! {
    |cluster, cx, room|

    // Submission and job control.
    Submit { key, by, spec, clusters, submit_key } {
        data: cluster.submission_growth(*key, from_ref(spec), room),
        apply: cluster.submit_once(cx, submit_key.as_ref(), |cluster, cx| {
            cluster.submit(cx, *key, *by, spec, clusters.as_deref())
        }),
    }
    SubmitHet { key, by, specs, client, submit_key } {
        data: cluster.submission_growth(*key, specs, room),
        apply: cluster.submit_once(cx, submit_key.as_ref(), |cluster, cx| {
            cluster.submit_het(cx, *key, *by, specs, client.as_deref())
        }),
    }
    SetCrontab { by, uid, text, specs } {
        data: Some(cluster.crontab_growth(*uid, text.as_deref(), specs, room)),
        apply: cluster.set_crontab(cx, *by, *uid, text.as_deref(), specs),
    }
    Update { job, by, changes, clusters } {
        data: cluster.update_growth(*job, changes, room),
        apply: cluster.update_federated(cx, *job, *by, changes, clusters.as_deref()),
    }
    Requeue { job, by: _, flags } {
        data: None,
        apply: {
            cluster.check_controlled_here(*job, true)?;
            cluster.requeue_job(cx, *job, *flags)
        },
    }
    Kill { job, by, signal, flags } {
        data: None, apply: cluster.kill(cx, *job, *by, *signal, *flags),
    }
    KillComponent { job, by, signal, flags } {
        data: None,
        apply: {
            cx.is_for_component = true;
            cluster.kill(cx, *job, *by, *signal, *flags)
        },
    }
    OfIdleGpus { job, by, change, requeues } {
        data: None, apply: cluster.apply_idle_gpus(cx, *job, *by, change, *requeues),
    }
    Suspend { job, by: _, resume } {
        data: None,
        apply: if cluster.job(*job).is_some_and(|job| job.het.is_some()) {
            // A hetjob can only be suspended as a whole.
            Err(Errno::ESLURM_NOT_WHOLE_HET_JOB.into())
        } else {
            cluster.suspend(cx, *job, *resume)
        },
    }
    Top { by, jobs } {
        data: cluster.top_growth(jobs),
        apply: cluster.top(cx, *by, jobs),
    }
    OfTasks { by, array, tasks, act } {
        data: cluster.tasks_growth(*array, tasks.as_ref(), act, room),
        apply: cluster.act_on_tasks(cx, *by, *array, tasks.as_ref(), act),
    }
    OfHet { by, leader, act } {
        data: cluster.hetjob_growth(*leader, act, room),
        apply: cluster.act_on_het(cx, *by, *leader, act),
    }

    // Scheduling and timers.
    Schedule { starts, reasons, selected, submission } {
        data: None, apply: Ok(cluster.schedule(cx, starts, selected, reasons, *submission)),
    }
    Preempt { job, attempt, partition, victims } {
        data: None, apply: Ok(cluster.preempt(cx, (*job, *attempt), partition, victims)),
    }
    RotateTimeSlices { stop, go } {
        data: None, apply: Ok(cluster.rotate_time_slices(cx, stop, go)),
    }
    EvaluateDependencies {} {
        data: None, apply: Ok(cluster.evaluate_deferred(cx)),
    }
    Warn { job, attempt } {
        data: None, apply: Ok(cluster.warn(cx, *job, *attempt)),
    }
    MarkPassed { job, attempt } {
        data: None, apply: Ok(cluster.mark_passed(cx.at, *job, *attempt)),
    }
    TimeLimitReached { job, attempt } {
        data: None, apply: Ok(cluster.time_limit_reached(cx, *job, *attempt)),
    }
    Quarantine { job, attempt } {
        data: None, apply: Ok(cluster.quarantine(cx, *job, *attempt)),
    }
    Purge {} {
        data: None, apply: Ok(cluster.purge(cx)),
    }

    // Reports about jobs.
    NodePrepared { job, attempt, node, errno } {
        data: None, apply: Ok(cluster.node_prepared(cx, *job, *attempt, node, *errno)),
    }
    LaunchConfirmed { job, attempt, node } {
        data: None, apply: Ok(cluster.launch_confirmed(cx, *job, *attempt, node)),
    }
    LaunchFailed { job, attempt, node, errno } {
        data: None, apply: Ok(cluster.launch_failed(cx, *job, *attempt, node, *errno)),
    }
    BatchComplete { end, usage: _ } {
        data: None, apply: Ok(cluster.batch_complete(cx, end)),
    }
    EpilogComplete { job, attempt, node, rc } {
        data: None, apply: Ok(cluster.epilog_complete(cx, *job, *attempt, node, *rc)),
    }
    SignalDelivered { job, attempt, sequence } {
        data: None, apply: Ok(cluster.signal_delivered(*job, *attempt, *sequence, cx.events)),
    }
    SuspendConfirmed { job, attempt, node, sequence } {
        data: None, apply: Ok(cluster.suspension_confirmed(cx, *job, *attempt, node, *sequence)),
    }
    MailSent { job, kind, written } {
        data: None, apply: Ok(cluster.mail_sent(cx, *job, *kind, *written)),
    }
    ProgramRan { job, attempt, program, failed } {
        data: None, apply: Ok(cluster.program_ran(cx, *job, *attempt, *program, *failed)),
    }
    OfBurst { job, act } {
        data: None, apply: cluster.act_on_burst(cx, *job, act),
    }

    // Allocations and steps.
    Allocate { key, by, spec, client, clusters } {
        data: cluster.submission_growth(*key, from_ref(spec), room),
        apply: {
            let reply = cluster.submit(cx, *key, *by, spec, clusters.as_deref())?;
            cluster.attach_client(cx.at, &reply, client);
            Ok(reply)
        },
    }
    AllocationOver { job, by, status } {
        data: None, apply: cluster.allocation_over(cx, *job, *by, *status),
    }
    ClientSilent { job, attempt } {
        data: None, apply: Ok(cluster.client_timed_out(cx, *job, *attempt)),
    }
    NoticeDelivered { job, attempt, news } {
        data: None, apply: Ok(cluster.notice_delivered(cx.at, *job, *attempt, *news)),
    }
    PlaceStep { job, key, spec, options, launch } {
        data: {
            let (uid, bytes) = cluster.step_growth(*job, *key, spec)?;
            Some((uid, bytes + launch.as_ref().map_or(0, |launch| launch.0.len() as u64)))
        },
        apply: match (options.as_deref(), launch) {
            (Some(options), Some(launch)) => cluster.submit_async_step(cx, *job, spec, options, launch),
            (options, _) => cluster.create_step(cx, *job, *key, spec, options),
        },
    }
    OfAsyncSteps { change } {
        data: None, apply: cluster.apply_async_change(cx, change),
    }
    StepPartEnded { job, attempt, step, range, status, usage: _ } {
        data: None,
        apply: {
            let part = (*step, range.0, range.1);
            Ok(cluster.step_part_ended(cx, *job, *attempt, part, *status))
        },
    }
    SignalStep { job, step, signal, flags, killer } {
        data: None, apply: cluster.signal_step(cx, *job, *step, (*signal, *flags), *killer),
    }
    StepSignalDelivered { job, attempt, step, sequence } {
        data: None, apply: Ok(cluster.step_signal_delivered(*job, *attempt, *step, *sequence)),
    }
    UpdateStep { job, step, time_limit } {
        data: None, apply: cluster.update_step(cx, *job, *step, *time_limit),
    }
    StepTimeLimitReached { job, attempt, step } {
        data: None, apply: Ok(cluster.step_limit_reached(cx, *job, *attempt, *step)),
    }

    // Nodes.
    NodeRegistered { node, facts, running, features } {
        data: None, apply: cluster.node_registered(cx, node, facts, running, features.as_ref()),
    }
    NodeResponding { node, cpu_load, free_memory_mb } {
        data: None, apply: cluster.node_responding(cx, node, *cpu_load, *free_memory_mb),
    }
    NodeNotResponding { node } {
        data: None, apply: cluster.node_not_responding(cx, node),
    }
    NodeDown { node, cause } {
        data: None, apply: cluster.node_down(cx, node, *cause),
    }
    NodeLost { node } {
        data: None, apply: Ok(cluster.node_lost(cx, node)),
    }
    NodeFenced { node, since, fence } {
        data: None, apply: Ok(cluster.node_fenced(cx, node, *since, *fence)),
    }
    UpdateNode { node, by, changes } {
        data: None, apply: cluster.update_node(cx, node, *by, changes),
    }
    CreateNodes { nodes, settings } {
        data: None, apply: cluster.create_nodes(cx, nodes, settings.unwrap_or_default()),
    }
    DeleteNode { node } {
        data: None, apply: cluster.delete_node(cx, node),
    }
    Reboot { node, by, asap, next_state, reason } {
        data: None,
        apply: {
            let request = (*asap, *next_state, reason.as_deref());
            cluster.reboot(cx, node, *by, request)
        },
    }
    Power { step, nodes } {
        data: None, apply: Ok(cluster.power(cx, *step, nodes)),
    }
    PowerProgramRan { program, since, nodes } {
        data: None, apply: Ok(cluster.power_program_ran(cx, (*program, *since), nodes)),
    }
    EnergyUsed { readings } {
        data: None, apply: Ok(cluster.energy_used(cx, readings)),
    }

    // Partitions and reservations.
    UpdatePartition { by: _, create, partition } {
        data: None, apply: cluster.update_partition(cx, *create, partition),
    }
    DeletePartition { by: _, partition } {
        data: None, apply: cluster.delete_partition(cx, partition),
    }
    PutReservation { by: _, create, reservation } {
        data: None, apply: cluster.put_reservation(cx, *create, reservation),
    }
    DeleteReservation { by: _, name } {
        data: None, apply: cluster.delete_reservation(cx, name),
    }
    EvaluateReservation { name } {
        data: None, apply: Ok(cluster.evaluate_reservation(cx, name)),
    }
    ReservationOver { name } {
        data: None, apply: Ok(cluster.reservation_over(cx, name)),
    }

    // The cluster as a whole.
    Configure { config, details } {
        data: None, apply: cluster.configure(cx, config, details.as_deref()),
    }
    ReplaceSettingDetails { details } {
        data: None, apply: Ok(cluster.replace_setting_details(cx, details)),
    }
    Tune { tune } {
        data: None, apply: cluster.tune(cx.at, *tune),
    }
    UsersFound { uids } {
        data: None, apply: Ok(cluster.users_found(cx, uids)),
    }
    OfAssociations { act } {
        data: None, apply: cluster.act_on_associations(cx, act),
    }
    OfSiteFactor { act } {
        data: None, apply: cluster.act_on_site_factor(cx, act),
    }
    OfTriggers { act } {
        data: None, apply: cluster.act_on_triggers(cx.at, act),
    }
    OfOutbox { act } {
        data: None, apply: cluster.act_on_outbox(cx.at, act),
    }
    OfFederation { act } {
        data: None, apply: cluster.act_on_federation(cx, act),
    }
    OfCluster { act } {
        data: None, apply: cluster.act_on_cluster(cx, act),
    }
    OpenReceipt {} {
        data: None, apply: Ok(Reply::Done),
    }
    Unsupported { clusters: _ } {
        data: None, apply: Err(Errno::ESLURM_NOT_SUPPORTED.into()),
    }
}
