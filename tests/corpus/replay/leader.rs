//! A leader without I/O, which calls the cores as `flurmctld` does.

use flurm_base::JobId;
use flurm_ctld::{Action, Identity, ReplyKind, Request, StartEstimates, ViewContext};
use flurm_model::{Cluster, Command, Import, Job, JobBase, JobKey, Operation, Order, Reply};
use flurm_sched::{Backlog, FullPass, SampleSizes};
use flurm_wire::records::{self, SignedCredential};
use flurm_wire::{BATCH_STEP, Message, StepId};

use super::nodes::Nodes;
use crate::corpus::{Body, NOW, RELEASE};

/// Larger than any queue in the corpus.
const SAMPLE: SampleSizes = SampleSizes { full: 100, head: 100 };

#[derive(Clone)]
pub(crate) struct Leader<'a> {
    pub(crate) nodes: &'a Nodes,
    pub(crate) cluster: Cluster,
}

impl<'a> Leader<'a> {
    /// Returns a leader of the newest cluster version that runs `jobs` on registered nodes.
    pub(crate) fn new(nodes: &'a Nodes, jobs: Vec<Job>, job_id_next: u32) -> Result<Self, String> {
        let config = flurm_ctld::cluster_config(&nodes.conf, 0);
        let mut import = Import::new(NOW, config, None).map_err(|refusal| refusal.text)?;
        let unregistered = Self { nodes, cluster: import.cluster().clone() };
        for registration in unregistered.registrations() {
            import.apply(&registration).map_err(|refusal| refusal.text)?;
        }
        for job in jobs {
            let key = JobKey { job: job.id, index: job.attempt.0, submit_s: NOW.secs() };
            import.add_job(job, Default::default(), key)?;
        }
        let mut leader = Self { nodes, cluster: import.finish(job_id_next)? };
        leader.registrations().iter().for_each(|command| _ = leader.commit(command));
        if let Some(node) = leader.cluster.nodes().find(|node| !node.is_usable()) {
            return Err(format!("a node is not usable: {node:?}"));
        }
        Ok(leader)
    }

    /// Returns the same cluster with another next job ID.
    pub(crate) fn numbering_from(&self, job_id: u32) -> Result<Self, String> {
        Self::new(self.nodes, self.running().cloned().collect(), job_id)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Job> {
        self.cluster.jobs().filter(|job| job.base == JobBase::Running)
    }

    fn registrations(&self) -> Vec<Command> {
        let each = self.nodes.registrations().map(|mut registration| {
            let name = registration.node_name.clone().unwrap_or_default();
            let is_here = |job: &&Job| job.allocation.iter().any(|all| all.share(&name).is_some());
            let step = |job: &Job| StepId::step(job.id.0, BATCH_STEP).with_sluid(job.attempt.0);
            registration.step_id = self.running().filter(is_here).map(step).collect();
            let message = Message::MessageNodeRegistrationStatus(registration.into());
            match self.decide(&root(), &message) {
                Action::Propose(command, _) => *command,
                other => panic!("the registration of {name} was refused: {other:?}"),
            }
        });
        each.collect()
    }

    pub(crate) fn view(&self) -> ViewContext<'_> {
        ViewContext::new(&self.cluster, NOW).read_by(RELEASE.version())
    }

    fn decide(&self, user: &records::Identity, message: &Message) -> Action {
        let request = Request {
            identity: Identity { uid: user.uid, gid: user.gid },
            message,
            key: None,
            release: RELEASE.version(),
            user: user.pw_name.clone().map(|name| (name, vec![user.gid])),
            group_names: Vec::new(),
            named_groups: Vec::new(),
            peer: "127.0.0.1".into(),
            private_data: 0,
            gather_s: 0,
            has_scheduler_log: false,
            command_inputs: flurm_ctld::CommandInputs::of(&self.nodes.conf),
            restrictions: Default::default(),
            estimates: &StartEstimates::default(),
        };
        flurm_ctld::decide(&request, &self.cluster, NOW)
    }

    /// Applies a command from its encoding in the log.
    fn commit(&mut self, command: &Command) -> Reply {
        match command.encode_for(&self.cluster) {
            Ok(bytes) => self.cluster.apply(&Command::decode(&bytes).expect("a command")).reply,
            Err(refusal) => Reply::Refused(refusal),
        }
    }

    /// Returns the reply to a request as a client decodes it.
    pub(crate) fn request(&mut self, user: &records::Identity, message: &Message) -> Message {
        let reply = match self.decide(user, message) {
            Action::Reply(reply) => reply,
            Action::Propose(command, kind) => {
                let reply = self.commit(&command);
                self.reply(&kind, &reply)
            }
            other => panic!("{} needs the daemon: {other:?}", message.name()),
        };
        Body::of(&reply).message()
    }

    fn reply(&mut self, kind: &ReplyKind, reply: &Reply) -> Message {
        match (kind, reply) {
            (ReplyKind::Allocated { immediate: true }, Reply::Submitted { job, .. }) => {
                self.schedule();
                match self.job(*job).base {
                    JobBase::Pending => flurm_ctld::not_now(),
                    _ => flurm_ctld::committed(kind, reply),
                }
            }
            (_, Reply::StepCreated { job, step }) => {
                let step = self.cluster.step(*job, *step).expect("the new step exists");
                let (view, job) = (self.view(), self.job(*job));
                let body = view.step_credential(job, step, RELEASE);
                let credential = SignedCredential { body, ..SignedCredential::default() };
                let created = view.step_created(job, step, credential.into());
                Message::ResponseJobStepCreate(created.into())
            }
            _ => flurm_ctld::committed(kind, reply),
        }
    }

    pub(crate) fn job(&self, id: JobId) -> &Job {
        self.cluster.job(id).expect("an accepted job exists")
    }

    /// Runs a scheduling pass and the prologs of the jobs that it starts.
    pub(crate) fn schedule(&mut self) {
        let cluster = &self.cluster;
        let policy = flurm_ctld::scheduling_policy(&self.nodes.conf, cluster, NOW);
        let (pass, culprits) = Backlog::of(cluster.clone().into()).plan(NOW, &policy, SAMPLE);
        assert!(culprits.is_empty(), "the scheduler panicked: {culprits:?}");
        let FullPass { plan, selected, reasons, .. } = pass.expect("a scheduling pass");
        let command = flurm_sched::schedule_command(NOW, plan.starts, selected, reasons);
        if let Reply::Scheduled { refused, .. } = self.commit(&command) {
            assert!(refused.is_empty(), "apply refused a start: {refused:?} in {command:?}");
        }
        for order in self.cluster.outstanding().collect::<Vec<_>>() {
            if let Order::Prepare { job, attempt, node } = order {
                self.commit(&Operation::NodePrepared { job, attempt, node, errno: 0 }.at(NOW));
            }
        }
    }
}

/// The user of the node daemons.
pub(crate) fn root() -> records::Identity {
    records::Identity { pw_name: Some("root".into()), ..records::Identity::default() }
}
