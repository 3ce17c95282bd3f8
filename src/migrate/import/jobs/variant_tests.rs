//! Tests on recorded jobs with a field changed to what slurmctld saves in another situation.

use flurm_base::slurm::job_flags;
use flurm_base::{JobId, Span, Time};
use flurm_model::{Actor, DependencyState, JobBase, Operation, PreemptMode};
use flurm_wire::{INFINITE, NO_VAL, Release, UnixTime};

use super::tests::{Recording, configuration, job};
use crate::fixtures::state_file;
use crate::import::{Converted, Severity, convert_jobs};
use crate::slurm_state::{self, JobState, JobStateRecord, file};

const RUNNING: u32 = 2;
const ARRAY: u32 = 8;
const HELD: u32 = 12;
const DEPENDENT: u32 = 13;

fn each_variant(
    edit: (&str, &str),
    change: impl Fn(&mut JobState, Time),
    test: impl Fn(&Converted, Time),
) {
    for release in Release::ALL {
        println!("{release}");
        let mut state = saved(release);
        let (config, at) = configuration(release, edit);
        change(&mut state, at);
        let converted = convert_jobs(&Recording(release, None), &state, config, at).unwrap();
        assert_eq!(converted.findings.lost_count(), 0);
        test(&converted, at);
    }
}

fn saved(release: Release) -> JobState {
    slurm_state::read_jobs(&state_file(release, file::JOBS).unwrap()).unwrap()
}

fn record(state: &mut JobState, id: u32) -> &mut JobStateRecord {
    state.jobs.iter_mut().find(|record| record.job_id == id).unwrap()
}

fn unix(time: Time) -> UnixTime {
    UnixTime(time.secs())
}

#[test]
fn afterok_on_an_array_remembers_a_failed_task_without_a_record() {
    for status in [0, 3 << 8] {
        let change = |state: &mut JobState, _| {
            record(state, ARRAY).array_recs.as_mut().unwrap().max_exit_code = status;
            let condition = &mut record(state, DEPENDENT).details.as_mut().unwrap().depend_list[0];
            (condition.job_id, condition.array_task_id) = (ARRAY, INFINITE);
        };
        each_variant(("", ""), change, |converted, _| {
            let condition = &job(&converted.cluster, DEPENDENT).depends.as_ref().unwrap().list[0];
            assert_eq!(condition.state, DependencyState::Waits);
            assert_eq!(condition.saw_failure, status != 0);
        });
    }
}

#[test]
fn an_array_whose_last_tasks_were_cancelled_lists_none() {
    let change = |state: &mut JobState, at| {
        let array = record(state, ARRAY);
        (array.job_state, array.end_time) = (JobBase::Cancelled.number(), unix(at));
        array.array_recs.as_mut().unwrap().task_id_str = None;
        assert_eq!(array.array_task_id, NO_VAL);
    };
    each_variant(("", ""), change, |converted, _| {
        assert!(job(&converted.cluster, ARRAY).has_lost_all_tasks());
    });
}

#[test]
fn a_job_in_its_grace_time_is_preempted_at_its_end_time() {
    let change = |state: &mut JobState, at| {
        let running = record(state, RUNNING);
        (running.preempt_time, running.end_time) = (unix(at), unix(at + Span::secs(120)));
    };
    each_variant(("", ""), change, |converted, at| {
        let grace = job(&converted.cluster, RUNNING).preempt_grace.unwrap();
        assert_eq!((grace.mode, grace.until), (PreemptMode::Cancel, at + Span::secs(120)));
    });
}

#[test]
fn a_deadline_ends_only_a_pending_job_and_that_is_reported() {
    let change = |state: &mut JobState, at| {
        for id in [RUNNING, HELD] {
            record(state, id).deadline = unix(at + Span::secs(60));
        }
    };
    each_variant(("", ""), change, |converted, _| {
        assert_eq!(job(&converted.cluster, RUNNING).deadline_due(), None);
        let found = converted.findings.iter().find(|(_, cause, _)| cause.contains("deadline"));
        assert_eq!(found.unwrap().2, ["job 12"]);
    });
}

#[test]
fn a_label_keeps_other_labels_off_the_nodes_under_select() {
    let change = |state: &mut JobState, _| record(state, HELD).mcs_label = Some("physics".into());
    for (parameters, expected) in [("select", Some("physics")), ("ondemandselect", None)] {
        let lines = format!("MCSPlugin=mcs/account\nMCSParameters={parameters}\nClusterName=");
        each_variant(("ClusterName=", &lines), change, |converted, _| {
            assert_eq!(job(&converted.cluster, HELD).spec.exclusive_label(), expected);
        });
    }
}

#[test]
fn a_held_job_keeps_a_begin_time_that_has_passed() {
    let change = |state: &mut JobState, at: Time| {
        record(state, HELD).details.as_mut().unwrap().begin_time = unix(at - Span::secs(5));
    };
    each_variant(("", ""), change, |converted, at| {
        assert_eq!(job(&converted.cluster, HELD).eligible, Some(at - Span::secs(5)));
    });
}

