//! Federations and their members.

use flurm_wire::dbd::{ClusterCond, FederationCond, Updated, update_kinds};

use super::*;
use crate::catalog::changes_federations;
use crate::write::{Operation, Write};

const FLAGS_NOT_SET: u32 = 1 << 28;
const DRAIN: u32 = 0x11;

fn cluster(name: &str) -> wire::Cluster {
    wire::Cluster { name: Some(name.into()), ..Default::default() }
}

fn federation(name: &str, clusters: &str) -> wire::Federation {
    let cluster_list = names(clusters).map(|all| all.iter().map(|it| cluster(it)).collect());
    wire::Federation { present: (), name: Some(name.into()), flags: FLAGS_NOT_SET, cluster_list }
}

fn named(list: &str) -> FederationCond {
    FederationCond { federation_list: names(list), ..Default::default() }
}

fn add(name: &str, clusters: &str) -> M {
    M::DbdAddFederations(listing(vec![federation(name, clusters)]))
}

fn assign(name: &str, clusters: &str) -> M {
    M::DbdModifyFederations(Box::new(Modify { cond: named(name), rec: federation("", clusters) }))
}

fn cluster_cond(list: &str) -> ClusterCond {
    ClusterCond { cluster_list: names(list), ..Default::default() }
}

fn set(clusters: &str, rec: wire::Cluster) -> M {
    M::DbdModifyClusters(Box::new(Modify { cond: cluster_cond(clusters), rec }))
}

fn member_of(name: &str) -> wire::Cluster {
    wire::Cluster { fed_name: Some(name.into()), ..Default::default() }
}

fn state(fed_state: u32) -> wire::Cluster {
    wire::Cluster { fed_state, ..Default::default() }
}

fn features(list: &str) -> wire::Cluster {
    wire::Cluster { fed_feature_list: Some(names(list).unwrap_or_default()), ..Default::default() }
}

impl Site {
    /// The slurmctld of `alpha`, and the flurmctlds of `a`, `b` and `c`.
    fn with_clusters() -> Self {
        let mut site = Self::new();
        for name in ["a", "b", "c"] {
            site.register(name, name, true).unwrap();
        }
        site
    }

    fn register(&mut self, cluster: &str, host: &str, can_federate: bool) -> Result<(), Refusal> {
        let operation = Operation::Register {
            host: host.into(),
            port: 6817,
            flags: 0,
            cluster_id: 0,
            can_federate,
        };
        let write = Write::of_daemon(cluster, Time::from_secs(1000), operation);
        self.write(|catalog, cx, store| write.apply(cx.settings, catalog, store)).unwrap().map(drop)
    }

    fn federations(&mut self, cond: FederationCond) -> Vec<wire::Federation> {
        let Ok(M::DbdGotFederations(list)) = self.ask(&M::DbdGetFederations(Box::new(cond))) else {
            panic!()
        };
        list.records.unwrap()
    }

    fn clusters(&mut self, cond: ClusterCond) -> Vec<wire::Cluster> {
        let Ok(M::DbdGotClusters(list)) = self.ask(&M::DbdGetClusters(Box::new(cond))) else {
            panic!()
        };
        list.records.unwrap()
    }

    /// Returns each member as `name:id:state`.
    fn members(&mut self, federation: &str) -> String {
        let members = self.federations(named(federation)).remove(0).cluster_list.unwrap();
        let line =
            |it: wire::Cluster| format!("{}:{}:{:x}", it.name.unwrap(), it.fed_id, it.fed_state);
        Vec::from_iter(members.into_iter().map(line)).join(" ")
    }

    /// Returns the clusters whose controllers get a federation update for `change`.
    fn updated_by(&mut self, change: impl FnOnce(&mut Self)) -> String {
        let before = self.catalog.clone();
        change(self);
        let is_updated = |name: &&str| {
            let updates = self.catalog.updates_since(&before, name, Release::NEWEST);
            updates.iter().any(|it| it.kind == update_kinds::UPDATE_FEDS)
        };
        Vec::from_iter([CLUSTER, "a", "b", "c"].into_iter().filter(is_updated)).join(" ")
    }
}

