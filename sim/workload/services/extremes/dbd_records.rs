//! The conditions and records in slurmdbd requests. Most name what [`super::accounting`] has added.

use flurm_wire::StepId;
use flurm_wire::dbd::{
    Account, AccountCond, AssocCond, Association, Cluster, ClusterCond, ClusterResource,
    Coordinator, Federation, FederationCond, JobCond, JobRecord, JobStart, Qos, QosCond,
    ReservationRecord, Resource, ResourceCond, User, UserCond, WcKey, WcKeyCond,
};
use flurm_wire::messages::SelectedStep;

use super::accounting::{ENTITIES, JOBS};
use super::draw::{Draw, vary};
use crate::system::CLUSTER;

/// The name of an account (`a`) or a user (`u`) that exists.
fn known(d: &mut Draw, prefix: &str) -> String {
    format!("{prefix}{}", 1 + d.below(ENTITIES))
}

pub(super) fn job_id(d: &mut Draw) -> u32 {
    JOBS.start + d.below(JOBS.len()) as u32
}

pub(super) fn step_id(d: &mut Draw) -> StepId {
    StepId::numbered(job_id(d), d.u32())
}

pub(super) fn association(d: &mut Draw) -> Association {
    let (cluster, acct, user) = (Some(CLUSTER.into()), Some(known(d, "a")), Some(known(d, "u")));
    Association { id: 1, cluster, acct, user, partition: Some(d.fresh()), ..values(d) }
}

pub(super) fn assoc_cond(d: &mut Draw) -> AssocCond {
    let mut it = AssocCond::default();
    vary!(d, it,
        1: acct_list = d.names("a", "lab"),
        2: user_list = d.names("u", "ada"),
        4: cluster_list = d.names("c", CLUSTER),
        12: id_list qos_list def_qos_id_list = d.names("", "1"),
        12: partition_list parent_acct_list format_list = d.list(Draw::text),
        3: flags = d.flags(),
        4: with_usage with_deleted with_sub_accts with_raw_qos = 1_u16,
        3: usage_start usage_end = d.time(),
    );
    it
}

pub(super) fn account_cond(d: &mut Draw) -> AccountCond {
    let mut it = AccountCond::default();
    vary!(d, it,
        1: assoc_cond = assoc_cond(d),
        8: description_list organization_list = d.list(Draw::text),
        2: flags = d.flags(),
        2: with_assocs with_coords with_deleted = 1_u16,
    );
    it
}

pub(super) fn user_cond(d: &mut Draw) -> UserCond {
    let mut it = UserCond::default();
    vary!(d, it,
        1: assoc_cond = AssocCond { user_list: d.names("u", "ada"), ..assoc_cond(d) },
        8: def_acct_list def_wckey_list = d.names("a", "lab"),
        2: with_assocs with_coords with_deleted with_wckeys = 1_u16,
    );
    it
}

pub(super) fn cluster_cond(d: &mut Draw) -> ClusterCond {
    let mut it = ClusterCond::default();
    vary!(d, it,
        2: cluster_list = d.names("c", CLUSTER),
        8: federation_list rpc_version_list = d.list(Draw::text),
        2: with_usage with_deleted = 1_u16,
        2: usage_start usage_end = d.time(),
    );
    it
}

pub(super) fn federation_cond(d: &mut Draw) -> FederationCond {
    let mut it = FederationCond::default();
    vary!(d, it,
        3: cluster_list = d.names("c", CLUSTER),
        3: federation_list = d.names("f", "fed"),
    );
    it
}

pub(super) fn qos_cond(d: &mut Draw) -> QosCond {
    let mut it = QosCond::default();
    vary!(d, it,
        2: name_list = d.names("f", "normal"),
        6: id_list description_list = d.names("", "1"),
    );
    it
}

pub(super) fn resource_cond(d: &mut Draw) -> ResourceCond {
    let mut it = ResourceCond::default();
    vary!(d, it,
        4: cluster_list = d.names("c", CLUSTER),
        8: name_list server_list description_list manager_list = d.list(Draw::text),
        2: with_clusters with_deleted = d.u16(),
    );
    it
}

pub(super) fn wckey_cond(d: &mut Draw) -> WcKeyCond {
    let mut it = WcKeyCond::default();
    vary!(d, it,
        3: cluster_list = d.names("c", CLUSTER),
        3: user_list name_list = d.names("u", "ada"),
        2: with_usage with_deleted = 1_u16,
        2: usage_start usage_end = d.time(),
    );
    it
}

