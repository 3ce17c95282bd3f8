//! Singletons against a scan of all jobs, and their cost.

use flurm_base::{JobId, Rng, fnv1a, work};

use crate::test_support::{ALICE, Fixture, ROOT, config, spec};
use crate::{
    Actor, CLUSTER_VERSION_LIMITS, Command, FORMAT_VERSION, Job, JobBase, JobChanges, JobFlags,
    JobSpec, Operation, Reply,
};

/// Two names with the same FNV-1a hash.
const COLLIDING: [&str; 2] = ["costarring", "liquid"];

fn cluster(version: u8) -> Fixture {
    let (mut fixture, mut config) = (Fixture::at(version, 2), config(2));
    config.settings.dependency_work_max = Some(1_000);
    fixture.configure(config);
    fixture
}

fn submission(fixture: &Fixture, uid: u32, name: &str, is_singleton: bool) -> Command {
    let mut spec = JobSpec { uid, name: name.to_owned(), ..spec() };
    spec.requests.dependency = is_singleton.then(|| String::from("singleton"));
    let by = Actor { uid, privileged: false };
    Operation::submit(None, by, Box::new(spec)).at(fixture.now)
}

/// sbatch(1): a singleton waits for the previously launched jobs with the same name and user.
fn is_blocked(fixture: &Fixture, job: &Job) -> bool {
    fixture.cluster.jobs().any(|other| {
        let is_ahead = match other.base {
            JobBase::Pending => other.id < job.id,
            base => !base.is_terminal(),
        };
        is_ahead && other.spec.uid == job.spec.uid && other.spec.name == job.spec.name
    })
}

fn has_completing_namesake(fixture: &Fixture, job: &Job) -> bool {
    let mut completing = fixture.cluster.jobs().filter(|it| it.flags.has(JobFlags::COMPLETING));
    completing.any(|other| other.spec.uid == job.spec.uid && other.spec.name == job.spec.name)
}

fn draw_step(rng: &mut Rng, fixture: &mut Fixture, version: u8) {
    let (name, node) = (COLLIDING[rng.index(0..2)], ["n1", "n2"][rng.index(0..2)]);
    let jobs = fixture.cluster.jobs().filter(|job| !job.is_finished());
    let ids: Vec<JobId> = jobs.map(|job| job.id).collect();
    let Some(id) = rng.pick(&ids).copied().filter(|_| rng.chance(0.75)) else {
        let uid = ALICE.uid + u32::from(rng.chance(0.2));
        fixture.apply(&submission(fixture, uid, name, rng.chance(0.8)));
        return;
    };
    match rng.below(11) {
        0..3 => _ = fixture.schedule(vec![fixture.start_of(id, &[node])]),
        3 => _ = fixture.cancels(id, ROOT),
        4 => _ = fixture.requeues(id),
        5 => _ = fixture.epilog(id, node),
        6 => _ = fixture.holds(id, ROOT),
        7 => _ = fixture.releases(id, ROOT),
        8 => _ = fixture.suspends(id),
        // Earlier versions do not evaluate singletons after a change of name.
        9 if version >= CLUSTER_VERSION_LIMITS => {
            let changes = JobChanges { name: Some(name.to_owned()), ..JobChanges::default() };
            fixture.updates(id, ROOT, changes);
        }
        _ => _ = fixture.ends(id, node, 0),
    }
}

#[test]
fn a_singleton_waits_exactly_while_a_job_of_its_name_and_user_is_ahead() {
    assert_eq!(fnv1a(COLLIDING[0].bytes()), fnv1a(COLLIDING[1].bytes()));
    let mut releases = 0;
    for seed in 0..60 {
        let version = if seed % 4 == 0 { CLUSTER_VERSION_LIMITS - 1 } else { FORMAT_VERSION };
        let (mut rng, mut fixture) = (Rng::from_seed(seed), cluster(version));
        for step in 0..100 {
            let before = fixture.cluster.clone();
            draw_step(&mut rng, &mut fixture, version);
            while fixture.cluster.has_deferred_dependencies() {
                fixture.apply(&Operation::EvaluateDependencies.at(fixture.now));
            }
            for job in fixture.cluster.jobs().filter(|job| job.base == JobBase::Pending) {
                let is_singleton = job.spec.requests.dependency.is_some();
                let waited = before.job(job.id).map_or(is_singleton, |it| it.depends.is_some());
                // Dependents are evaluated when the job ahead has finished completing.
                let is_due = job.depends.is_none() || !has_completing_namesake(&fixture, job);
                if waited && is_due {
                    let (id, waits) = (job.id, job.depends.is_some());
                    assert_eq!(waits, is_blocked(&fixture, job), "seed {seed}, step {step}, {id}");
                    releases += u32::from(!waits && before.job(id).is_some());
                }
            }
        }
    }
    assert!(releases > 30, "{releases}");
}

#[test]
fn the_work_of_a_chain_of_singletons_does_not_grow_with_the_queue() {
    let work = [10, 2_000].map(|count| {
        let mut fixture = cluster(FORMAT_VERSION);
        for _ in 0..count {
            for (name, is_singleton) in [("chain", true), ("other", false)] {
                let command = submission(&fixture, ALICE.uid, name, is_singleton);
                assert!(matches!(fixture.cluster.apply(&command).reply, Reply::Submitted { .. }));
            }
        }
        let cancel =
            Operation::Kill { job: JobId(1), by: ROOT, signal: 9, flags: 0 }.at(fixture.now);
        let commands = [submission(&fixture, ALICE.uid, "chain", true), cancel];
        let work = commands.map(|it| work::limit(u64::MAX, || fixture.cluster.apply(&it)).1);
        let waits = [3, 5].map(|id| fixture.job(JobId(id)).depends.is_some());
        assert_eq!((waits, fixture.cluster.has_deferred_dependencies()), ([false, true], false));
        work
    });
    assert_eq!(work[0], work[1]);
}