#[test]
fn members_keep_their_id_and_state_and_others_get_a_free_id() {
    let mut site = Site::with_clusters();
    site.ok(&add("Fed", "a,b"));
    site.ok(&set("b", state(DRAIN)));
    site.ok(&assign("fed", "-a"));
    assert_eq!(site.members("fed"), "b:2:11");
    site.ok(&assign("fed", "+c"));
    assert_eq!(site.members("fed"), "b:2:11 c:1:1");
    site.ok(&assign("fed", "b,a"));
    assert_eq!(site.members("fed"), "a:3:1 b:2:11");

    site.ok(&add("other", ""));
    site.ok(&set("b", member_of("other")));
    site.ok(&set("c", wire::Cluster { fed_state: 2, ..member_of("other") }));
    assert_eq!([site.members("fed"), site.members("other")], ["a:3:1", "b:1:1 c:2:2"]);
    site.ok(&set("b", wire::Cluster { fed_state: DRAIN, ..member_of("") }));
    let left = site.clusters(cluster_cond("b")).remove(0);
    assert_eq!((left.fed_name.as_deref(), left.fed_id, left.fed_state), (Some(""), 0, 0));
}

#[test]
fn a_drain_report_does_not_overwrite_a_later_state() {
    let (drained, left) = (state(0x12), wire::Cluster { fed_state: 0x32, ..member_of("") });
    for (current, after_drained, after_left) in [
        (1, " b:2:1", " b:2:1"),
        (2, " b:2:2", " b:2:2"),
        (DRAIN, " b:2:12", " b:2:11"),
        (0x31, " b:2:31", ""),
    ] {
        for (report, expected) in [(&drained, after_drained), (&left, after_left)] {
            let mut site = Site::with_clusters();
            site.ok(&add("fed", "a,b"));
            site.ok(&set("b", state(current)));
            site.send(&set("b", report.clone()));
            assert_eq!(site.members("fed"), format!("a:1:1{expected}"));
        }
    }
}

#[test]
fn removing_a_federation_or_a_cluster_ends_the_membership() {
    let mut site = Site::with_clusters();
    site.ok(&add("fed", "a,b"));
    site.ok(&M::DbdRemoveClusters(Box::new(cluster_cond("a"))));
    site.register("a", "a", false).unwrap();
    assert_eq!(site.members("fed"), "b:2:1");
    let remove = M::DbdRemoveFederations(Box::new(named("fed")));
    site.ok(&remove);
    assert_eq!(site.federations(named("")), []);
    assert_eq!(site.clusters(cluster_cond("b"))[0].fed_id, 0);
    assert_eq!(site.send(&remove), Errno::SLURM_NO_CHANGE_IN_DATA);
}

#[test]
fn a_query_by_cluster_lists_every_member_after_a_reload() {
    let mut site = Site::with_clusters();
    [add("fed", "a,b"), add("other", "c"), set("b", features("gpu"))]
        .iter()
        .for_each(|request| site.ok(request));
    site.catalog = Catalog::load(&mut site.store).unwrap();
    site.become_user("ann");
    let of = |list| FederationCond { cluster_list: names(list), ..Default::default() };
    assert_eq!(site.federations(of(CLUSTER)), []);
    let [found] = &site.federations(of("a"))[..] else { panic!() };
    let [_, b] = found.cluster_list.as_deref().unwrap() else { panic!() };
    assert_eq!((b.control_host.as_deref(), b.control_port, b.flags), (Some("b"), 6817, 0));
    assert_eq!((b.rpc_version, &b.fed_feature_list), (Release::NEWEST.version(), &names("gpu")));
    let cond = ClusterCond { federation_list: names("other"), ..Default::default() };
    assert_eq!(Vec::from_iter(site.clusters(cond).into_iter().flat_map(|it| it.name)), ["c"]);
}

#[test]
fn features_are_replaced_added_and_removed() {
    let mut site = Site::with_clusters();
    for (change, expected) in
        [("z,Big", "big,z"), ("+gpu,+z", "big,gpu,z"), ("-big", "gpu,z"), ("x", "x"), ("", "")]
    {
        site.ok(&set("a", features(change)));
        assert_eq!(site.clusters(cluster_cond("a"))[0].fed_feature_list, names(expected));
    }
    let many = Vec::from_iter((0..257).map(|nth| format!("f{nth}"))).join(",");
    assert_eq!(site.send(&set("a", features(&many))), Errno::SLURM_ERROR);
}

