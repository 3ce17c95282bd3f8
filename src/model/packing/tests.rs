//! Tests of packing. The reference is a cluster that applies the same commands unpacked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use flurm_base::spill::{SpillStore, SpilledText};
use flurm_base::{JobId, RequestKey, Rng, Time, codec, work};
use proptest::prelude::*;

use super::texts::RESIDENT_BYTES_MAX;
use super::{PackedBatch, Packing, delta};
use crate::test_support::{ALICE, Fixture, config, spec};
use crate::{
    Actor, Batch, CLUSTER_VERSION_PACKING, Cluster, Command, FORMAT_VERSION, JobChanges, JobSpec,
    Operation, Queue, Record, Recording, Reply, RequestId, SnapshotDecoder, Storage, job_spec,
    store_flags,
};

/// A fixture whose accounting stores scripts and environments.
fn recording_fixture() -> Fixture {
    let (mut fixture, mut config) = (Fixture::new(2), config(2));
    let flags = store_flags::SCRIPT | store_flags::ENVIRONMENT;
    config.settings.recording =
        Recording { storage: Storage::Embedded, backlog_max: 10_000, flags, completions: false };
    fixture.configure(config);
    fixture
}

/// Lines of 64 bytes that no other seed has.
fn lines(seed: u64, count: usize) -> Vec<String> {
    let mut rng = Rng::from_seed(seed);
    (0..count).map(|n| format!("V{n:05}=/{:056x}", u128::from(rng.next_u64()).pow(2))).collect()
}

fn with_batch(script: String, environment: Vec<String>) -> JobSpec {
    let batch = Batch { script, environment: environment.into(), ..Batch::default() };
    JobSpec { batch: Some(Arc::new(batch)), ..spec() }
}

/// A job of a workflow: 6 KB of environment and 4 KB of script, which name its directory.
pub(crate) fn workflow_job(workflow: u64, number: u64) -> JobSpec {
    let name = format!("sample_{number}");
    let work_dir = format!("/scratch/{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mut environment = lines(2 * workflow, 92);
    environment.insert(7, format!("PWD={work_dir}"));
    environment.extend([format!("SLURM_SUBMIT_DIR={work_dir}"), format!("SLURM_JOB_NAME={name}")]);
    let body = lines(2 * workflow + 1, 62).join("\n");
    let script = format!("#!/bin/sh\ncd {work_dir}\n{body}\necho {name}\n");
    JobSpec { name, work_dir, ..with_batch(script, environment) }
}

fn submission(at: Time, spec: JobSpec) -> Command {
    let by = Actor { uid: spec.uid, privileged: false };
    Operation::submit(None, by, Box::new(spec)).at(at)
}

/// Returns the log entry that a leader would propose.
fn entry(cluster: &Cluster, command: &Command) -> Vec<u8> {
    let packed = cluster.pack(command, Packing::Incremental);
    packed.as_ref().unwrap_or(command).encode_for(cluster).unwrap()
}

/// Submits a job through a log entry, without checking the invariants. Returns the entry's size.
fn submit(fixture: &mut Fixture, spec: JobSpec) -> usize {
    let entry = entry(&fixture.cluster, &submission(fixture.now, spec));
    let reply = fixture.cluster.apply(&Command::decode(&entry).unwrap()).reply;
    assert!(matches!(reply, Reply::Submitted { .. }), "{reply:?}");
    entry.len()
}

fn batch_of(cluster: &Cluster, id: u32) -> Option<Arc<Batch>> {
    cluster.batch_of(&cluster.job(JobId(id)).unwrap().spec)
}

fn golden_spec(number: u8) -> JobSpec {
    let (head, variables) = ("# padding\n".repeat(60), vec!["PATH=/usr/bin:/bin".to_owned(); 25]);
    with_batch(
        format!("{head}echo {number} ü\n"),
        [variables, vec![format!("N={number}")]].concat(),
    )
}

/// Two jobs, of which the second has deltas against the first.
pub(crate) fn golden_cluster(version: u8) -> Cluster {
    let mut fixture = Fixture::golden();
    fixture.finalize(version);
    (1..=2).for_each(|number| _ = submit(&mut fixture, golden_spec(number)));
    fixture.cluster
}

pub(crate) fn check_golden_cluster(cluster: &Cluster) {
    assert_eq!(cluster.check(), Ok(()));
    (1..=2).for_each(|id| assert_eq!(batch_of(cluster, id.into()), golden_spec(id).batch));
}

/// A submission with a new script, and a delta for its environment.
pub(crate) fn golden_command() -> Command {
    let mut spec = golden_spec(3);
    Arc::make_mut(spec.batch.as_mut().unwrap()).script = "#".repeat(600);
    let cluster = golden_cluster(FORMAT_VERSION);
    cluster.pack(&submission(Time::from_micros(1_234_567), spec), Packing::Incremental).unwrap()
}

/// Texts from few lines, so that two of them share lines, parts of lines and parts of characters.
fn related_text() -> impl Strategy<Value = String> {
    let line =
        "(common prefix é|common prefix è)?[aéè:,0]{0,3}(é common suffix|ũ common suffix)?[\n\0]?";
    prop::collection::vec(line, 0..12).prop_map(|lines| lines.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(600))]

    #[test]
    fn a_delta_restores_its_text(base in related_text(), text in related_text()) {
        prop_assert_eq!(delta::decode(&base, &delta::encode(&base, &text)), Some(text));
    }

    #[test]
    fn malformed_input_does_not_panic(text in "\0?(~|#|[0-9a-f]{32}|[0-9]{1,21}[,:]|é|\\+){0,9}") {
        let length = delta::decode("éééééé", &text).map_or(0, |decoded| decoded.len());
        prop_assert!(length < 20 * (text.len() + 1));
        let spec = with_batch(text, Vec::new());
        prop_assert!(Fixture::new(0).cluster.batch_of(&spec).is_some());
    }
}

