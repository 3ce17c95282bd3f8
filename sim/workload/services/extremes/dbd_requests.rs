//! The generator of each slurmdbd request.

use flurm_wire::dbd::{Packed, Tres, User};
use flurm_wire::{DbdMessage as M, Registry as _};

use super::dbd_records as r;
use super::draw::{Draw, vary};
use crate::system::CLUSTER;

/// Whether only servers send the message.
pub(super) fn is_reply(message: &M) -> bool {
    message.name().starts_with("DBD_GOT_") || matches!(message, M::PersistRc(_) | M::DbdIdRc(_))
}

/// Gives a default request extreme values; `None` if its type has no generator.
pub(super) fn generate(mut request: M, d: &mut Draw) -> Option<M> {
    d.begin_request();
    match &mut request {
        M::DbdAddAccounts(it) => it.records = d.list(r::account),
        M::DbdAddAssocs(it) => it.records = d.list(r::association),
        M::DbdAddClusters(it) => it.records = d.list(r::cluster),
        M::DbdAddQos(it) => it.records = d.list(r::qos),
        M::DbdAddWckeys(it) => it.records = d.list(r::wckey),
        M::DbdAddRes(it) => it.records = d.list(r::resource),
        M::DbdAddFederations(it) => it.records = d.list(r::federation),
        M::DbdFixRunawayJob(it) => it.records = d.list(r::job),
        M::DbdSendMultJobStart(it) => it.records = d.list(r::job_start),
        M::DbdAddUsers(it) => it.records = d.list(|d| User { name: Some(d.fresh()), ..r::user(d) }),
        M::DbdAddTres(it) => {
            it.records = d.list(|d| Tres {
                r#type: Some("gres".into()),
                name: Some(d.fresh()),
                ..Tres::default()
            })
        }
        M::DbdAddAccountsCond(it) => {
            (it.rec, it.cond.assoc) = (r::account(d), r::values(d));
            (it.cond.acct_list, it.cond.assoc.parent_acct) =
                (d.list(Draw::fresh), Some("lab".into()));
        }
        M::DbdAddUsersCond(it) => {
            (it.rec, it.cond.assoc) = (r::user(d), r::values(d));
            (it.cond.acct_list, it.cond.user_list) = (d.names("a", "lab"), d.names("u", "ada"));
            vary!(d, it.cond, 4: partition_list wckey_list = d.list(Draw::fresh));
        }
        M::DbdAddAccountCoords(it) | M::DbdRemoveAccountCoords(it) => {
            (it.acct_list, it.cond) = (d.names("a", "lab").unwrap_or_default(), r::user_cond(d))
        }
        _ => return selection(request, d),
    }
    Some(request)
}

/// The requests that select entities by a condition.
fn selection(mut request: M, d: &mut Draw) -> Option<M> {
    match &mut request {
        M::DbdGetAccounts(it) | M::DbdRemoveAccounts(it) => **it = r::account_cond(d),
        M::DbdModifyAccounts(it) => (it.cond, it.rec) = (r::account_cond(d), r::account(d)),
        M::DbdGetAssocs(it) | M::DbdRemoveAssocs(it) | M::DbdGetProbs(it) => {
            **it = Some(r::assoc_cond(d))
        }
        M::DbdModifyAssocs(it) => (it.cond, it.rec) = (Some(r::assoc_cond(d)), r::values(d)),
        M::DbdGetClusters(it) | M::DbdRemoveClusters(it) => **it = r::cluster_cond(d),
        M::DbdModifyClusters(it) => (it.cond, it.rec) = (r::cluster_cond(d), r::cluster(d)),
        M::DbdGetUsers(it) | M::DbdRemoveUsers(it) => **it = r::user_cond(d),
        M::DbdModifyUsers(it) => (it.cond, it.rec) = (r::user_cond(d), r::user(d)),
        M::DbdGetQos(it) | M::DbdRemoveQos(it) => **it = Some(r::qos_cond(d)),
        M::DbdModifyQos(it) => (it.cond, it.rec) = (Some(r::qos_cond(d)), r::qos(d)),
        M::DbdGetRes(it) | M::DbdRemoveRes(it) => **it = r::resource_cond(d),
        M::DbdModifyRes(it) => (it.cond, it.rec) = (r::resource_cond(d), r::resource(d)),
        M::DbdGetFederations(it) | M::DbdRemoveFederations(it) => **it = r::federation_cond(d),
        M::DbdModifyFederations(it) => {
            (it.cond, it.rec) = (r::federation_cond(d), r::federation(d))
        }
        M::DbdGetWckeys(it) | M::DbdRemoveWckeys(it) => **it = r::wckey_cond(d),
        M::DbdGetAssocUsage(it) => {
            (it.rec, it.start, it.end) = (r::association(d), d.time(), d.time())
        }
        M::DbdGetClusterUsage(it) => {
            (it.rec, it.start, it.end) = (r::cluster(d), d.time(), d.time())
        }
        M::DbdGetWckeyUsage(it) => (it.rec, it.start, it.end) = (r::wckey(d), d.time(), d.time()),
        M::DbdModifyJob(it) => (it.rec, it.cond) = (r::job(d), r::job_cond(d)),
        M::DbdGetJobsCond(it) => **it = r::job_cond(d),
        _ => return query(request, d),
    }
    Some(request)
}