#[test]
fn a_federation_has_at_most_63_clusters() {
    let mut site = Site::with_clusters();
    site.ok(&add("fed", ""));
    let member = |nth| wire::Cluster { name: Some(format!("c{nth}")), ..member_of("fed") };
    site.ok(&M::DbdAddClusters(listing((1..=63).map(member).collect())));
    assert_eq!(site.clusters(cluster_cond("c63"))[0].fed_id, 63);
    for request in [assign("fed", "+a"), M::DbdAddClusters(listing(vec![member(64)]))] {
        assert_eq!(site.send(&request), Errno::ESLURM_FED_CLUSTER_MAX_CNT);
    }
    site.ok(&assign("fed", "-c7,+c63,+a"));
    assert_eq!(site.clusters(cluster_cond("a"))[0].fed_id, 7);
}

#[test]
fn invalid_and_unauthorized_requests_change_nothing() {
    let mut site = Site::with_clusters();
    site.ok(&M::DbdAddFederations(listing(vec![federation("f", ""), federation("g", "")])));
    let both = M::DbdAddFederations(listing(vec![federation("h", "a"), federation("i", "a")]));
    let refused = [
        (both, Errno::ESLURM_FED_CLUSTER_MULTIPLE_ASSIGNMENT),
        (assign("f,g", "a"), Errno::ESLURM_FED_CLUSTER_MULTIPLE_ASSIGNMENT),
        (assign("", "a"), Errno::ESLURM_FED_CLUSTER_MULTIPLE_ASSIGNMENT),
        (assign("f", "a,missing"), Errno::ESLURM_INVALID_CLUSTER_NAME),
        (assign("f", ""), Errno::SLURM_NO_CHANGE_IN_DATA),
        (add("", ""), Errno::ESLURM_BAD_NAME),
        (set("a", member_of("missing")), Errno::ESLURM_BAD_NAME),
        (set("a", state(3)), Errno::SLURM_ERROR),
    ];
    refused.iter().for_each(|(request, errno)| assert_eq!(site.send(request), *errno));
    site.ok(&modify_user("ann", wire::User { admin_level: 2, ..Default::default() }));
    site.become_user("ann");
    let remove = M::DbdRemoveFederations(Box::new(named("f")));
    for request in [add("h", ""), assign("f", "a"), set("a", features("x")), remove] {
        assert!(changes_federations(&request));
        assert_eq!(site.send(&request), Errno::ESLURM_ACCESS_DENIED);
    }
    assert!(!changes_federations(&M::DbdAddClusters(listing(vec![cluster("d")]))));
}

#[test]
fn slurmctld_neither_joins_a_federation_nor_registers_for_a_member() {
    let mut site = Site::with_clusters();
    assert_eq!(site.send(&add("fed", "a,alpha")), Errno::ESLURM_NOT_SUPPORTED);
    site.ok(&add("fed", "a"));
    assert_eq!(site.send(&set(CLUSTER, member_of("fed"))), Errno::ESLURM_NOT_SUPPORTED);
    let refusal = site.register("a", "other", false).unwrap_err().to_string();
    assert!(refusal.contains("its controller is slurmctld"), "{refusal}");
    assert_eq!(site.clusters(cluster_cond("a"))[0].control_host.as_deref(), Some("a"));
    site.register(CLUSTER, "c1", true).unwrap();
    site.ok(&set(CLUSTER, member_of("fed")));
}

#[test]
fn present_and_former_members_get_updates() {
    let mut site = Site::with_clusters();
    let changes = [
        (add("fed", "a,b"), "a b"),
        (set("b", state(DRAIN)), "a b"),
        (set("a", features("gpu")), "a b"),
        (set("c", features("gpu")), ""),
        (assign("fed", "-b,+c"), "a b c"),
    ];
    for (request, clusters) in changes {
        assert_eq!(site.updated_by(|site| site.ok(&request)), clusters);
    }
    let moves = |site: &mut Site| site.register("c", "c2", true).unwrap();
    assert_eq!([site.updated_by(moves), site.updated_by(moves)], ["a c", ""]);

    let before = site.catalog.clone();
    site.ok(&M::DbdRemoveFederations(Box::new(named("fed"))));
    let updates = site.catalog.updates_since(&before, "a", Release::NEWEST);
    assert_eq!(updates[0].records, Updated::Federations(Some(Vec::new())));
}
