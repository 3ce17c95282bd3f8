//! Tests of the translation for slurmd.

use flurm_base::{JobId, Span, Time};
use flurm_model::{Actor, Command, JobBase, Operation, Placement, RequeueFlags, Start};
use flurm_wire::messages::EpilogComplete;
use flurm_wire::records::{JobDesc, NodeRegistration};
use flurm_wire::{BATCH_STEP, JobRef, Message, StepId, UnixTime};

use super::*;
use crate::test_support::request_from;
use crate::{Action, Request, cluster_config, decide};

const JOB: JobId = JobId(1);

/// A cluster whose only node runs slurmd 22.05.
struct Site {
    cluster: Cluster,
    now: Time,
}

impl Site {
    /// Job 1 is running, and its launch is confirmed.
    fn new() -> Self {
        let text = "ClusterName=c\nSlurmctldHost=c\nSlurmdParameters=config_overrides\n\
                    NodeName=n1 CPUs=4 RealMemory=1000\nDefMemPerNode=10\n\
                    PartitionName=main Nodes=n1 Default=YES\n";
        let conf = flurm_conf::parse(&|_: &str| Ok(text.to_owned()), "slurm.conf").unwrap();
        let mut site =
            Self { cluster: crate::test_support::new_cluster(), now: Time::from_secs(1_000_000) };
        let config = Box::new(cluster_config(&conf, 0));
        site.cluster.apply(&Operation::configure(config).at(site.now));
        site.register(1, &[]);
        let (script, environment) = (Some("#!/bin/sh\n".into()), vec!["A=b".into()]);
        let desc = JobDesc { script, environment, requeue: 1, ..JobDesc::default() };
        site.send(&Message::RequestSubmitBatchJob(Box::new(desc)));
        site.start();
        site
    }

    /// Like [`Self::new`], but the node was last known to run flurmd.
    fn with_flurmd() -> Self {
        let mut site = Self::new();
        site.requeue();
        site.send(&site.registration("0.3.0", 2, Vec::new()));
        assert_eq!(release_on(&site.cluster, "n1"), None);
        site.start();
        site
    }

    fn job(&self) -> &Job {
        self.cluster.job(JOB).unwrap()
    }

    fn start(&mut self) {
        self.schedule();
        self.confirm_launch();
    }

    fn schedule(&mut self) {
        let (at, attempt, node) = (self.now, self.job().attempt, NodeName::from("n1"));
        let placements = vec![Placement {
            node,
            cpus: 1,
            memory_mb: 10,
            tasks: 1,
            whole_node: false,
            gres: Vec::new(),
            shared: false,
        }];
        let partition = self.job().partition.clone();
        let starts = vec![Start { job: JOB, attempt, partition, placements, time_limit: None }];
        self.cluster.apply(&Operation::schedule(starts, Vec::new()).at(at));
    }

    fn confirm_launch(&mut self) {
        let (at, attempt, node) = (self.now, self.job().attempt, NodeName::from("n1"));
        self.cluster.apply(&Operation::LaunchConfirmed { job: JOB, attempt, node }.at(at));
        assert_eq!(self.job().base, JobBase::Running);
    }

    fn requeue(&mut self) {
        let (at, by) = (self.now, Actor { uid: 0, privileged: true });
        self.cluster
            .apply(&Operation::Requeue { job: JOB, by, flags: RequeueFlags::default() }.at(at));
        self.end_epilog(JOB.0);
        assert!(self.job().allocation.is_none());
        self.now = self.now + Span::secs(600);
    }

    fn send(&mut self, message: &Message) {
        let command = self.command_for(message);
        self.cluster.apply(&command);
    }

    fn command_for(&self, message: &Message) -> Command {
        let action = self.action_for(message);
        let Action::Propose(command, _) = action else { panic!("{action:?}") };
        *command
    }

    fn action_for(&self, message: &Message) -> Action {
        let release = Release::V22_05.version();
        let report = with_attempts(message, release, &self.cluster, self.now, Span::secs(10));
        let request = Request {
            release,
            user: Some(("root".to_owned(), vec![0])),
            ..request_from(0, report.as_ref().unwrap_or(message))
        };
        decide(&request, &self.cluster, self.now)
    }

    fn register(&mut self, daemon_start: i64, jobs: &[u32]) {
        let steps = jobs.iter().map(|job| StepId::step(*job, 0)).collect();
        self.send(&self.registration("22.05.8", daemon_start, steps));
    }

    fn registration(&self, version: &str, daemon_start: i64, step_id: Vec<StepId>) -> Message {
        Message::MessageNodeRegistrationStatus(Box::new(NodeRegistration {
            timestamp: UnixTime(self.now.secs()),
            up_time: u32::try_from(self.now.secs()).unwrap(),
            slurmd_start_time: UnixTime(daemon_start),
            node_name: Some("n1".to_owned()),
            version: Some(version.to_owned()),
            step_id,
            ..NodeRegistration::default()
        }))
    }

