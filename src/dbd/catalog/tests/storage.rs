//! The stored rows.

use flurm_store::{Row, Scan, Tx, Value};

use super::*;
use crate::catalog::TABLES;

/// Rows of schema version 1, with tabs between the table and its columns. They never change.
const GOLDEN: &str = include_str!("rows_v1.txt");

fn dump(store: &mut Memory) -> String {
    let mut lines = String::new();
    for table in TABLES {
        for row in store.scan(table, &Scan { limit: usize::MAX, ..Scan::default() }).unwrap() {
            let text =
                |it: &Value| it.text().map_or_else(|| it.int().unwrap().to_string(), str::to_owned);
            lines +=
                &format!("{}\t{}\n", table.name, Vec::from_iter(row.iter().map(text)).join("\t"));
        }
    }
    lines
}

fn text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn qos_with_every_limit() -> wire::Qos {
    let mut qos = wire::Qos {
        name: text("all"),
        flags: 0x41,
        preempt_list: names("3"),
        preempt_mode: 2,
        ..Default::default()
    };
    (qos.usage_factor, qos.usage_thres, qos.limit_factor) = (0.5, 0.25, 2.0);
    (qos.grp_jobs, qos.grp_jobs_accrue, qos.grp_submit_jobs, qos.grp_wall) = (1, 2, 3, 4);
    (qos.max_jobs_pu, qos.max_jobs_accrue_pu, qos.max_submit_jobs_pu, qos.max_wall_pj) =
        (5, 6, 7, 8);
    (qos.max_jobs_pa, qos.max_jobs_accrue_pa, qos.max_submit_jobs_pa) = (9, 10, 11);
    (qos.min_prio_thresh, qos.priority, qos.grace_time, qos.preempt_exempt_time) = (12, 13, 14, 15);
    (qos.grp_tres, qos.grp_tres_mins, qos.grp_tres_run_mins) =
        (text("1=1"), text("1=2"), text("1=3"));
    (qos.max_tres_pj, qos.max_tres_pn, qos.max_tres_pu) = (text("1=4"), text("1=5"), text("1=6"));
    (qos.max_tres_pa, qos.max_tres_mins_pj, qos.min_tres_pj) =
        (text("1=7"), text("1=8"), text("1=9"));
    (qos.max_tres_run_mins_pu, qos.max_tres_run_mins_pa) = (text("2=10"), text("1001=11"));
    qos
}

/// Returns a site in which each stored field and each kind of limit has a value.
fn furnished() -> Site {
    let mut site = Site::with_rules(Rules::Original);
    let mut own = wire::Association {
        shares_raw: 3,
        def_qos_id: 2,
        comment: text("it's"),
        ..qos_list("+2,-1")
    };
    (own.acct, own.user, own.partition, own.cluster) =
        (text("art"), text("cat"), text("gpu"), text(CLUSTER));
    let part = wire::ClusterResource { cluster: text(CLUSTER), allowed: 4 };
    let mut resource = wire::Resource {
        count: 9,
        last_consumed: 2,
        flags: 1,
        clus_res_list: Some(vec![part]),
        ..Default::default()
    };
    (resource.name, resource.server, resource.manager, resource.description) =
        (text("sim"), text("flex"), text("lm"), text("solver"));
    let members = wire::Account { name: text("art"), flags: 1 << 16, ..Default::default() };
    let requests = [
        M::DbdAddTres(listing(vec![wire::Tres {
            r#type: text("gres"),
            name: text("gpu"),
            ..Default::default()
        }])),
        M::DbdAddQos(listing(vec![qos_with_every_limit()])),
        M::DbdAddAssocs(listing(vec![own])),
        M::DbdAddRes(listing(vec![resource])),
        M::DbdAddAccounts(listing(vec![members])),
        M::DbdModifyClusters(Box::new(Modify {
            cond: Default::default(),
            rec: wire::Cluster { classification: 2, ..Default::default() },
        })),
        add_coordinator("ann", "sci"),
        modify_user("ann", wire::User { admin_level: 2, ..Default::default() }),
        remove_user("bob"),
    ];
    requests.iter().for_each(|request| site.ok(request));
    let request = wire::RegisterController {
        port: 6817,
        dimensions: 1,
        flags: 128,
        plugin_id_select: 109,
        cluster_id: 0,
    };
    site.speak(Release::V22_05);
    site.write(|catalog, cx, _| {
        catalog.register(cx, "c1", &request, false);
        catalog.wckey_id(cx, CLUSTER, "ann", "grant");
        catalog.header.mirrors_file = true;
    });
    site
}

#[test]
fn rows_have_the_released_format() {
    let mut site = furnished();
    assert_eq!(dump(&mut site.store), GOLDEN);
    let mut loaded = Catalog::load(&mut site.store).unwrap();
    let mut copy = Memory::default();
    loaded.save(&Catalog::empty(), &mut copy).unwrap();
    assert!(dump(&mut copy).lines().skip(1).eq(GOLDEN.lines().skip(1)));
    assert_eq!(loaded.header, site.catalog.header);
}

#[test]
fn only_a_change_raises_the_version() {
    assert_eq!(Catalog::stored_version(&mut Memory::default()), Ok(0));
    let mut site = Site::new();
    site.ok(&modify("sci", "", max_jobs(1)));
    let version = site.catalog.version();
    site.ok(&modify("sci", "", max_jobs(1)));
    assert_eq!(Catalog::stored_version(&mut site.store), Ok(version));
    site.ok(&modify("sci", "", max_jobs(2)));
    assert_eq!(Catalog::stored_version(&mut site.store), Ok(version + 1));
}

#[test]
fn damaged_row_is_reported_with_its_key() {
    let mut site = Site::new();
    let users = TABLES.iter().find(|table| table.name == "users").unwrap();
    let row: Row = vec!["ann".into(), "{".into()];
    site.store.put(users, row).unwrap();
    let error = Catalog::load(&mut site.store).unwrap_err().to_string();
    assert!(error.contains("ann") && error.contains("table users"), "{error}");
}

#[test]
fn large_site_loads_in_pages_and_a_small_change_copies_little() {
    let mut site = Site::new();
    let users = Vec::from_iter((0..6_000).map(|nth| format!("u{nth}"))).join(",");
    site.ok(&add_users(&users, "phys,chem", wire::Association::default(), 0));
    site.catalog = Catalog::load(&mut site.store).unwrap();
    assert_eq!(site.associations(cond("phys,chem", "")).len(), 12_005);
    let before = site.catalog.clone();
    site.ok(&modify("chem", "u3000", max_jobs(1)));
    let [old, new] =
        [&before, &site.catalog].map(|it| it.trees.get(CLUSTER).unwrap().associations());
    assert_eq!(new.written_since(old).count(), 1);
}
