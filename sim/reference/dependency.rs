//! `--dependency` of sbatch(1).

use super::job_state::{COMPLETED, PENDING, SPECIAL_EXIT};
use super::request::array_tasks;
use super::{Change, MINUTE, Model, Moment, Request, Timeline, Truth};
use crate::world::SECOND;
use crate::world::evidence::JobStatus;

impl Model<'_> {
    /// Whether the dependencies of one task of a job are satisfied.
    pub(crate) fn dependencies_met(
        &self,
        status: &JobStatus,
        request: &Request,
        task: Option<u32>,
        at: Moment,
    ) -> Truth {
        self.evaluate(status, request.dependency(), task, at, || {
            self.is_single(status, request, at)
        })
    }

    /// The same for a job that the model does not cover, which leaves `singleton` open.
    pub(crate) fn conditions_met(
        &self,
        status: &JobStatus,
        list: &str,
        task: Option<u32>,
        at: Moment,
    ) -> Truth {
        self.evaluate(status, list, task, at, || Truth::Maybe)
    }

    fn evaluate(
        &self,
        status: &JobStatus,
        list: &str,
        task: Option<u32>,
        at: Moment,
        is_single: impl Fn() -> Truth + Copy,
    ) -> Truth {
        let terms = list.split_terminator([',', '?']).flat_map(|term| {
            let (kind, targets) = term.split_once(':').unwrap_or((term, ""));
            targets.split(':').map(move |target| match kind {
                "singleton" => is_single(),
                _ => self.term(status, (kind, target), task, at).unwrap_or(Truth::Maybe),
            })
        });
        if list.contains('?') { terms.max() } else { terms.min() }.unwrap_or(Truth::Yes)
    }

    /// A term stays satisfied, or unsatisfiable, when its job is requeued. That is then left open.
    fn term(
        &self,
        own: &JobStatus,
        (kind, target): (&str, &str),
        task: Option<u32>,
        at: Moment,
    ) -> Option<Truth> {
        let (target, delay) = target.split_once('+').unwrap_or((target, "0"));
        let (target, delay) = (target.parse::<u32>().ok()?, delay.parse::<u16>().ok()?);
        let submitted = self.jobs.get(&own.submission)?.changes.first()?.index;
        let mut records: Vec<(&Timeline<'_>, &JobStatus)> = (self.jobs.values())
            .filter_map(|job| Some((job, job.until(at).last()?.after)))
            .filter(|(_, status)| status.submission == target)
            .collect();
        let is_gone = |job: &Timeline<'_>| job.purged.is_some_and(|index| index < submitted);
        (!records.iter().any(|(job, _)| is_gone(job))).then_some(())?;
        // A pending task that is cancelled may leave no record.
        let array = self.submissions.get(&target)?.desc.array_inx.as_deref();
        let requested = array_tasks(array.unwrap_or_default())?.0.len();
        let is_whole = records.iter().map(|(_, it)| it.tasks.len()).sum::<usize>() == requested;
        if kind == "aftercorr" {
            let task = task?;
            records.retain(|(_, status)| status.tasks.contains(&task));
        }
        let verdicts = records.iter().map(|(job, last)| {
            let holds = |change: &Change<'_>, late: u64| match (kind, change.after) {
                ("after", status) => {
                    let due = change.commit.decided + u64::from(delay) * MINUTE + late;
                    let is_due = delay == 0 || !self.has_true_clocks || due <= at.now + SECOND;
                    status.base() != PENDING && is_due
                }
                ("afternotok", status) if status.state & SPECIAL_EXIT != 0 => true,
                // `IS_JOB_COMPLETED`: the target's epilogs must have ended.
                (_, status) if status.is_completing() => false,
                ("afterany", status) => status.is_finished(),
                ("afternotok", status) => status.base() > COMPLETED,
                (_, status) => status.base() == COMPLETED,
            };
            let ever = |late| job.until(at).iter().any(|change| holds(change, late));
            Truth::of(ever(0), ever(2 * SECOND) && last.restarts == 0 && !last.is_completing())
        });
        let is_special = |change: &Change<'_>| change.after.state & SPECIAL_EXIT != 0;
        let verdict = match kind {
            // A special exit meets it, although the job has not ended.
            "afternotok" if records.iter().any(|(job, _)| job.until(at).iter().any(is_special)) => {
                verdicts.max()?.min(Truth::Maybe)
            }
            "afternotok" => {
                let all_ended = self.term(own, ("afterany", &target.to_string()), task, at)?;
                if is_whole { verdicts.max()?.min(all_ended) } else { all_ended }
            }
            "afterok" if !is_whole => Truth::No,
            "after" | "afterany" | "afterok" | "aftercorr" => verdicts.min()?,
            _ => return None,
        };
        Some(verdict)
    }

    /// No earlier job of the same name and user is unfinished, and no other one runs.
    fn is_single(&self, own: &JobStatus, request: &Request, at: Moment) -> Truth {
        let others =
            self.statuses(at).filter(|(_, other)| !other.is_finished() || other.is_completing());
        let verdicts = others.map(|(_, other)| {
            let Some(theirs) = self.request(other, at.now) else { return Truth::Maybe };
            let is_namesake = (&theirs.desc.name, theirs.desc.user_id)
                == (&request.desc.name, request.desc.user_id);
            let is_first_try = other.restarts == 0 && own.restarts == 0;
            if !is_namesake {
                Truth::Yes
            } else if other.submission < own.submission {
                Truth::of(other.is_finished() || !is_first_try || !other.tasks.is_empty(), false)
            } else {
                Truth::of(true, other.state == PENDING && request.tasks.is_empty())
            }
        });
        verdicts.min().unwrap_or(Truth::Yes)
    }
}