#[test]
fn a_delta_grows_with_the_edit_and_not_with_the_text() {
    let base = lines(1, 1_000);
    let size = |edit: fn(&mut Vec<String>), separator: &str| {
        let mut edited = base.clone();
        edit(&mut edited);
        delta::encode(&base.join(separator), &edited.join(separator)).len()
    };
    let in_one_place: [fn(&mut Vec<String>); 4] = [
        |lines| lines[500].insert(30, '!'),
        |lines| drop(lines.remove(500)),
        |lines| lines.insert(500, "new".into()),
        |lines| drop(lines.drain(300..700)),
    ];
    for edit in in_one_place {
        assert!(["\n", "\0", " "].iter().all(|separator| size(edit, separator) < 48));
    }
    assert!(size(|lines| lines.rotate_left(333), "\n") < 128);
    assert!(size(|lines| lines.iter_mut().step_by(10).for_each(|it| it.push('!')), "\0") < 2_000);
}

#[test]
fn encoding_takes_linear_work() {
    const BYTES: usize = 1 << 15;
    let patterns = ["a", "\n", "ab\n", "aaaaaaaaaaaaaaaa\n", "aaaaaaaaaaaaaaab\n"];
    let mut texts = patterns.map(|it| it.repeat(BYTES / it.len())).to_vec();
    texts.push(format!("aaaaaaaaaaaaaaaa\n{}", "x".repeat(BYTES)));
    texts.push("aaaaaaaaaaaaaaaa\ny\n".repeat(BYTES / 19));
    for (base, text) in texts.iter().flat_map(|base| texts.iter().map(move |text| (base, text))) {
        let (delta, _) = work::limit(16 * BYTES as u64, || delta::encode(base, text));
        assert!(delta::decode(base, &delta).as_ref() == Some(text));
    }
}

#[test]
fn the_search_for_one_command_is_bounded() {
    let large = |seed| with_batch(lines(seed, 500).join("\n"), vec!["A=1".into()]);
    let mut fixture = Fixture::new(2);
    (0..8).for_each(|seed| _ = submit(&mut fixture, large(seed)));
    let work_for = |count: u64| {
        let (at, specs) = (fixture.now, (100..100 + count).map(large).collect());
        let command =
            Operation::SubmitHet { key: None, by: ALICE, specs, client: None, submit_key: None }
                .at(at);
        work::limit(u64::MAX, || fixture.cluster.pack(&command, Packing::Incremental)).1
    };
    assert!(work_for(1) > 0 && work_for(20) == work_for(40));
}

