//! Slurm's Lua interface: versions, modules, functions and fields.

use std::fs;
use std::process::Command;

use flurm_tests::cluster::binary;
use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Cluster, ClusterSpec, Release, eventually, skip};

use super::job_submit::cluster;
use crate::{ALICE, alice, each_release_on, ended};

/// Returns a script whose `slurm_job_submit` runs `body` on `job`.
fn on_submit(body: &str) -> String {
    format!(
        "function slurm_job_submit(job, partitions, uid)\n{body}\nreturn slurm.SUCCESS\nend\n\
         function slurm_job_modify() return slurm.SUCCESS end\n"
    )
}

/// Returns the script's messages for a submission.
fn user_message(cluster: &Cluster, options: &[&str]) -> String {
    alice(cluster).try_sbatch(&[&["-H"], options].concat(), "true").err.replace("sbatch: ", "")
}

#[test]
fn a_lua_51_script_loads_c_modules_after_a_shebang() {
    if against_slurm() && slurm_release() != Release::V22_05 {
        return skip("the roots of later releases have no Lua modules");
    }
    let body = r#"slurm.log_user("%s %d %s", _VERSION, job.time_limit / 60, lfs.attributes("/").mode)
        slurm.log_user("%s %s", debug.getinfo(1).what, setfenv ~= nil and slurm.time_str2mins("UNLIMITED"))"#;
    let script = format!("#!/usr/bin/lua\nlocal lfs = require 'lfs'\n{}", on_submit(body));
    assert_eq!(user_message(&cluster("lua", &script), &["-t90"]), "Lua 5.1 1 directory\nLua -1\n");
}

#[test]
fn the_script_decides_the_lua_version_at_each_reload() {
    if against_slurm() {
        return skip("Slurm has one Lua version");
    }
    let either =
        r#"slurm.log_user("%s %d %s %s", _VERSION, 1.5, job.account, unpack({table.unpack({7})}))"#;
    let cluster = cluster("lua", &on_submit(either));
    let becomes = |script: &str, expected: &str| {
        fs::write(cluster.folder.join("job_submit.lua"), script).unwrap();
        assert_eq!(user_message(&cluster, &[]), expected);
    };
    assert_eq!(user_message(&cluster, &[]), "Lua 5.1 1 nil 7\n");
    becomes(&format!("#!/usr/bin/env lua5.4\n{}", on_submit(either)), "Lua 5.4 1 nil 7\n");
    becomes(&on_submit("slurm.log_user('%s', 7 // 2 | slurm.SPREAD_JOB)"), "259\n");
    becomes("error('unfinished edit')", "259\n");
    logs(&cluster, "unfinished edit; keeping the previous script");
}

#[test]
fn reconfiguration_reloads_required_files() {
    if against_slurm() {
        return skip("slurmctld does not start with an empty script");
    }
    let cluster = cluster("lua", "");
    let module = cluster.folder.join("site.lua");
    let script = format!("local word = dofile({module:?})\n{}", on_submit("slurm.log_user(word)"));
    fs::write(cluster.folder.join("job_submit.lua"), script).unwrap();
    for word in ["first", "second"] {
        fs::write(&module, format!("return '{word}'")).unwrap();
        cluster.client().run("scontrol", &["reconfigure"]).ok();
        assert_eq!(user_message(&cluster, &[]), format!("{word}\n"));
    }
}

/// Waits until the controller's log contains `text`.
#[track_caller]
fn logs(cluster: &Cluster, text: &str) {
    eventually(text, || {
        let files = fs::read_dir(cluster.folder.join("log")).unwrap();
        let read = |file: fs::DirEntry| fs::read_to_string(file.path()).unwrap();
        let all: String = files.flatten().map(read).collect();
        if all.contains(text) { Ok(()) } else { Err(all) }
    });
}

