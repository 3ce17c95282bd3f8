//! A cluster with one user of each role, for tests that go through [`decide`].

mod rules;
mod updates;

use flurm_base::Time;
use flurm_model::{Cluster, Config, Operation};
use flurm_wire::Message;
use flurm_wire::records::JobDesc;

use crate::request::code;
use crate::test_support::request_from;
use crate::{Action, Identity, Request, cluster_config, committed, decide};

const NOW: Time = Time::from_micros(1_000_000_000);
const STRANGER: u32 = 1000;
const OWNER: u32 = 1001;
const COORDINATOR: u32 = 1002;
const OPERATOR: u32 = 1003;
const ADMINISTRATOR: u32 = 1004;
const SLURM_USER: u32 = 1005;

const ASSOCIATIONS: &str = "\
QOS - normal
QOS - small:MaxTRESPerJob=cpu=2:MaxWall=30:Flags=DenyOnLimit
Cluster - 'c':QOS='normal,small'
Parent - 'root'
Account - 'science'
Account - 'arts'
User - 'u1003':DefaultAccount='root':AdminLevel='Operator'
User - 'u1004':DefaultAccount='root':AdminLevel='Administrator'
Parent - 'science'
User - 'u1001':DefaultAccount='science'
User - 'u1002':DefaultAccount='science':Coordinator='science'
Parent - 'arts'
User - 'u1000':DefaultAccount='arts'
User - 'u1001'
";

/// Two nodes with four CPUs each, the partition `main`, and `lines`.
fn config(lines: &str) -> Config {
    let text = format!(
        "ClusterName=c\nSlurmctldHost=c\nSelectType=select/cons_tres\n\
         SelectTypeParameters=CR_Core_Memory\nDefMemPerNode=10\n\
         AccountingStorageEnforce=associations,limits,qos\n\
         NodeName=n1 CPUs=4 RealMemory=1000 Features=red\n\
         NodeName=n2 CPUs=4 RealMemory=1000 Features=blue\n\
         PartitionName=main Nodes=n[1-2] Default=YES\n{lines}"
    );
    let conf = flurm_conf::parse(&|_: &str| Ok(text.clone()), "slurm.conf").unwrap();
    let mut config = cluster_config(&conf, SLURM_USER);
    let parsed = flurm_conf::associations::parse(&|_: &str| Ok(ASSOCIATIONS.to_owned()), "a");
    let mut associations = parsed.unwrap().associations;
    let accounting = &mut config.settings.accounting;
    accounting.uids = (STRANGER..=ADMINISTRATOR).map(|uid| (format!("u{uid}"), uid)).collect();
    accounting.rights = std::mem::take(&mut associations.rights);
    accounting.associations = associations;
    accounting.source = flurm_model::AssociationSource::File;
    config
}

#[derive(Clone)]
struct Site {
    cluster: Cluster,
    private_data: u16,
}

impl Site {
    fn new(config: Config) -> Self {
        let mut cluster = crate::test_support::new_cluster();
        cluster.apply(&Operation::configure(Box::new(config)).at(NOW));
        Self { cluster, private_data: 0 }
    }

    /// Calls `with` on the request that the host would build.
    fn request<T>(&self, uid: u32, message: &Message, with: impl FnOnce(&Request<'_>) -> T) -> T {
        let looked_up = crate::lookups(message, uid, &self.cluster).uid;
        with(&Request {
            user: looked_up.map(|uid| (format!("u{uid}"), vec![uid])),
            private_data: self.private_data,
            gather_s: 30,
            has_scheduler_log: true,
            restrictions: Default::default(),
            ..request_from(uid, message)
        })
    }

    fn decide(&self, uid: u32, message: &Message) -> Action {
        self.request(uid, message, |request| decide(request, &self.cluster, NOW))
    }

    /// Decides a request and applies its command. Other work for the host counts as success.
    fn send(&mut self, uid: u32, message: &Message) -> Message {
        match self.decide(uid, message) {
            Action::Reply(reply) => reply,
            Action::Propose(command, kind) => committed(&kind, &self.cluster.apply(&command).reply),
            Action::ProposeMany(commands, gather) => {
                let replies: Vec<_> =
                    commands.iter().map(|it| self.cluster.apply(it).reply).collect();
                crate::committed_many(&gather, &replies)
            }
            _ => code(0),
        }
    }

    #[track_caller]
    fn accept(&mut self, uid: u32, message: &Message) {
        let reply = self.send(uid, message);
        assert_eq!(errno(&reply), 0, "{reply:?}");
    }
}

fn errno(reply: &Message) -> u32 {
    match reply {
        Message::ResponseSlurmRc(reply) => reply.return_code,
        Message::ResponseSlurmRcMsg(reply) => reply.return_code,
        Message::ResponseUpdateCrontab(reply) => reply.return_code,
        Message::ResponseKillJobs(reply) => {
            reply.jobs.iter().map(|job| job.error_code).max().unwrap_or(0)
        }
        Message::ResponseJobArrayErrors(reply) => {
            reply.outcomes.iter().map(|outcome| outcome.error_code).max().unwrap_or(0)
        }
        _ => 0,
    }
}

/// A batch job of ten minutes.
fn batch() -> JobDesc {
    let (script, environment) = (Some("#!/bin/sh\n".into()), vec!["A=b".into()]);
    JobDesc { script, environment, time_limit: 10, ..JobDesc::default() }
}

fn submit(desc: JobDesc) -> Message {
    Message::RequestSubmitBatchJob(Box::new(desc))
}

/// An update of job or array 1.
fn update(desc: JobDesc) -> Message {
    Message::RequestUpdateJob(Box::new(JobDesc { job_id_str: Some("1".into()), ..desc }))
}
