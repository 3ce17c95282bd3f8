//! Jobs, steps, scripts and environments.

use flurm_wire::launch_fields::gres_plugin_id;
use flurm_wire::{BATCH_STEP, Bits, NO_VAL, Release};

use super::{bytes, text};
use crate::fixtures::{of_other_select_plugins, recorded, since};
use crate::slurm_state::{
    JobState, JobStateDetails, JobStateRecord, StepStateRecord, batch_files, file,
    read_environment, read_jobs, read_script,
};

const PENDING: u32 = 0;
const RUNNING: u32 = 1;
const SUSPENDED: u32 = 2;
const COMPLETED: u32 = 3;
const CANCELLED: u32 = 4;
const FAILED: u32 = 5;
const UPDATE_DB: u32 = 1 << 9;
const COMPLETING: u32 = 1 << 15;
const MEM_PER_CPU: u64 = 1 << 63;

fn job(release: Release, id: u32) -> JobStateRecord {
    let jobs = read_jobs(&bytes(release, file::JOBS)).unwrap().jobs;
    jobs.into_iter().find(|job| job.job_id == id).unwrap()
}

fn details(release: Release, id: u32) -> JobStateDetails {
    *job(release, id).details.unwrap()
}

fn step(job: &JobStateRecord, id: u32) -> &StepStateRecord {
    job.steps.iter().flatten().find(|step| step.step_id == id).unwrap()
}

fn ones(bits: Option<&Bits>) -> Vec<u32> {
    bits.unwrap().iter().collect()
}

#[test]
fn every_job_and_the_next_id_are_read() {
    for release in Release::ALL {
        let state = read_jobs(&bytes(release, file::JOBS)).unwrap();
        assert_eq!((state.header.release, state.job_id_sequence), (release, 22));
        let states = state.jobs.iter().map(|job| (job.job_id, job.job_state & !UPDATE_DB));
        let mut jobs: Vec<_> = states.collect();
        jobs.sort_unstable();
        let expected = (1..=21).map(|id| match id {
            1 => (id, FAILED),
            3 => (id, SUSPENDED),
            4 => (id, CANCELLED | COMPLETING),
            9 => (id, COMPLETED),
            2 | 5..=7 | 10 | 11 | 21 => (id, RUNNING),
            _ => (id, PENDING),
        });
        assert_eq!(jobs, expected.collect::<Vec<_>>(), "{release}");
        assert!(state.jobs.iter().all(|job| job.step_id.job_id == job.job_id));
    }
}

#[test]
fn a_running_job_has_its_cores_memory_and_devices() {
    for release in Release::ALL {
        let job = job(release, 2);
        let texts = [&job.name, &job.account, &job.nodes, &job.batch_host, &job.licenses];
        assert_eq!(texts.map(text), ["steps", "physics", "n[1-2]", "n1", "lic:2"]);
        assert_eq!((job.user_id, job.time_limit, text(&job.comment)), (1001, 90, "a comment"));
        assert_eq!(job.end_time.0 - job.start_time.0, 90 * 60);
        assert_eq!(job.start_protocol_ver, release.version());
        let resources = job.job_resrcs.as_ref().unwrap();
        assert_eq!(resources.cpus.iter().sum::<u16>(), 8);
        assert_eq!(*resources.memory_allocated, [500, 500]);
        let cores = resources.core_bitmap.as_ref().unwrap();
        assert_eq!((cores.size(), cores.count()), (16, 4));
        let [gres] = &job.gres_list_alloc[..] else { panic!("one GRES") };
        assert_eq!((gres.plugin_id, text(&gres.type_name)), (gres_plugin_id("gpu"), "a100"));
        assert_eq!(gres.nodes.gres_cnt_node_alloc, Some(vec![1, 1]));
        let devices = gres.nodes.gres_bit_alloc.iter().flatten().map(|bits| ones(bits.as_ref()));
        assert_eq!(devices.collect::<Vec<_>>(), [[0], [0]]);
        assert_eq!(job.gres_list_req[0].gres_per_node, 1);
        let details = job.details.unwrap();
        assert_eq!((details.num_tasks, details.cpus_per_task, details.pn_min_memory), (4, 2, 500));
    }
}

