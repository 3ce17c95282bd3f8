//! Durability: checks that an acknowledged submission becomes exactly one job.

use std::collections::{BTreeMap, BTreeSet};

use flurm_wire::Errno;

use super::{Oracle, Purgeable, last_listing, state};
use crate::workload::RECOVERED;
use crate::world::Nanos;
use crate::world::history::{Answer, Effect, History, SeenJob};

/// Submissions and job IDs map one to one despite retries. An acknowledged job still exists after
/// healing, and a refused submission creates no job. Source: the semantics of `sbatch`.
///
/// As in Slurm 26.05 (`job_allocate`), a refusal by node selection may leave one FAILED record,
/// which never runs.
///
/// A recovery loses the jobs that are newer than its state. Their IDs must still not be reused.
pub(super) struct JobExistsOnce;

/// The errors of node selection.
const SELECTION_ERRORS: [Errno; 3] = [
    Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE,
    Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE,
    Errno::ESLURM_REQUESTED_TOPO_CONFIG_UNAVAILABLE,
];

/// Whether a listed job is the record that a refusal with `error` leaves.
fn is_record_of_refusal(job: &SeenJob, error: u32) -> bool {
    SELECTION_ERRORS.contains(&Errno(error))
        && (job.state, job.restarts, job.lasts_s) == (state::FAILED, 0, 0)
        && job.nodes.is_empty()
}

#[derive(Default)]
struct Known<'h> {
    id_of: BTreeMap<&'h str, u32>,
    key_of: BTreeMap<u32, &'h str>,
    /// The names of arrays, and others that several jobs have.
    shared: BTreeSet<&'h str>,
}

impl<'h> Known<'h> {
    fn learn(&mut self, key: &'h str, id: u32) -> Result<(), String> {
        let before = *self.id_of.entry(key).or_insert(id);
        if before != id && !self.shared.contains(key) {
            return Err(format!("submission {key} is job {before} and job {id}"));
        }
        let owner = *self.key_of.entry(id).or_insert(key);
        if owner != key {
            return Err(format!("job {id} is submission {owner} and submission {key}"));
        }
        Ok(())
    }
}

pub(super) fn shared_names(history: &History) -> BTreeSet<&str> {
    let arrays = history.evidence.exchanges.iter().filter_map(|exchange| match &exchange.request {
        flurm_wire::Message::RequestSubmitBatchJob(desc) if desc.array_inx.is_some() => {
            desc.name.as_deref()
        }
        _ => None,
    });
    arrays.chain(history.subjects_of(crate::workload::SHARED_NAME)).collect()
}

