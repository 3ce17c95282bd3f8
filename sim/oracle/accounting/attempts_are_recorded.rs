//! Checks the job records against the processes that ran and the queue listings.

use std::collections::BTreeMap;

use flurm_wire::Message;

use super::each_store;
use crate::oracle::{Oracle, state};
use crate::reference::job_state;
use crate::workload::{NEEDS_NO_PROCESS, is_het_follower};
use crate::world::evidence::Exchange;
use crate::world::history::{Answer, Effect, Gone, History, JobProcess, SeenAttempt, SeenJob};
use crate::world::{Nanos, SECOND};

/// Every attempt of an accepted job has exactly one record, with the state, exit code, nodes and
/// times that its script and squeue showed, also after the job is purged. Source: sacct(1),
/// `--duplicates`.
pub(in crate::oracle) struct AttemptsAreRecorded;

/// Slurm's `JOB_CANCELLED`.
const CANCELLED: u32 = 4;
/// Slurm's `JOB_RESIZING`.
const RESIZING: u32 = 1 << 13;
/// Slurm's `JOB_REVOKED`.
const REVOKED: u32 = 1 << 19;

/// A run of a batch script, in true seconds since the epoch.
struct Run<'a> {
    process: &'a JobProcess,
    start: i64,
    /// Time and wait status, unless its machine lost power.
    exit: Option<(i64, u32)>,
}

/// The evidence about one job.
#[derive(Default)]
struct Evidence<'a> {
    runs: Vec<Run<'a>>,
    /// The last listing of each attempt, by the number of attempts before it.
    listed: BTreeMap<u32, &'a SeenJob>,
}

fn evidence(history: &History) -> BTreeMap<u32, Evidence<'_>> {
    let mut jobs: BTreeMap<u32, Evidence<'_>> = BTreeMap::new();
    let script = |process: &JobProcess| {
        process.job.filter(|_| process.task.is_none() && !process.left_behind)
    };
    // As in Slurm's `job_array_split`, a task begins with the restart count of its array's record.
    let inherited = |job| {
        let first = history.evidence.states_of(job).next();
        first.filter(|(_, it)| it.submission != job).map_or(0, |(_, it)| u32::from(it.restarts))
    };
    for (at, effect) in history.effects() {
        let now = history.wall_s(*at);
        match effect {
            Effect::Submitted { answer: Answer::Accepted(job), .. } => {
                jobs.entry(*job).or_default();
            }
            Effect::Started(process) => {
                let Some(job) = script(process) else { continue };
                jobs.entry(job).or_default().runs.push(Run { process, start: now, exit: None });
            }
            Effect::Gone(process, Gone::Ended(status)) => {
                let Some(job) = script(process) else { continue };
                let mut runs = jobs.entry(job).or_default().runs.iter_mut();
                if let Some(run) = runs.rfind(|run| run.process == process) {
                    run.exit = Some((now, *status));
                }
            }
            Effect::Listed { jobs: listing, .. } => {
                for seen in listing {
                    let inherited = if seen.restarts > 0 { inherited(seen.job) } else { 0 };
                    let restarts = seen.restarts.saturating_sub(inherited);
                    jobs.entry(seen.job).or_default().listed.insert(restarts, seen);
                }
            }
            _ => {}
        }
    }
    jobs
}

/// Joins the records of each attempt that was resized.
fn joined<'a>(records: impl Iterator<Item = &'a SeenAttempt>) -> Vec<SeenAttempt> {
    let mut attempts: Vec<SeenAttempt> = Vec::new();
    for record in records {
        match attempts.last_mut().filter(|last| last.state == RESIZING) {
            Some(last) => {
                (last.state, last.exit, last.end) = (record.state, record.exit, record.end);
                last.batch_steps.extend(&record.batch_steps);
            }
            None => attempts.push(record.clone()),
        }
    }
    attempts
}

/// Checks that the records have ended, one after the other.
fn check_order(records: &[&SeenAttempt], slack_s: i64) -> Result<(), String> {
    let mut free_from = 0;
    for record in records {
        if record.end == 0 || record.state < state::COMPLETED {
            return Err(format!("a record has not ended: {record:?}"));
        }
        if record.start != 0 && record.start + slack_s < free_from {
            return Err(format!("a record overlaps the one before: {record:?}"));
        }
        if record.batch_steps.len() > 1 || record.batch_steps.iter().any(|(_, end)| *end == 0) {
            return Err(format!("a batch step is open or repeated: {record:?}"));
        }
        free_from = record.end;
    }
    Ok(())
}

/// Checks that each listed attempt has its own record, and that a finished one agrees with it.
fn check_listings(records: &[&SeenAttempt], job: &Evidence<'_>) -> Result<(), String> {
    for (restarts, seen) in &job.listed {
        let Some(record) = records.get(*restarts as usize) else {
            return Err(format!("{} records after {restarts} restarts", records.len()));
        };
        // As in Slurm, a job that is cancelled while its requeue completes is still listed with the
        // nodes and times of the attempt that ran.
        let previous = records[..*restarts as usize].last();
        let ran = previous.filter(|previous| {
            (record.state, record.start) == (CANCELLED, 0) && previous.nodes == seen.nodes
        });
        let timed = ran.unwrap_or(record);
        let lasts_s = if timed.start == 0 { 0 } else { timed.end - timed.start };
        // slurmdbd stores the controller's status 1 as exit code 1 (`as_mysql_job_complete`).
        let status = if seen.exit == 1 { 1 << 8 } else { seen.exit };
        // As in Slurm, the record of a killed job ends before its script has exited.
        let exit = if record.state == state::FAILED { record.exit } else { status };
        let recorded = (record.state, exit, lasts_s.unsigned_abs());
        // A revoked job is recorded with that flag alone.
        let is_revoked = seen.state & REVOKED != 0 && record.state == REVOKED;
        let listed = if is_revoked { REVOKED } else { state::base(seen.state) };
        if state::is_over(seen.state) && recorded != (listed, status, seen.lasts_s) {
            return Err(format!("listed as {seen:?} and recorded as {record:?}"));
        }
    }
    Ok(())
}

