//! Inheritance, moves, removal and revival.

use flurm_wire::{Gen, INFINITE, Wire};

use super::*;
use crate::catalog::tree::DEPTH_MAX;
use crate::history;

#[test]
fn limits_and_relative_qos_follow_the_parent() {
    let mut site = Site::new();
    let tres =
        |text: &str| wire::Association { max_tres_pj: Some(text.into()), ..Default::default() };
    site.ok(&modify("sci", "", wire::Association { grp_jobs: 9, max_jobs: 5, ..tres("1=8,4=2") }));
    site.ok(&modify("sci", "", qos_list("+2")));
    site.ok(&modify("phys", "ann", wire::Association { qos_list: names("-1,+3"), ..tres("1=4") }));
    let ann = site.association("phys", "ann");
    assert_eq!((ann.max_jobs, ann.grp_jobs), (5, INFINITE));
    assert_eq!((ann.max_tres_pj.as_deref(), ann.qos_list), (Some("1=4,4=2"), names("2,3")));

    site.ok(&modify("phys", "", parent("art")));
    let ann = site.association("phys", "ann");
    assert_eq!((ann.max_jobs, ann.qos_list), (INFINITE, names("3")));
    assert_eq!(ann.lineage.as_deref(), Some("/art/phys/0-ann/"));
    site.speak(Release::V24_11);
    assert_eq!(site.send(&modify("art", "", parent("phys"))), Errno::ESLURM_INVALID_PARENT_ACCOUNT);
    assert_eq!(site.send(&modify("art", "", tres("77=1"))), Errno::ESLURM_INVALID_TRES);
}

#[test]
fn old_clients_get_nested_numbers_and_may_swap_an_account_with_its_child() {
    let mut site = Site::new();
    site.speak(Release::V22_05);
    site.ok(&modify("sci", "", parent("phys")));
    assert_eq!(site.association("phys", "").parent_acct.as_deref(), Some("root"));
    let all = site.associations(AssocCond::default());
    assert!(all.is_sorted_by_key(|it| it.lft));
    for one in &all {
        let mut within = Vec::from_iter(
            all.iter().filter(|it| (one.lft..one.rgt).contains(&it.lft)).map(|it| it.id),
        );
        let mut subtree = site.catalog.association_subtree(CLUSTER, one.id);
        within.sort_unstable();
        subtree.sort_unstable();
        assert_eq!(within, subtree);
    }
}

#[test]
fn nested_numbers_have_no_gap_after_a_removal() {
    let mut site = Site::new();
    site.speak(Release::V22_05);
    site.record_job("art", "cat", 1001);
    for user in ["cat", "bob"] {
        site.ok(&remove_user(user));
        let all = site.associations(AssocCond { with_deleted: 1, ..AssocCond::default() });
        let mut numbers = Vec::from_iter(all.iter().flat_map(|it| [it.lft, it.rgt]));
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter((1..).take(2 * all.len())), "without {user}");
    }
}

#[test]
fn removed_association_keeps_its_id_and_loses_its_limits() {
    let mut site = Site::new();
    site.ok(&modify("phys", "bob", max_jobs(3)));
    let id = site.association("phys", "bob").id;
    site.now = Time::from_secs(100_000);
    site.ok(&remove_user("bob"));
    assert_eq!(site.associations(cond("", "bob")), []);
    assert_eq!(site.catalog.association(CLUSTER, id).unwrap().user.as_deref(), Some("bob"));
    site.ok(&add_users("bob", "phys", wire::Association::default(), 0));
    let bob = site.association("phys", "bob");
    assert_eq!((bob.id, bob.max_jobs, bob.is_def), (id, INFINITE, 1));
}

#[test]
fn user_may_take_the_name_of_a_removed_one() {
    let mut site = Site::new();
    let id = site.association("phys", "ann").id;
    assert_eq!(site.send(&rename("ann", "bob")), Errno::ESLURM_BAD_NAME);
    site.ok(&remove_user("bob"));
    site.ok(&rename("ann", "bob"));
    site.catalog = Catalog::load(&mut site.store).unwrap();
    assert_eq!(site.catalog.association_id(CLUSTER, "phys", "bob", "any"), Some(id));
    assert_eq!(site.catalog.user_names(), ["bob", "cat", "root"]);
}