impl Oracle for JobExistsOnce {
    const NAME: &'static str = "job_exists_once";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut known = Known { shared: shared_names(history), ..Known::default() };
        let mut acknowledged = BTreeMap::new();
        let mut refused: BTreeMap<&str, u32> = BTreeMap::new();
        let mut started = BTreeSet::new();
        let mut purgeable = Purgeable::new(history);
        for (at, effect) in history.effects() {
            purgeable.learn(effect);
            let learned = match effect {
                Effect::Submitted { key, answer: Answer::Accepted(id) } => {
                    acknowledged.insert(*id, (*at, key));
                    known.learn(key, *id)
                }
                Effect::Submitted { key, answer: Answer::Refused(error) }
                    if !known.shared.contains(&**key) =>
                {
                    refused.insert(key, *error);
                    Ok(())
                }
                Effect::Listed { jobs, .. } => jobs.iter().try_for_each(|job| {
                    if let Some(error) = refused.get(job.name.as_str())
                        && (started.contains(&job.job)
                            || acknowledged.contains_key(&job.job)
                            || !is_record_of_refusal(job, *error))
                    {
                        let (key, id) = (&job.name, job.job);
                        return Err(format!(
                            "submission {key} was refused ({error}) and is job {id}"
                        ));
                    }
                    known.learn(&job.name, job.job)
                }),
                Effect::Observed { what, value, .. } if what == RECOVERED => {
                    acknowledged.retain(|id, _| u64::from(*id) < *value);
                    known.id_of.retain(|_, id| u64::from(*id) < *value);
                    Ok(())
                }
                Effect::Started(process) => match (&process.key, process.job) {
                    (Some(key), Some(id)) => {
                        started.insert(id);
                        known.learn(key, id)
                    }
                    _ => Ok(()),
                },
                _ => Ok(()),
            };
            learned.map_err(|text| (*at, text))?;
        }
        let Some(healed) = history.healed_at() else { return Ok(()) };
        let Some(last) = last_listing(history, healed) else { return Ok(()) };
        for (id, (at, key)) in acknowledged {
            if at < healed && !purgeable.contains(id) && !last.iter().any(|job| job.job == id) {
                let text = format!("submission {key} was acknowledged as job {id}, which is gone");
                return Err((at, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on, seen};
    use super::*;

    #[test]
    fn a_retry_that_gets_the_same_id_is_fine() {
        let history = HistoryBuilder::new()
            .submitted("k1", Answer::Accepted(1))
            .then(Effect::Healed)
            .listed(0, &[seen(1, 3)]);
        assert_eq!(history.verdict::<JobExistsOnce>(), "fine");
    }

    #[test]
    fn a_retry_that_gets_another_id_is_not() {
        let mut twin = seen(2, 0);
        twin.name = "k1".into();
        let history = HistoryBuilder::new()
            .submitted("k1", Answer::Accepted(1))
            .listed(0, &[seen(1, 0), twin]);
        assert_eq!(history.verdict::<JobExistsOnce>(), "submission k1 is job 1 and job 2");
    }

    #[test]
    fn an_id_used_twice_is_caught_even_where_it_only_runs() {
        let mut other = on(1, 1, "a");
        other.key = Some("k9".into());
        let history = HistoryBuilder::new().submitted("k1", Answer::Accepted(1)).starts(&other);
        assert_eq!(history.verdict::<JobExistsOnce>(), "job 1 is submission k1 and submission k9");
    }

    #[test]
    fn a_refused_submission_that_became_a_job_is_caught() {
        let history =
            HistoryBuilder::new().submitted("k1", Answer::Refused(2015)).listed(0, &[seen(1, 0)]);
        let text = "submission k1 was refused (2015) and is job 1";
        assert_eq!(history.verdict::<JobExistsOnce>(), text);
    }

    #[test]
    fn a_refusal_by_node_selection_leaves_one_record_that_never_runs() {
        let refused = |error| HistoryBuilder::new().submitted("k1", Answer::Refused(error));
        let verdict = |history: HistoryBuilder, ids: &[u32]| {
            let record = |id: &u32| SeenJob { name: "k1".into(), ..seen(*id, state::FAILED) };
            history.listed(0, &Vec::from_iter(ids.iter().map(record))).verdict::<JobExistsOnce>()
        };
        assert_eq!(verdict(refused(2014), &[1]), "fine");
        assert_eq!(verdict(refused(2014), &[1, 2]), "submission k1 is job 1 and job 2");
        assert_eq!(verdict(refused(2002), &[1]), "submission k1 was refused (2002) and is job 1");
        let text = "submission k1 was refused (2014) and is job 1";
        assert_eq!(verdict(refused(2014).starts(&on(1, 1, "a")), &[1]), text);
        assert_eq!(verdict(refused(2014).submitted("k1", Answer::Accepted(1)), &[1]), text);
    }

    #[test]
    fn a_recovery_may_lose_only_newer_jobs_and_reuses_no_id() {
        let verdict = |job_id_next, jobs: &[_]| {
            let (who, what) = (String::new(), RECOVERED.to_owned());
            let history = HistoryBuilder::new().submitted("k9", Answer::Accepted(1));
            let history = history.then(Effect::Observed { who, what, value: job_id_next });
            history.then(Effect::Healed).listed(0, jobs).verdict::<JobExistsOnce>()
        };
        assert_eq!(verdict(1, &[]), "fine");
        assert_eq!(verdict(2, &[]), "submission k9 was acknowledged as job 1, which is gone");
        assert_eq!(verdict(1, &[seen(1, 0)]), "job 1 is submission k9 and submission k1");
    }

    #[test]
    fn a_lost_job_is_missed_after_healing_only() {
        let history = HistoryBuilder::new().submitted("k1", Answer::Accepted(1)).listed(0, &[]);
        assert_eq!(history.verdict::<JobExistsOnce>(), "fine");
        let history = history.then(Effect::Healed).listed(0, &[]);
        let text = "submission k1 was acknowledged as job 1, which is gone";
        assert_eq!(history.verdict::<JobExistsOnce>(), text);
    }
}
