//! Tests of the conversion from the storage's records.

use flurm_conf::associations::{AdminLevel, Association};
use flurm_model::AssociationAct;
use flurm_wire::dbd::{self, Update, Updated, update_kinds};
use flurm_wire::{Bits, Release};

use super::{associations, unenforced, usage_resets};
use crate::accounting::Tables;

fn some(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

fn record(id: u32, parent_id: u32, account: &str, user: &str, qos: &[&str]) -> dbd::Association {
    dbd::Association {
        id,
        parent_id,
        acct: some(account),
        user: some(user),
        is_def: 1,
        max_jobs: 5,
        qos_list: Some(qos.iter().map(|id| (*id).to_owned()).collect()),
        ..dbd::Association::default()
    }
}

/// Children precede their parents, as a storage may send them.
fn tables() -> Tables {
    let tres = |id, kind, name| dbd::Tres {
        id,
        r#type: some(kind),
        name: some(name),
        ..dbd::Tres::default()
    };
    let high = dbd::Qos {
        id: 7,
        name: some("high"),
        flags: 1 << 6 | 1 << 20,
        grp_tres: some("1=8,3=5,1001=2,2=-1"),
        preempt_bitstr: Some(Bits::from_indices(9, [1, 8])),
        preempt_mode: 0x4002,
        usage_factor: 0.5,
        limit_factor: f64::from(u32::MAX),
        ..dbd::Qos::default()
    };
    let coordinator = |name, direct| dbd::Coordinator { name: some(name), direct };
    let wckey = |name, is_def| dbd::WcKey {
        name: some(name),
        user: some("ann"),
        is_def,
        ..dbd::WcKey::default()
    };
    Tables {
        tres: vec![
            tres(1, "cpu", ""),
            tres(2, "mem", ""),
            tres(3, "energy", ""),
            tres(1001, "gres", "GPU"),
        ],
        qos: vec![high, dbd::Qos { id: 1, name: some("normal"), ..dbd::Qos::default() }],
        users: vec![dbd::User {
            name: some("ann"),
            admin_level: 2,
            coord_accts: Some(vec![coordinator("root", 1), coordinator("a", 0)]),
            ..dbd::User::default()
        }],
        associations: vec![
            record(4, 2, "a", "bob", &[]),
            dbd::Association { max_jobs: 9, ..record(3, 2, "a", "ann", &["1", "7"]) },
            record(2, 1, "a", "", &["7", "1", "99"]),
            record(1, 0, "root", "", &["1"]),
        ],
        wckeys: vec![wckey("x", 1), wckey("*x", 0)],
        resources: vec![dbd::Resource {
            name: some("lic"),
            server: some("flex"),
            r#type: 1,
            flags: 1,
            count: 200,
            clus_res_rec: Some(dbd::ClusterResource { cluster: None, allowed: 10 }),
            ..dbd::Resource::default()
        }],
    }
}

#[test]
fn records_become_a_tree_without_inherited_values() {
    let all = associations(&tables(), Release::NEWEST);
    let row =
        |one: &Association| (one.id, one.qos.join(","), one.allows_no_qos, one.limits.max_jobs);
    let wanted = [
        (1, "normal", false, Some(5)),
        (2, "high,normal", false, None),
        (3, "", false, Some(9)),
        (4, "", true, None),
    ];
    let wanted = wanted.map(|(id, qos, none, jobs)| (id, qos.to_owned(), none, jobs));
    assert_eq!(all.list.iter().map(row).collect::<Vec<_>>(), wanted);
    let high = &all.qos[1];
    assert_eq!(
        high.limits.grp_tres,
        [("cpu".into(), 8), ("energy".into(), 5), ("gres/gpu".into(), 2)]
    );
    assert_eq!(
        (high.preempts.join(","), high.preempt_mode.as_str()),
        ("normal".into(), "within,requeue")
    );
    assert_eq!((high.usage_thousandths, high.limit_factor_millionths), (500, None));
    let ann = &all.users["ann"];
    assert_eq!((ann.admin_level, ann.coordinates.len()), (Some(AdminLevel::Operator), 1));
    assert_eq!((ann.default_wckey.as_deref(), ann.wckeys.len()), (Some("x"), 1));
    assert_eq!(all.default_accounts["bob"], "a");
}

#[test]
fn a_resource_of_the_oldest_release_is_shared_in_percent() {
    let count = |release| associations(&tables(), release).resources[0].1;
    assert_eq!([count(Release::OLDEST), count(Release::NEWEST)], [20, 10]);
}

#[test]
fn limits_and_flags_without_effect_are_reported() {
    assert_eq!(
        unenforced(&associations(&tables(), Release::NEWEST)),
        [
            "QOS high: limits on the TRES energy are not enforced",
            "QOS high: the unknown flag bit 20 is ignored"
        ]
    );
}

#[test]
fn resets_name_their_associations_and_qos() {
    let by_id = dbd::Association { id: 3, ..dbd::Association::default() };
    let elsewhere = dbd::Association { cluster: some("other"), ..record(2, 1, "a", "", &[]) };
    let mut qos = dbd::QosWithUsage { qos: tables().qos.remove(0), ..dbd::QosWithUsage::default() };
    qos.usage.usage_raw = 60.0.into();
    let updates = [
        Update::new(update_kinds::MODIFY_ASSOC, Updated::Associations(Some(vec![by_id.clone()]))),
        Update::new(
            update_kinds::REMOVE_ASSOC_USAGE,
            Updated::Associations(Some(vec![by_id, elsewhere])),
        ),
        Update::new(update_kinds::UPDATE_QOS_USAGE, Updated::QosWithUsage(Some(vec![qos]))),
    ];
    let resets = |updates| usage_resets(&crate::test_support::new_cluster(), &tables(), updates);
    assert_eq!(resets(&updates[..1]), None);
    let associations = vec![("a".into(), "ann".into(), String::new())];
    assert_eq!(
        resets(&updates),
        Some(AssociationAct::ResetUsage { associations, qos: vec![("high".into(), 60)] })
    );
}
