//! A small cluster with each kind of job, and tests of the queries on it.

mod lists;
mod privacy;
mod scale;

use flurm_base::{JobId, Span, Time};
use flurm_ctld::{Identity, cluster_config};
use flurm_model::{
    Actor, ArrayRequest, Batch, Cluster, Command, JobChanges, JobSpec, Limit, Memory, NodeFacts,
    Operation, PriorityChange, Size, TaskAct, TaskSet, job_spec,
};
use serde_json::{Value, json};

use super::*;
use crate::events::EventLog;
use crate::new_cluster;

const START: Time = Time::from_secs(1_000_000);
const NOW: Time = Time::from_secs(1_000_100);
const ROOT: Actor = Actor { uid: 0, privileged: true };
const ALICE: u32 = 1000;
const BOB: u32 = 1001;
/// Coordinates Bob's account.
const CAROL: u32 = 1002;
const OPERATOR: u32 = 1003;
const NAMES: [&str; 4] = ["alice", "bob", "carol", "olga"];
const SIGKILL: u16 = 9;

const ASSOCIATIONS: &str = "\
Cluster - 'c'
Parent - 'root'
Account - 'arts'
Account - 'science':Fairshare=3
User - 'olga':DefaultAccount='root':AdminLevel='Operator'
Parent - 'arts'
User - 'alice':DefaultAccount='arts'
Parent - 'science'
User - 'bob':DefaultAccount='science'
User - 'carol':DefaultAccount='science':Coordinator='science'
";

struct Site {
    cluster: Cluster,
    events: EventLog,
    index: u64,
    private_data: u16,
}

fn user_name(uid: u32) -> String {
    uid.checked_sub(ALICE).map_or("root", |at| NAMES[at as usize]).to_owned()
}

fn spec(uid: u32, name: &str, cpus: u32, minutes: u32) -> JobSpec {
    let script = "#!/bin/sh\necho SECRET\n".to_owned();
    let environment = vec!["TOKEN=SECRET".to_owned()].into();
    let memory = Some(Memory::PerCpu(100));
    job_spec! {
        name: name.to_owned(),
        uid,
        user_name: Some(user_name(uid)),
        account: Some(if uid == ALICE { "arts" } else { "science" }.to_owned()),
        batch: Some(Batch { script, environment, ..Batch::default() }.into()),
        submit_line: Some("sbatch --export=TOKEN=SECRET".into()),
        size: Size { cpus_min: cpus, tasks: Some(cpus), memory, ..Size::default() },
        time_limit: Some(Limit::Max(minutes)),
        ..JobSpec::default()
    }
}

impl Site {
    /// Four nodes of four CPUs; `n4` is in a hidden partition.
    fn empty(lines: &str) -> Self {
        let text = format!(
            "ClusterName=c\nSlurmctldHost=c\nSelectType=select/cons_tres\n\
             SelectTypeParameters=CR_Core_Memory\nMaxJobCount=200000\n\
             NodeName=n[1-2] CPUs=4 RealMemory=4096 Features=red,fast\n\
             NodeName=n[3-4] CPUs=4 RealMemory=1000 Features=blue\n\
             PartitionName=main Nodes=n[1-3] Default=YES\n\
             PartitionName=cellar Nodes=n4 Hidden=YES\n{lines}"
        );
        let conf = flurm_conf::parse(&|_: &str| Ok(text.clone()), "slurm.conf").unwrap();
        let mut config = cluster_config(&conf, 64_030);
        let parsed = flurm_conf::associations::parse(&|_: &str| Ok(ASSOCIATIONS.to_owned()), "a");
        let accounting = &mut config.settings.accounting;
        accounting.associations = parsed.unwrap().associations;
        accounting.source = flurm_model::AssociationSource::File;
        accounting.rights = std::mem::take(&mut accounting.associations.rights);
        accounting.uids = (ALICE..=OPERATOR).map(|uid| (user_name(uid), uid)).collect();
        let (cluster, events) = (new_cluster(), EventLog::default());
        let mut site = Self { cluster, events, index: 0, private_data: conf.private_data };
        site.apply(&Operation::configure(Box::new(config)).at(START));
        for node in ["n1", "n2", "n3", "n4"] {
            let shape = NodeFacts { cpus: 4, boards: 1, sockets: 4, ..NodeFacts::default() };
            let (cores_per_socket, threads_per_core, real_memory_mb) = (1, 1, 4_096);
            let facts = NodeFacts { cores_per_socket, threads_per_core, real_memory_mb, ..shape };
            let (node, facts) = (node.into(), Box::new(facts));
            site.apply(
                &Operation::NodeRegistered { node, facts, running: Vec::new(), features: None }
                    .at(START),
            );
        }
        site
    }

