//! The updates for a slurmctld.

use flurm_wire::dbd::{Updated, update_kinds as kinds};

use super::*;

/// Returns the kind of each update with the names in its records.
fn updates(site: &mut Site, release: Release, requests: &[M]) -> Vec<(u16, String)> {
    let before = site.catalog.clone();
    requests.iter().for_each(|request| site.ok(request));
    let join = |parts: [&Option<String>; 2]| {
        Vec::from_iter(parts.into_iter().flatten().cloned()).join("/")
    };
    let named = |update: wire::Update| {
        let names: Vec<String> = match update.records {
            Updated::Associations(Some(all)) => {
                all.iter().map(|it| join([&it.acct, &it.user])).collect()
            }
            Updated::Users(Some(all)) => {
                all.iter().map(|it| join([&it.old_name, &it.name])).collect()
            }
            Updated::Qos(Some(all)) => all.into_iter().filter_map(|it| it.name).collect(),
            other => panic!("{other:?}"),
        };
        (update.kind, names.join(" "))
    };
    site.catalog.updates_since(&before, CLUSTER, release).into_iter().map(named).collect()
}

#[test]
fn entities_are_added_before_their_users_and_removed_after_them() {
    let mut site = Site::new();
    let requests = [
        add_qos("urgent"),
        add_accounts("bio", "sci"),
        add_users("dan", "bio", qos_list("4"), 0),
        add_coordinator("ann", "bio"),
        remove_user("cat"),
    ];
    let expected = [
        (kinds::ADD_QOS, "urgent"),
        (kinds::ADD_USER, "dan"),
        (kinds::ADD_ASSOC, "bio bio/dan"),
        (kinds::REMOVE_ASSOC, "art/cat"),
        (kinds::ADD_COORD, "ann"),
        (kinds::REMOVE_USER, "cat"),
    ];
    assert_eq!(
        updates(&mut site, Release::V24_11, &requests),
        expected.map(|it| (it.0, it.1.into()))
    );
}

#[test]
fn a_limit_updates_the_descendants_that_inherit_it() {
    let mut site = Site::new();
    site.ok(&modify("phys", "ann", max_jobs(1)));
    let sent = updates(&mut site, Release::V26_05, &[modify("phys", "", max_jobs(5))]);
    assert_eq!(sent, [(kinds::MODIFY_ASSOC, "phys phys/bob".into())]);
}

#[test]
fn a_renamed_user_is_modified() {
    let sent = updates(&mut Site::new(), Release::V26_05, &[rename("cat", "fixture")]);
    assert_eq!(
        sent,
        [(kinds::MODIFY_USER, "cat/fixture".into()), (kinds::MODIFY_ASSOC, "art/fixture".into())]
    );
}

#[test]
fn old_controllers_learn_of_renumbered_associations() {
    let request = add_users("ann", "sci", wire::Association::default(), 0);
    let sent = updates(&mut Site::new(), Release::V22_05, &[request]);
    let renumbered = "root/root phys chem phys/ann chem/ann phys/bob";
    assert_eq!(
        sent,
        [(kinds::ADD_ASSOC, "sci/ann".into()), (kinds::MODIFY_ASSOC, renumbered.into())]
    );
}
