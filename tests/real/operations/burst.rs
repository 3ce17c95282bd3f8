//! Burst buffers: stage-in and stage-out through `burst_buffer.lua`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, Record, eventually};

use crate::{UNTIL_FINISHED, each_release_on, finish, reaches};

/// A `burst_buffer.lua` that logs its calls.
const FUNCTIONS: &str = r#"
local function note(text)
    local file = io.open("LOG", "a")
    file:write(text, "\n")
    file:close()
end
function slurm_bb_job_process(script)
    for line in io.lines(script) do
        if line:find("from=nowhere") then return slurm.ERROR, "there is no such place" end
    end
    return slurm.SUCCESS
end
function slurm_bb_pools()
    return slurm.SUCCESS, '{"pools":[{"id":"fast","quantity":10,"granularity":1}]}'
end
function slurm_bb_setup(job, uid, gid, pool, size) note(job .. " setup " .. pool .. " " .. size) return slurm.SUCCESS end
function slurm_bb_data_in(job) note(job .. " in") return slurm.SUCCESS end
function slurm_bb_test_data_in(job) return slurm.SUCCESS, "" end
function slurm_bb_real_size(job) return slurm.SUCCESS, "" end
function slurm_bb_paths(job, script, path)
    local file = io.open(path, "w")
    file:write("FAST=/fast/", job, "\n")
    file:close()
    return slurm.SUCCESS
end
function slurm_bb_pre_run(job) note(job .. " before") return slurm.SUCCESS end
function slurm_bb_post_run(job) note(job .. " after") return slurm.SUCCESS end
function slurm_bb_data_out(job, script)
    note(job .. " out")
    for line in io.lines(script) do
        if line:find("to=nowhere") then return slurm.ERROR, "there is no room" end
    end
    return slurm.SUCCESS
end
function slurm_bb_test_data_out(job) return slurm.SUCCESS, "" end
function slurm_bb_job_teardown(job) note(job .. " gone") return slurm.SUCCESS end
function slurm_bb_get_status(uid, gid) return slurm.SUCCESS, "all is well for " .. tostring(uid) .. "\n" end
"#;

fn cluster() -> Cluster {
    let shape = ClusterSpec::small().line("BurstBufferType=burst_buffer/lua");
    Cluster::prepared(&shape, |dir| {
        let log = dir.join("work/burst").display().to_string();
        let text = FUNCTIONS.replace("LOG", &log);
        fs::write(dir.join("burst_buffer.lua"), text).unwrap();
    })
}

#[test]
fn stage_in_precedes_a_job_and_stage_out_follows() {
    each_release_on(cluster(), |cluster, client| {
        let out = cluster.work().join(format!("out-{}", client.of_release().number()));
        let out_option = format!("-o{}", out.display());
        let body = format!("#BB_LUA pool=fast capacity=6\necho $FAST; {UNTIL_FINISHED}");
        let first = client.sbatch(&["-t5", &out_option], &body);
        let second = client.sbatch(&["-t5"], "#BB_LUA pool=fast capacity=6\nexit 0");
        let after = format!("--dependency=afterburstbuffer:{first}");
        let third = client.sbatch(&["-t5", &after], "exit 0");
        reaches(client, first, "RUNNING");
        eventually("the second job is pending on buffer space", || {
            let record = client.job(second);
            if record.get("Reason") == "BurstBufferResources" { Ok(()) } else { Err(record) }
        });
        let shown = client.run("scontrol", &["show", "burstbuffer"]).ok();
        assert!(shown.contains("Name=lua") && shown.contains("fast"), "{shown}");
        let status = client.run("scontrol", &["show", "bbstat", "0"]).ok();
        // Slurm passes the caller's uid from 23.02 on.
        assert!(status.trim() == "all is well for 34" || against_slurm(), "{status}");
        finish(cluster, first);
        reaches(client, second, "COMPLETED");
        reaches(client, third, "COMPLETED");
        assert_eq!(fs::read_to_string(&out).unwrap().trim(), format!("/fast/{first}"));
        let log = fs::read_to_string(cluster.work().join("burst")).unwrap();
        let mine = log.lines().filter_map(|line| line.strip_prefix(&format!("{first} ")));
        let mine: Vec<&str> = mine.collect();
        assert_eq!(mine, ["setup fast 6", "in", "before", "after", "out", "gone"]);
        let output = client.try_sbatch(&[], "#BB_LUA from=nowhere\nexit 0").refused();
        assert!(
            output.contains("there is no such place") || output.contains("invalid"),
            "{output}"
        );
        cluster.wait_idle();
    });
}

