//! Tests on the jobs that `ci/record-state` has recorded.

use flurm_base::{BitSet, Hostlist, JobId, Span, Time};
use flurm_model::{
    Actor, AssociationSource, Cluster, Config, Hold, Job, JobBase, JobFlags, Launch, Limit, Memory,
    Operation, Order, Reason, Sharing, StopCause,
};
use flurm_wire::Release;

use crate::fixtures::{listing, recorded, since, state_file};
use crate::import::{Converted, ImportError, Severity, Source, convert};
use crate::slurm_state::{self, Cause, file};

/// A recording, with one file replaced or removed.
pub(super) struct Recording(pub(super) Release, pub(super) Option<(&'static str, Option<Vec<u8>>)>);

impl Source for Recording {
    fn file(&self, path: &str) -> Option<Vec<u8>> {
        match &self.1 {
            Some((replaced, bytes)) if *replaced == path => bytes.clone(),
            _ => state_file(self.0, path),
        }
    }

    fn user(&self, uid: u32) -> Option<(String, Vec<u32>)> {
        let name = [(1001, "alice"), (1002, "bob")].into_iter().find(|(known, _)| *known == uid);
        name.map(|(_, name)| (name.to_owned(), vec![uid]))
    }

    fn group_id(&self, name: &str) -> Option<u32> {
        (name == "alice").then_some(1001)
    }
}

fn converted(source: &Recording, edit: (&str, &str)) -> Result<Converted, ImportError> {
    converted_from(source.0, source, edit)
}

fn converted_from(
    release: Release,
    source: &impl Source,
    edit: (&str, &str),
) -> Result<Converted, ImportError> {
    let (config, at) = configuration(release, edit);
    convert(source, config, at)
}

/// The recorded slurm.conf with one text replaced, and a time shortly after the recording.
pub(super) fn configuration(release: Release, edit: (&str, &str)) -> (Config, Time) {
    let text = String::from_utf8(recorded(release.name(), "slurm.conf").unwrap()).unwrap();
    let load = |_: &str| Ok(text.replace(edit.0, edit.1));
    let mut config =
        flurm_ctld::cluster_config(&flurm_conf::parse(&load, "slurm.conf").unwrap(), 0);
    config.settings.accounting.source = AssociationSource::Storage;
    let saved = slurm_state::read_nodes(&state_file(release, file::NODES).unwrap()).unwrap();
    (config, Time::from(saved.header.saved) + Span::secs(10))
}

struct Rewritten<'a>(Recording, &'a [(&'a str, Vec<u8>)]);

impl Source for Rewritten<'_> {
    fn file(&self, path: &str) -> Option<Vec<u8>> {
        let replaced = self.1.iter().find(|(name, _)| *name == path);
        replaced.map(|(_, bytes)| bytes.clone()).or_else(|| self.0.file(path))
    }

    fn user(&self, uid: u32) -> Option<(String, Vec<u32>)> {
        self.0.user(uid)
    }

    fn group_id(&self, name: &str) -> Option<u32> {
        self.0.group_id(name)
    }
}

/// Converts a recording in which some files are replaced.
pub(crate) fn imported(release: Release, files: &[(&str, Vec<u8>)]) -> Cluster {
    let source = Rewritten(Recording(release, None), files);
    let converted = converted_from(release, &source, ("", "")).unwrap();
    assert_eq!(losses(&converted), [""; 0]);
    converted.cluster
}

fn losses(converted: &Converted) -> Vec<String> {
    let lost = converted.findings.iter().filter(|(severity, ..)| *severity == Severity::Lost);
    lost.map(|(_, cause, subjects)| format!("{}: {cause}", subjects.join(", "))).collect()
}

fn each_release(test: impl Fn(&Cluster, Release)) {
    for release in Release::ALL {
        println!("{release}");
        let converted = converted(&Recording(release, None), ("", "")).unwrap();
        assert_eq!(losses(&converted), [""; 0]);
        test(&converted.cluster, release);
    }
}

pub(super) fn job(cluster: &Cluster, id: u32) -> &Job {
    cluster.job(JobId(id)).unwrap()
}

#[test]
fn every_job_keeps_its_id_and_state_and_none_is_launched_again() {
    each_release(|cluster, _| {
        let with = |base| cluster.jobs().filter(move |it| it.base == base).map(|it| it.id.0);
        assert!(with(JobBase::Running).eq([2, 5, 6, 7, 10, 11, 21]));
        assert!(with(JobBase::Pending).eq([8].into_iter().chain(12..=20)));
        assert_eq!((job(cluster, 1).base, job(cluster, 1).exit_status), (JobBase::Failed, 3 << 8));
        assert_eq!(job(cluster, 3).suspension.as_ref().unwrap().cause, StopCause::Asked);
        assert!(job(cluster, 4).flags.has(JobFlags::COMPLETING));
        assert_eq!((cluster.jobs_count(), cluster.job_id_next()), (21, 22));
        let orders: Vec<Order> = cluster.outstanding().collect();
        assert!(matches!(orders[..], [Order::Terminate { job: JobId(4), .. }]), "{orders:?}");
        assert!(cluster.awaited_nodes().len() >= 3);
    });
}

#[test]
fn the_nodes_of_a_suspended_job_are_ordered_to_resume_it() {
    each_release(|cluster, _| {
        let (mut cluster, by) = (cluster.clone(), Actor { uid: 0, privileged: true });
        let at = cluster.updated().jobs;
        cluster.apply(&Operation::Suspend { job: JobId(3), by, resume: true }.at(at));
        let orders = cluster.outstanding();
        let orders = Vec::from_iter(orders.filter(|it| matches!(it, Order::Suspend { .. })));
        assert!(
            matches!(orders[..], [Order::Suspend { job: JobId(3), resume: true, .. }]),
            "{orders:?}"
        );
    });
}

#[test]
fn a_running_job_keeps_its_resources_and_steps() {
    each_release(|cluster, release| {
        let running = job(cluster, 2);
        assert!(matches!(running.launch, Launch::Confirmed { .. }));
        assert_eq!(
            (running.time_limit, &running.licenses),
            (Limit::Max(90), &vec![("lic".into(), 2)])
        );
        assert_eq!(running.attempt.0 == 2 << 16, release < Release::V25_11);
        let shares = &running.allocation.as_ref().unwrap().shares;
        assert_eq!(
            shares.iter().map(|it| (it.cpus, it.tasks)).collect::<Vec<_>>(),
            [(6, 3), (2, 1)]
        );
        for share in shares {
            assert_eq!((share.memory_mb, share.cores.len()), (500, share.cpus as usize / 2));
            let [gpu] = &share.gres[..] else { panic!("{share:?}") };
            assert_eq!(
                (gpu.kind.as_deref(), gpu.count, &gpu.devices[..]),
                (Some("a100"), 1, &[0][..])
            );
        }
        let steps = cluster.steps_of(JobId(2)).unwrap();
        let step = &steps.running[&0];
        assert_eq!((steps.next, steps.running.len(), step.spec.name.as_str()), (1, 1, "solver"));
        assert_eq!(step.parts.iter().map(|part| part.tasks.len()).sum::<usize>(), 3);
        for id in [5, 19] {
            assert_ne!(
                cluster.steps_of(JobId(id)).unwrap().client.as_ref().unwrap().message_port,
                0
            );
        }
        assert_eq!(job(cluster, 7).het.as_ref().unwrap().members, [JobId(6), JobId(7)]);
        assert!(job(cluster, 6).is_batch() && !job(cluster, 7).is_batch());
    });
}

#[test]
fn a_pending_job_keeps_its_request() {
    each_release(|cluster, release| {
        let held = job(cluster, 12);
        let (spec, batch) = (&held.spec, held.spec.batch.as_ref().unwrap());
        assert_eq!(
            (held.hold, held.reason, held.partitions.len()),
            (Hold::User, Reason::HeldUser, 2)
        );
        assert_eq!((spec.time_min, spec.nice, spec.requeue), (Some(10), 5, Some(false)));
        assert_eq!((spec.size.tasks, spec.requests.plane_size), (Some(4), Some(2)));
        assert_eq!((spec.qos.as_deref(), spec.features.as_deref()), (Some("normal"), Some("fast")));
        assert_eq!(spec.warning.map(|warning| warning.before_s), Some(90));
        assert_eq!(batch.argv[1..], ["one", "two words"]);
        assert!(batch.script.contains("sleep"));
        assert!(batch.environment.iter().any(|it| it.ends_with("\nau lait")));
        assert_eq!(job(cluster, 14).spec.size.memory, Some(Memory::PerCpu(200)));
        let later = job(cluster, 15);
        assert_eq!((later.hold, later.spec.sharing), (Hold::Admin, Some(Sharing::Exclusive)));
        assert_eq!(job(cluster, 14).spec.sharing, Some(Sharing::Mcs));
        assert_eq!(job(cluster, 16).spec.sharing, None);
        let depends = |id| job(cluster, id).depends.as_ref().unwrap().to_string();
        assert_eq!(depends(13), "afterok:2(unfulfilled),afterany:8_5(unfulfilled)");
        assert_eq!(depends(14), "afternotok:2(unfulfilled)?after:12+5(unfulfilled)");
        assert_eq!(job(cluster, 20).is_cron(), release != Release::V22_05);
        assert_eq!(cluster.crontab(1002).is_some(), release != Release::V22_05);
    });
}

#[test]
fn options_that_came_with_23_02_are_kept() {
    for release in since(Release::V23_02) {
        let cluster = imported(release, &[]);
        let counts = job(&cluster, 15).spec.requests.details.node_counts.as_deref();
        assert_eq!(counts, Some("1,3"), "{release}");
        let requests = &job(&cluster, 16).spec.requests;
        assert_eq!(requests.extra.as_deref(), Some("note"), "{release}");
        // One for the job, and one for each of its two tasks.
        assert_eq!(requests.licenses.as_deref(), Some("lic:1,lic=2"), "{release}");
    }
}

/// Compares a job with its line of `scontrol -d -o show job`.
fn assert_listed(cluster: &Cluster, line: &str) {
    let pairs = || line.split(' ').map(|pair| pair.split_once('=').unwrap());
    let all = |key: &'static str| pairs().filter(move |pair| pair.0 == key).map(|pair| pair.1);
    let value = |key| all(key).next().unwrap();
    let job = job(cluster, value("JobId").parse().unwrap());
    let state = match job.flags.has(JobFlags::COMPLETING) {
        true => String::from("COMPLETING"),
        false => format!("{:?}", job.base).to_uppercase(),
    };
    let (spec, submit) = (&job.spec, job.submit.secs().to_string());
    let [account, qos] = [&spec.account, &spec.qos].map(|name| name.as_deref().unwrap());
    assert_eq!(
        [&spec.name, account, qos, &state, &job.partitions.join(","), &submit],
        ["JobName", "Account", "QOS", "JobState", "Partition", "SubmitTime"].map(value),
        "{line}"
    );
    if let (Limit::Max(minutes @ ..1_440), limit) = (job.time_limit, value("TimeLimit")) {
        assert_eq!(format!("{:02}:{:02}:00", minutes / 60, minutes % 60), limit, "{line}");
    } else {
        assert!(["UNLIMITED", "365-00:00:00"].contains(&value("TimeLimit")), "{line}");
    }
    let mut listed = Vec::new();
    for ((nodes, cpus), memory) in all("Nodes").zip(all("CPU_IDs")).zip(all("Mem")) {
        // The recorded nodes have two threads a core.
        let cores: BitSet = BitSet::parse(cpus, 16).unwrap().iter().map(|cpu| cpu / 2).collect();
        let share = |node| (node, cores.clone(), memory.parse().unwrap());
        listed.extend(Hostlist::parse(nodes).unwrap().iter().map(share));
    }
    let shares = job.allocation.iter().flat_map(|allocation| allocation.all());
    let shares = shares.map(|it| (it.node.to_string(), it.cores.clone(), it.memory_mb));
    assert_eq!(shares.collect::<Vec<_>>(), listed, "{line}");
}

#[test]
fn every_job_is_as_scontrol_listed_it() {
    each_release(|cluster, release| {
        let listing = listing(release.name());
        assert_eq!(listing.lines().count(), cluster.jobs_count());
        listing.lines().for_each(|line| assert_listed(cluster, line));
    });
}

#[test]
fn an_array_keeps_its_tasks_and_throttle() {
    each_release(|cluster, _| {
        let names = [8, 10, 11].map(|id| job(cluster, id).name_in_words());
        assert_eq!(names, ["8_[3-9]", "8_1", "8_2"]);
        assert_eq!(job(cluster, 8).spec.array.as_ref().unwrap().tasks.count(), 10);
        assert_eq!(cluster.startable_tasks(job(cluster, 8)), 0);
    });
}

#[test]
fn jobs_that_cannot_be_carried_are_listed() {
    let without_script = Recording(Release::V24_11, Some(("hash.2/job.12/script", None)));
    let lost = losses(&converted(&without_script, ("", "")).unwrap());
    assert_eq!(lost, ["job 12: its script or environment is missing"]);
    let whole = Recording(Release::V24_11, None);
    let error = converted(&whole, ("ClusterName=site", "ClusterName=other")).unwrap_err();
    assert!(matches!(error, ImportError::OtherCluster { .. }), "{error}");
    let error = converted(&whole, ("RealMemory=4000", "RealMemory=200")).unwrap_err();
    assert!(matches!(error, ImportError::Inconsistent(_)), "{error}");
}

#[test]
fn one_file_of_an_unknown_release_stops_the_import() {
    const AFTER_SIGNATURE: usize = 4 + "PROTOCOL_VERSION\0".len();
    let signed = [file::JOBS, file::NODES, file::PARTITIONS, file::RESERVATIONS, file::TRIGGERS];
    let plain = [file::TRES, file::ASSOC_MGR, file::ASSOC_USAGE, file::QOS_USAGE, file::FEDERATION];
    let files = [signed.map(|name| (name, AFTER_SIGNATURE)), plain.map(|name| (name, 0))];
    for (release, version, remedy) in [
        (Release::OLDEST, Release::OLDEST.version() - 0x100, "it is older"),
        (Release::NEWEST, Release::NEWEST.version() + 0x100, "it is newer"),
        (Release::V23_11, Release::V23_11.version() + 1, "the file is damaged"),
    ] {
        for (name, at) in files.concat() {
            let mut bytes = state_file(release, name).unwrap();
            bytes[at..at + 2].copy_from_slice(&version.to_be_bytes());
            let result = converted(&Recording(release, Some((name, Some(bytes)))), ("", ""));
            let Err(ImportError::Unreadable(error)) = result else { panic!("{name} {version}") };
            assert_eq!(
                (&error.file[..], &error.cause),
                (name, &Cause::UnsupportedVersion(version))
            );
            assert!(
                error.to_string().contains(&format!("22.05 to 26.05, and {remedy}")),
                "{error}"
            );
        }
    }
}

#[test]
fn a_damaged_job_state_never_panics() {
    for release in Release::ALL {
        let saved = state_file(release, file::JOBS).unwrap();
        let mut errors = 0;
        for at in (0..saved.len()).step_by(199) {
            let mut bytes = saved.clone();
            bytes[at] ^= 0x81;
            let source = Recording(release, Some((file::JOBS, Some(bytes))));
            errors += usize::from(converted(&source, ("", "")).is_err());
        }
        assert!(errors > 0);
    }
}

#[test]
fn priorities_of_started_jobs_and_the_default_partition_flag_are_carried() {
    use flurm_base::slurm::job_flags::PARTITION_ASSIGNED;
    each_release(|cluster, release| {
        let saved = slurm_state::read_jobs(&state_file(release, file::JOBS).unwrap()).unwrap();
        let mut compared = 0;
        for record in &saved.jobs {
            let job = cluster.job(JobId(record.job_id)).unwrap();
            assert_eq!((job.spec.requests.bitflags ^ record.bit_flags) & PARTITION_ASSIGNED, 0);
            if job.base != JobBase::Pending && record.priority > 1 {
                assert_eq!(job.priority, record.priority, "job {}", job.id);
                compared += 1;
            }
        }
        assert!(compared > 0);
    });
}

#[test]
fn a_pending_job_whose_record_has_a_sluid_keeps_it_as_its_attempt() {
    for release in since(Release::V24_11) {
        let cluster = imported(release, &[]);
        let saved = slurm_state::read_jobs(&state_file(release, file::JOBS).unwrap()).unwrap();
        let held = saved.jobs.iter().find(|record| record.job_id == 12).unwrap();
        assert!(held.db_index > 1 << 48);
        assert_eq!(job(&cluster, 12).attempt.0, held.db_index);
    }
}
