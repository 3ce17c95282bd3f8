//! Admin levels, coordinators and `PrivateData`.

use flurm_wire::INFINITE;

use super::*;
use crate::private;

const DENIED: Errno = Errno::ESLURM_ACCESS_DENIED;

fn level(admin_level: u16) -> wire::User {
    wire::User { admin_level, ..wire::User::default() }
}

#[test]
fn users_change_only_their_own_defaults() {
    let mut site = Site::new();
    site.become_user("ann");
    let default = wire::User { default_acct: Some("chem".into()), ..wire::User::default() };
    let default_qos = |def_qos_id| wire::Association { def_qos_id, ..max_jobs(99) };
    let refused = [
        add_accounts("own", "root"),
        add_users("ann", "art", wire::Association::default(), 0),
        add_qos("own"),
        add_coordinator("ann", "phys"),
        modify("phys", "bob", default_qos(1)),
        modify("phys", "ann,bob", default_qos(1)),
        modify_user("bob", default.clone()),
        modify_user("ann", level(3)),
        rename("ann", "eve"),
        remove("chem", "ann"),
        remove_user("ann"),
        M::DbdAddTres(listing(vec![wire::Tres::default()])),
        M::DbdRemoveClusters(Box::default()),
        M::DbdRemoveWckeys(Box::default()),
        M::DbdRemoveRes(Box::default()),
        M::DbdRemoveAccounts(Box::default()),
    ];
    for request in refused {
        assert_eq!(site.send(&request), DENIED, "{request:?}");
    }
    assert_eq!(
        site.send(&modify("chem", "ann", default_qos(2))),
        Errno::ESLURM_NO_REMOVE_DEFAULT_QOS
    );
    site.ok(&modify("chem", "ann", default_qos(1)));
    site.ok(&modify_user("ann", default));
    let ann = site.association("chem", "ann");
    assert_eq!((ann.is_def, ann.def_qos_id, ann.max_jobs), (1, 1, INFINITE));
    assert_eq!(site.association("phys", "ann").is_def, 0);
}

#[test]
fn coordinators_stay_within_their_accounts_and_limits() {
    let mut site = Site::new();
    site.ok(&modify("sci", "", wire::Association { qos_list: names("+2"), ..max_jobs(10) }));
    site.ok(&add_coordinator("ann", "sci"));
    site.ok(&add_users("ops", "phys", wire::Association::default(), 2));
    site.become_user("ann");
    site.ok(&add_accounts("bio", "sci"));
    site.ok(&add_users("dan,cat", "bio", max_jobs(10), 0));
    site.ok(&modify("phys", "bob", wire::Association { qos_list: names("2"), ..max_jobs(4) }));
    assert_eq!(site.association("art", "cat").is_def, 1);
    let raising = [
        add_users("eve", "bio", max_jobs(11), 0),
        modify("phys", "", max_jobs(11)),
        modify("phys", "bob", max_jobs(5)),
    ];
    for request in raising {
        assert_eq!(site.send(&request), Errno::ESLURM_COORD_NO_INCREASE_JOB_LIMIT);
    }
    let refused = [
        modify("sci", "", max_jobs(1)),
        modify("", "cat", max_jobs(1)),
        modify("phys", "bob", qos_list("+3")),
        modify("bio", "", parent("art")),
        modify("art", "", parent("bio")),
        add_users("eve", "bio", wire::Association::default(), 2),
        add_users("eve", "art", wire::Association::default(), 0),
        add_coordinator("ann", "art"),
        remove("art", "cat"),
        remove_user("cat"),
        remove_user("ops"),
    ];
    for request in refused {
        assert_eq!(site.send(&request), DENIED, "{request:?}");
    }
    site.ok(&remove_user("dan"));
    site.settings.disable_coordinators = true;
    assert_eq!(site.send(&remove_user("bob")), DENIED);
}

#[test]
fn operators_cannot_make_administrators() {
    let mut site = Site::new();
    site.ok(&modify_user("ann", level(2)));
    site.become_user("ann");
    site.ok(&modify("art", "", max_jobs(1)));
    let administrator = add_users("eve", "art", wire::Association::default(), 3);
    for request in
        [modify_user("ann", level(3)), administrator, rename("root", "eve"), add_qos("own")]
    {
        assert_eq!(site.send(&request), DENIED, "{request:?}");
    }
}

#[test]
fn private_data_leaves_own_and_coordinated_records() {
    let mut site = Site::new();
    site.ok(&add_coordinator("cat", "chem"));
    site.settings.private_data = private::USERS | private::ACCOUNTS;
    site.become_user("cat");
    let seen = site.associations(AssocCond::default()).into_iter().map(|it| it.lineage.unwrap());
    assert_eq!(Vec::from_iter(seen), ["/art/0-cat/", "/sci/chem/", "/sci/chem/0-ann/"]);
    let Ok(M::DbdGotUsers(users)) = site.ask(&M::DbdGetUsers(Box::default())) else { panic!() };
    assert!(users.records.unwrap().iter().map(|it| it.name.as_deref()).eq([Some("cat")]));
    let Ok(M::DbdGotAccounts(accounts)) = site.ask(&M::DbdGetAccounts(Box::default())) else {
        panic!()
    };
    assert!(accounts.records.unwrap().iter().map(|it| it.name.as_deref()).eq([Some("chem")]));
    site.become_user("eve");
    assert_eq!(site.associations(AssocCond::default()), []);
    assert!(site.ask(&M::DbdGetAccounts(Box::default())).is_err());
}
