//! One row for each request that a controller serves. The [parent module](super) explains the columns.

use flurm_base::{JobId, Time};
use flurm_model::{Cluster, Overridable, Refusal};
use flurm_wire::records::FrontEndInfoMsg;
use flurm_wire::{Message, StepId};

use super::class::Class;
use super::class::Cost::{self, Cheap, Listing, Varies};
use super::declare::{handler, job_id, requests};
use super::queries;
use super::size::{self, IDS, LONG_TEXT};
use crate::access::job::sbcast_credential;
use crate::access::rpc::{STATS_RESET, unsupported};
use crate::access::visibility::Visibility;
use crate::action::{self, Action};
use crate::admin::{partition_update, reservation, trigger, tuning};
use crate::federation::routing::{self, Kind};
use crate::job::{
    allocate, batch, cron, het, kill, requeue, step_create, steps, suspend, top, update, will_run,
};
use crate::launch::prepare;
use crate::lookups::Needs;
use crate::request::{Request, Rpc};
use crate::view::context::ViewContext;
use crate::{federation, node};

requests! {
    |rpc, request, caller, visibility, view, cluster, now|

    local: RequestPing RequestControlStatus RequestBuildInfo RequestConfig RequestAuthToken
        RequestShutdown RequestTakeover;

    // Submission.
    RequestSubmitBatchJob(msg) {
        class: Creation, cost: Cost::of_job(msg), lookups: Owner(Some(msg)), job: (),
        federated: None, size: size::job(msg, cluster),
        handler: decide(batch::submit(rpc, msg)),
    }
    RequestResourceAllocation(msg) {
        class: Creation, cost: Cost::of_job(msg), lookups: Owner(Some(msg)), job: (),
        federated: None, size: size::job(msg, cluster),
        handler: decide(allocate::allocate(rpc, msg)),
    }
    RequestSubmitBatchHetJob(msg) {
        class: Creation, cost: Varies, lookups: Owner(msg.components.first()), job: (),
        federated: None, size: size::hetjob(&msg.components, cluster),
        handler: decide(het::submit(rpc, msg, false)),
    }
    RequestHetJobAllocation(msg) {
        class: Creation, cost: Varies, lookups: Owner(msg.components.first()), job: (),
        federated: None, size: size::hetjob(&msg.components, cluster),
        handler: decide(het::submit(rpc, msg, true)),
    }
    // Runs the leader's job_submit plugins.
    RequestJobWillRun(msg) {
        class: Query, cost: Varies, lookups: Owner(Some(msg)), job: (), federated: None,
        size: size::job(msg, cluster),
        handler: decide(will_run::decide(rpc, msg)),
    }
    RequestUpdateCrontab(msg) {
        class: Change, cost: Varies, lookups: User(msg.uid), job: (), federated: None,
        size: size::crontab(&msg.crontab, &msg.jobs, cluster),
        handler: decide(cron::set(rpc, msg)),
    }
    RequestCrontab(msg) {
        class: Read, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(cron::shown(rpc, msg)),
    }

    // Job control.
    RequestUpdateJob(msg) {
        class: Change, cost: Varies, lookups: UpdatedJob(msg), job: (msg.step_id),
        federated: routing::updated(msg, cluster), size: size::job_update(msg, cluster),
        handler: decide(update::answer(rpc, msg)),
    }
    RequestKillJob(msg) {
        class: Change, cost: Cost::of_kill(msg), lookups: Nothing, job: (msg.step_id),
        federated: routing::named(&msg.sjob_id, msg.step_id, routing::kind_of(msg)),
        size: LONG_TEXT.text("job ID", &msg.sjob_id),
        handler: decide(kill::kill_job(rpc, msg)),
    }
    RequestKillJobs(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::job_filter(&msg.jobs, &msg.nodelist),
        handler: decide(kill::kill_jobs(rpc, msg)),
    }
    RequestJobRequeue(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (msg.job.0),
        federated: routing::named(&msg.job_id_str, msg.job.0, Kind::Requeue),
        size: LONG_TEXT.text("job ID", &msg.job_id_str),
        handler: decide(requeue::answer(rpc, msg)),
    }
    RequestSuspend(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (msg.job.0),
        federated: routing::named(&msg.job_id_str, msg.job.0, Kind::Control),
        size: LONG_TEXT.text("job ID", &msg.job_id_str),
        handler: decide(suspend::answer(rpc, msg)),
    }
    RequestTopJob(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: LONG_TEXT.text("job IDs", &msg.job_id_str),
        handler: decide(top::answer(rpc, msg)),
    }
    RequestJobNotify(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (msg.step_id),
        federated: routing::control(msg.step_id), size: LONG_TEXT.text("message", &msg.message),
        handler: decide(action::notify(caller, msg, cluster)),
    }
    RequestCompleteJobAllocation(msg) {
        class: Release, cost: Cheap, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(allocate::complete(rpc, msg)),
    }
    RequestJobSbcastCred(msg) {
        class: Query, cost: Varies, lookups: Nothing, job: (msg.step_id), federated: None,
        size: Ok(()),
        handler: decide(
            sbcast_credential(caller, msg.step_id, &view()).map(Box::new).map(Action::SignSbcast)
        ),
    }

    // Steps.
    RequestJobStepCreate(msg) {
        class: Creation, cost: Cheap, lookups: Nothing, job: (), federated: None,
        size: size::step(msg, cluster.settings()),
        handler: decide(step_create::create(rpc, msg)),
    }
    RequestCancelJobStep(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (msg.step_id),
        federated: routing::control(msg.step_id), size: Ok(()),
        handler: decide(kill::cancel_step(rpc, msg)),
    }
    RequestUpdateJobStep(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (msg.step_id), federated: None,
        size: Ok(()),
        handler: decide(steps::update(rpc, msg)),
    }
    RequestStepComplete(msg) {
        class: Report, cost: Cheap, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(steps::complete(rpc, msg)),
    }

    // Queries about jobs.
    RequestJobInfo(msg) {
        class: EstimateRead, cost: Listing, lookups: CallerGroups, job: (), federated: None,
        size: IDS.list("job IDs", &msg.job_ids),
        handler: decide(queries::changed_jobs(request, msg.last_update, view())),
    }
    RequestJobUserInfo(msg) {
        class: EstimateRead, cost: Listing, lookups: Nothing, job: (), federated: None,
        size: Ok(()),
        handler: decide(queries::jobs(request, view())),
    }
    RequestJobInfoSingle(msg) {
        class: EstimateRead, cost: Varies, lookups: Nothing, job: (msg.job.0), federated: None,
        size: Ok(()),
        handler: decide(queries::jobs(request, view())),
    }
    RequestJobState(msg) {
        class: Read, cost: Listing, lookups: Nothing, job: (), federated: None,
        size: IDS.count("job IDs", msg.job_ids.len()),
        handler: reply(queries::job_states(request, msg, cluster)),
    }
    RequestJobStepInfo(msg) {
        class: Read, cost: Listing, lookups: Nothing, job: (msg.step_id), federated: None,
        size: Ok(()),
        handler: decide(steps::listing(msg.step_id, &view(), visibility)),
    }
    RequestPriorityFactors(msg) {
        class: Read, cost: Listing, lookups: Nothing, job: (), federated: None,
        size: size::priority_filter(msg),
        handler: reply(view().priorities(msg, visibility)),
    }
    RequestBurstBufferInfo {
        class: Read, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: reply(view().burst_buffers(caller, visibility)),
    }
    RequestJobAllocationInfo(msg) {
        class: Query, cost: Varies, lookups: Nothing, job: (msg.job.0),
        federated: routing::control(msg.job.0), size: Ok(()),
        handler: reply(
            queries::for_cluster(msg, allocate::info(visibility, msg.job.0, &view())?, cluster)
        ),
    }
    RequestHetJobAllocInfo(msg) {
        class: Query, cost: Varies, lookups: Nothing, job: (msg.job.0),
        federated: routing::control(msg.job.0), size: Ok(()),
        handler: reply(
            queries::for_cluster(msg, het::components(visibility, msg.job.0, &view())?, cluster)
        ),
    }
    RequestStepLayout(msg) {
        class: Read, cost: Varies, lookups: Nothing, job: (*msg), federated: None, size: Ok(()),
        handler: decide(steps::layout(visibility, *msg, &view())),
    }
    RequestBatchScript(msg) {
        class: Read, cost: Cheap, lookups: Nothing, job: (msg.job.0), federated: None, size: Ok(()),
        handler: decide(batch::script(caller, msg.job.0.job_id, cluster)),
    }
    RequestResourceLayout(msg) {
        class: Read, cost: Varies, lookups: Nothing, job: (msg.job.0), federated: None, size: Ok(()),
        handler: reply(view().resource_layout(caller, msg.job.0.job_id)?),
    }
    RequestJobReady(msg) {
        class: Read, cost: Cheap, lookups: Nothing, job: (msg.job.0), federated: None, size: Ok(()),
        handler: reply(allocate::ready(cluster, msg.job.0.job_id)?),
    }
    RequestJobEndTime(msg) {
        class: Read, cost: Cheap, lookups: Nothing, job: (msg.job.0), federated: None, size: Ok(()),
        handler: reply(allocate::end_time(cluster, msg.job.0.job_id)?),
    }

    // Other queries.
    RequestNodeInfo(msg) {
        class: EstimateRead, cost: Listing, lookups: Nothing, job: (), federated: None,
        size: Ok(()),
        handler: decide(queries::changed_nodes(request, msg.last_update, view())),
    }
    RequestNodeInfoSingle(msg) {
        class: EstimateRead, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(queries::nodes(request, view())),
    }
    RequestPartitionInfo(msg) {
        class: Read, cost: Varies, lookups: CallerGroups, job: (), federated: None, size: Ok(()),
        handler: decide(queries::partitions(&view(), visibility, msg.last_update, msg.show_flags)),
    }
    RequestReservationInfo(msg) {
        class: Read, cost: Varies, lookups: Caller, job: (), federated: None, size: Ok(()),
        handler: reply(view().reservations(|one| visibility.reservation(one))),
    }
    RequestShareInfo(msg) {
        class: Read, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::filters(&[&msg.acct_list, &msg.user_list]),
        handler: reply(view().shares(msg, visibility)),
    }
    RequestAssocMgrInfo(msg) {
        class: Read, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::filters(&[&msg.acct_list, &msg.user_list, &msg.qos_list]),
        handler: reply(view().associations(msg, visibility)),
    }
    RequestStatsInfo(msg) {
        class: Query, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(Ok(Action::Statistics { reset: msg.command_id == STATS_RESET })),
    }
    RequestLicenseInfo(msg) {
        class: Read, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(queries::licenses(&view(), msg.last_update)),
    }
    // Topologies are read from the leader's files.
    RequestTopoInfo(msg) {
        class: Query, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: reply(view().switches()),
    }
    RequestTopoConfig {
        class: Query, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: reply(node::topology_config::show_default(cluster)),
    }
    RequestNodeAliasAddrs(msg) {
        class: Query, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::host_list(&msg.node_list),
        handler: decide(node::addresses::endpoints(msg, cluster).map(Action::SignAddresses)),
    }
    RequestFedInfo {
        class: Read, cost: Cheap, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: reply(federation::view::info(cluster, request.release)),
    }
    RequestFrontEndInfo(msg) {
        class: Read, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: reply(Message::ResponseFrontEndInfo(FrontEndInfoMsg::default())),
    }
    RequestTriggerGet(msg) {
        class: Read, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: reply(trigger::shown(&view())),
    }
    RequestBurstBufferStatus(msg) {
        class: Query, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: LONG_TEXT.check("arguments", size::exec_bytes(&msg.argv)),
        handler: decide(Ok(action::burst_buffer_status(caller, &msg.argv))),
    }

    // Administration.
    RequestCreateReservation(msg) {
        class: Change, cost: Varies, lookups: NewReservation(msg), job: (), federated: None,
        size: size::reservation(msg),
        handler: decide(reservation::answer(rpc, msg, true)),
    }
    RequestUpdateReservation(msg) {
        class: Change, cost: Varies, lookups: UpdatedReservation(msg), job: (), federated: None,
        size: size::reservation(msg),
        handler: decide(reservation::answer(rpc, msg, false)),
    }
    RequestDeleteReservation(msg) {
        class: Change, cost: Varies, lookups: Caller, job: (), federated: None, size: Ok(()),
        handler: decide(reservation::delete(rpc, msg)),
    }
    RequestTriggerSet(msg) {
        class: Change, cost: Varies, lookups: TriggerProgram, job: (), federated: None,
        size: msg.triggers.iter().try_for_each(|it| size::PATH.text("program", &it.program)),
        handler: decide(trigger::set(rpc, msg)),
    }
    RequestTriggerClear(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(trigger::clear(rpc, msg)),
    }
    RequestCreateNode(msg) {
        class: NodeChange, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::node_line(msg.extra.as_deref().unwrap_or_default()),
        handler: decide(node::dynamic::create(msg, cluster, now)),
    }
    RequestUpdateNode(msg) {
        class: NodeChange, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::node_update(msg, cluster),
        handler: decide(node::update::answer(rpc, msg)),
    }
    RequestDeleteNode(msg) {
        class: NodeChange, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(node::dynamic::delete(msg, cluster, now)),
    }
    RequestRebootNodes(msg) {
        class: NodeChange, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::node_texts(&[&msg.reason, &msg.features], &msg.node_list, cluster),
        handler: decide(node::power::reboot(rpc, msg, request.release)),
    }
    RequestCreatePartition(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::partition(msg),
        handler: decide(partition_update::answer(rpc, msg, true)),
    }
    RequestUpdatePartition(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::partition(msg),
        handler: decide(partition_update::answer(rpc, msg, false)),
    }
    RequestDeletePartition(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(partition_update::delete(rpc, msg)),
    }
    RequestReconfigure {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(Ok(Action::Reconfigure)),
    }
    AccountingUpdateMsg(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(Ok(Action::AccountingUpdate(msg.updates.clone()))),
    }
    AccountingFirstReg {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(Ok(Action::AccountingUpdate(Vec::new()))),
    }
    AccountingRegisterCtld {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(Ok(Action::AccountingUpdate(Vec::new()))),
    }
    RequestSetDebugLevel(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(tuning::decide(request, now)),
    }
    RequestSetDebugFlags(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(tuning::decide(request, now)),
    }
    RequestSetSchedlogLevel(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(tuning::decide(request, now)),
    }
    RequestSetFsDampeningFactor(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(tuning::decide(request, now)),
    }
    RequestSetSuspendExcNodes(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::suspend_exceptions(msg),
        handler: decide(node::power::change_exceptions(Overridable::SuspendExcNodes, msg, now)),
    }
    RequestSetSuspendExcParts(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::suspend_exceptions(msg),
        handler: decide(node::power::change_exceptions(Overridable::SuspendExcParts, msg, now)),
    }
    RequestSetSuspendExcStates(msg) {
        class: Change, cost: Varies, lookups: Nothing, job: (), federated: None,
        size: size::suspend_exceptions(msg),
        handler: decide(node::power::change_exceptions(Overridable::SuspendExcStates, msg, now)),
    }

    // Reports of nodes.
    MessageNodeRegistrationStatus(msg) {
        class: Registration, cost: if msg.dynamic_conf.is_none() { Cheap } else { Varies },
        lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(node::reports::register(rpc, msg)),
    }
    MessageEpilogComplete(msg) {
        class: Report, cost: Cheap, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(node::reports::epilog_complete(msg, now)),
    }
    RequestStepsDrainedSubscribe(msg) {
        class: Change, cost: Cheap, lookups: Nothing, job: (), federated: None,
        size: size::HOST_NAME.text("host", &msg.host),
        handler: decide(crate::job::async_steps::subscribe(rpc, msg)),
    }
    RequestCompleteProlog(msg) {
        class: Report, cost: Cheap, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(prepare::complete(rpc, msg)),
    }
    RequestCompleteBatchScript(msg) {
        class: Report, cost: Cheap, lookups: Nothing, job: (), federated: None, size: Ok(()),
        handler: decide(node::reports::batch_complete(rpc, msg)),
    }
}
