//! The mirror of associations.conf.

use flurm_conf::associations::parse;

use super::*;

const FILE: &str = "\
QOS - high:Priority=9:Preempt=normal:Flags=DenyOnLimit:PreemptMode=requeue
Resource - sim:Server=flex:Count=10:Allowed=50
Cluster - alpha:QOS='normal,high'
Parent - root
Account - sci:MaxJobs=7:GrpTRES=gres/gpu=4
Parent - sci
Account - phys:QOS='-high'
Parent - phys
User - ann:AdminLevel=Operator:Coordinator=sci:DefaultWCKey=x:WCKeys=x,y
";

fn import(site: &mut Site, text: Option<&str>) {
    let file =
        text.map(|text| parse(&|_: &str| Ok(text.to_owned()), "a.conf").unwrap().associations);
    site.write(|catalog, cx, _| catalog.import(cx, CLUSTER, file.as_ref()));
}

#[test]
fn file_replaces_the_entities_and_keeps_their_ids() {
    let mut site = Site::new();
    let id = site.association("phys", "ann").id;
    import(&mut site, Some(FILE));
    let ann = site.association("phys", "ann");
    assert_eq!((ann.id, ann.max_jobs, ann.is_def, ann.qos_list), (id, 7, 1, names("1")));
    assert_eq!(site.association("sci", "").grp_tres.as_deref(), Some("1001=4"));
    assert_eq!(site.catalog.user_names(), ["ann", "root"]);
    assert_eq!(site.associations(AssocCond::default()).len(), 5);
    assert_eq!(site.catalog.default_wckey(CLUSTER, "ann").as_deref(), Some("x"));
    let Ok(M::DbdGotQos(qos)) = site.ask(&M::DbdGetQos(Box::default())) else { panic!() };
    let [_, high] = &qos.records.unwrap()[..] else { panic!("`low` is still there") };
    assert_eq!((high.id, high.priority, high.flags, high.preempt_mode), (2, 9, 1 << 6, 2));
    let Ok(M::DbdGotRes(resources)) = site.ask(&M::DbdGetRes(Box::default())) else { panic!() };
    assert!(resources.records.unwrap().iter().map(|it| (it.count, it.allocated)).eq([(10, 50)]));

    let version = site.catalog.version();
    import(&mut site, Some(FILE));
    assert_eq!(site.catalog.version(), version);
    site.become_user("ann");
    assert!(site.catalog.is_operator(&site.caller));
    assert_eq!(Vec::from_iter(site.catalog.coordinated_accounts(&site.caller)), ["phys", "sci"]);
}

#[test]
fn changes_are_refused_until_the_file_is_gone() {
    let mut site = Site::registered();
    import(&mut site, Some(FILE));
    site.catalog = Catalog::load(&mut site.store).unwrap();
    assert_eq!(site.send(&modify("sci", "", max_jobs(1))), Errno::ESLURM_DISABLED);
    import(&mut site, None);
    site.ok(&modify("sci", "", max_jobs(1)));
    assert_eq!(site.association("phys", "ann").max_jobs, 1);
}
