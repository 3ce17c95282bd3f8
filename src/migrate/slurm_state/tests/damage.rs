//! Truncated, damaged and foreign files.

use flurm_wire::{Fault, Release};

use super::bytes;
use crate::slurm_state::{self as state, Cause, StateError, file};

/// Reads a file and returns its number of records.
type Count = fn(&[u8]) -> Result<usize, StateError>;

const READERS: [(&str, Count); 12] = [
    (file::JOBS, |bytes| Ok(state::read_jobs(bytes)?.jobs.len())),
    (file::NODES, |bytes| Ok(state::read_nodes(bytes)?.nodes.len())),
    (file::PARTITIONS, |bytes| Ok(state::read_partitions(bytes)?.partitions.len())),
    (file::RESERVATIONS, |bytes| Ok(state::read_reservations(bytes)?.reservations.len())),
    (file::TRIGGERS, |bytes| Ok(state::read_triggers(bytes)?.triggers.len())),
    (file::TRES, |bytes| Ok(state::read_tres(bytes)?.tres.len())),
    (file::ASSOC_USAGE, |bytes| Ok(state::read_assoc_usage(bytes)?.records.len())),
    (file::QOS_USAGE, |bytes| Ok(state::read_qos_usage(bytes)?.records.len())),
    (file::DECAY_TIMES, |bytes| state::read_decay_times(bytes).map(|_| 1)),
    // Five sections.
    (file::ASSOC_MGR, |bytes| state::read_assoc_mgr(bytes).map(|_| 5)),
    (SCRIPT, |bytes| state::read_script(SCRIPT, bytes).map(|_| 1)),
    (ENVIRONMENT, |bytes| state::read_environment(ENVIRONMENT, bytes).map(|_| 1)),
];
const SCRIPT: &str = "hash.2/job.12/script";
const ENVIRONMENT: &str = "hash.2/job.12/environment";
/// Every cut in this many bytes is tried: in `job_state`, a finished job and one with steps.
const EXHAUSTIVE_BYTES: usize = 6_000;

#[test]
fn a_truncated_file_is_an_error_unless_it_ends_between_records() {
    for release in Release::ALL {
        for (name, read) in READERS {
            let whole = bytes(release, name);
            let cuts = (0..whole.len()).filter(|cut| *cut < EXHAUSTIVE_BYTES || cut % 97 == 0);
            let mut accepted = 0;
            for cut in cuts {
                match read(&whole[..cut]) {
                    Ok(_) => accepted += 1,
                    Err(error) => assert_eq!(error.file, name),
                }
            }
            assert!(accepted <= read(&whole).unwrap(), "{release} {name}: {accepted} cuts");
        }
    }
}

#[test]
fn trailing_bytes_are_an_error() {
    for release in Release::ALL {
        for (name, read) in READERS {
            for tail in [&[0][..], &[0xff; 3]] {
                assert!(read(&[&bytes(release, name), tail].concat()).is_err(), "{release} {name}");
            }
        }
    }
}

#[test]
fn changed_bytes_give_a_value_or_an_error() {
    let mut seed = 1_u64;
    let mut random = |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % below
    };
    for release in Release::ALL {
        for (name, read) in READERS {
            let whole = bytes(release, name);
            for _ in 0..200 {
                let mut damaged = whole.clone();
                for _ in 0..=random(3) {
                    damaged[random(whole.len())] = [0, 0x7f, 0xff, random(256) as u8][random(4)];
                }
                if let Err(error) = read(&damaged) {
                    assert!(error.to_string().starts_with(name));
                }
            }
        }
    }
}

#[test]
fn an_error_names_the_file_the_release_the_job_and_the_offset() {
    for release in Release::ALL {
        let whole = bytes(release, file::JOBS);
        let last = state::read_jobs(&whole).unwrap().jobs.pop().unwrap().job_id;
        let error = state::read_jobs(&whole[..whole.len() - 1]).unwrap_err();
        let text = error.to_string();
        let start = format!("job_state (Slurm {release}), JobId={last}: truncated input");
        assert!(text.starts_with(&start) && text.contains(" at byte "), "{text}");
        let Cause::Malformed(error) = error.cause else { panic!("{text}") };
        assert!(matches!(error.fault, Fault::Truncated { .. }));
    }
}

#[test]
fn other_files_are_refused() {
    let error = state::read_nodes(b"NodeName=n1\n").unwrap_err();
    assert_eq!(error.to_string(), "node_state: not a slurmctld state file at byte 0");
    assert!(state::read_cluster_name(b"").is_err() && state::read_cluster_name(b"a|b").is_err());
}
