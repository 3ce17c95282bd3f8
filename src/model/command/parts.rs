//! Divides a batched command, so that one job or node on which `apply` panics does not block the
//! others.

use flurm_base::{JobId, Time};

use crate::cluster::apply::Context;
use crate::{
    AssociationAct, Chosen, Cluster, ClusterAct, Command, Event, Operation, Reason, Reply,
    SiteFactorAct, Start,
};

/// Maximum number of parts of a command that finds its own work.
const PARTS_MAX: usize = 2_048;

/// One command for each of `items`.
fn each<T: Clone>(items: &[T], command: impl Fn(Vec<T>) -> Command) -> Vec<Command> {
    items.iter().map(|item| command(vec![item.clone()])).collect()
}

impl Cluster {
    /// Returns independent commands that do the work of `command` for one job or node each. There
    /// are none if it is not a batch.
    pub fn parts_of(&self, command: &Command) -> Vec<Command> {
        let at = command.at;
        let of_cluster = |act| Operation::OfCluster { act }.at(at);
        match &command.operation {
            _ if command.receipt.is_some() => Vec::new(),
            Operation::Schedule { starts, selected, reasons, submission: None } => {
                self.schedule_parts(at, starts, selected, reasons)
            }
            Operation::Purge => {
                let finished = self.index.finished.iter();
                let due = finished.take_while(|(ended, _)| self.is_past_min_age(*ended, at));
                let due = due.map(|(_, id)| *id).filter(|id| self.may_purge(*id));
                due.take(PARTS_MAX).map(ClusterAct::PurgeJob).map(of_cluster).collect()
            }
            Operation::EvaluateDependencies => {
                let due = self.deferred_jobs().take(PARTS_MAX);
                due.map(ClusterAct::EvaluateJob).map(of_cluster).collect()
            }
            Operation::OfCluster { act: ClusterAct::RaisePriorities(jobs), .. } => {
                each(jobs, |one| of_cluster(ClusterAct::RaisePriorities(one)))
            }
            Operation::OfCluster { act: ClusterAct::StoreEvaluations(all), .. } => {
                each(all, |one| of_cluster(ClusterAct::StoreEvaluations(one)))
            }
            Operation::Power { step, nodes, .. } => {
                each(nodes, |nodes| Operation::Power { step: *step, nodes }.at(at))
            }
            &Operation::PowerProgramRan { program, since, ref nodes, .. } => {
                each(nodes, |nodes| Operation::PowerProgramRan { program, since, nodes }.at(at))
            }
            Operation::EnergyUsed { readings, .. } => {
                each(readings, |readings| Operation::EnergyUsed { readings }.at(at))
            }
            Operation::OfSiteFactor { act: SiteFactorAct::Set(factors), .. } => {
                each(factors, |one| Operation::OfSiteFactor { act: SiteFactorAct::Set(one) }.at(at))
            }
            Operation::OfAssociations { act, .. } => {
                let AssociationAct::Review { exhausted } = &**act else { return Vec::new() };
                let review = |exhausted| Box::new(AssociationAct::Review { exhausted });
                each(exhausted, |one| Operation::OfAssociations { act: review(one) }.at(at))
            }
            _ => Vec::new(),
        }
    }

    /// The components of a heterogeneous job stay together.
    fn schedule_parts(
        &self,
        at: Time,
        starts: &[Start],
        selected: &[Vec<Chosen>],
        reasons: &[(JobId, Reason)],
    ) -> Vec<Command> {
        let (mut parts, mut first) = (Vec::new(), 0);
        while first < starts.len() {
            let group = first..first + self.starts_together(&starts[first..]);
            first = group.end;
            let (starts, reasons) = (starts[group.clone()].to_vec(), Vec::new());
            let selected = selected.get(group).map(<[_]>::to_vec).unwrap_or_default();
            parts.push(Operation::Schedule { starts, reasons, selected, submission: None }.at(at));
        }
        parts.extend(each(reasons, |reasons| Operation::schedule(Vec::new(), reasons).at(at)));
        parts
    }

    fn is_past_min_age(&self, ended: Time, at: Time) -> bool {
        self.settings.job_age_min.0 > 0 && ended + self.settings.job_age_min <= at
    }

    /// Purges one job if that is due.
    pub(crate) fn purge_job(&mut self, cx: &mut Context<'_>, id: JobId) -> Reply {
        let finished = self.index.finished.iter();
        let is_due = finished
            .take_while(|(ended, _)| self.is_past_min_age(*ended, cx.at))
            .any(|(_, other)| *other == id);
        if !is_due || !self.may_purge(id) {
            return Reply::Stale;
        }
        self.remove_job(cx.at, id);
        cx.events.push(Event::JobPurged(id));
        Reply::Done
    }
}