#[test]
fn requested_tres_are_stored_only_if_they_do_not_follow_from_the_request() {
    let change = |state: &mut JobState, _| {
        record(state, DEPENDENT).tres_req_str = Some("1=3,2=200,4=1,5=7".into());
    };
    each_variant(("", ""), change, |converted, _| {
        let cluster = &converted.cluster;
        let requested = cluster.billed_request(job(cluster, DEPENDENT));
        assert_eq!((requested.cpus, requested.memory_mb, requested.billing), (3, 200, 7_000));
        for id in [RUNNING, ARRAY] {
            assert_eq!(job(cluster, id).spec.recorded_tres(), None, "job {id}");
        }
    });
}

#[test]
fn a_started_job_keeps_whether_it_got_its_preferred_features() {
    for (features_use, expected) in [(1, false), (2, true)] {
        let change = |state: &mut JobState, _| {
            let details = record(state, RUNNING).details.as_mut().unwrap();
            (details.prefer, details.features_use) = (Some("fast".into()), features_use);
        };
        each_variant(("", ""), change, |converted, _| {
            let cluster = &converted.cluster;
            assert!(job(cluster, RUNNING).details().preference_met.is_some());
            assert_eq!(cluster.is_preference_met(job(cluster, RUNNING)), expected);
        });
    }
}

#[test]
fn a_job_that_was_cancelled_in_the_queue_keeps_its_dependencies() {
    let change = |state: &mut JobState, at| {
        let cancelled = record(state, DEPENDENT);
        (cancelled.job_state, cancelled.end_time) = (JobBase::Cancelled.number(), unix(at));
    };
    each_variant(("", ""), change, |converted, _| {
        let depends = job(&converted.cluster, DEPENDENT).depends.as_ref().unwrap();
        assert_eq!(depends.list[0].job, JobId(RUNNING));
    });
}

#[test]
fn a_job_that_a_magnetic_reservation_attracted_does_not_request_it() {
    let change = |state: &mut JobState, _| {
        let running = record(state, RUNNING);
        running.resv_name = Some("attracting".into());
        running.bit_flags |= job_flags::MAGNETIC;
    };
    each_variant(("", ""), change, |converted, _| {
        assert!(job(&converted.cluster, RUNNING).spec.requests.is_attracted());
    });
}

#[test]
fn options_that_are_only_recorded_are_carried() {
    let change = |state: &mut JobState, _| {
        let held = record(state, HELD);
        (held.profile, held.delay_boot) = (4, 600);
    };
    each_variant(("", ""), change, |converted, _| {
        let requests = &job(&converted.cluster, HELD).spec.requests;
        assert_eq!((requests.profile, requests.delay_boot_s), (Some(4), Some(600)));
    });
}

#[test]
fn running_jobs_with_imex_channels_are_listed() {
    let release = Release::V26_05;
    let edit = ("ClusterName=", "SwitchType=switch/nvidia_imex\nClusterName=");
    let (config, at) = configuration(release, edit);
    let converted = convert_jobs(&Recording(release, None), &saved(release), config, at).unwrap();
    let found = converted.findings.iter().find(|(_, cause, _)| cause.contains("IMEX")).unwrap();
    assert_eq!((found.0, found.2.len()), (Severity::Lost, 8));
}

#[test]
fn a_running_job_keeps_the_licenses_of_its_tasks() {
    let change = |state: &mut JobState, _| {
        let running = record(state, RUNNING);
        (running.lic_req, running.licenses_allocated) = (None, None);
        running.licenses = Some("lic:4".into());
        running.tres_per_task = Some("cpu=2,license/lic=1".into());
    };
    each_variant(("", ""), change, |converted, _| {
        assert_eq!(job(&converted.cluster, RUNNING).licenses, [("lic".into(), 4)]);
    });
}

#[test]
fn a_running_job_keeps_the_options_that_a_requeue_needs() {
    let change = |state: &mut JobState, _| {
        let running = record(state, RUNNING);
        running.tres_freq = Some("gpu:high".into());
        running.details.as_mut().unwrap().cpu_freq_max = 2_000_000;
    };
    each_variant(("", ""), change, |converted, _| {
        let requests = &job(&converted.cluster, RUNNING).spec.requests;
        assert_eq!(requests.tres_freq.as_deref(), Some("gpu:high"));
        assert_eq!(requests.cpu_freq[1], Some(2_000_000));
    });
}

#[test]
fn basic_priorities_are_kept_and_new_jobs_queue_behind_them() {
    let edit = ("PriorityType=priority/multifactor", "PriorityType=priority/basic");
    let change = |state: &mut JobState, _| {
        for job in state.jobs.iter_mut().filter(|job| job.priority != 0) {
            job.priority = 9_000 - 10 * job.job_id;
        }
    };
    each_variant(edit, change, |converted, at| {
        let mut cluster = converted.cluster.clone();
        assert_eq!(job(&cluster, DEPENDENT).priority, 8_870);
        let spec = Box::new((*job(&cluster, 17).spec).clone());
        let by = Actor { uid: 0, privileged: true };
        cluster.apply(&Operation::submit(None, by, spec).at(at));
        assert_eq!(job(&cluster, 22).priority, 8_789);
    });
}

#[test]
fn a_requeued_job_keeps_the_billing_of_its_last_attempt() {
    for (restarts, expected) in [(0, None), (1, Some(2.0))] {
        let change = |state: &mut JobState, _| {
            let held = record(state, HELD);
            (held.restart_cnt, held.billable_tres) = (restarts, 2.0);
        };
        each_variant(("", ""), change, |converted, _| {
            assert_eq!(job(&converted.cluster, HELD).last_billing(), expected);
        });
    }
}