#[test]
fn a_script_error_is_logged_and_refuses_the_job() {
    if against_slurm() {
        return skip("Slurm 22.05 accepts the job");
    }
    let body = "slurm.log_info('saw %s', job.name) slurm.log_error('100% sure')\n\
        if job.name == 'index' then return job.account.field end\n\
        if job.name == 'type' then job.time_limit = 'soon' end\n\
        if job.name == 'exit' then os.exit(0) end";
    let cluster = cluster("lua", &on_submit(body));
    let client = alice(&cluster);
    let causes = [
        ("index", "job_submit.lua:3: attempt to index"),
        ("type", "job_submit.lua:4: job_desc.time_limit must be a number, not a string"),
        ("exit", "the script's process ended"),
    ];
    for (name, cause) in causes {
        let output = client.try_sbatch(&["-J", name], "true").refused();
        assert!(output.contains(cause), "{output}");
        logs(&cluster, cause);
    }
    logs(&cluster, "] lua: saw index");
    logs(&cluster, "] error: lua: 100% sure");
    assert_eq!(client.sbatch(&["-H"], "true"), 1, "no job was accepted before");
}

#[test]
fn a_script_sees_the_owner_and_host_with_every_client() {
    let body =
        "slurm.log_user('%d %d %s %s', job.user_id, job.group_id, job.user_name, job.alloc_node)";
    let (uid, gid) = flurm_tests::client::identity(ALICE);
    each_release_on(cluster("lua", &on_submit(body)), |_, client| {
        let expected = format!("{uid} {gid} {ALICE} localhost\n");
        for ran in [client.try_sbatch(&[], "true"), client.run("srun", &["true"])] {
            assert!(ran.err.contains(&expected), "{ran:?}");
        }
    });
}

#[test]
fn a_script_sets_what_users_may_not() {
    let body = "job.nice = slurm.NICE_OFFSET - 5 job.admin_comment = 'seen' job.req_switch = 1\n\
        job.site_factor = -7\n\
        if job.name == 'confined' then job.selinux_context = 'a_u:a_r:a_t:s0' end\n\
        if job.name == 'urgent' then job.priority = 4242 end";
    let modify = "function slurm_job_modify(job, record)\n\
        job.admin_comment = record.admin_comment .. record.site_factor return slurm.SUCCESS end";
    let cluster = cluster("lua", &format!("{}{modify}", on_submit(body)));
    let client = alice(&cluster);
    let id = client.sbatch(&["--begin=now+1day"], "true");
    let names = ["Nice", "AdminComment", "Switches"];
    let record = client.job(id);
    assert_eq!(names.map(|name| record.get(name)), ["-5", "seen", "1@00:05:00"]);
    let update = |change: &str| client.run("scontrol", &["update", &format!("job={id}"), change]);
    // Slurm refuses a user's update to which the script adds an admin comment.
    if !against_slurm() {
        assert!(
            client.try_sbatch(&["-J", "confined"], "true").refused().contains("selinux_context")
        );
        update("comment=mine").ok();
        let record = client.job(id);
        assert_eq!([record.get("Comment"), record.get("AdminComment")], ["mine", "seen-7"]);
    }
    assert!(update("AdminComment=mine").refused().contains("denied"));
    assert!(client.try_sbatch(&["--nice=-1"], "true").refused().contains("nice"));
    let urgent = client.sbatch(&["-Jurgent", "--begin=now+1day"], "true");
    assert_eq!(client.job(urgent).get("Priority"), "4242");
}

#[test]
fn a_script_reads_job_records_and_keeps_bytes() {
    let body = r#"for id, other in pairs(slurm.jobs) do
            slurm.log_user("%s %s %s %d %s", id, other.std_out, other.argv[1] and "argv" or "-", other.min_mem_per_node, other.tres_req_str)
        end
        job.script = job.script .. "printf '\233'"
        job.environment.SEEN = tostring(job.script:find("\233", 1, true) ~= nil)"#;
    let cluster = cluster("lua", &on_submit(body));
    let client = alice(&cluster);
    let id = client.sbatch(&["-o", "out-%j", "--mem=10"], "echo $SEEN");
    ended(&client, id);
    assert!(fs::read(cluster.work().join("out-1")).unwrap().starts_with(b"true\n"));
    let user_message = user_message(&cluster, &[]);
    assert!(
        user_message.starts_with("1 /")
            && user_message.ends_with("/out-%j - 10 1=1,2=10,4=1,5=1\n"),
        "{user_message}"
    );
}

