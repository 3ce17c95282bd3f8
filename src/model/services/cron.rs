//! Crontabs (`scrontab`): recurring batch jobs.
//!
//! A crontab is replaced atomically: its jobs are accepted or refused together, and the old
//! crontab's jobs do not run again.

use flurm_base::calendar::{DAY_S, date, weekday};
use flurm_base::{JobId, Time, Zone};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Events, Outcome};
use crate::{Actor, Cluster, Errno, Event, Job, JobBase, JobSpec, Refusal, Reply};

/// The job comes from a crontab (slurm.h, `CRON_JOB`).
pub const CRON_JOB: u64 = 1 << 22;
/// Cancels jobs of crontabs too (slurm.h, `KILL_CRON`).
const KILL_CRON: u16 = 1 << 12;
/// Maximum jobs per crontab.
const JOBS_MAX: usize = 1_000;
/// Days searched for the next match; leap days are at most eight years apart.
const DAYS_MAX: i64 = 8 * 366;

/// A cron schedule. Each field is a bitmap in which bit `n` means value `n`; `None` is `*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cron {
    /// Minutes, 0 to 59.
    pub minutes: Option<u64>,
    /// Hours, 0 to 23.
    pub hours: Option<u32>,
    /// Days of the month, 1 to 31.
    pub days: Option<u32>,
    /// Months, 1 to 12.
    pub months: Option<u16>,
    /// Days of the week, 0 (Sunday) to 6.
    pub weekdays: Option<u8>,
    /// The schedule as text, for display.
    pub text: String,
    /// The first and the last of its lines in the crontab.
    pub lines: (u32, u32),
}

/// Whether a field matches the value `bit`.
fn has(bits: Option<u64>, bit: i64) -> bool {
    bits.is_none_or(|bits| bits >> bit & 1 == 1)
}

impl Cron {
    /// The first matching minute of local time after `after`; `None` if the date never occurs.
    pub fn next(&self, after: Time, zone: &Zone) -> Option<Time> {
        let earliest = zone.local(after).div_euclid(60) * 60 + 60;
        let today = earliest.div_euclid(DAY_S);
        (today..today + DAYS_MAX).filter(|day| self.has_day(*day)).find_map(|day| {
            let hours = (0..24).filter(|hour| has(self.hours.map(u64::from), *hour));
            let minutes = |hour: i64| {
                let minutes = (0..60).filter(|minute| has(self.minutes, *minute));
                minutes.map(move |minute| day * DAY_S + hour * 3_600 + minute * 60)
            };
            let times = hours.flat_map(minutes).filter(|local| *local >= earliest);
            times.map(|local| zone.time(local)).find(|time| *time > after)
        })
    }

    /// If both day of month and day of week are restricted, either may match.
    fn has_day(&self, day: i64) -> bool {
        let (_, month, of_month) = date(day);
        let by_month = has(self.days.map(u64::from), of_month);
        let by_week = has(self.weekdays.map(u64::from), weekday(day));
        let fits = match (self.days, self.weekdays) {
            (Some(_), Some(_)) => by_month || by_week,
            _ => by_month && by_week,
        };
        fits && has(self.months.map(u64::from), month)
    }
}

/// A user's crontab.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crontab {
    /// Its text.
    pub text: String,
    /// Inclusive line ranges of entries whose jobs were cancelled.
    pub disabled: Vec<(u32, u32)>,
}

impl Job {
    /// Whether it belongs to an active crontab entry.
    pub fn is_cron(&self) -> bool {
        self.spec.requests.bitflags & CRON_JOB != 0 && self.spec.cron.is_some()
    }
}

fn clear_cron_flag(job: &mut Job) {
    std::sync::Arc::make_mut(&mut job.spec).requests.bitflags &= !CRON_JOB;
}

impl Cluster {
    /// A user's crontab.
    pub fn crontab(&self, uid: u32) -> Option<&Crontab> {
        self.crontabs.get(&uid)
    }

