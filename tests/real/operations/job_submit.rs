//! `job_submit.lua` and the other `JobSubmitPlugins`.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, skip};

use crate::{alice, each_release_on, ended};

/// A typical site script: defaults, limits, rejections and user messages.
const RULES: &str = r#"
local calls = 0
function slurm_job_submit(job_desc, part_list, submit_uid)
    calls = calls + 1
    if job_desc.name == "tell" then
        local parts = {}
        for name, part in pairs(part_list) do
            parts[#parts + 1] = name .. ":" .. tostring(part.flag_default) .. ":" .. tostring(part.max_time)
        end
        table.sort(parts)
        slurm.log_user("%s %s %s %s", table.concat(parts, ","), tostring(job_desc.time_limit),
            tostring(job_desc.user_name), tostring(job_desc.min_nodes == slurm.NO_VAL))
        slurm.log_user("%s %s %s", tostring(job_desc.account), tostring(job_desc.num_tasks),
            tostring(submit_uid == job_desc.user_id))
        slurm.user_msg(tostring(job_desc.environment.COLOUR) .. " " .. tostring(job_desc.argc))
        slurm.log_user("%s", tostring(job_desc.script:find("exit 7") ~= nil))
    end
    if job_desc.name == "refuse" then
        slurm.log_user("not today, %s", "friend")
        return slurm.ESLURM_ACCESS_DENIED
    end
    if job_desc.name == "error" then return slurm.ERROR end
    if job_desc.time_limit == slurm.NO_VAL then job_desc.time_limit = slurm.time_str2mins("1:30:00") end
    if job_desc.comment == nil then job_desc.comment = "checked" end
    if job_desc.name == "other" then
        job_desc.partition = "second"
        job_desc.name = "renamed"
        job_desc.environment.COLOUR = "green"
        job_desc.min_mem_per_node = 50
        job_desc.nice = slurm.NICE_OFFSET + 20
    end
    return slurm.SUCCESS
end
function slurm_job_modify(job_desc, job_rec, part_list, modify_uid)
    if job_desc.comment == "forbidden" then
        slurm.log_user("no such comment for %s in %s", job_rec.name, job_rec.partition)
        return slurm.ERROR
    end
    if job_desc.comment ~= nil then job_desc.comment = job_desc.comment .. "!" end
    return slurm.SUCCESS
end
return slurm.SUCCESS
"#;

pub(super) fn cluster(plugins: &str, rules: &str) -> Cluster {
    let shape = ClusterSpec::small().line(format!("JobSubmitPlugins={plugins}"));
    let shape = shape.partition("PartitionName=second Nodes=n1 MaxTime=60");
    Cluster::prepared(&shape, |dir| fs::write(dir.join("job_submit.lua"), rules).unwrap())
}

#[test]
fn a_script_reads_changes_and_refuses_what_is_submitted() {
    each_release_on(cluster("lua", RULES), |cluster, client| {
        let client = client.clone().with("COLOUR", "blue");
        let reported = client.try_sbatch(&["-Jtell", "-n1"], "exit 7");
        let lines = [
            "main:1:4294967295,second:0:60 4294967294 backup true",
            "nil 1 true",
            "blue 0",
            "true",
        ];
        let expected: String = lines.map(|line| format!("sbatch: {line}\n")).concat();
        assert_eq!(reported.err, expected);
        let id = client.sbatch(&["-H"], "exit 0");
        let record = client.job(id);
        assert_eq!(
            [record.get("TimeLimit"), record.get("Comment"), record.get("Partition")],
            ["01:30:00", "checked", "main"]
        );
        client.run("scancel", &[&id.to_string()]).ok();
        let out = cluster.work().join(format!("out-{}", client.of_release().number()));
        let id =
            client.sbatch(&["-Jother", "-t5", &format!("-o{}", out.display())], "echo $COLOUR");
        let record = ended(&client, id);
        let names = ["JobName", "Partition", "Nice", "MinMemoryNode"];
        assert_eq!(names.map(|name| record.get(name)), ["renamed", "second", "20", "50M"]);
        assert_eq!(fs::read_to_string(&out).unwrap(), "green\n");
        let output = client.try_sbatch(&["-Jrefuse"], "exit 0").refused();
        assert!(output.contains("not today, friend"), "{output}");
        assert!(output.contains("Access/permission denied"), "{output}");
        let output = client.try_sbatch(&["-Jerror"], "exit 0").refused();
        assert!(output.contains("Unspecified error"), "{output}");
        let output = client.run("srun", &["-Jrefuse", "true"]).refused();
        assert!(output.contains("not today, friend"), "{output}");
        cluster.wait_idle();
    });
}

#[test]
fn script_validates_updates_and_is_reloaded() {
    let cluster = cluster("lua", RULES);
    let client = alice(&cluster);
    let id = client.sbatch(&["-H", "-Jmine"], "exit 0").to_string();
    client.run("scontrol", &["update", &format!("job={id}"), "comment=mine"]).ok();
    assert_eq!(client.job(id.parse().unwrap()).get("Comment"), "mine!");
    let output = client.run("scontrol", &["update", &format!("job={id}"), "comment=forbidden"]);
    let output = output.refused();
    assert!(output.contains("Unspecified error for job"), "{output}");
    // Slurm 22.05 does not return this message to the client.
    assert!(against_slurm() || output.contains("no such comment for mine in main"), "{output}");
    // Slurm compares modification times in whole seconds.
    std::thread::sleep(std::time::Duration::from_millis(1_100));
    let rules = RULES.replace("\"checked\"", "\"checked again\"");
    fs::write(cluster.folder.join("job_submit.lua"), rules).unwrap();
    let other = client.sbatch(&["-H"], "exit 0");
    assert_eq!(client.job(other).get("Comment"), "checked again");
    client.run("scancel", &[&id, &other.to_string()]).ok();
}

#[test]
fn hanging_script_times_out_and_the_next_job_is_validated() {
    if against_slurm() {
        return skip("slurmctld would hang");
    }
    let rules = RULES.replace("calls = calls + 1", "while job_desc.name == \"hang\" do end");
    let cluster = cluster("lua", &rules);
    let client = alice(&cluster);
    let output = client.try_sbatch(&["-Jhang"], "exit 0").refused();
    assert!(output.contains("took longer than 5 s"), "{output}");
    let id = client.sbatch(&["-H"], "exit 0");
    assert_eq!(client.job(id).get("Comment"), "checked");
    client.run("scancel", &[&id.to_string()]).ok();
}

#[test]
fn a_script_sees_other_jobs_and_reservations() {
    let rules = r#"
function slurm_job_submit(job_desc, part_list, submit_uid)
    local names = {}
    for id, job in pairs(slurm.jobs) do names[#names + 1] = job.name end
    table.sort(names)
    slurm.log_user("jobs: %s", table.concat(names, " "))
    for name, resv in pairs(slurm.reservations) do slurm.log_user("%s on %s", name, resv.node_list) end
    return slurm.SUCCESS
end
function slurm_job_modify() return slurm.SUCCESS end
return slurm.SUCCESS
"#;
    let cluster = cluster("lua", rules);
    let client = alice(&cluster);
    let root = cluster.client();
    let options = ["ReservationName=later", "StartTime=now+1hour", "Duration=10", "Users=root"];
    let create = [&["create", "reservation"], &options[..], &["Nodes=n1"]].concat();
    root.run("scontrol", &create).ok();
    client.sbatch(&["-H", "-Jfirst"], "exit 0");
    // Slurm refreshes its job table by timestamps in whole seconds.
    std::thread::sleep(std::time::Duration::from_millis(1_100));
    client.sbatch(&["-H", "-Jsecond"], "exit 0");
    let reported = client.try_sbatch(&["-H", "-Jthird"], "exit 0");
    assert!(reported.err.contains("jobs: first second"), "{reported:?}");
    assert!(reported.err.contains("later on n1"), "{reported:?}");
    client.run("scancel", &["-u", crate::ALICE]).ok();
}

#[test]
fn rules_without_a_script_choose_partitions_and_demand_time_limits() {
    let cluster = cluster("all_partitions,require_timelimit", "");
    let client = alice(&cluster);
    let output = client.try_sbatch(&[], "exit 0").refused();
    assert!(output.contains("Time limit specification required, but not provided"), "{output}");
    let id = client.sbatch(&["-H", "-t5"], "exit 0");
    assert_eq!(client.job(id).get("Partition"), "main,second");
    let output = client.run("scontrol", &["update", &format!("job={id}"), "TimeLimit=UNLIMITED"]);
    assert!(output.refused().contains("Requested time limit is invalid"));
    client.run("scancel", &[&id.to_string()]).ok();
}

#[test]
fn throttle_limits_each_users_submissions_per_hour() {
    let shape = ClusterSpec::small().line("JobSubmitPlugins=throttle");
    let cluster = Cluster::start(&shape.line("SchedulerParameters=jobs_per_user_per_hour=2"));
    let client = alice(&cluster);
    let ids = [(); 2].map(|()| client.sbatch(&["-H"], "exit 0"));
    let output = client.try_sbatch(&["-H"], "exit 0").refused();
    assert!(output.contains("Reached jobs per hour limit"), "{output}");
    assert!(output.contains("violates accounting/QOS policy"), "{output}");
    client.run("scontrol", &["update", &format!("job={}", ids[0]), "comment=free"]).ok();
    cluster.client().user(crate::BOB).sbatch(&["-H"], "exit 0");
}

#[test]
fn partition_plugin_skips_partitions_with_too_little_memory() {
    let shape = ClusterSpec::small().line("JobSubmitPlugins=partition");
    let shape = shape.partition("PartitionName=small Nodes=n1 PriorityTier=9 MaxMemPerNode=20");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    for (memory, partition) in [("--mem=20", "small"), ("--mem=21", "main")] {
        assert_eq!(
            client.job(client.sbatch(&["-H", memory], "exit 0")).get("Partition"),
            partition
        );
    }
}