fn draw_spec(rng: &mut Rng) -> JobSpec {
    let mut spec = workflow_job(rng.below(3), rng.below(4));
    let batch = Arc::make_mut(spec.batch.as_mut().unwrap());
    match rng.below(9) {
        0 => batch.script = "#!/bin/sh\n".into(),
        1 => batch.environment = Vec::new().into(),
        2 => batch.environment.extend(lines(rng.below(3) + 10, 12)),
        3 => batch.environment.extend([String::new(), "A=\n\u{10ff80}".into(), String::new()]),
        4 => batch.environment.push("NUL=\0".into()),
        5 => *batch = Batch { script: "\x001:a2:b\0".into(), ..Batch::default() },
        6 => batch.script.push('\0'),
        _ => batch.argv = vec![rng.below(2).to_string()],
    }
    JobSpec { uid: ALICE.uid + rng.below(2) as u32, ..spec }
}

fn draw_command(rng: &mut Rng, fixture: &Fixture) -> Command {
    let (at, by) = (fixture.now, Actor { uid: 0, privileged: true });
    let ids: Vec<JobId> = fixture.cluster.jobs().map(|job| job.id).collect();
    let job = rng.pick(&ids).copied().unwrap_or(JobId(1));
    match rng.below(10) {
        0..3 => Operation::Kill { job, by, signal: 9, flags: 0 }.at(at),
        3 => Operation::Purge.at(at),
        4 => {
            let changes = JobChanges { nice: Some(rng.below(3) as i32), ..JobChanges::default() };
            Operation::update(job, by, Box::new(changes)).at(at)
        }
        5 => {
            let specs = [(); 2].map(|()| JobSpec { uid: ALICE.uid, ..draw_spec(rng) }).to_vec();
            Operation::SubmitHet { key: None, by, specs, client: None, submit_key: None }.at(at)
        }
        6 => {
            let request = RequestId::new(0, RequestKey([rng.below(9) as u8; 16]));
            request.opening(at, Vec::new(), Some(submission(at, draw_spec(rng))))
        }
        7 => submission(at, job_spec! { partitions: vec!["none".into()], ..draw_spec(rng) }),
        _ => submission(at, draw_spec(rng)),
    }
}

#[test]
fn packed_commands_have_the_effects_of_plain_ones() {
    for seed in 0..4 {
        let (mut rng, mut packed) = (Rng::from_seed(seed), recording_fixture());
        let mut submitted = BTreeMap::new();
        let mut plain = packed.clone();
        for _ in 0..80 {
            packed.passes(100);
            let command = draw_command(&mut rng, &packed);
            let entry = entry(&packed.cluster, &command);
            assert_eq!(packed.apply(&Command::decode(&entry).unwrap()), plain.apply(&command));
            submitted.extend(plain.cluster.jobs().map(|job| (job.id, job.spec.batch.clone())));
            for job in packed.cluster.jobs() {
                assert!(packed.cluster.batch_of(&job.spec) == submitted[&job.id], "seed {seed}");
            }
        }
        let records = |fixture: &Fixture| -> Vec<Arc<Record>> {
            let all = fixture.cluster.outbox(Queue::Accounting).after(0);
            // The reference takes a batch that looks packed for one.
            let is_compared = |record: &Arc<Record>| match &**record {
                Record::Script { batch, .. } => batch.script.len() > 9,
                _ => false,
            };
            all.map(|(_, record)| record.clone()).filter(is_compared).collect()
        };
        assert!(records(&packed) == records(&plain) && records(&plain).len() > 10);
        let restored = Cluster::restore(&packed.cluster.snapshot()).unwrap();
        assert!(restored == packed.cluster && restored.snapshot() == packed.cluster.snapshot());
        assert_eq!(
            (restored.check(), restored.data_bytes()),
            (Ok(()), packed.cluster.data_bytes())
        );
        for id in Vec::from_iter(restored.jobs().map(|job| job.id)) {
            packed.cluster.remove_job(packed.now, id);
        }
        assert_eq!(packed.cluster.data_bytes(), 0);
    }
}

#[test]
fn nothing_is_packed_before_its_cluster_version() {
    let mut old = Fixture::at(CLUSTER_VERSION_PACKING - 1, 2);
    assert_eq!(
        old.cluster.pack(&submission(old.now, workflow_job(0, 0)), Packing::Incremental),
        None
    );
    assert!(golden_command().encode_for(&old.cluster).is_err());
    assert!(matches!(old.apply(&golden_command()).reply, Reply::Refused(_)));
}