/// Queries of history.
fn query(mut request: M, d: &mut Draw) -> Option<M> {
    match &mut request {
        M::DbdGetTxn(it) => vary!(d, it,
            4: info_list name_list = d.list(Draw::fresh),
            8: acct_list actor_list user_list = d.list(Draw::text),
            2: time_start time_end = d.time(),
        ),
        M::DbdGetTres(it) => vary!(d, it,
            2: id_list name_list type_list = d.list(Draw::text),
        ),
        M::DbdGetEvents(it) => vary!(d, it,
            2: cluster_list = d.names("c", CLUSTER),
            2: node_list = d.hosts(),
            3: reason_list state_list = d.names("", "1"),
            2: period_start period_end = d.time(),
        ),
        M::DbdGetInstances(it) => vary!(d, it,
            2: cluster_list = d.names("c", CLUSTER),
            2: node_list = d.hosts(),
            3: extra_list instance_id_list = d.list(Draw::text),
            2: time_start time_end = d.time(),
        ),
        M::DbdGetResvs(it) => vary!(d, it,
            2: cluster_list = d.names("c", CLUSTER),
            3: nodes = d.hosts(),
            2: with_usage = 1_u16,
            4: id_list name_list = d.names("", "1"),
            2: time_start time_end = d.time(),
        ),
        _ => return report(request, d),
    }
    Some(request)
}

/// Reports of controllers, and requests about the server.
fn report(mut request: M, d: &mut Draw) -> Option<M> {
    match &mut request {
        M::DbdJobStart(it) => **it = r::job_start(d),
        M::DbdAddResv(it) | M::DbdModifyResv(it) | M::DbdRemoveResv(it) => **it = r::reservation(d),
        M::DbdSendMultMsg(it) => {
            it.records =
                d.list(|d| Packed::Message(Box::new(M::DbdJobStart(Box::new(r::job_start(d))))))
        }
        M::DbdClusterTres(it) | M::DbdFlushJobs(it) => vary!(d, it,
            1: cluster_nodes = d.hosts(),
            1: event_time = d.time(),
            1: tres_str = d.tres(),
        ),
        M::DbdNodeState(it) => vary!(d, it,
            1: hostlist = d.hosts(),
            1: event_time = d.time(),
            1: new_state state = d.u16(),
            1: tres_str = d.tres(),
            2: reason extra instance_id = d.text(),
        ),
        M::DbdJobComplete(it) => vary!(d, it,
            1: job_id = r::job_id(d),
            1: submit_time start_time end_time = d.time(),
            2: job_state exit_code = d.u32(),
            2: comment extra = d.text(),
        ),
        M::DbdJobSuspend(it) => vary!(d, it,
            1: job_id = r::job_id(d),
            1: submit_time suspend_time = d.time(),
            1: job_state = d.u32(),
        ),
        M::DbdJobHeavy(it) => vary!(d, it,
            1: env script = d.text(),
            1: env_hash script_hash = d.fresh(),
        ),
        M::DbdStepStart(it) => vary!(d, it,
            1: step_id = r::step_id(d),
            1: job_submit_time start_time = d.time(),
            2: name submit_line = d.text(),
            2: nodes = d.hosts(),
        ),
        M::DbdStepComplete(it) => vary!(d, it,
            1: step_id = r::step_id(d),
            1: job_submit_time end_time = d.time(),
            2: total_tasks exit_code = d.u32(),
        ),
        M::DbdRegisterCtld(it) => vary!(d, it, 1: dimensions flags port cluster_id = d.u16()),
        M::DbdRollUsage(it) => vary!(d, it, 1: start end = d.time()),
        M::DbdArchiveDump(it) => vary!(d, it,
            1: job_cond = r::job_cond(d),
            3: archive_dir = d.text(),
            3: purge_event purge_job purge_step purge_txn purge_usage = d.u32(),
        ),
        M::DbdArchiveLoad(it) => vary!(d, it, 2: archive_file insert = d.text()),
        M::DbdGetConfig(it) => it.config_name = Some(d.text()),
        M::DbdFini(it) => vary!(d, it, 1: close_conn commit = d.u16()),
        M::DbdReconfig | M::DbdGetStats | M::DbdClearStats | M::DbdShutdown => {}
        _ => return None,
    }
    Some(request)
}
