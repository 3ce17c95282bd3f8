//! Sends the recorded requests to FLURM's cores, and compares the results with Slurm's.
//!
//! After a difference, a case continues from Slurm's result where it can: a job adopts Slurm's
//! allocation, and tasks are launched with Slurm's credential.

mod adopt;
pub(crate) mod fields;
mod job;
mod launch;
mod leader;
mod nodes;
mod step;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use flurm_wire::records::{CredentialBody, Identity};
use flurm_wire::{Message, StepId};

use self::leader::Leader;
use self::nodes::Nodes;
use crate::corpus::{Case, Exchange, JOB_ID, Site};
use crate::difference::{Differences, Stage};

/// The result of one case.
pub(crate) struct Outcome<'a> {
    pub(crate) site: &'a Site,
    pub(crate) case: &'a Case,
    pub(crate) differences: Differences,
}

/// The state of one case.
struct Replay<'a> {
    leader: Leader<'a>,
    user: &'a Identity,
    /// The stage that a panic counts against.
    stage: Stage,
    /// Whether the leader has the same jobs and steps as slurmctld had at this point.
    in_sync: bool,
    step_requests: u32,
    /// FLURM's credentials for the steps that agree.
    credentials: BTreeMap<StepId, CredentialBody>,
    differences: Differences,
}

/// Replays the selected cases on all processors.
pub(crate) fn all<'a>(
    sites: &'a [Site],
    is_selected: &(dyn Fn(&Case) -> bool + Sync),
) -> Vec<Outcome<'a>> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let run = |sites: &'a [Site]| -> Vec<Outcome<'a>> {
        sites.iter().flat_map(|site| of_site(site, is_selected)).collect()
    };
    std::thread::scope(|scope| {
        let chunks = sites.chunks(sites.len().div_ceil(threads).max(1));
        let workers: Vec<_> = chunks.map(|sites| scope.spawn(move || run(sites))).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a site starts")).collect()
    })
}

fn of_site<'a>(site: &'a Site, is_selected: &dyn Fn(&Case) -> bool) -> Vec<Outcome<'a>> {
    let cases = std::iter::once(&site.background).chain(&site.cases);
    let cases: Vec<_> = cases.filter(|it| is_selected(it) && !it.exchanges.is_empty()).collect();
    if cases.is_empty() {
        return Vec::new();
    }
    let each = |differences: &dyn Fn(&Case) -> Differences| {
        cases.iter().map(|case| Outcome { site, case, differences: differences(case) }).collect()
    };
    let replayed = Nodes::of(site).and_then(|nodes| {
        let idle = Leader::new(&nodes, Vec::new(), 1)?;
        let background = Replay::run(idle, &site.background);
        let busy = background.leader.numbering_from(JOB_ID)?;
        Ok(each(&|case| match case.id == site.background.id {
            true => background.differences.clone(),
            false => Replay::run(busy.clone(), case).differences,
        }))
    });
    replayed.unwrap_or_else(|error| {
        let mut differences = Differences::default();
        differences.field((Stage::Admission, "cluster"), "configuration", "accepted", &error);
        each(&|_| differences.clone())
    })
}

impl<'a> Replay<'a> {
    fn run(leader: Leader<'a>, case: &'a Case) -> Self {
        let (stage, (credentials, differences)) = (Stage::Admission, Default::default());
        let mut replay = Self {
            leader,
            user: &case.user,
            stage,
            in_sync: true,
            step_requests: 0,
            credentials,
            differences,
        };
        for exchange in &case.exchanges {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| replay.exchange(exchange))) {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("panic");
                replay.differences.field((replay.stage, "job"), "panic", "none", text);
                replay.in_sync = false;
            }
        }
        replay
    }

    fn exchange(&mut self, exchange: &Exchange) {
        let (request, reply) = (exchange.request.message(), exchange.reply.message());
        match &request {
            Message::RequestSubmitBatchJob(_)
            | Message::RequestSubmitBatchHetJob(_)
            | Message::RequestResourceAllocation(_)
            | Message::RequestHetJobAllocation(_) => self.submit(&request, reply, &exchange.jobs),
            Message::RequestLaunchTasks(launch) => self.tasks(launch, &reply, &exchange.processes),
            _ if !self.in_sync => {}
            Message::RequestBatchJobLaunch(launch) => self.script(launch, &exchange.processes),
            Message::RequestJobAllocationInfo(_) | Message::RequestHetJobAllocInfo(_) => {
                self.allocation_info(&request, reply);
            }
            Message::RequestJobStepCreate(_) => self.create_step(&request, &reply),
            Message::RequestJobStepInfo(_) => self.list_steps(&request, reply),
            Message::RequestStepComplete(_) => {
                self.stage = Stage::Step;
                self.leader.request(&leader::root(), &request);
            }
            other => panic!("the corpus contains {}", other.name()),
        }
    }

    /// Compares the errors of two replies, and returns whether they agree.
    fn compare_errno(&mut self, subject: &str, slurm: &Message, flurm: &Message) -> bool {
        let [expected, mut actual] = [slurm, flurm].map(|reply| fields::errno(reply).to_string());
        if let (true, Message::ResponseSlurmRcMsg(refusal)) = (expected != actual, flurm) {
            actual = format!("{actual}: {}", refusal.err_msg.as_deref().unwrap_or_default());
        }
        self.differences.field((self.stage, subject), "errno", &expected, &actual)
    }
}