    /// Job 1 fills `main`, and job 4 runs in `cellar`. Job 2, the array 3 and the hetjob 5 are
    /// pending. Task 3_4 is cancelled.
    fn new(lines: &str) -> Self {
        let mut site = Self::empty(lines);
        let tasks = |text| TaskSet::parse(text, 1_001).unwrap();
        let array = Box::new(ArrayRequest { tasks: tasks("1-10"), running_max: Some(2), step: 1 });
        site.submit(spec(ALICE, "train", 12, 60));
        site.submit(spec(BOB, "Eval run", 2, 10));
        site.submit(job_spec! { array: Some(array), ..spec(BOB, "sweep", 1, 5) });
        site.submit(job_spec! { partitions: vec!["cellar".into()], ..spec(BOB, "hidden", 1, 120) });
        let specs =
            vec![spec(ALICE, "het", 1, 30), JobSpec { batch: None, ..spec(ALICE, "het", 3, 30) }];
        site.apply(
            &Operation::SubmitHet { key: None, by: ROOT, specs, client: None, submit_key: None }
                .at(START),
        );
        let plan = flurm_sched::plan(&flurm_sched::Snapshot::of(&site.cluster, START));
        site.apply(&plan.command(START).unwrap());
        // The update gives the task a record of its own.
        let hold = Some(PriorityChange::Hold { as_user: false });
        let update = TaskAct::Update(Box::new(JobChanges { priority: hold, ..Default::default() }));
        for act in [update, TaskAct::Kill { signal: SIGKILL, flags: 0 }] {
            let (at, tasks) = (START + Span::secs(10), Some(tasks("4")));
            site.apply(&Operation::OfTasks { by: ROOT, array: JobId(3), tasks, act }.at(at));
        }
        site
    }

    fn apply(&mut self, command: &Command) {
        let applied = self.cluster.apply(command);
        assert!(!matches!(applied.reply, flurm_model::Reply::Refused(_)), "{:?}", applied.reply);
        self.index += 1;
        self.events.applied(self.index, command, &applied.events, &self.cluster);
    }

    fn submit(&mut self, spec: JobSpec) {
        self.apply(&Operation::submit(None, ROOT, Box::new(spec)).at(START));
    }

    fn caller(&self, uid: u32) -> Caller {
        let (identity, name) = (Identity { uid, gid: uid }, user_name(uid));
        let (user, private_data) = (Some((name.clone(), vec![uid])), self.private_data);
        Caller { identity, user, group_names: vec![name], private_data }
    }

    /// Answers a query in its JSON form, and checks that the reply survives that form.
    fn ask_as(&self, uid: u32, query: Value) -> Result<Value, QueryError> {
        let (cluster, caller) = (&self.cluster, &self.caller(uid));
        let context = Context { cluster, now: NOW, estimates: &estimate(cluster, NOW), caller };
        let query = serde_json::from_value(query).unwrap();
        let reply = answer_with_events(&query, &context, Some(&self.events))?;
        let value = serde_json::to_value(&reply).unwrap();
        assert_eq!(serde_json::from_value::<Reply>(value.clone()).unwrap(), reply);
        assert!(!value.to_string().contains("SECRET"), "{value}");
        Ok(value)
    }

    fn ask(&self, query: Value) -> Value {
        self.ask_as(0, query).unwrap()
    }

    fn job(&self, id: &str) -> Value {
        self.ask(json!({"query": "job", "id": id}))
    }
}

