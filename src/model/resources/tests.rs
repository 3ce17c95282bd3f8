//! Tests of CPU oversubscription and MCS labels.

use crate::test_support::{Fixture, config, spec};
use crate::{Errno, NodeUse, OverSubscribe, Reply, Requests, Size, StartRefusal, job_spec};

/// One node of four CPUs with `OverSubscribe=FORCE:2`.
fn forced() -> Fixture {
    let mut fixture = Fixture::new(1);
    let mut config = config(1);
    config.partitions[0].over_subscribe = OverSubscribe::Force(2);
    fixture.configure(config);
    fixture
}

fn starts(fixture: &mut Fixture, cpus: u32, shared: bool) -> Result<Vec<usize>, StartRefusal> {
    let size = Size { cpus_min: cpus, memory: None, ..Size::default() };
    let id = fixture.try_submit(job_spec! { size, ..spec() }).unwrap();
    let mut start = fixture.start_of(id, &["n1"]);
    let part = &mut start.placements[0];
    (part.cpus, part.memory_mb, part.shared) = (cpus, 0, shared);
    let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    if let Some((_, why)) = refused.first() {
        return Err(*why);
    }
    let allocation = fixture.job(id).allocation.as_ref().unwrap();
    Ok(allocation.shares[0].cores.iter().collect())
}

#[test]
fn two_jobs_have_each_cpu_and_the_emptiest_come_first() {
    let mut fixture = forced();
    assert_eq!(starts(&mut fixture, 1, false), Err(StartRefusal::Shape), "they all share there");
    assert_eq!(starts(&mut fixture, 3, true), Ok(vec![0, 1, 2]));
    assert_eq!(starts(&mut fixture, 2, true), Ok(vec![0, 3]));
    assert_eq!(starts(&mut fixture, 4, true), Err(StartRefusal::Resources));
    assert_eq!(starts(&mut fixture, 3, true), Ok(vec![1, 2, 3]));
    assert_eq!(starts(&mut fixture, 1, true), Err(StartRefusal::Resources));
}

#[test]
fn free_cpus_depend_on_the_oversubscription_factor() {
    // Two of eight CPUs belong to a job that does not oversubscribe.
    let free = |shared: u32, rows: u16| NodeUse::free(8, 2 + shared, shared, rows);
    assert_eq!((free(0, 1), free(0, 3)), (6, 6));
    assert_eq!((free(6, 1), free(6, 2), free(6, 3)), (0, 6, 6));
    assert_eq!((free(10, 2), free(12, 2), free(13, 3)), (2, 0, 5));
}

#[test]
fn labels_are_given_by_user_account_or_group() {
    use crate::{McsLabels, McsRules, McsSelect, Sharing};
    let label = |rules: McsRules, requested: Option<&str>, sharing: Option<Sharing>| {
        let mut fixture = Fixture::new(1);
        let mut config = crate::test_support::config(1);
        config.settings.mcs = rules;
        fixture.configure(config);
        let requests = Requests { mcs_label: requested.map(str::to_owned), ..Requests::default() };
        let (user_name, account) = (Some("alice".into()), Some("science".into()));
        let groups = vec![7, 8];
        let spec =
            job_spec! { requests: requests.into(), sharing, user_name, account, groups, ..spec() };
        fixture.try_submit(spec).map_err(|refusal| refusal.errno).map(|id| {
            let spec = &fixture.cluster.job(id).unwrap().spec;
            (spec.requests.mcs_label.clone(), spec.exclusive_label().map(|_| Sharing::Mcs))
        })
    };
    let rules = |labels: McsLabels| McsRules { labels, ..McsRules::default() };
    let apart = Some(Sharing::Mcs);
    let named = |name: &str| Some(name.to_owned());
    assert_eq!(label(rules(McsLabels::User), None, apart), Ok((named("alice"), apart)));
    assert_eq!(
        label(rules(McsLabels::User), Some("bob"), None),
        Err(Errno::ESLURM_INVALID_MCS_LABEL)
    );
    assert_eq!(label(rules(McsLabels::None), Some("bob"), None), Ok((named("bob"), None)));
    assert_eq!(label(rules(McsLabels::None), None, apart), Ok((None, None)));
    let groups =
        McsLabels::Group(vec![("staff".into(), 6), ("wheel".into(), 8), ("adm".into(), 7)]);
    assert_eq!(label(rules(groups.clone()), None, apart), Ok((named("wheel"), apart)));
    assert_eq!(label(rules(groups.clone()), Some("adm"), None), Ok((named("adm"), None)));
    assert_eq!(label(rules(groups), Some("staff"), None), Err(Errno::ESLURM_INVALID_MCS_LABEL));
    let all = McsRules {
        enforced: true,
        select: McsSelect::Always,
        labels: McsLabels::Account,
        ..McsRules::default()
    };
    assert_eq!(label(all, None, None), Ok((named("science"), apart)));
}
