//! `flurm explain` names each kind of scarce resource, for jobs, arrays and hetjobs.

use std::fs;

use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, Ran, eventually, skip};
use serde_json::{Value, json};

use crate::scheduling::gres;
use crate::{ALICE, BOB, alice, reaches};

const ASSOCIATIONS: &str = "\
QOS - normal
QOS - small:MaxTRESPerUser=cpu=1
Cluster - 'try':QOS='normal,small':DefaultQOS='normal'
Parent - 'root'
User - 'root':DefaultAccount='root'
Account - 'open'
Account - 'capped':GrpTRES=cpu=2
Parent - 'open'
User - 'backup':DefaultAccount='open'
User - 'daemon':DefaultAccount='open'
Parent - 'capped'
User - 'backup':DefaultAccount='open'
User - 'daemon':DefaultAccount='open'
";

/// The path of a copy of `flurm` that any user can execute.
pub(super) fn program(cluster: &Cluster) -> String {
    let program = cluster.work().join("flurm");
    if !program.exists() && fs::hard_link(binary("flurm"), &program).is_err() {
        crate::copy_executable(&binary("flurm"), &program);
    }
    program.display().to_string()
}

/// A cluster, and a user who submits jobs and asks about them.
struct Asker<'a>(&'a Cluster, Client);

impl Asker<'_> {
    fn run(&self, arguments: &[&str]) -> Ran {
        self.1.run(&program(self.0), &[&["explain"], arguments].concat())
    }

    fn json(&self, id: &str) -> Value {
        serde_json::from_str(&self.run(&["--json", id]).ok()).expect("the output is JSON")
    }

    /// Submits a job; it is held, so that it cannot affect others.
    fn held(&self, options: &str) -> String {
        let options: Vec<&str> = ["-H", "-t5"].into_iter().chain(options.split(' ')).collect();
        self.1.sbatch(&options, "sleep 300").to_string()
    }

    fn running(&self, options: &str) -> u32 {
        let options: Vec<&str> = ["-t60"].into_iter().chain(options.split(' ')).collect();
        let id = self.1.sbatch(&options, "sleep 300");
        reaches(&self.1, id, "RUNNING");
        id
    }

    /// Checks that a held job with `options` has a finding with all of `fields`.
    #[track_caller]
    fn finds(&self, options: &str, fields: &Value) {
        let found = self.json(&self.held(options));
        let has_all = |finding: &Value| {
            fields.as_object().unwrap().iter().all(|(key, value)| finding[key] == *value)
        };
        let findings = found["jobs"][0]["findings"].as_array().unwrap();
        assert!(findings.iter().any(has_all), "{options}: no {fields} in {found:#}");
    }
}

#[test]
fn explain_names_scarce_resources_with_numbers() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let shape = gres::with_devices()
        .line("Licenses=matlab:3")
        .line("AccountingStorageEnforce=associations,qos,limits")
        .partition("PartitionName=short Nodes=ALL MaxTime=2 MaxNodes=1");
    let cluster = Cluster::prepared(&shape, |dir| {
        gres::prepare(dir);
        fs::write(dir.join("associations.conf"), ASSOCIATIONS).expect("write the file");
    });
    let (user, bob) =
        (Asker(&cluster, alice(&cluster)), Asker(&cluster, cluster.client().user(BOB)));
    let other = bob.running("-w n1 -c2 --mem=1000 --gres=gpu:tesla:1 -L matlab:2 -A capped");
    user.running("-w n2 -c3 --mem=3000 --gres=gpu:tesla:2");
    busy_resources(&user);
    limits(&user);
    arrays_and_hetjobs(&user);
    unavailable_nodes(&user);
    private_data(&user, &bob, other);
    for name in [ALICE, BOB] {
        cluster.client().run("scancel", &["-u", name]).ok();
    }
    cluster.client().run("scontrol", &["update", "NodeName=n2", "State=RESUME"]).ok();
    cluster.wait_idle();
    cluster.assert_healthy();
}

fn busy_resources(user: &Asker<'_>) {
    let text = "needs 4 CPUs on one node; the most free in partition main is 2 (n1)";
    let cpus = json!({"kind": "cpu", "needed": 4, "available": 2, "where": "partition main", "text": text});
    user.finds("-c4", &cpus);
    user.finds("-n5", &json!({"text": "needs 5 CPUs; the total free in partition main is 3"}));
    user.finds("-N2 -n2 -c2", &json!({"kind": "cpu", "needed": 2, "available": 1, "nodes": "n2"}));
    user.finds("-w n2 -c2", &json!({"text": "needs 2 CPUs on node n2, which has 1 free"}));
    user.finds("--mem=3500", &json!({"resource": "mem", "needed": 3500, "available": 3000}));
    let gpus = json!({"resource": "gres/gpu:tesla", "needed": 2, "available": 1, "nodes": "n1"});
    user.finds("--gres=gpu:tesla:2", &gpus);
    user.finds("--gpus=6", &json!({"resource": "gres/gpu", "needed": 6, "available": 5}));
    user.finds("--exclusive", &json!({"kind": "exclusive", "needed": 1, "available": 0}));
    let license = json!({"resource": "license/matlab", "needed": 2, "available": 1, "limit": 3});
    user.finds("-L matlab:2", &license);
    let refusal = user.1.try_sbatch(&["--tmp=500"], "exit 0").refused();
    assert!(refusal.contains("needs 500 MB of temporary disk on one node"), "{refusal}");
}