#[test]
fn a_command_whose_base_is_gone_is_stale_and_leaves_no_receipt() {
    let mut fixture = Fixture::new(2);
    submit(&mut fixture, workflow_job(0, 0));
    let (at, request) = (fixture.now, RequestId::new(ALICE.uid, RequestKey([1; 16])));
    let command = request.opening(at, Vec::new(), Some(submission(at, workflow_job(0, 1))));
    let [incremental, whole] = [Packing::Incremental, Packing::SelfContained]
        .map(|packing| fixture.cluster.pack(&command, packing).unwrap());
    assert!(incremental.requires_texts() && !whole.requires_texts());
    fixture.cluster.remove_job(at, JobId(1));
    let before = fixture.cluster.snapshot();
    assert_eq!(fixture.apply(&incremental).reply, Reply::Stale);
    assert!(fixture.cluster.snapshot() == before);
    assert!(matches!(fixture.apply(&whole).reply, Reply::Submitted { job: JobId(2), .. }));
    assert!(batch_of(&fixture.cluster, 2) == workflow_job(0, 1).batch);
}

#[test]
fn another_users_jobs_change_neither_the_entry_nor_the_charge() {
    let other = |number| JobSpec { uid: ALICE.uid + 1, ..workflow_job(0, number) };
    let (mut alone, mut beside) = (recording_fixture(), recording_fixture());
    (0..2).for_each(|number| _ = submit(&mut beside, other(number)));
    let [alone, beside] = [&mut alone, &mut beside].map(|fixture| {
        let command = submission(fixture.now, workflow_job(0, 0));
        let growth = fixture.cluster.data_growth(&command, |_| 0);
        let entry = entry(&fixture.cluster, &command);
        submit(fixture, workflow_job(0, 0));
        (growth, entry, fixture.cluster.user_data_bytes(ALICE.uid))
    });
    assert!(alone == beside);
}

#[test]
fn a_forged_reference_does_not_reach_another_users_text() {
    let mut fixture = Fixture::new(2);
    submit(&mut fixture, workflow_job(0, 0));
    let stored = fixture.job(JobId(1)).spec.batch.clone();
    assert!(PackedBatch::of(stored.as_ref().unwrap()).is_some());
    let forged = JobSpec { uid: ALICE.uid + 1, batch: stored.clone(), ..spec() };
    submit(&mut fixture, forged.clone());
    assert_eq!(batch_of(&fixture.cluster, 2), stored);
    assert_eq!(fixture.cluster.batch_of(&forged), stored);
}

#[test]
fn a_similar_job_is_charged_for_its_delta_in_the_state_and_in_full_for_accounting() {
    const BYTES: u64 = 1 << 20;
    let mut fixture = recording_fixture();
    let body = lines(1, BYTES as usize / 64).join("\n");
    let mut charges = |number: u32| {
        let spec = with_batch(format!("{body}\necho {number}\n"), vec!["A=1".into()]);
        let command = submission(fixture.now, spec.clone());
        let growth = fixture.cluster.data_growth(&command, |_| 0).map_or(0, |it| it.bytes);
        let (before, cost) =
            (fixture.cluster.data_bytes(), fixture.cluster.recording_cost(&command));
        submit(&mut fixture, spec);
        assert!(growth.abs_diff(fixture.cluster.data_bytes() - before) < 200);
        (growth / BYTES, cost > BYTES / 2)
    };
    assert_eq!(
        [1, 1, 2, 2, 1].map(&mut charges),
        [(1, true), (0, false), (0, true), (0, false), (0, false)]
    );
}

#[test]
fn interleaved_and_drifting_workflows_keep_short_entries() {
    let mut fixture = Fixture::new(2);
    let mut mean = |spec: &dyn Fn(u64) -> JobSpec| {
        (0..400).map(|number| submit(&mut fixture, spec(number))).skip(200).sum::<usize>() / 200
    };
    let interleaved = mean(&|number| workflow_job(number % 6, number));
    let drifted = mean(&|number| {
        let mut spec = workflow_job(0, number);
        Arc::make_mut(spec.batch.as_mut().unwrap()).environment.extend(lines(99, 30));
        spec
    });
    assert!(interleaved < 700 && drifted < 700, "{interleaved}, {drifted}");
}

/// Counts the bytes that it holds.
#[derive(Debug, Default)]
struct CountingStore(Arc<AtomicUsize>);

