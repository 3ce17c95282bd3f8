//! Selects the parts of a run for which the model can state what must happen.

use flurm_wire::Message;

use super::{Change, Model, Moment, Request, Run, node_state};
use crate::fault::Act;
use crate::world::evidence::{Exchange, JobStatus, Script};
use crate::world::{Nanos, SECOND};

impl<'h> Model<'h> {
    pub(crate) fn changes(&self) -> impl Iterator<Item = &Change<'h>> {
        self.jobs.values().flat_map(|job| &job.changes)
    }

    /// The job's request, unless it was updated between the decision and its commit.
    pub(crate) fn steady_request(&self, change: &Change<'_>) -> Option<&Request> {
        let request = self.request(change.after, change.commit.at)?;
        let earlier = self.request(change.after, change.commit.decided)?;
        std::ptr::eq(request, earlier).then_some(request)
    }

    /// Whether only its partition and QOS can have given the job its time limit.
    pub(crate) fn has_default_limit(&self, status: &JobStatus) -> bool {
        let versions = &self.submissions[&status.submission].versions;
        let is_plain = |it: &Request| it.partitions.len() == 1 && it.reservation().is_empty();
        self.knows_policies() && matches!(&versions[..], [(_, Some(request))] if is_plain(request))
    }

    /// Each attempt that started with a known request.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (Run<'_, 'h>, &Request)> {
        let runs = self.jobs.values().flat_map(|job| job.runs());
        runs.filter_map(|run| Some((run, self.steady_request(run.start())?)))
    }

    pub(crate) fn script(&self, run: &Run<'_, '_>) -> Option<&'h Script> {
        let start = run.start();
        self.evidence.scripts.values().filter(|it| it.process.job == Some(start.job)).find(
            |script| {
                let restarts = script.variable("SLURM_RESTART_COUNT").unwrap_or("0");
                restarts.parse() == Ok(start.after.restarts)
            },
        )
    }

    /// Whether the job's nodes can be expected to react promptly between two times.
    pub(crate) fn is_reachable(&self, status: &JobStatus, from: Nanos, to: Nanos) -> bool {
        let is_dead = |name: &String| {
            let has_died = |act: &Act| matches!(act, Act::NodeDies(it) if self.history.machine_name(*it) == name);
            self.history.left_broken.contains(name)
                || self.evidence.faults.iter().any(|it| has_died(&it.act))
        };
        let is_alive = |node: usize| self.site.nodes.get(node).is_some_and(|it| !is_dead(&it.name));
        self.is_calm(from, to) && status.nodes().into_iter().all(is_alive)
    }

    /// Whether anything before `now` can have made a node fail, or seem to.
    pub(crate) fn may_have_failed(&self, node: usize, now: Nanos) -> bool {
        let Some(name) = self.site.nodes.get(node).map(|it| &it.name) else { return true };
        let is_it = |machine| self.history.machine_name(machine) == name;
        let reaches_it = |act: &Act| match act {
            Act::Controller { .. } | Act::Rot { .. } | Act::AtPoint(_) | Act::Store(_) => false,
            Act::Node { machine, .. } | Act::KillProcess { machine, .. } => is_it(*machine),
            Act::NodeDies(machine) | Act::Wipe(machine) => is_it(*machine),
            _ => true,
        };
        let sets_it_down = |exchange: &Exchange| {
            matches!(&exchange.request, Message::RequestUpdateNode(it)
                if it.node_state == node_state::DOWN && it.node_names.as_ref() == Some(name))
        };
        let is_drained_in_boot = |state: &u32| node_state::is_drained_before_boot(*state);
        let mut commits = self.evidence.commits.iter().filter(|it| it.at <= now);
        self.evidence.altered_at.is_some_and(|at| at <= now)
            || self.history.left_broken.contains(name)
            || self.evidence.faults.iter().any(|it| it.at <= now && reaches_it(&it.act))
            || self.evidence.outages.iter().any(|(at, machine)| *at <= now && is_it(*machine))
            || self.evidence.exchanges.iter().any(|it| it.sent <= now && sets_it_down(it))
            || commits.any(|it| it.nodes.get(node).is_some_and(is_drained_in_boot))
    }

    /// Applies `rule` to the states from which the leader may have made the commit `index`. It must
    /// hold for one of those to which it applies.
    pub(crate) fn at_some_origin(
        &self,
        index: usize,
        rule: impl Fn(Moment) -> Option<Result<(), String>>,
    ) -> Result<(), String> {
        let commit = &self.evidence.commits[index];
        let (now, is_calm) = (commit.decided, self.is_calm(commit.decided, commit.at));
        // A leader with a slow disk applies an entry after its followers.
        let lag = if is_calm { self.evidence.step_max } else { 5 * SECOND };
        let first = self.moment(now.saturating_sub(lag)).commits.min(index);
        let mut failure = None;
        for verdict in (first..=index).rev().filter_map(|commits| rule(Moment { commits, now })) {
            let Err(text) = verdict else { return Ok(()) };
            failure.get_or_insert(text);
        }
        failure.map_or(Ok(()), Err)
    }

    /// Those of [`Self::prompt_replies`] from while the model follows the run.
    pub(crate) fn quiet_replies(
        &self,
    ) -> impl Iterator<Item = (&'h Exchange, &'h Message, Moment)> {
        self.prompt_replies().filter(|(.., at)| at.now < self.followed_until)
    }

    /// The prompt replies to requests during which nothing was committed.
    pub(crate) fn prompt_replies(
        &self,
    ) -> impl Iterator<Item = (&'h Exchange, &'h Message, Moment)> {
        self.evidence.exchanges.iter().filter_map(|exchange| {
            let (answered, reply) = exchange.reply.as_ref()?;
            let (from, to) = (self.moment(exchange.sent), self.moment(*answered));
            let is_quiet = from.commits == to.commits && to.now - from.now < SECOND / 4;
            is_quiet.then_some((exchange, reply, to))
        })
    }

    /// A node's `Weight`; `None` if an update of it may or may not be in effect.
    pub(crate) fn weight(&self, node: usize, from: Nanos, to: Nanos) -> Option<u32> {
        let mut weight = Some(1);
        for exchange in self.evidence.exchanges.iter().filter(|it| it.sent <= to) {
            if let Message::RequestUpdateNode(it) = &exchange.request
                && it.weight != flurm_wire::NO_VAL
                && exchange.may_have_effect()
                && self.site.nodes_named(it.node_names.as_deref()?).contains(&node)
            {
                let is_done = exchange.answered() < from && self.is_calm(exchange.sent, to);
                weight = weight.and(is_done.then_some(it.weight));
            }
        }
        weight
    }

    pub(crate) fn may_see(&self, uid: u32, job: &Request) -> bool {
        !self.site.options.has("PrivateData", "jobs")
            || self.evidence.accounts.manages(uid, job.desc.user_id, &job.account)
    }
}