#[test]
fn active_jobs_and_default_accounts_prevent_removal() {
    let mut site = Site::new();
    assert_eq!(site.send(&remove("phys", "ann")), Errno::ESLURM_NO_REMOVE_DEFAULT_ACCOUNT);
    assert_eq!(site.send(&remove("root", "")), Errno::ESLURM_INVALID_ACCOUNT);
    let job = wire::JobStart {
        job_id: 7,
        db_index: 7,
        assoc_id: site.association("art", "cat").id,
        qos_id: 2,
        submit_time: flurm_wire::UnixTime(900),
        ..wire::JobStart::default()
    };
    site.write(|catalog, cx, store| {
        history::record(cx, catalog, store, &[M::DbdJobStart(Box::new(job))])
    })
    .unwrap();
    let high = wire::QosCond { name_list: names("high"), ..wire::QosCond::default() };
    let cluster = M::DbdRemoveClusters(Box::default());
    for request in
        [remove("art", ""), remove_user("cat"), M::DbdRemoveQos(Box::new(Some(high))), cluster]
    {
        assert_eq!(site.send(&request), Errno::ESLURM_JOBS_RUNNING_ON_ASSOC);
    }
    site.ok(&remove("sci", ""));
}

#[test]
fn preemption_cycles_are_refused() {
    let mut site = Site::new();
    let preempt = |name, list| {
        let cond = Some(wire::QosCond { name_list: names(name), ..wire::QosCond::default() });
        M::DbdModifyQos(Box::new(Modify {
            cond,
            rec: wire::Qos { preempt_list: names(list), ..Default::default() },
        }))
    };
    site.ok(&preempt("high", "1"));
    site.ok(&preempt("normal", "+3"));
    assert_eq!(site.send(&preempt("low", "+2")), Errno::ESLURM_QOS_PREEMPTION_LOOP);
    assert_eq!(site.send(&preempt("low", "3")), Errno::ESLURM_QOS_PREEMPTION_LOOP);
    site.ok(&preempt("normal", "-3"));
    site.ok(&preempt("low", "+2"));
}

#[test]
fn depth_is_bounded() {
    let mut site = Site::new();
    site.ok(&add_accounts("a2", "root"));
    for level in 2..DEPTH_MAX {
        site.ok(&add_accounts(&format!("a{}", level + 1), &format!("a{level}")));
    }
    for request in
        [add_accounts("deeper", &format!("a{DEPTH_MAX}")), modify("a2", "", parent("art"))]
    {
        assert_eq!(site.send(&request), Errno::ESLURM_INVALID_PARENT_ACCOUNT);
    }
    site.ok(&modify("a2", "", max_jobs(1)));
    assert_eq!(site.association(&format!("a{DEPTH_MAX}"), "").max_jobs, 1);
}

#[test]
fn arbitrary_values_are_applied_or_refused_and_then_reload() {
    let mut site = Site::new();
    for seed in 0..400 {
        let release = Release::ALL[seed % Release::ALL.len()];
        let g = &mut Gen::new(release, seed as u64);
        site.speak(release);
        let all_qos = Some(wire::QosCond::default());
        let requests = [
            modify("sci,phys", "", Wire::sample(g)),
            modify_user("bob", Wire::sample(g)),
            M::DbdModifyQos(Box::new(Modify { cond: all_qos, rec: Wire::sample(g) })),
            M::DbdModifyRes(Box::new(Modify { cond: Default::default(), rec: Wire::sample(g) })),
            M::DbdAddRes(Wire::sample(g)),
            M::DbdAddClusters(Wire::sample(g)),
            M::DbdAddQos(Wire::sample(g)),
            M::DbdAddUsers(Wire::sample(g)),
            M::DbdAddAccountsCond(Wire::sample(g)),
        ];
        for request in requests {
            site.send(&request);
        }
    }
    let all = site.associations(AssocCond::default());
    site.catalog = Catalog::load(&mut site.store).unwrap();
    assert_eq!(site.associations(AssocCond::default()), all);
}