#[derive(Debug)]
struct CountedText(String, Arc<AtomicUsize>);

impl SpillStore for CountingStore {
    fn spill(&self, text: &str) -> Option<Arc<dyn SpilledText>> {
        self.0.fetch_add(text.len(), Ordering::Relaxed);
        Some(Arc::new(CountedText(text.to_owned(), Arc::clone(&self.0))))
    }
}

impl SpilledText for CountedText {
    fn read(&self) -> String {
        self.0.clone()
    }
}

impl Drop for CountedText {
    fn drop(&mut self) {
        self.1.fetch_sub(self.0.len(), Ordering::Relaxed);
    }
}

#[test]
fn unshared_texts_are_spilled_without_an_effect_on_the_state() {
    const BYTES: usize = 4 << 20;
    let unshared = |number: u8| {
        let script = char::from(b'a' + number).to_string().repeat(BYTES);
        JobSpec { uid: number.into(), ..with_batch(script, vec!["A=1".into()]) }
    };
    let mut in_memory = Fixture::new(2);
    let (mut spilling, counter) = (in_memory.clone(), Arc::<AtomicUsize>::default());
    spilling.cluster.spill_to(Arc::new(CountingStore(Arc::clone(&counter))));
    for number in 1..=6 {
        [&mut in_memory, &mut spilling].into_iter().for_each(|it| _ = submit(it, unshared(number)));
    }
    let spilled = 6 * BYTES - RESIDENT_BYTES_MAX as usize;
    assert_eq!(counter.load(Ordering::Relaxed), spilled);
    let snapshot = spilling.cluster.snapshot();
    assert!(snapshot == in_memory.cluster.snapshot());
    let mut decoder = SnapshotDecoder::replacing(&spilling.cluster);
    decoder.push(&snapshot).unwrap();
    assert_eq!(counter.load(Ordering::Relaxed), 2 * spilled);
    drop(spilling);
    let restored = decoder.finish().unwrap();
    assert!((1..=6).all(|id| batch_of(&restored, id.into()) == unshared(id).batch));
    drop(restored);
    assert_eq!(counter.load(Ordering::Relaxed), 0);
}

#[test]
fn serializing_a_cluster_as_one_value_keeps_the_scripts() {
    let bytes = codec::encode(&golden_cluster(FORMAT_VERSION));
    let mut decoded: Cluster = codec::decode(&bytes).unwrap();
    decoded.reindex();
    check_golden_cluster(&decoded);
}

/// The bytes that each further job takes on the heap, in a snapshot and in the log.
fn size_per_job(mut fixture: Fixture, spec: impl Fn(u64) -> JobSpec) -> [usize; 3] {
    const JOBS: usize = 1_000;
    let trim = |fixture: &mut Fixture| {
        let outbox = fixture.cluster.outbox(Queue::Accounting);
        let (queue, epoch, through) = (Queue::Accounting, outbox.epoch(), outbox.last());
        let act = Box::new(crate::OutboxAct::Trim { queue, epoch, through });
        fixture.cluster.apply(&Operation::OfOutbox { act }.at(fixture.now));
    };
    submit(&mut fixture, spec(0));
    trim(&mut fixture);
    let (snapshot, mut log) = (fixture.cluster.snapshot().len(), 0);
    let heap = allocation_counter::measure(|| {
        log = (1..=JOBS as u64).map(|number| submit(&mut fixture, spec(number))).sum();
        trim(&mut fixture);
    });
    let snapshot = fixture.cluster.snapshot().len() - snapshot;
    [heap.bytes_current as usize, snapshot, log].map(|bytes| bytes / JOBS)
}

#[test]
fn the_size_of_a_pending_job_is_bounded() {
    let plain = || Fixture::new(2);
    let named = |number| JobSpec { name: format!("sample_{number}"), ..spec() };
    let sizes = [
        size_per_job(plain(), |_| spec()),
        size_per_job(plain(), named),
        size_per_job(plain(), |number| workflow_job(0, number)),
        size_per_job(recording_fixture(), |number| workflow_job(0, number)),
    ];
    let limits = [[430, 225, 170], [650, 255, 180], [1_040, 485, 410], [1_410, 645, 410]];
    let mut pairs = sizes.as_flattened().iter().zip(limits.as_flattened());
    assert!(pairs.all(|(size, limit)| size <= limit), "{sizes:?}");
}