#[test]
fn a_running_step_has_its_layout_and_srun() {
    for release in Release::ALL {
        let job = job(release, 2);
        assert_eq!((job.next_step_id, text(&step(&job, BATCH_STEP).name)), (1, "batch"));
        let step = step(&job, 0);
        assert_eq!((text(&step.name), text(&step.host)), ("solver", "ctl"));
        assert!(step.port > 0 && step.srun_pid > 0);
        let layout = step.step_layout.as_ref().unwrap();
        assert_eq!((text(&layout.node_list), layout.task_cnt), ("n[1-2]", 3));
        assert_eq!(layout.tids, [vec![0, 1], vec![2]]);
        assert_eq!(step.gres_list_alloc[0].nodes.gres_cnt_node_alloc, Some(vec![1, 1]));
        assert_eq!(step.memory_allocated, [500, 500]);
    }
}

#[test]
fn ended_suspended_and_interactive_jobs_keep_their_particulars() {
    for release in Release::ALL {
        assert_eq!(job(release, 1).exit_code, 3 << 8);
        assert!(job(release, 3).suspend_time.0 > 0);
        assert_eq!(text(&job(release, 4).nodes_completing), "n3");
        for id in [5, 19] {
            let job = job(release, id);
            assert_eq!((text(&job.resp_host), batch_files(&job)), ("127.0.0.1", None));
            assert!(job.other_port > 0, "{release}");
        }
        assert_eq!(text(&job(release, 21).resv_name), "cores");
    }
}

#[test]
fn heterogeneous_jobs_name_their_components() {
    for release in Release::ALL {
        for (id, leader, offset) in [(6, 6, 0), (7, 6, 1), (17, 17, 0), (18, 17, 1)] {
            let job = job(release, id);
            assert_eq!((job.het_job_id, job.het_job_offset), (leader, offset));
            assert_eq!(text(&job.het_job_id_set), format!("{leader}-{}", leader + 1));
        }
        assert_eq!(step(&job(release, 7), 0).name.as_deref(), Some("right"));
    }
}

#[test]
fn a_throttled_array_has_a_mask_of_its_remaining_tasks() {
    for release in Release::ALL {
        let meta = job(release, 8);
        assert_eq!((meta.array_job_id, meta.array_task_id), (8, NO_VAL));
        let array = meta.array_recs.as_ref().unwrap();
        let mask = text(&array.task_id_str).trim_start_matches("0x");
        assert_eq!(u32::from_str_radix(mask, 16), Ok(0b11_1111_1000));
        assert_eq!((array.max_run_tasks, array.tot_run_tasks, array.tot_comp_tasks), (2, 2, 1));
        let task = job(release, 11);
        assert_eq!((task.array_job_id, task.array_task_id), (8, 2));
        assert_eq!(batch_files(&task), batch_files(&meta));
    }
}

#[test]
fn a_held_job_has_its_request() {
    for release in Release::ALL {
        let job = job(release, 12);
        assert_eq!((job.priority, job.time_limit, job.time_min), (0, 30, 10));
        assert_eq!(
            (text(&job.partition), text(&job.mail_user)),
            ("main,short", "alice@example.org")
        );
        assert_eq!((job.warn_signal, job.warn_time), (10, 90));
        let details = job.details.unwrap();
        assert_eq!((text(&details.features), text(&details.exc_nodes)), ("fast", "n2"));
        assert_eq!((details.nice, details.requeue), (0x8000_0005, 0));
        assert_eq!(details.argv[1..], ["one", "two words"]);
        assert_eq!(details.mc.unwrap().plane_size, 2);
        assert_eq!(text(&details.work_dir), "/var/spool/slurm/run");
    }
}