/// Joins one field of all rows with spaces.
fn column(rows: &Value, field: &str) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    rows.as_array().unwrap().iter().map(|row| text(&row[field])).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_job_is_found_by_each_form_of_its_id() {
    let site = Site::new("");
    for (id, shown, state) in [
        ("1", "1", "RUNNING"),
        ("3", "3_[1-3,5-10%2]", "PENDING"),
        ("3_[1-3,5-10%2]", "3_[1-3,5-10%2]", "PENDING"),
        ("3_2", "3_2", "PENDING"),
        ("3_4", "3_4", "CANCELLED"),
        ("7", "3_4", "CANCELLED"),
        ("5", "5+0", "PENDING"),
        ("5+1", "5+1", "PENDING"),
    ] {
        let detail = site.job(id);
        assert_eq!((&detail["job"]["id"], &detail["job"]["state"]), (&json!(shown), &json!(state)));
        assert_eq!(detail["explanation"].is_object(), state == "PENDING", "{id}");
        assert_eq!(site.job(detail["job"]["query_id"].as_str().unwrap())["job"], detail["job"]);
    }
    assert_eq!(column(&site.job("1")["steps"], "id"), "1.batch");
    assert_eq!(site.job("3_2")["job"]["count"], 1);
    let (array, het) = (site.job("3"), site.job("5"));
    assert_eq!(column(&array["member_states"], "count"), "9 1");
    assert_eq!(column(&het["members"]["rows"], "cpus"), "1 3");
    let kind = |id| site.ask_as(0, json!({"query": "job", "id": id})).unwrap_err().kind;
    assert_eq!(["99", "3_11", "1_1", "5+2"].map(kind), [ErrorKind::NotFound; 4]);
    assert_eq!(["", "x", "3_x", "-1"].map(kind), [ErrorKind::Invalid; 4]);
}

#[test]
fn plan_and_timeline_follow_the_time_limits() {
    let site = Site::new("");
    let timeline = site.ask(json!({"query": "timeline"}));
    assert_eq!(column(&timeline["running"]["rows"], "end_time"), "1003600 1007200");
    assert_eq!(column(&timeline["running"]["rows"], "nodelist"), "n[1-3] n4");
    assert_eq!(column(&timeline["running"]["rows"], "elapsed_s"), "100 100");
    let plan = site.ask(json!({"query": "plan", "filter": "id=2"}));
    let planned = &plan["jobs"]["rows"][0];
    let start = planned["start_time"].as_i64().unwrap();
    assert!((1_003_600..1_003_700).contains(&start), "{plan}");
    assert_eq!((&planned["end_time"], &planned["nodes"]), (&json!(start + 600), &json!(1)));
    assert!(timeline["planned"]["rows"].as_array().unwrap().contains(planned));
}

#[test]
fn totals_count_every_array_task() {
    let site = Site::new("");
    let summary = site.ask(json!({"query": "summary"}));
    assert_eq!(column(&summary["jobs"]["groups"], "value"), "PENDING RUNNING CANCELLED");
    assert_eq!(column(&summary["jobs"]["groups"], "count"), "12 2 1");
    assert_eq!(summary["nodes"]["cpus_allocated"], 13);
    let partitions = site.ask(json!({"query": "partitions"}));
    assert_eq!(column(&partitions["rows"], "pending_jobs"), "12 0");
    assert_eq!(column(&partitions["rows"], "cpus_allocated"), "12 1");
    let usage = site.ask(json!({"query": "usage"}));
    assert_eq!(column(&usage["accounts"], "account"), "arts science");
    assert_eq!(column(&usage["accounts"], "pending_cpus"), "4 11");
    let map = site.ask(json!({"query": "node_map"}));
    assert_eq!(column(&map["states"], "value"), "allocated mixed");
    assert_eq!(
        (&map["state"], &map["cpus_allocated"]),
        (&json!([0, 0, 0, 1]), &json!([4, 4, 4, 1]))
    );
}

#[test]
fn history_says_when_it_rests_on_timestamps() {
    let mut site = Site::new("");
    let history = |site: &Site, id: &str| site.ask(json!({"query": "history", "id": id}));
    let complete = history(&site, "1");
    assert_eq!(column(&complete["entries"], "event"), "submitted started");
    assert_eq!(complete["incomplete"], Value::Null);
    site.events.restored(&site.cluster);
    site.events.restored_at(site.index);
    site.apply(&Operation::Suspend { job: JobId(1), by: ROOT, resume: false }.at(NOW));
    let partial = history(&site, "1");
    assert_eq!(column(&partial["entries"], "event"), "submitted started suspended");
    assert_eq!(column(&partial["entries"], "index"), format!("null null {}", site.index));
    assert!(partial["incomplete"].is_string());
    assert_eq!(column(&history(&site, "3_4")["entries"], "state"), "PENDING CANCELLED");
}
