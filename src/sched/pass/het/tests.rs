//! Components start together or wait together.

use flurm_base::JobId;
use flurm_model::{Het, Limit};

use crate::Snapshot;
use crate::plan;
use crate::test_support::{NOW, add_job, cluster, occupy, summary};

/// Adds a hetjob with the given task count per component.
fn add_together(s: &mut Snapshot, tasks: &[u32]) -> JobId {
    let ids = tasks.iter().map(|tasks| add_job(s, *tasks, |_, _| {}));
    let ids: Vec<JobId> = ids.collect();
    for view in &mut s.pending {
        let Some(offset) = ids.iter().position(|id| *id == view.id) else { continue };
        let offset = u32::try_from(offset).unwrap();
        view.het = Some(Box::new(Het { leader: ids[0], offset, members: ids.clone() }));
    }
    ids[0]
}

#[test]
fn components_that_have_room_start_in_one_plan() {
    for planned_max in [0, 100] {
        let mut s = Snapshot { planned_max, ..cluster(&[4, 4, 2]) };
        add_together(&mut s, &[3, 1, 2]);
        let plan = plan(&s);
        assert_eq!(plan.starts.len(), 3, "{:?}", summary(&plan));
        let nodes = plan.starts.iter().map(|start| start.placements[0].node.as_str());
        assert_eq!(nodes.collect::<Vec<_>>(), ["n1", "n2", "n3"], "each has its own");
    }
}

#[test]
fn none_starts_while_one_has_no_room_and_all_wait_for_the_same_time() {
    let mut s = Snapshot { planned_max: 100, ..cluster(&[4, 4]) };
    occupy(&mut s, 1, 4, 20);
    add_together(&mut s, &[4, 4]);
    // Ends before the common start: it fills the gap. The other one would delay it.
    let short = add_job(&mut s, 4, |job, _| job.time_limit = Limit::Max(20));
    add_job(&mut s, 4, |job, _| job.time_limit = Limit::Max(21));
    let plan = plan(&s);
    let started: Vec<JobId> = plan.starts.iter().map(|start| start.job).collect();
    assert_eq!(started, [short], "{:?}", summary(&plan));
    let planned = [JobId(1), JobId(2)].map(|id| plan.planned[&id].start.since(NOW).as_secs() / 60);
    assert_eq!(planned, [20, 20]);
}

#[test]
fn a_job_of_which_a_component_is_held_waits_as_a_whole() {
    let mut s = Snapshot { planned_max: 100, ..cluster(&[4]) };
    add_together(&mut s, &[1, 1]);
    s.pending[1].hold = flurm_model::Hold::User;
    s.pending[1].reason = flurm_model::Reason::HeldUser;
    let plan = plan(&s);
    assert!(plan.starts.is_empty());
    let reasons: Vec<_> = plan.waiting.iter().map(|why| why.reason.text()).collect();
    assert_eq!(reasons, ["JobHeldUser", "JobHeldUser"]);
}