#[test]
fn association_fields_follow_the_account_that_the_script_sets() {
    if against_slurm() {
        return skip("Slurm has no associations.conf");
    }
    let body = "slurm.log_user('%s %s', job.default_account, job.default_qos) job.account = 'rich'\n\
        slurm.log_user('%s %s %s', job.default_qos, job.assoc_qos, slurm.get_qos_priority('high'))";
    let accounts = format!(
        "QOS - 'low'\nQOS - 'high':Priority=9\nCluster - 'c':QOS='low,high'\nParent - 'root'\n\
         Account - 'poor':DefaultQOS='low'\nAccount - 'rich':DefaultQOS='high'\n\
         Parent - 'poor'\nUser - '{ALICE}':DefaultAccount='poor'\n\
         Parent - 'rich'\nUser - '{ALICE}':DefaultAccount='poor'\n"
    );
    let cluster = Cluster::prepared(&ClusterSpec::small().line("JobSubmitPlugins=lua"), |dir| {
        fs::write(dir.join("job_submit.lua"), on_submit(body)).unwrap();
        fs::write(dir.join("associations.conf"), &accounts).unwrap();
    });
    assert_eq!(user_message(&cluster, &[]), "poor low\nhigh high,low 9\n");
}

/// Runs `flurmlua` with the path of a file that holds `script` in place of `FILE`.
fn flurmlua(name: &str, script: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let file = std::env::temp_dir().join(format!("flurm-{name}-{}.lua", std::process::id()));
    fs::write(&file, script).unwrap();
    let words = arguments.iter().map(|word| word.replace("FILE", file.to_str().unwrap()));
    let output = Command::new(binary("flurmlua")).args(words).output().unwrap();
    fs::remove_file(file).unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn check_compiles_a_script_without_running_it() {
    let check = |script| flurmlua("check", script, &["--check", "FILE"]);
    assert_eq!(check("os.exit(3)"), (Some(0), "Lua 5.1 (liblua5.1.so.0)\n".into()));
    let (status, output) = check("x = 1 // 2\nif x then\nx = = 2 end");
    assert!(status == Some(1) && output.contains(".lua:3: unexpected symbol"), "{output}");
}

#[test]
fn json_and_yaml_convert_in_both_lua_versions() {
    let script = r#"function convert()
        local value = slurm.from_yaml(slurm.to_yaml(slurm.from_json('{"a":[1,2.5,"3"],"b":{"c":true}}')))
        local cycle = {} cycle[1] = cycle
        local bomb = "a0: &a0 [x]\n"
        for n = 1, 14 do bomb = bomb .. ("a%d: &a%d [%s]\n"):format(n, n, ("*a" .. n - 1 .. ","):rep(9)) end
        local refusals = { pcall(slurm.to_json, cycle), pcall(slurm.from_json, "{"), (pcall(slurm.from_yaml, bomb)) }
        return slurm.SUCCESS, slurm.to_json({ value, refusals, {} })
    end"#;
    let expected = r#"[{"a":[1,2.5,"3"],"b":{"c":true}},[false,false,false],[]]"#;
    for first_line in ["", "#!/usr/bin/lua5.4"] {
        let ran = flurmlua("json", &format!("{first_line}\n{script}"), &["FILE", "convert"]);
        assert_eq!(ran, (Some(0), expected.into()), "{first_line}");
    }
}

#[test]
fn a_script_cannot_exhaust_memory() {
    let script = "function grow()\n\
        local all, block = {}, ('x'):rep(1000):rep(1000)\n\
        for n = 1, 300 do all[n] = block .. n end end";
    let (status, output) = flurmlua("memory", script, &["FILE", "grow"]);
    assert!(status == Some(1) && output.contains("not enough memory"), "{output}");
}
