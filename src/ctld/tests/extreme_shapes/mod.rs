//! Sends extreme and combined shape requests through admission, node selection and step placement.
//!
//! No operation may panic or exceed its budget, and no core, device or memory may be given twice.
//! `PROPTEST_RNG_SEED` selects other cases and `PROPTEST_CASES` their number. `EVERY=1`, as in
//! `ci/test --deep`, raises the default.

mod exclusive;
mod leader;
mod requests;
mod site;

use std::panic::{AssertUnwindSafe, catch_unwind};

use flurm_base::Rng;
use flurm_model::shape::layout::{Distribution, Layout};
use flurm_wire::records::{JobDesc, StepCreate};
use flurm_wire::{Message, Release};

use self::leader::{Leader, Totals};
use crate::variable;

const CASES: u64 = 48;
const CASES_DEEP: u64 = 512;
const JOBS_PER_CASE: usize = 16;
const STEPS_PER_JOB: usize = 12;

fn pick<T: Copy>(rng: &mut Rng, values: &[T]) -> T {
    *rng.pick(values).expect("a list of choices is not empty")
}

/// Runs one case, and describes its configuration and accepted requests in `log`.
fn run(rng: &mut Rng, totals: &mut Totals, log: &mut Vec<String>) {
    let site = site::draw(rng);
    log.push(site.slurm_conf.clone());
    let mut leader = Leader::new(&site, totals);
    for _ in 0..JOBS_PER_CASE {
        let release = if rng.chance(0.5) { Release::NEWEST } else { pick(rng, &Release::ALL) };
        let mut send = |leader: &mut Leader<'_>, (message, options)| {
            log.push(format!("{release:?} {options}"));
            match leader.request(release, &message) {
                Some(reply) => log.push(format!("  {reply:?}")),
                None => drop(log.pop()),
            }
        };
        send(&mut leader, requests::job(rng));
        for job in leader.schedule() {
            for _ in 0..STEPS_PER_JOB {
                send(&mut leader, requests::step(rng, job));
            }
            exclusive::check_jobs(&site, &leader.cluster);
            exclusive::check_steps(&site, &leader.cluster, job);
        }
        let unfinished = leader.cluster.jobs().filter(|job| !job.is_finished());
        for job in unfinished.map(|job| job.id).filter(|_| rng.chance(0.2)).collect::<Vec<_>>() {
            send(&mut leader, requests::cancel(job));
        }
    }
    assert_eq!(leader.cluster.check(), Ok(()));
}

#[test]
fn extreme_shapes_take_bounded_work_and_exclusive_resources() {
    let seed = variable("PROPTEST_RNG_SEED", 1);
    let cases = if variable("EVERY", 0) == 0 { CASES } else { CASES_DEEP };
    let cases = variable("PROPTEST_CASES", cases);
    let (mut totals, mut failed) = (Totals::default(), Vec::new());
    for case in 0..cases {
        let (mut rng, mut log) = (Rng::from_seed(seed).child_at("case", case), Vec::new());
        if catch_unwind(AssertUnwindSafe(|| run(&mut rng, &mut totals, &mut log))).is_err() {
            eprintln!("case {case}:\n{}", log.join("\n"));
            failed.push(case);
        }
    }
    println!("{totals:?}");
    assert!(failed.is_empty(), "seed {seed}: cases {failed:?} failed");
    assert!(totals.selected.min(totals.placed) >= cases, "too few requests succeed: {totals:?}");
}

#[test]
fn work_for_overcommitted_planes_does_not_depend_on_the_task_count() {
    let mut layout = Layout::new(180_003, Distribution::from_bits(requests::PLANE), [(4, 1); 3]);
    layout.plane_size = Some(2);
    let (counts, _) = flurm_base::work::limit(100, || layout.counts());
    assert_eq!(counts, Some(vec![60_002, 60_001, 60_000]));
}

/// Slurm 26.05 runs `srun --overlap` in `salloc -N2 --gpus=4` on two nodes of two GPUs.
#[test]
fn an_overlapping_step_runs_in_a_job_with_a_gpu_total_on_several_nodes() {
    let (site, mut totals) = (site::with_two_gpus_on_two_nodes(), Totals::default());
    let mut leader = Leader::new(&site, &mut totals);
    let gpus = Some(String::from("gres:gpu:4"));
    let (work_dir, tres_per_job) = (Some("/".into()), gpus.clone().map(Into::into));
    let job = JobDesc { min_nodes: 2, work_dir, tres_per_job, ..JobDesc::default() };
    leader.request(Release::NEWEST, &Message::RequestResourceAllocation(job.into())).unwrap();
    let job = leader.schedule()[0];
    let (flags, first) = (flurm_model::step_flags::OVERLAP, requests::plain_step(job));
    let step = StepCreate {
        min_nodes: 2,
        num_tasks: 2,
        cpu_count: 2,
        flags,
        tres_per_step: gpus,
        ..first
    };
    assert!(leader.request(Release::NEWEST, &Message::RequestJobStepCreate(step.into())).is_some());
}