/// Checks that each run has its own record, and that a COMPLETED record has a successful run.
fn check_runs(
    history: &History,
    records: &[&SeenAttempt],
    runs: &[Run<'_>],
    slack_s: i64,
) -> Result<(), String> {
    let began = |record: &SeenAttempt, run: &Run<'_>| {
        (1..=run.start + slack_s).contains(&record.start)
            && flurm_base::Hostlist::parse(&record.nodes).is_ok_and(|nodes| {
                nodes.iter().any(|node| node == history.machine_name(run.process.machine))
            })
    };
    let mut unused = records.iter();
    for run in runs {
        if !unused.any(|record| began(record, run) && record.batch_steps.len() == 1) {
            return Err(format!("the run from {} has no record among {records:?}", run.start));
        }
    }
    for record in records.iter().filter(|record| record.state == state::COMPLETED) {
        // In Slurm, a job that ends while it is suspended has the time of its suspension as its end.
        let last = history.evidence.states_of(record.job).filter(|(_, it)| it.is_active()).last();
        let was_suspended = last.is_some_and(|(_, it)| it.base() == job_state::SUSPENDED);
        let end = record.batch_steps.last().filter(|_| was_suspended).map_or(record.end, |it| it.1);
        let succeeded = |(at, status)| status == 0 && at <= end + slack_s;
        if !runs.iter().any(|run| began(record, run) && run.exit.is_some_and(succeeded)) {
            return Err(format!("no script succeeded during {record:?}"));
        }
    }
    Ok(())
}

impl Oracle for AttemptsAreRecorded {
    const NAME: &'static str = "attempts_are_recorded";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let jobs = evidence(history);
        let slack_s = 1 + history.clocks_wrong.div_ceil(SECOND) as i64;
        let has_no_script = |id: u32, job: &Evidence<'_>| {
            let is_released = |it: &Exchange| {
                matches!(&it.request, Message::RequestCompleteJobAllocation(end) if end.job.0.job_id == id)
                    && it.may_have_effect()
            };
            job.listed.values().any(|it| is_het_follower(&it.name))
                || history.evidence.exchanges.iter().any(is_released)
        };
        each_store(history, |_, audit| {
            jobs.iter().try_for_each(|(id, job)| {
                let records = joined(audit.attempts.iter().filter(|one| one.job == *id));
                let records: Vec<_> = records.iter().collect();
                if records.is_empty() {
                    return Err(format!("job {id} has no record"));
                }
                check_order(&records, slack_s)
                    .and_then(|()| check_listings(&records, job))
                    .and_then(|()| {
                        match history.values_of(NEEDS_NO_PROCESS).any(|it| it == u64::from(*id))
                            || job.runs.is_empty() && has_no_script(*id, job)
                        {
                            true => Ok(()),
                            false => check_runs(history, &records, &job.runs, slack_s),
                        }
                    })
                    .map_err(|text| format!("job {id}: {text}"))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on, seen};
    use crate::world::EPOCH;
    use crate::world::history::Audit;

    const REQUEUED: u32 = 0x400;

    fn record(state: u32, start: i64, end: i64) -> SeenAttempt {
        let (start, end) = (EPOCH.secs() + start, EPOCH.secs() + end);
        let batch_steps = vec![(state, end)];
        SeenAttempt { job: 7, state, exit: 0, nodes: "n1".into(), cpus: 2, start, end, batch_steps }
    }

    /// Judges the records of a job that ran from 1 s to 12 s, and again from 13 s to 24 s.
    fn verdict(attempts: &[SeenAttempt]) -> String {
        let (first, second) = (on(1, 7, "a"), on(1, 7, "b"));
        let history = HistoryBuilder::new().starts(&first).later(10).ends(&first, 15);
        let history = history.starts(&second).later(10).ends(&second, 0);
        let history = history.listed(0, &[SeenJob { restarts: 1, lasts_s: 11, ..seen(7, 3) }]);
        let audit = Audit { attempts: attempts.to_vec(), ..Audit::default() };
        history
            .then(Effect::Audited(vec![("c1".into(), Some(audit))]))
            .verdict::<AttemptsAreRecorded>()
    }

    #[test]
    fn each_attempt_needs_one_true_record() {
        let (first, second) = (record(REQUEUED, 1, 12), record(3, 13, 24));
        assert_eq!(verdict(&[first.clone(), second.clone()]), "fine");
        let wrong = [
            (vec![], "has no record"),
            (vec![second.clone()], "1 records after 1 restarts"),
            (vec![first.clone(), second.clone(), second.clone()], "overlaps"),
            (vec![record(1, 1, 12), second.clone()], "has not ended"),
            (vec![first.clone(), record(5, 13, 24)], "listed as"),
            (vec![first, record(3, 20, 31)], "has no record among"),
            (vec![record(3, 1, 12), second], "no script succeeded"),
        ];
        for (attempts, text) in wrong {
            assert!(verdict(&attempts).contains(text), "{}", verdict(&attempts));
        }
    }
}