    fn end_epilog(&mut self, job: u32) {
        let (job, node_name) = (JobRef::job(job), Some("n1".to_owned()));
        self.send(&Message::MessageEpilogComplete(EpilogComplete {
            job,
            return_code: 0,
            node_name,
        }));
    }
}

#[test]
fn a_repeated_epilog_report_spares_the_next_attempt() {
    let mut site = Site::new();
    site.requeue();
    site.start();
    site.end_epilog(JOB.0);
    assert_eq!(site.job().base, JobBase::Running);
}

#[test]
fn an_unlisted_script_is_lost_only_after_the_start_timeout() {
    let mut site = Site::new();
    site.register(2, &[]);
    assert_eq!(site.job().base, JobBase::Running);
    site.now = site.now + Span::secs(61);
    site.register(2, &[JOB.0]);
    assert_eq!(site.job().base, JobBase::Running);
    site.register(2, &[]);
    assert_eq!(site.job().base, JobBase::Pending);
}

#[test]
fn a_launch_confirmed_during_the_first_registration_is_not_lost() {
    let mut site = Site::new();
    site.requeue();
    site.schedule();
    let registered = site.command_for(&site.registration("22.05.8", 2, Vec::new()));
    site.confirm_launch();
    site.cluster.apply(&registered);
    assert_eq!(site.job().base, JobBase::Running);
    site.now = site.now + Span::secs(61);
    site.register(2, &[]);
    assert_eq!(site.job().base, JobBase::Pending);
}

#[test]
fn a_registration_names_attempts_only_from_25_11() {
    for (version, expected) in [
        ("24.11.5", (JobBase::Running, 0)),
        ("25.05.3", (JobBase::Running, 0)),
        ("25.11.1", (JobBase::Pending, 1)),
    ] {
        let mut site = Site::new();
        site.now = site.now + Span::secs(61);
        // This value came from a real slurmd 24.11.5.
        let script = StepId::step(JOB.0, BATCH_STEP).with_sluid(0x9008_4211);
        site.send(&site.registration(version, 1, vec![script]));
        let orphans = site.cluster.node("n1").unwrap().orphans.len();
        assert_eq!((site.job().base, orphans), expected, "{version}");
    }
}

#[test]
fn a_returning_slurmd_keeps_the_scripts_that_it_lists() {
    let mut site = Site::with_flurmd();
    let script = StepId::step(JOB.0, BATCH_STEP).with_sluid(site.job().attempt.0);
    site.send(&site.registration("26.05.5", 3, vec![script]));
    assert_eq!(release_on(&site.cluster, "n1"), Some(Release::V26_05));
    assert_eq!(site.job().base, JobBase::Running);
}

#[test]
fn a_returning_slurmd_gets_time_to_list_a_script_before_its_node_is_drained() {
    let mut site = Site::with_flurmd();
    let action = site.action_for(&site.registration("26.05.5", 3, Vec::new()));
    assert!(matches!(action, Action::Reply(_)), "{action:?}");
    let older = site.command_for(&site.registration("24.11.5", 3, Vec::new()));
    assert!(matches!(&older.operation, Operation::UpdateNode { .. }), "{older:?}");
    site.now = site.now + Span::secs(61);
    site.send(&site.registration("26.05.5", 3, Vec::new()));
    let node = site.cluster.node("n1").unwrap();
    assert_eq!(node.reason, "slurmd started while jobs of flurmd were running");
    assert_eq!((release_of(node), site.job().base), (None, JobBase::Running));
}

#[test]
fn an_unknown_job_is_an_orphan_until_its_epilog_ends() {
    let mut site = Site::new();
    let orphans = |site: &Site| site.cluster.node("n1").unwrap().orphans.len();
    site.register(1, &[JOB.0, 77, 0xffff_0001]);
    assert_eq!(orphans(&site), 1);
    site.end_epilog(77);
    assert_eq!(orphans(&site), 0);
}

#[test]
fn the_version_identifies_slurmd() {
    assert_eq!(release_in("22.05.8"), Some(Release::V22_05));
    assert_eq!(release_in("26.05.0-0rc1"), Some(Release::V26_05));
    for other in ["0.1.0", "26.05.0-flurm", "22.050", "21.08.8", "", "2ééé"] {
        assert_eq!(release_in(other), None, "{other}");
    }
}

#[test]
fn slurmd_accepts_only_recent_older_clients() {
    assert!(accepts(Release::V26_05, Release::V24_11));
    assert!(accepts(Release::V23_11, Release::V22_05));
    assert!(!accepts(Release::V24_05, Release::V22_05));
    assert!(!accepts(Release::V24_11, Release::V22_05));
    assert!(!accepts(Release::V22_05, Release::V23_02));
}
