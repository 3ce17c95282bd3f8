//! Divides a batched command, so that one job or node on which `apply` panics does not block the
//! others.

use flurm_base::{JobId, Time};

use crate::cluster::apply::Context;
use crate::{
    AssociationAct, Chosen, Cluster, ClusterAct, Command, Event, Reason, Reply, SiteFactorAct,
    Start,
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
        let Some(at) = command.at() else { return Vec::new() };
        let of_cluster = |act| Command::OfCluster { at, act };
        match command {
            Command::Schedule { starts, reasons, .. } => {
                self.schedule_parts(at, starts, &[], reasons)
            }
            Command::ScheduleSelected { starts, selected, reasons, .. } => {
                self.schedule_parts(at, starts, selected, reasons)
            }
            Command::Purge { .. } => {
                let finished = self.index.finished.iter();
                let due = finished.take_while(|(ended, _)| self.is_past_min_age(*ended, at));
                let due = due.map(|(_, id)| *id).filter(|id| self.may_purge(*id));
                due.take(PARTS_MAX).map(ClusterAct::PurgeJob).map(of_cluster).collect()
            }
            Command::EvaluateDependencies { .. } => {
                let due = self.deferred_jobs().take(PARTS_MAX);
                due.map(ClusterAct::EvaluateJob).map(of_cluster).collect()
            }
            Command::OfCluster { act: ClusterAct::RaisePriorities(jobs), .. } => {
                each(jobs, |one| of_cluster(ClusterAct::RaisePriorities(one)))
            }
            Command::OfCluster { act: ClusterAct::StoreEvaluations(all), .. } => {
                each(all, |one| of_cluster(ClusterAct::StoreEvaluations(one)))
            }
            Command::Power { step, nodes, .. } => {
                each(nodes, |nodes| Command::Power { at, step: *step, nodes })
            }
            &Command::PowerTold { program, since, ref nodes, .. } => {
                each(nodes, |nodes| Command::PowerTold { at, program, since, nodes })
            }
            Command::EnergyUsed { readings, .. } => {
                each(readings, |readings| Command::EnergyUsed { at, readings })
            }
            Command::OfSiteFactor { act: SiteFactorAct::Set(factors), .. } => {
                each(factors, |one| Command::OfSiteFactor { at, act: SiteFactorAct::Set(one) })
            }
            Command::OfAssociations { act, .. } => {
                let AssociationAct::Review { exhausted } = &**act else { return Vec::new() };
                let review = |exhausted| Box::new(AssociationAct::Review { exhausted });
                each(exhausted, |one| Command::OfAssociations { at, act: review(one) })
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
            parts.push(match selected.get(group).map(<[_]>::to_vec) {
                Some(selected) => Command::ScheduleSelected { at, starts, selected, reasons },
                None => Command::Schedule { at, starts, reasons },
            });
        }
        parts.extend(each(reasons, |reasons| Command::Schedule {
            at,
            starts: Vec::new(),
            reasons,
        }));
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
