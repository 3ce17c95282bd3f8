//! Tests of the translation for slurmd.

use flurm_base::{JobId, Span, Time};
use flurm_model::{Actor, Command, JobBase, Placement, RequeueFlags, Start};
use flurm_wire::messages::EpilogComplete;
use flurm_wire::records::{JobDesc, NodeRegistration};
use flurm_wire::{JobRef, Message, StepId, UnixTime};

use super::*;
use crate::{Action, Identity, Request, StartEstimates, cluster_config, decide};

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
        let mut site = Self { cluster: Cluster::default(), now: Time::from_secs(1_000_000) };
        let config = Box::new(cluster_config(&conf, 0));
        site.cluster.apply(&Command::Configure { at: site.now, config });
        site.register(1, &[]);
        let (script, environment) = (Some("#!/bin/sh\n".into()), vec!["A=b".into()]);
        let desc = JobDesc { script, environment, requeue: 1, ..JobDesc::default() };
        site.send(&Message::RequestSubmitBatchJob(Box::new(desc)));
        site.start();
        site
    }

    fn job(&self) -> &Job {
        self.cluster.job(JOB).unwrap()
    }

    fn start(&mut self) {
        let (at, attempt, node) = (self.now, self.job().attempt, NodeName::from("n1"));
        let placements = vec![Placement {
            node: node.clone(),
            cpus: 1,
            memory_mb: 10,
            tasks: 1,
            whole_node: false,
            gres: Vec::new(),
            shared: false,
        }];
        let partition = self.job().partition.clone();
        let starts = vec![Start { job: JOB, attempt, partition, placements, time_limit: None }];
        self.cluster.apply(&Command::Schedule { at, starts, reasons: Vec::new() });
        self.cluster.apply(&Command::LaunchConfirmed { at, job: JOB, attempt, node });
        assert_eq!(self.job().base, JobBase::Running);
    }

    fn send(&mut self, message: &Message) {
        let release = Release::V22_05.version();
        let report = with_attempts(message, release, &self.cluster, self.now, Span::secs(10));
        let request = Request {
            identity: Identity { uid: 0, gid: 0 },
            message: report.as_ref().unwrap_or(message),
            key: None,
            release,
            user: Some(("root".to_owned(), vec![0])),
            group_names: Vec::new(),
            named_groups: Vec::new(),
            peer: String::new(),
            private_data: 0,
            gather_s: 0,
            has_scheduler_log: false,
            outlook: &StartEstimates::default(),
        };
        let action = decide(&request, &self.cluster, self.now);
        let Action::Propose(command, _) = action else { panic!("{action:?}") };
        self.cluster.apply(&command);
    }

    fn register(&mut self, daemon_start: i64, jobs: &[u32]) {
        self.send(&Message::MessageNodeRegistrationStatus(Box::new(NodeRegistration {
            timestamp: UnixTime(self.now.secs()),
            up_time: u32::try_from(self.now.secs()).unwrap(),
            slurmd_start_time: UnixTime(daemon_start),
            node_name: Some("n1".to_owned()),
            version: Some("22.05.8".to_owned()),
            step_id: jobs.iter().map(|job| StepId::step(*job, 0)).collect(),
            ..NodeRegistration::default()
        })));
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
    let (at, by) = (site.now, Actor { uid: 0, privileged: true });
    site.cluster.apply(&Command::Requeue { at, job: JOB, by, flags: RequeueFlags::default() });
    site.end_epilog(JOB.0);
    assert!(site.job().allocation.is_none());
    site.now = site.now + Span::secs(600);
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