pub(super) fn job_cond(d: &mut Draw) -> JobCond {
    let mut it = JobCond::default();
    vary!(d, it,
        4: cluster_list = d.names("c", CLUSTER),
        3: step_list = d.list(|d| SelectedStep { step_id: step_id(d), ..Default::default() }),
        1: userid_list = d.names("100", "1001"),
        30: acct_list constraint_list jobname_list resv_list wckey_list = d.list(Draw::text),
        30: state_list qos_list associd_list = d.names("", "1"),
        20: used_nodes = d.hosts(),
        20: cpus_min nodes_min timelimit_min = d.u32(),
        4: flags = d.flags(),
        8: usage_start usage_end = d.time(),
    );
    it
}

pub(super) fn values(d: &mut Draw) -> Association {
    let mut it = Association::default();
    vary!(d, it,
        2: comment = d.text(),
        8: grp_tres grp_tres_mins max_tres_pj max_tres_pn = d.tres(),
        6: shares_raw grp_jobs max_jobs max_wall_pj priority = d.u32(),
        6: qos_list = d.names("+", "+1"),
        6: def_qos_id = 1_u32,
        4: flags = d.flags(),
        4: parent_acct = d.pick(&["lab", "a1"]).to_owned(),
    );
    it
}

pub(super) fn account(d: &mut Draw) -> Account {
    let mut it = Account::default();
    vary!(d, it,
        1: name = d.fresh(),
        2: description organization = d.text(),
        4: flags = d.flags(),
        8: assoc_list = d.list(association),
    );
    it
}

pub(super) fn user(d: &mut Draw) -> User {
    let mut it = User::default();
    vary!(d, it,
        2: default_acct = "lab".to_owned(),
        4: default_wckey = d.text(),
        6: coord_accts = d.list(|d| Coordinator { name: Some(known(d, "a")), direct: 1 }),
        8: assoc_list = d.list(association),
    );
    it
}

pub(super) fn cluster(d: &mut Draw) -> Cluster {
    let mut it = Cluster::default();
    vary!(d, it,
        1: name = d.fresh(),
        2: root_assoc = values(d),
        2: classification = d.u16(),
        4: fed_feature_list = d.list(Draw::fresh),
    );
    it
}

pub(super) fn federation(d: &mut Draw) -> Federation {
    let mut it = Federation::default();
    vary!(d, it,
        1: name = d.fresh(),
        2: flags = d.u32(),
        4: cluster_list = d.list(cluster),
    );
    it
}

pub(super) fn qos(d: &mut Draw) -> Qos {
    let mut it = Qos::default();
    vary!(d, it,
        1: name = d.fresh(),
        2: description = d.text(),
        6: grp_tres max_tres_pu min_tres_pj = d.tres(),
        4: flags priority grace_time grp_wall usage_factor limit_factor = d.u32(),
        6: preempt_list = d.names("+", "1"),
    );
    it
}

pub(super) fn resource(d: &mut Draw) -> Resource {
    let mut it = Resource::default();
    vary!(d, it,
        1: name server = d.fresh(),
        2: description manager = d.text(),
        2: count allocated last_consumed = d.u32(),
        3: clus_res_list = d.list(|_| ClusterResource { cluster: Some(CLUSTER.into()), allowed: 1 }),
    );
    it
}

pub(super) fn wckey(d: &mut Draw) -> WcKey {
    let mut it = WcKey::default();
    vary!(d, it,
        1: cluster = CLUSTER.to_owned(),
        1: user = "ada".to_owned(),
        1: name = d.fresh(),
        2: is_def id = d.u16(),
    );
    it
}

pub(super) fn job(d: &mut Draw) -> JobRecord {
    let mut it = JobRecord::default();
    vary!(d, it,
        1: jobid = job_id(d),
        1: derived_es = d.text(),
        3: extra wckey = d.text(),
        12: admin_comment system_comment = d.text(),
        12: tres_alloc_str = d.tres(),
        3: derived_ec = d.u32(),
    );
    it
}

pub(super) fn job_start(d: &mut Draw) -> JobStart {
    let mut it = JobStart::default();
    vary!(d, it,
        1: job_id = job_id(d),
        1: submit_time eligible_time start_time = d.time(),
        4: name work_dir submit_line wckey script_hash array_task_str = d.text(),
        2: tres_alloc_str tres_req_str = d.tres(),
        2: nodes = d.hosts(),
        2: assoc_id job_state req_cpus array_job_id array_task_pending resv_id = d.u32(),
    );
    it
}

pub(super) fn reservation(d: &mut Draw) -> ReservationRecord {
    let mut it = ReservationRecord::default();
    vary!(d, it,
        1: cluster = CLUSTER.to_owned(),
        1: id = d.u32(),
        1: time_start time_start_prev time_end = d.time(),
        1: assocs = d.repeated("1,"),
        2: name comment = d.text(),
        2: nodes = d.hosts(),
        1: tres_str = d.tres(),
    );
    it
}