#[test]
fn each_array_task_has_its_own_buffer() {
    each_release_on(cluster(), |cluster, client| {
        let number = client.of_release().number();
        let pattern = cluster.work().join(format!("array-{number}-%a"));
        let options = ["-t5", "--array=1-3", "-o", &pattern.display().to_string()];
        // The pool fits two tasks at a time.
        let id = client.sbatch(&options, "#BB_LUA pool=fast capacity=5\necho $FAST");
        let reported: std::collections::BTreeSet<String> = (1..=3)
            .map(|task| {
                let record = eventually("the task is over", || {
                    let shown = client.run("scontrol", &["show", "job", &format!("{id}_{task}")]);
                    let record = Record::parse(&shown.ok());
                    if record.get("JobState") == "COMPLETED" { Ok(record) } else { Err(record) }
                });
                let file = cluster.work().join(format!("array-{number}-{task}"));
                let text = fs::read_to_string(file).unwrap().trim().to_owned();
                assert_eq!(text, format!("/fast/{}", record.get("JobId")));
                text
            })
            .collect();
        assert_eq!(reported.len(), 3);
        cluster.wait_idle();
    });
}

#[test]
fn access_is_restricted_and_failed_stage_out_keeps_the_buffer() {
    let shape = ClusterSpec::small().line("BurstBufferType=burst_buffer/lua");
    let cluster = Cluster::prepared(&shape, |dir| {
        let log = dir.join("work/burst").display().to_string();
        fs::write(dir.join("burst_buffer.lua"), FUNCTIONS.replace("LOG", &log)).unwrap();
        let text = format!("Directive=DATA\nAllowUsers={}\nOtherTimeout=77\n", crate::ALICE);
        fs::write(dir.join("burst_buffer.conf"), text).unwrap();
        let wrong = dir.join("work/wrong").display().to_string();
        let program = dir.join("tell");
        fs::write(&program, format!("#!/bin/sh\necho $# >> {wrong}\n")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    });
    let root = cluster.client();
    let program = format!("--program={}", cluster.folder.join("tell").display());
    root.run("strigger", &["--set", "--burst_buffer", &program]).ok();
    let alice = crate::alice(&cluster);
    let of_bob = cluster.client().user(crate::BOB).try_sbatch(&[], "#DATA pool=fast capacity=1");
    let output = of_bob.refused();
    assert!(output.contains("Burst Buffer permission denied"), "{output}");
    let shown = alice.run("scontrol", &["show", "burstbuffer"]).ok();
    assert!(shown.contains("OtherTimeout=77"), "{shown}");
    let job = alice.sbatch(&["-t5"], "#DATA pool=fast capacity=1 to=nowhere\nexit 0");
    let log = || fs::read_to_string(cluster.work().join("burst")).unwrap_or_default();
    let log_ends_with = |end: &str| {
        let output = log();
        if output.ends_with(end) { Ok(()) } else { Err(output) }
    };
    eventually("stage-out starts", || log_ends_with(&format!("{job} out\n")));
    eventually("the job shows the stage-out error", || {
        let record = alice.job(job);
        if record.get("Reason").contains("there_is_no_room") { Ok(()) } else { Err(record) }
    });
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(log_ends_with(&format!("{job} out\n")), Ok(()), "the buffer is kept");
    alice.run("scancel", &["--hurry", &job.to_string()]).ok();
    eventually("the buffer is torn down", || log_ends_with(&format!("{job} gone\n")));
    eventually("the burst buffer trigger fires", || {
        let reported = fs::read_to_string(cluster.work().join("wrong")).unwrap_or_default();
        if reported == "0\n" { Ok(()) } else { Err(reported) }
    });
    let cleared = alice.sbatch(&["-t5"], "#DATA pool=fast capacity=1 to=nowhere\nexit 0");
    eventually("stage-out fails again", || {
        let record = alice.job(cleared);
        if record.get("Reason").contains("there_is_no_room") { Ok(()) } else { Err(record) }
    });
    let clear = ["update", &format!("JobId={cleared}"), "BurstBuffer="];
    alice.run("scontrol", &clear).refused();
    root.run("scontrol", &clear).ok();
    eventually("the cleared buffer is torn down", || log_ends_with(&format!("{cleared} gone\n")));
    let hurried = alice.sbatch(&["-t5"], "#DATA pool=fast capacity=1\nsleep 600");
    reaches(&alice, hurried, "RUNNING");
    alice.run("scancel", &["--hurry", &hurried.to_string()]).ok();
    eventually("teardown runs without stage-out", || log_ends_with(&format!("{hurried} gone\n")));
    assert!(!log().contains(&format!("{hurried} out")), "{}", log());
    cluster.assert_healthy();
}
