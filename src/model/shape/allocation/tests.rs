//! `apply` verifies the scheduler's selection. tests/corpus checks the selection itself.

use flurm_base::JobId;

use crate::test_support::Fixture;
use crate::{Chosen, GresHeld, Operation};

fn cores(cores: &[usize]) -> Chosen {
    Chosen { cores: cores.iter().copied().collect(), gres: Vec::new() }
}

/// Starts a one-CPU job for each selection, in one command, and returns what each got.
fn start(site: &mut Fixture, selections: &[Chosen]) -> Vec<Chosen> {
    let jobs: Vec<JobId> = selections.iter().map(|_| site.submits()).collect();
    let starts = jobs.iter().map(|job| site.start_of(*job, &["n1"])).collect();
    let selected = selections.iter().map(|one| vec![one.clone()]).collect();
    site.apply(
        &Operation::Schedule { starts, selected, reasons: Vec::new(), submission: None }
            .at(site.now),
    );
    let shares = jobs.iter().map(|job| &site.job(*job).allocation.as_ref().unwrap().shares[0]);
    shares.map(|share| Chosen { cores: share.cores.clone(), gres: share.gres.clone() }).collect()
}

#[test]
fn each_start_gets_its_selected_cores_unless_they_are_taken() {
    let got = start(&mut Fixture::new(1), &[cores(&[3]), cores(&[3]), cores(&[2])]);
    assert_eq!(got, [cores(&[3]), cores(&[0]), cores(&[2])]);
}

#[test]
fn selection_that_contradicts_its_placement_is_replaced() {
    let gpu = GresHeld { name: "gpu".into(), kind: None, count: 1, devices: vec![0] };
    for wrong in
        [cores(&[]), cores(&[1, 2]), cores(&[99]), Chosen { gres: vec![gpu], ..cores(&[1]) }]
    {
        assert_eq!(start(&mut Fixture::new(1), &[wrong]), [cores(&[0])]);
    }
}
