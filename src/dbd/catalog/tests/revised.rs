//! [`Rules::Revised`] and [`Rules::Corrected`]. The expected values are those of slurmdbd 26.05, and of
//! the changelog of 26.11.

use flurm_wire::UnixTime;
use flurm_wire::dbd::assoc_flags;

use super::*;
use crate::history;

impl Site {
    /// Records a job of the QOS `high`, which has ended if `end` is not 0.
    pub(super) fn record_job(&mut self, account: &str, user: &str, end: i64) {
        let (assoc_id, submit_time) = (self.association(account, user).id, UnixTime(1000));
        let start =
            wire::JobStart { job_id: 7, assoc_id, qos_id: 2, submit_time, ..Default::default() };
        let end = wire::JobComplete {
            job_id: 7,
            job_state: 4,
            submit_time,
            end_time: UnixTime(end),
            ..Default::default()
        };
        let reports = [M::DbdJobStart(Box::new(start)), M::DbdJobComplete(Box::new(end))];
        self.write(|catalog, cx, store| history::record(cx, catalog, store, &reports)).unwrap();
    }

    fn lists_with_deleted(&mut self, user: &str) -> bool {
        let request = M::DbdGetUsers(Box::new(UserCond { with_deleted: 1, ..user_cond(user) }));
        let Ok(M::DbdGotUsers(users)) = self.ask(&request) else { panic!() };
        let own =
            self.associations(AssocCond { flags: assoc_flags::WITH_DELETED, ..cond("", user) });
        assert_eq!(users.records.unwrap().is_empty(), own.is_empty());
        !own.is_empty()
    }
}

#[test]
fn an_update_that_repeats_the_name_is_no_rename() {
    let (name, default_acct) = (Some("ann".into()), Some("chem".into()));
    let update = modify_user("ann", wire::User { name, default_acct, ..Default::default() });
    assert_eq!(Site::with_rules(Rules::Original).send(&update), Errno::ESLURM_BAD_NAME);
    let mut site = Site::new();
    site.become_user("ann");
    site.ok(&update);
    assert_eq!(site.association("chem", "ann").is_def, 1);
}

#[test]
fn a_removed_user_is_erased_only_if_new_and_without_jobs() {
    let mut site = Site::new();
    let id = site.association("phys", "bob").id;
    site.record_job("art", "cat", 1001);
    site.ok(&remove_user("bob"));
    site.ok(&remove_user("cat"));
    site.now = Time::from_secs(1000 + 86_400);
    site.ok(&remove_user("ann"));
    site.catalog = Catalog::load(&mut site.store).unwrap();
    assert_eq!(["ann", "bob", "cat"].map(|it| site.lists_with_deleted(it)), [true, false, true]);
    site.ok(&add_users("bob", "phys", wire::Association::default(), 0));
    assert!(site.association("phys", "bob").id > id);
    assert_eq!(site.catalog.association(CLUSTER, id).unwrap().user.as_deref(), Some("bob"));
}

#[test]
fn qos_keep_the_order_in_which_they_were_given() {
    let mut site = Site::new();
    site.ok(&modify("sci", "", qos_list("3,1")));
    site.ok(&modify("phys", "", qos_list("+2")));
    assert_eq!(site.association("phys", "bob").qos_list, names("3,1,2"));
    site.ok(&modify("sci", "", qos_list("+3")));
    assert_eq!(site.association("phys", "bob").qos_list, names("1,3,2"));
}

#[test]
fn only_the_first_partition_of_a_new_user_is_the_default() {
    let mut site = Site::new();
    let M::DbdAddUsersCond(mut add) = add_users("dan", "art", max_jobs(1), 0) else { panic!() };
    add.cond.partition_list = names("p,q");
    site.ok(&M::DbdAddUsersCond(add));
    assert!(site.associations(cond("", "dan")).iter().map(|it| it.is_def).eq([1, 0]));
}

#[test]
fn an_invalid_parent_changes_nothing_and_an_unchanged_one_no_longer_drops_the_limits() {
    let mut site = Site::new();
    let version = site.catalog.version();
    let request = |name| modify("sci", "", wire::Association { max_jobs: 3, ..parent(name) });
    site.ok(&request("missing"));
    site.ok(&request("phys"));
    assert_eq!(site.catalog.version(), version);
    site.ok(&request("root"));
    assert_eq!(site.association("sci", "").max_jobs, 3);
    let refusal = Site::with_rules(Rules::Revised).send(&request("root"));
    assert_eq!(refusal, Errno::SLURM_NO_CHANGE_IN_DATA);
}

#[test]
fn a_coordinator_may_raise_min_prio_threshold_and_not_lower_it() {
    let mut site = Site::new();
    let threshold = |min_prio_thresh| wire::Association { min_prio_thresh, ..Default::default() };
    site.ok(&modify("sci", "", threshold(100)));
    site.ok(&add_coordinator("ann", "sci"));
    site.become_user("ann");
    let refusal = site.send(&modify("phys", "bob", threshold(99)));
    assert_eq!(refusal, Errno::ESLURM_COORD_NO_INCREASE_JOB_LIMIT);
    site.ok(&modify("phys", "bob", threshold(200)));
    site.ok(&modify("phys", "bob", threshold(100)));
}

#[test]
fn a_user_below_a_subaccount_keeps_access_to_the_default_qos() {
    let mut site = Site::new();
    site.ok(&modify("sci", "", qos_list("1,2")));
    site.ok(&modify("phys", "bob", wire::Association { def_qos_id: 2, ..Default::default() }));
    assert_eq!(site.send(&modify("sci", "", qos_list("1"))), Errno::ESLURM_NO_REMOVE_DEFAULT_QOS);
}

#[test]
fn a_coordinator_sets_group_limits_and_qos_lists_but_not_relative_qos() {
    let mut site = Site::new();
    site.ok(&modify("sci", "", wire::Association { grp_jobs: 20, ..qos_list("1,2") }));
    site.ok(&add_coordinator("ann", "sci"));
    site.become_user("ann");
    site.ok(&modify("phys", "bob", wire::Association { grp_jobs: 30, ..qos_list("1") }));
    assert_eq!(site.send(&modify("phys", "bob", qos_list("+2"))), Errno::ESLURM_ACCESS_DENIED);
}

#[test]
fn an_old_client_gets_an_error_that_names_the_job_of_a_qos() {
    let mut site = Site::new();
    site.record_job("art", "cat", 0);
    site.speak(Release::V22_05);
    let high = wire::QosCond { name_list: names("high"), ..wire::QosCond::default() };
    let request = M::DbdRemoveQos(Box::new(Some(high)));
    let changed = site.write(|catalog, cx, store| catalog.change(cx, store, &request));
    let M::PersistRc(reply) = changed.unwrap().unwrap().reply else { panic!() };
    assert_eq!(Errno(reply.rc), Errno::ESLURM_JOBS_RUNNING_ON_ASSOC);
    assert!(reply.comment.unwrap().contains("JobID = 7 "));
}
