//! A task's execution environment: streams, files, directories, limits and bytes.

use std::fs;

use flurm_tests::{Client, ClusterSpec, Release};

use crate::{each_release, ended, first_text, reaches};

/// Runs a shell script on the submit host and returns its output.
#[track_caller]
fn shell(client: &Client, script: &str) -> String {
    client.run("bash", &["-c", &format!("set -e; exec 2>&1; {script}")]).ok()
}

#[test]
fn tasks_open_their_standard_streams_by_name() {
    each_release(&ClusterSpec::small(), |_, client| {
        let script = "echo a > /dev/stdout; echo b > /dev/stderr; head -n1 /dev/stdin";
        let ran = client.run_with_input("srun", &["-Q", "sh", "-c", script], "c\n");
        assert_eq!((ran.out.as_str(), ran.err.as_str()), ("a\nc\n", "b\n"));
    });
}

#[test]
fn a_task_that_ignores_its_input_does_not_starve_another() {
    each_release(&ClusterSpec::small(), |_, client| {
        let task = "if [ $SLURM_PROCID = 0 ]; then wc -c; touch read; \
            else until [ -e read ]; do sleep 0.1; done; fi";
        let script =
            format!("rm -f read; head -c 900000 /dev/zero | srun -Q -N1 -n2 sh -c '{task}'");
        assert_eq!(shell(client, &script), "900000\n");
    });
}

#[test]
fn tasks_that_share_a_file_keep_every_line() {
    each_release(&ClusterSpec::small().cpus(4), |cluster, client| {
        let read = |name: &str| fs::read_to_string(cluster.work().join(name)).unwrap();
        shell(client, "echo old > out.0; srun -Q -N1 -n4 -o out.%n seq 1000");
        assert_eq!(read("out.0").lines().count(), 4_000);
        shell(client, "srun -Q -N1 -n4 -e err.%n sh -c 'seq 1000 >&2'");
        assert_eq!(read("err.0").lines().count(), 4_000);
        shell(client, "srun -Q -N1 -n4 -l -o labelled.%n seq 20000");
        let text = read("labelled.0");
        for task in 0..4 {
            let label = format!("{task}: ");
            let own =
                text.lines().filter_map(|line| line.strip_prefix(&label)?.parse::<u32>().ok());
            assert!(own.eq(1..=20_000), "the lines of task {task} are whole and in order");
        }
    });
}

#[test]
fn open_mode_holds_for_tasks_and_after_a_requeue() {
    each_release(&ClusterSpec::small().line("JobFileAppend=1"), |cluster, client| {
        let script = "echo old > task.0; srun -Q -o task.%t echo new; cat task.0; \
            srun -Q --open-mode=truncate -o task.%t echo only; cat task.0";
        assert_eq!(shell(client, script), "old\nnew\nonly\n");
        let options = ["--open-mode=truncate", "-o", "log.%j"];
        let id = client.sbatch(&options, "echo run${SLURM_RESTART_COUNT:-0}");
        reaches(client, id, "COMPLETED");
        client.run("scontrol", &["requeue", &id.to_string()]).ok();
        // Skips the delay after a requeue, unless the job has started already.
        client.run("scontrol", &["update", &format!("JobId={id}"), "StartTime=now"]);
        assert_eq!(ended(client, id).get("Restarts"), "1");
        assert_eq!(first_text(&cluster.work().join(format!("log.{id}"))), "run1\n");
    });
}

#[test]
fn bytes_that_are_not_utf8_reach_the_job() {
    each_release(&ClusterSpec::small(), |_, client| {
        let script = r#"w=$'gr\xfcn'; mkdir -p "$w"; cd "$w"
            printf '#!/bin/sh\ncp "$0" copy; echo "$1" # %s\n' "$w" > script
            sbatch -Q -W -o "$w.out" script "$w"; [ "$(cat script)" = "$(cat copy)" ]; cat "$w.out" > seen
            printf '#!/bin/sh\necho export P=%s\n' "$w" > prolog; chmod +x prolog
            V=$w srun -Q --task-prolog="$PWD/prolog" sh -c 'echo "$V$P$0${PWD##*/}"' "$w" >> seen
            [ "$(printf '%s\n' "$w" "$w$w$w$w")" = "$(cat seen)" ] && echo same"#;
        assert_eq!(shell(client, script), "same\n");
    });
}

#[test]
fn a_missing_working_directory_never_moves_the_output() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        if flurm_tests::conf::against_slurm() && client.of_release() == Release::V22_05 {
            return flurm_tests::skip("22.05 creates no directories");
        }
        let dir = cluster.work().join(format!("new-{}", client.of_release().number()));
        ended(client, client.sbatch(&["-D", dir.to_str().unwrap(), "-o", "log"], "pwd"));
        assert_eq!(first_text(&dir.join("log")), format!("{}\n", dir.display()));

        let id = client.sbatch(&["-D", "/proc/none"], "pwd");
        assert_eq!(ended(client, id).get("JobState"), "FAILED");

        let printed = shell(client, "srun -Q -D /proc/none --task-prolog=/bin/true pwd");
        assert!(printed.contains("couldn't chdir to `/proc/none'"), "{printed}");
        assert!(printed.lines().any(|line| line == "/tmp"), "{printed}");
    });
}

#[test]
fn tmpdir_is_created_or_replaced() {
    each_release(&ClusterSpec::small(), |_, client| {
        let made = r#"rm -rf own; srun -Q --export=ALL,TMPDIR="$PWD/own" stat -c '%U %a' own"#;
        assert_eq!(shell(client, made), "backup 700\n");
        let replaced =
            "sbatch -Q -W -o log --export=ALL,TMPDIR=/etc --wrap 'echo $TMPDIR'; cat log";
        let printed = shell(client, replaced);
        assert!(printed.contains("error: TMPDIR [/etc] is not writeable\n"), "{printed}");
        assert!(printed.ends_with("error: Setting TMPDIR to /tmp\n/tmp\n"), "{printed}");
    });
}

#[test]
fn allocated_memory_is_the_rss_limit() {
    each_release(&ClusterSpec::small(), |_, client| {
        assert_eq!(shell(client, "srun -Q --mem=100 bash -c 'ulimit -m'"), "102400\n");
    });
}