    pub(crate) fn set_crontab(
        &mut self,
        at: Time,
        by: Actor,
        uid: u32,
        text: Option<&str>,
        specs: &[JobSpec],
        events: &mut Events,
    ) -> Outcome {
        let refuse = |lines: (u32, u32), refusal: Refusal| Reply::CrontabRefused { lines, refusal };
        if specs.len() > JOBS_MAX {
            let text = format!("a crontab may have at most {JOBS_MAX} jobs");
            return Ok(refuse((0, 0), Refusal::new(Errno::MaxJobCount, text)));
        }
        if let Err(refusal) = self.check_max_job_count(specs.len() as u64) {
            return Ok(refuse((0, 0), refusal));
        }
        let mut settled = Vec::with_capacity(specs.len());
        for spec in specs {
            let lines = spec.cron.as_ref().map_or((0, 0), |cron| cron.lines);
            match self.resolve_cron_job(at, spec) {
                Ok(resolved) => settled.push(resolved),
                Err(refusal) => return Ok(refuse(lines, refusal)),
            }
        }
        let ids = match self.next_job_ids(specs.len()) {
            Ok(ids) => ids,
            Err(refusal) => return Ok(refuse((0, 0), refusal)),
        };
        self.end_crontab(at, uid, events);
        for ((spec, partitions, depends), id) in settled.into_iter().zip(&ids) {
            let mut job = self.new_job(at, *id, by, spec, partitions);
            job.depends = depends.map(Box::new);
            self.add_job(at, job);
            events.push(Event::JobSubmitted(*id));
            self.judge_dependencies(at, *id, events);
        }
        match text {
            None => _ = self.crontabs.remove(&uid),
            Some(text) => {
                let crontab = Crontab { text: text.to_owned(), disabled: Vec::new() };
                self.crontabs.insert(uid, crontab);
            }
        }
        Ok(Reply::Crontab { jobs: ids })
    }

    fn resolve_cron_job(
        &self,
        at: Time,
        spec: &JobSpec,
    ) -> Result<(JobSpec, Vec<crate::PartitionName>, Option<crate::Dependencies>), Refusal> {
        let begin = spec.cron.as_ref().and_then(|cron| cron.next(at, &self.settings.zone));
        let text = "the schedule never matches a date";
        let begin = begin.ok_or_else(|| Refusal::new(Errno::InvalidTimeValue, text))?;
        let mut spec = JobSpec { begin: Some(begin), requeue: Some(true), ..spec.clone() };
        spec.requests.bitflags |= CRON_JOB;
        self.resolve_component(at, &spec)
    }

    /// Cancels a user's pending cron jobs and stops running ones from recurring.
    fn end_crontab(&mut self, at: Time, uid: u32, events: &mut Events) {
        let mine = |job: &&Job| job.spec.uid == uid && job.is_cron();
        let ids: Vec<JobId> = self.jobs.values().filter(mine).map(|job| job.id).collect();
        for id in ids {
            self.change_job(at, id, |job, _| clear_cron_flag(job));
            events.push(Event::JobChanged(id));
            if self.jobs[&id].base == JobBase::Pending {
                self.cancel_pending(at, id, JobBase::Cancelled, events);
            }
        }
    }

    /// Disables the crontab entry of a job that is being cancelled.
    pub(crate) fn disable_cron(&mut self, at: Time, id: JobId, flags: u16) -> Result<(), Refusal> {
        let job = &self.jobs[&id];
        let Some(cron) = job.spec.cron.as_ref().filter(|_| job.is_cron()) else { return Ok(()) };
        if self.settings.cron_cancel_explicit && flags & KILL_CRON == 0 {
            return Err(Refusal::from(Errno::CannotCancelCronJob));
        }
        if let Some(crontab) = self.crontabs.get_mut(&job.spec.uid) {
            crontab.disabled.push(cron.lines);
        }
        self.change_job(at, id, |job, _| clear_cron_flag(job));
        Ok(())
    }

