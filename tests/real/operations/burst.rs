//! Burst buffers: a site's functions bring data in before a job, and out after it.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use flurm_tests::{Cluster, Record, Shape, eventually};

use crate::{UNTIL_FINISHED, each_release_on, finish, reaches};

/// Functions that write down that they were called.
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
function slurm_bb_get_status(...) return slurm.SUCCESS, "all is well\n" end
"#;

fn cluster() -> Cluster {
    let shape = Shape::small().line("BurstBufferType=burst_buffer/lua");
    Cluster::prepared(&shape, |folder| {
        let log = folder.join("work/burst").display().to_string();
        let text = FUNCTIONS.replace("LOG", &log);
        fs::write(folder.join("burst_buffer.lua"), text).unwrap();
    })
}

#[test]
fn data_come_in_before_a_job_and_out_after_it() {
    each_release_on(cluster(), |cluster, client| {
        let out = cluster.work().join(format!("out-{}", client.of_release().number()));
        let out_option = format!("-o{}", out.display());
        let body = format!("#BB_LUA pool=fast capacity=6\necho $FAST; {UNTIL_FINISHED}");
        let first = client.sbatch(&["-t5", &out_option], &body);
        let second = client.sbatch(&["-t5"], "#BB_LUA pool=fast capacity=6\nexit 0");
        let after = format!("--dependency=afterburstbuffer:{first}");
        let third = client.sbatch(&["-t5", &after], "exit 0");
        reaches(client, first, "RUNNING");
        eventually("the second one waits for room", || {
            let record = client.job(second);
            if record.get("Reason") == "BurstBufferResources" { Ok(()) } else { Err(record) }
        });
        let shown = client.run("scontrol", &["show", "burstbuffer"]).ok();
        assert!(shown.contains("Name=lua") && shown.contains("fast"), "{shown}");
        assert_eq!(client.run("scontrol", &["show", "bbstat"]).ok().trim(), "all is well");
        finish(cluster, first);
        reaches(client, second, "COMPLETED");
        reaches(client, third, "COMPLETED");
        assert_eq!(fs::read_to_string(&out).unwrap().trim(), format!("/fast/{first}"));
        let log = fs::read_to_string(cluster.work().join("burst")).unwrap();
        let mine = log.lines().filter_map(|line| line.strip_prefix(&format!("{first} ")));
        let mine: Vec<&str> = mine.collect();
        assert_eq!(mine, ["setup fast 6", "in", "before", "after", "out", "gone"]);
        let said = client.try_sbatch(&[], "#BB_LUA from=nowhere\nexit 0").refused();
        assert!(said.contains("there is no such place") || said.contains("invalid"), "{said}");
        cluster.wait_idle();
    });
}

#[test]
fn each_task_of_an_array_has_its_own() {
    each_release_on(cluster(), |cluster, client| {
        let number = client.of_release().number();
        let pattern = cluster.work().join(format!("array-{number}-%a"));
        let options = ["-t5", "--array=1-3", "-o", &pattern.display().to_string()];
        // Two of them have room in the pool at once.
        let id = client.sbatch(&options, "#BB_LUA pool=fast capacity=5\necho $FAST");
        let told: std::collections::BTreeSet<String> = (1..=3)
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
        assert_eq!(told.len(), 3);
        cluster.wait_idle();
    });
}

#[test]
fn the_site_says_who_has_them_and_what_cannot_go_out_is_kept() {
    let shape = Shape::small().line("BurstBufferType=burst_buffer/lua");
    let cluster = Cluster::prepared(&shape, |folder| {
        let log = folder.join("work/burst").display().to_string();
        fs::write(folder.join("burst_buffer.lua"), FUNCTIONS.replace("LOG", &log)).unwrap();
        let text = format!("Directive=DATA\nAllowUsers={}\nOtherTimeout=77\n", crate::ALICE);
        fs::write(folder.join("burst_buffer.conf"), text).unwrap();
        let wrong = folder.join("work/wrong").display().to_string();
        let program = folder.join("tell");
        fs::write(&program, format!("#!/bin/sh\necho $# >> {wrong}\n")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    });
    let root = cluster.client();
    let tell = format!("--program={}", cluster.folder.join("tell").display());
    root.run("strigger", &["--set", "--burst_buffer", &tell]).ok();
    let alice = crate::alice(&cluster);
    let of_bob = cluster.client().user(crate::BOB).try_sbatch(&[], "#DATA pool=fast capacity=1");
    let said = of_bob.refused();
    assert!(said.contains("Burst Buffer permission denied"), "{said}");
    let shown = alice.run("scontrol", &["show", "burstbuffer"]).ok();
    assert!(shown.contains("OtherTimeout=77"), "{shown}");
    let job = alice.sbatch(&["-t5"], "#DATA pool=fast capacity=1 to=nowhere\nexit 0");
    let log = || fs::read_to_string(cluster.work().join("burst")).unwrap_or_default();
    let says = |end: &str| {
        let said = log();
        if said.ends_with(end) { Ok(()) } else { Err(said) }
    };
    eventually("its data should go out", || says(&format!("{job} out\n")));
    eventually("the job says why they did not", || {
        let record = alice.job(job);
        if record.get("Reason").contains("there_is_no_room") { Ok(()) } else { Err(record) }
    });
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(says(&format!("{job} out\n")), Ok(()), "they are kept");
    alice.run("scancel", &["--hurry", &job.to_string()]).ok();
    eventually("nobody wants them", || says(&format!("{job} gone\n")));
    eventually("a program is told that something went wrong", || {
        let told = fs::read_to_string(cluster.work().join("wrong")).unwrap_or_default();
        if told == "0\n" { Ok(()) } else { Err(told) }
    });
    let cleared = alice.sbatch(&["-t5"], "#DATA pool=fast capacity=1 to=nowhere\nexit 0");
    eventually("its data cannot go out either", || {
        let record = alice.job(cleared);
        if record.get("Reason").contains("there_is_no_room") { Ok(()) } else { Err(record) }
    });
    let clear = ["update", &format!("JobId={cleared}"), "BurstBuffer="];
    alice.run("scontrol", &clear).refused();
    root.run("scontrol", &clear).ok();
    eventually("an operator has given them up", || says(&format!("{cleared} gone\n")));
    let hurried = alice.sbatch(&["-t5"], "#DATA pool=fast capacity=1\nsleep 600");
    reaches(&alice, hurried, "RUNNING");
    alice.run("scancel", &["--hurry", &hurried.to_string()]).ok();
    eventually("its data are not brought out", || says(&format!("{hurried} gone\n")));
    assert!(!log().contains(&format!("{hurried} out")), "{}", log());
    cluster.assert_healthy();
}
