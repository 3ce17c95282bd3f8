//! The model against worked examples of Slurm's rules.

use flurm_wire::messages::SubmitResponse;
use flurm_wire::records::JobDesc;
use flurm_wire::{Release, StepId};

use super::job_state::{COMPLETED, FAILED, PENDING, RUNNING};
use super::*;
use crate::oracle::judge;
use crate::world::evidence::{Commit, Exchange, Share};
use crate::world::history::Effect;

const CONF: &str = "DefMemPerCPU=1
NodeName=n1 CPUs=1 RealMemory=10
NodeName=n2 CPUs=1 RealMemory=10
PartitionName=main Nodes=n[1-2]";

/// A run on two nodes of one CPU, with a commit every 100 ms.
#[derive(Clone)]
struct RunBuilder(History, Vec<JobStatus>);

impl RunBuilder {
    fn new() -> Self {
        let mut history = History::default();
        history.evidence =
            Evidence { site: Site::parse(CONF), has_commits: true, ..Evidence::default() };
        history.push(20 * SECOND, Effect::Healed);
        Self(history, Vec::new())
    }

    fn submit(mut self, nodes: u32, minutes: u32, dependency: &str) -> Self {
        let id = self.1.len() as u32 + 1;
        let desc = JobDesc {
            min_nodes: nodes,
            max_nodes: nodes,
            num_tasks: nodes,
            min_cpus: nodes,
            time_limit: minutes,
            dependency: Some(dependency.into()),
            ..JobDesc::default()
        };
        let reply = SubmitResponse { step_id: StepId::job(id), ..Default::default() };
        self.0.evidence.exchanges.push(Exchange {
            uid: 0,
            release: Release::ALL[0],
            sent: 0,
            request: Message::RequestSubmitBatchJob(Box::new(desc)),
            reply: Some((0, Message::ResponseSubmitBatchJob(reply))),
        });
        self.1.push(JobStatus {
            submission: id,
            partition: "main".into(),
            time_limit_min: Some(minutes),
            ..JobStatus::default()
        });
        self.set(id, PENDING, &[])
    }

    fn set(mut self, job: u32, state: u32, nodes: &[usize]) -> Self {
        let shares =
            nodes.iter().map(|&node| Share { node, cpus: 1, memory_mib: 1, ..Share::default() });
        let status =
            JobStatus { state, shares: shares.collect(), ..self.1[job as usize - 1].clone() };
        let at = self.0.evidence.commits.len() as u64 * SECOND / 10;
        self.0.evidence.commits.push(Commit {
            has_epilog: false,
            at,
            decided: at,
            jobs: vec![(job, Some(status))],
            nodes: vec![2, 2],
            ..Commit::default()
        });
        self
    }

    /// Whether the job may start on the second node, and whether it may stay pending.
    fn allows(&self, job: u32) -> (bool, bool) {
        let started = self.clone().set(job, RUNNING, &[1]);
        (
            judge("starts_are_justified", &started.0).is_none(),
            judge("waits_are_justified", &self.0).is_none(),
        )
    }
}

#[test]
fn a_job_is_backfilled_exactly_if_it_ends_before_the_booking() {
    let blocked = RunBuilder::new().submit(1, 5, "").set(1, RUNNING, &[0]).submit(2, 5, "");
    assert_eq!(blocked.clone().submit(1, 4, "").allows(3), (true, false));
    assert_eq!(blocked.submit(1, 6, "").allows(3), (false, true));
}

#[test]
fn dependencies_follow_the_manual() {
    let three = RunBuilder::new()
        .submit(1, 5, "")
        .set(1, COMPLETED, &[])
        .submit(1, 5, "")
        .set(2, FAILED, &[])
        .submit(1, 5, "")
        .set(3, RUNNING, &[0]);
    for met in ["afterok:1", "afternotok:2", "afterany:1:2", "after:3", "afterok:2?afterok:1"] {
        assert_eq!(three.clone().submit(1, 1, met).allows(4), (true, false), "{met}");
    }
    for unmet in [
        "afterok:2",
        "afternotok:1",
        "afterany:1:3",
        "after:3+1",
        "afterok:1,afterok:2",
        "singleton",
    ] {
        assert_eq!(three.clone().submit(1, 1, unmet).allows(4), (false, true), "{unmet}");
    }
}

#[test]
fn an_unknown_setting_limits_the_coverage() {
    let coverage = |line: &str| Site::parse(&format!("{CONF}\n{line}")).coverage;
    assert_eq!(coverage("PreemptMode=REQUEUE"), Coverage::Queue);
    assert_eq!(coverage("PreemptMode=SUSPEND,GANG"), Coverage::Jobs);
    assert_eq!(coverage("JobSubmitPlugins=lua"), Coverage::Permissions);
}

#[test]
fn the_model_is_independent_of_the_product() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let parts = ["reference", "site", "oracle/decisions", "workload/services/catalog/model.rs"];
    let mut paths = Vec::from(parts.map(|part| root.join(part)));
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let text = std::fs::read_to_string(&path).unwrap();
            for name in ["conf", "model", "sched", "ctld", "dbd", "host"] {
                assert!(!text.contains(&format!("flurm_{name}::")), "{path:?} uses {name}");
            }
        }
    }
}