fn limits(user: &Asker<'_>) {
    let text = "account capped has GrpTRES cpu=2; 2 used; the job needs 1";
    let group =
        json!({"reason": "AssocGrpCpuLimit", "limit": 2, "used": 2, "needed": 1, "text": text});
    user.finds("-A capped", &group);
    let qos =
        json!({"where": "QOS small", "limit_name": "MaxTRESPerUser", "limit": 1, "needed": 2});
    user.finds("--qos=small -c2", &qos);
    user.finds("-p short", &json!({"limit_name": "MaxTime", "limit": 2, "needed": 5}));
    user.finds("-p short -N2", &json!({"limit_name": "MaxNodes", "limit": 1, "needed": 2}));
}

fn arrays_and_hetjobs(user: &Asker<'_>) {
    let array = user.1.sbatch(&["--array=1-5%1", "-t5"], "sleep 300");
    let whole = eventually("a task runs", || {
        let found = user.json(&array.to_string());
        if found["not_pending"] == 1 { Ok(found) } else { Err(found) }
    });
    let listed = user.1.run("squeue", &["-h", "-tPD", "-o%i", "-j", &array.to_string()]).ok();
    assert_eq!(user.json(listed.trim())["jobs"], whole["jobs"], "{listed}");
    assert_eq!(whole["jobs"][0]["id"], format!("{array}_[2-5]"));
    assert_eq!(whole["jobs"][0]["findings"][0]["limit_name"], "ArrayTaskThrottle");
    let task = user.run(&[&format!("{array}_4")]).ok();
    assert!(task.starts_with(&format!("Job {array}_4 (")), "{task}");
    assert!(task.contains("2 earlier tasks of the array start first"), "{task}");
    assert!(user.run(&[&format!("{array}_1")]).ok().contains("its state is RUNNING"));
    for id in [format!("{array}_9"), format!("{array}+1"), String::from("1_[")] {
        assert!(user.run(&[&id]).refused().contains("Invalid job id specified"), "{id}");
    }
    user.1.run("scancel", &[&array.to_string()]).ok();

    let het = user.1.sbatch(&["-t5", "-n1", ":", "-t5", "-c4"], "exit 0");
    let found = user.json(&het.to_string());
    assert_eq!(found["jobs"][0]["findings"][0]["jobs"], json!([format!("{het}+1")]), "{found:#}");
    let second = user.run(&[&format!("{het}+1")]).ok();
    assert!(second.contains("needs 4 CPUs on one node") && !second.contains("+0"), "{second}");
    user.1.run("scancel", &[&het.to_string()]).ok();
}

fn unavailable_nodes(user: &Asker<'_>) {
    let scontrol =
        |line: &str| user.0.client().run("scontrol", &line.split(' ').collect::<Vec<_>>()).ok();
    scontrol("update NodeName=n2 AvailableFeatures=fast ActiveFeatures=fast");
    let text = "needs 2 CPUs on one node; the most free in partition main is 1 (n2), on the 1 of 2 \
                nodes that match its constraints";
    user.finds("-C fast -c2", &json!({"text": text}));
    scontrol(
        "create reservation=repair start=now+120 duration=10 users=root nodes=n1 flags=maint,ignore_jobs",
    );
    user.finds("-N2", &json!({"kind": "reserved_nodes", "nodes": "n1"}));
    scontrol("delete reservation=repair");
    scontrol("update NodeName=n2 State=DRAIN Reason=fan");
    user.finds("-N2", &json!({"kind": "nodes", "needed": 2, "available": 1}));
    user.finds("-C fast", &json!({"kind": "features", "needed": 1, "available": 0}));
    user.finds("-w n2", &json!({"text": "1 suitable node is drained: n2"}));
}

fn private_data(user: &Asker<'_>, bob: &Asker<'_>, running: u32) {
    let ahead = bob.1.sbatch(&["-t5", "-c4"], "exit 0").to_string();
    let own = user.held("-c4 -A capped");
    let open = user.run(&[&own]).ok();
    assert!(
        open.contains("1 job is ahead of it") && open.contains(&format!("it: {ahead}\n")),
        "{open}"
    );
    assert!(
        open.contains("(n1)") && open.contains("drained: n2") && open.contains("2 used"),
        "{open}"
    );
    let conf = fs::read_to_string(user.0.slurm_conf()).unwrap();
    fs::write(user.0.slurm_conf(), conf + "PrivateData=jobs,nodes,partitions,usage\n").unwrap();
    user.0.client().run("scontrol", &["reconfigure"]).ok();
    eventually("PrivateData is in force", || {
        let ran = user.run(&[&running.to_string()]);
        if ran.err.contains("Invalid job id specified") { Ok(()) } else { Err(ran.out) }
    });
    let private = user.run(&["--json", &own]).ok();
    for hidden in [
        "n1",
        "n2",
        "drained",
        "2 used",
        "\"used\": 2",
        &format!("\"{ahead}\""),
        &format!("it: {ahead}"),
    ] {
        assert!(!private.contains(hidden), "{hidden} in {private}");
    }
    assert!(
        private.contains("1 job is ahead of it") && private.contains("needs 4 CPUs"),
        "{private}"
    );
}