    /// The begin time of a requeued job: for a cron job, its next scheduled time.
    pub(crate) fn begin_again(&self, at: Time, job: &Job) -> Option<Time> {
        let cron = job.spec.cron.as_ref().filter(|_| job.is_cron());
        let due = job.spec.begin.is_none_or(|begin| begin <= at);
        let next = cron.filter(|_| due).and_then(|cron| cron.next(at, &self.settings.zone));
        next.or(job.spec.begin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{ALICE, Kit, spec};
    use crate::{Command, Hold, Reason};
    use flurm_base::calendar;

    fn at(text: &str) -> Time {
        calendar::parse(text).unwrap()
    }

    fn next(cron: &Cron, after: &str) -> String {
        let next = cron.next(at(after), &Zone::default()).map(calendar::text);
        next.map_or(String::from("never"), |text| text[..16].to_owned())
    }

    #[test]
    fn the_next_time_is_the_first_that_fits() {
        let every = Cron::default();
        assert_eq!(next(&every, "2026-02-28T23:59:30"), "2026-03-01T00:00");
        let nights = Cron { minutes: Some(1 << 30), hours: Some(1 << 2), ..Cron::default() };
        assert_eq!(next(&nights, "2026-01-31T02:30:00"), "2026-02-01T02:30");
        let leap = Cron { days: Some(1 << 29), months: Some(1 << 2), ..nights.clone() };
        assert_eq!(next(&leap, "2026-01-31T02:30:00"), "2028-02-29T02:30");
        let never = Cron { days: Some(1 << 30), ..leap };
        assert_eq!(next(&never, "2026-01-31T02:30:00"), "never");
        // The 15th, and every Monday.
        let either = Cron { days: Some(1 << 15), weekdays: Some(1 << 1), ..nights };
        assert_eq!(next(&either, "2026-01-06T00:00:00"), "2026-01-12T02:30");
        assert_eq!(next(&either, "2026-01-12T12:00:00"), "2026-01-15T02:30");
    }

    fn sets(kit: &mut Kit, text: Option<&str>, specs: Vec<JobSpec>) -> Reply {
        let text = text.map(str::to_owned);
        let (at, by) = (kit.now, ALICE);
        kit.apply(&Command::SetCrontab { at, by, uid: ALICE.uid, text, specs }).reply
    }

    fn each_minute() -> JobSpec {
        let cron = Cron { text: String::from("* * * * *"), lines: (3, 4), ..Cron::default() };
        JobSpec { cron: Some(Box::new(cron)), ..spec() }
    }

    #[test]
    fn a_job_of_a_crontab_runs_again_until_its_line_is_gone() {
        let mut kit = Kit::new(1);
        let Reply::Crontab { jobs } = sets(&mut kit, Some("a"), vec![each_minute()]) else {
            panic!("refused");
        };
        let id = jobs[0];
        let begin = kit.job(id).spec.begin.unwrap();
        assert!(kit.now < begin && begin <= kit.now + flurm_base::Span::secs(60));
        assert_eq!(kit.job(id).reason, Reason::BeginTime);
        kit.now = begin;
        kit.starts(id, &["n1"]);
        kit.launches(id, "n1");
        kit.passes(5);
        kit.ends(id, "n1", 1 << 8);
        kit.epilog(id, "n1");
        assert_eq!(kit.state(id), "Pending");
        let again = kit.job(id);
        assert_eq!(again.spec.begin, Some(begin + flurm_base::Span::secs(60)));
        assert_eq!((again.reason, again.hold), (Reason::BeginTime, Hold::None));
        let changes = crate::JobChanges { nice: Some(3), ..crate::JobChanges::default() };
        let refused = kit.updates(id, ALICE, changes);
        assert_eq!(refused, Reply::Refused(Refusal::from(Errno::CannotModifyCronJob)));
        let reply = sets(&mut kit, Some("b"), vec![each_minute()]);
        assert!(matches!(reply, Reply::Crontab { .. }), "{reply:?}");
        assert_eq!(kit.state(id), "Cancelled");
        assert_eq!(kit.cluster.crontab(ALICE.uid).unwrap().text, "b");
    }

    #[test]
    fn a_cancelled_job_disables_its_lines_and_a_bad_one_leaves_all_as_it_was() {
        let mut kit = Kit::new(1);
        let Reply::Crontab { jobs } = sets(&mut kit, Some("a"), vec![each_minute()]) else {
            panic!("refused");
        };
        let bad = JobSpec { partitions: vec!["none".into()], ..each_minute() };
        let reply = sets(&mut kit, Some("b"), vec![each_minute(), bad]);
        let Reply::CrontabRefused { lines, refusal } = reply else { panic!("{reply:?}") };
        assert_eq!((lines, refusal.errno), ((3, 4), Errno::InvalidPartitionName));
        assert_eq!(kit.cluster.crontab(ALICE.uid).unwrap().text, "a");
        kit.cancels(jobs[0], ALICE);
        assert_eq!(kit.state(jobs[0]), "Cancelled");
        assert_eq!(kit.cluster.crontab(ALICE.uid).unwrap().disabled, [(3, 4)]);
        sets(&mut kit, None, Vec::new());
        assert_eq!(kit.cluster.crontab(ALICE.uid), None);
    }
}