#[test]
fn dependencies_are_read_as_records() {
    for release in Release::ALL {
        let list = |id| {
            let list = details(release, id).depend_list.into_iter();
            let fields = |it: flurm_wire::messages::Dependency| {
                (it.depend_type, it.job_id, it.array_task_id, it.depend_flags, it.depend_time)
            };
            list.map(fields).collect::<Vec<_>>()
        };
        assert_eq!(list(13), [(4, 2, NO_VAL, 0, 0), (2, 8, 5, 0, 0)], "{release}");
        assert_eq!(list(14), [(3, 2, NO_VAL, 1, 0), (1, 12, NO_VAL, 1, 300)], "{release}");
        assert_eq!(details(release, 14).pn_min_memory, MEM_PER_CPU | 200);
        assert_eq!(job(release, 13).gres_list_req[0].gres_per_task, 1);
        assert_eq!(details(release, 15).begin_time.0, 4_070_908_800);
    }
}

#[test]
fn a_cron_job_has_its_schedule() {
    for release in since(Release::V23_02) {
        let entry = details(release, 20).crontab_entry.unwrap();
        assert_eq!((ones(entry.minute.as_ref()), ones(entry.hour.as_ref())), (vec![30], vec![4]));
        assert_eq!(entry.cronspec.as_deref(), Some("30 4 29 2 *"));
    }
}

#[test]
fn scripts_and_environments_keep_their_bytes() {
    for release in Release::ALL {
        let paths = batch_files(&job(release, 12)).unwrap();
        assert_eq!(paths.script, "hash.2/job.12/script");
        let script = read_script(&paths.script, &bytes(release, &paths.script)).unwrap();
        assert_eq!(script, "#!/bin/sh\nexec sleep 3600\n");
        let path = &paths.environment;
        let variables = read_environment(path, &bytes(release, path)).unwrap();
        let greeting = variables.iter().find(|it| it.starts_with("GREETING=")).unwrap();
        assert_eq!(flurm_wire::text::to_bytes(greeting)[..], b"GREETING=caf\xe9\nau lait"[..]);

        let jobs = read_jobs(&bytes(release, file::JOBS)).unwrap().jobs;
        for paths in jobs.iter().filter_map(batch_files) {
            read_script(&paths.script, &bytes(release, &paths.script)).unwrap();
            read_environment(&paths.environment, &bytes(release, &paths.environment)).unwrap();
        }
    }
}

#[test]
fn jobs_of_other_select_plugins_are_read() {
    for recording in of_other_select_plugins() {
        let bytes = recorded(&recording, "state/job_state").unwrap();
        let [job] = &read_jobs(&bytes).unwrap().jobs[..] else { panic!("one job") };
        let cpus = if recording.ends_with("linear") { [16, 16] } else { [2, 2] };
        assert_eq!(*job.job_resrcs.as_ref().unwrap().cpus, cpus, "{recording}");
        assert_eq!(text(&step(job, 0).name), "solver");
    }
}

#[test]
fn pending_jobs_are_written_as_slurmctld_wrote_them() {
    for release in Release::ALL {
        let saved = bytes(release, "job_state");
        let state = crate::slurm_state::read_jobs(&saved).unwrap();
        let write = |jobs| crate::slurm_state::write_idle_jobs(&JobState { jobs, ..state.clone() });
        let header = write(Vec::new());
        assert!(saved.starts_with(&header), "{release}");
        let is_pending = |job: &&JobStateRecord| job.job_state & !UPDATE_DB == PENDING;
        let pending: Vec<_> = state.jobs.iter().filter(is_pending).collect();
        assert_eq!(pending.len(), 10, "{release}");
        for job in pending {
            let record = write(vec![job.clone()]).split_off(header.len());
            let common = |it: &&[u8]| it.iter().zip(&record).take_while(|(a, b)| a == b).count();
            let closest = saved.windows(record.len()).max_by_key(common).unwrap();
            assert_eq!(record, closest, "{release} {}", job.job_id);
        }
    }
}
