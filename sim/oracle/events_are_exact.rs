//! Checks the event stream: order, agreement between controllers, and completeness.

use std::collections::BTreeMap;
use std::ops::Bound;

use flurm_host::admin::events::Page;
use flurm_query::events::{Cursor, Event, EventsError, Since};

use super::{Oracle, state};
use crate::workload::{EVENTS_READ, Reading};
use crate::world::Nanos;
use crate::world::history::{Answer, Effect, History};

/// A page holds exactly the events that any reader was given between its cursors, in order, and
/// only an explicit expiry interrupts a reader. A reader that was not interrupted has the
/// submission, start and end of each job that others saw meanwhile. Source: docs/guide/events.md.
pub(super) struct EventsAreExact;

type Verdict = Result<(), (Nanos, String)>;

/// The pages of one reader between two interruptions.
struct Run<'a> {
    client: u64,
    /// When the first page arrived.
    began: Nanos,
    /// When the last page that reached the end of the stream was requested.
    complete_until: Nanos,
    events: Vec<&'a Event>,
}

impl Oracle for EventsAreExact {
    const NAME: &'static str = "events_are_exact";

    fn judge(history: &History) -> Verdict {
        let parse = |(at, effect): &(Nanos, Effect)| match effect {
            Effect::Observed { who, what, value } if what == EVENTS_READ => {
                Some((*at, *value, serde_json::from_str(who).expect("a recorded reading")))
            }
            _ => None,
        };
        let readings: Vec<(Nanos, u64, Reading)> =
            history.effects().iter().filter_map(parse).collect();
        let mut known: BTreeMap<Cursor, &Event> = BTreeMap::new();
        for (at, _, reading) in &readings {
            for event in reading.result.iter().flat_map(|page| &page.events) {
                if let Some(other) = known.insert(event.cursor, event).filter(|it| *it != event) {
                    return Err((*at, format!("one cursor has two events: {other} and {event}")));
                }
            }
        }
        for (at, client, reading) in &readings {
            let checked = match &reading.result {
                Ok(page) => check_page(reading.since, page, &known),
                Err(EventsError::Expired(_)) if matches!(reading.since, Since::Cursor(_)) => Ok(()),
                Err(error) => Err(format!("was refused: {error}")),
            };
            checked.map_err(|text| (*at, format!("client {client} {text}")))?;
        }
        runs(&readings).iter().try_for_each(|run| check_run(run, history))
    }
}

fn check_page(since: Since, page: &Page, known: &BTreeMap<Cursor, &Event>) -> Result<(), String> {
    let (from, first) = match (since, page.events.first()) {
        (Since::Cursor(cursor), _) => (Bound::Excluded(cursor), cursor),
        (Since::Oldest | Since::Now, Some(event)) => (Bound::Included(event.cursor), event.cursor),
        (Since::Oldest | Since::Now, None) => return Ok(()),
    };
    if page.cursor < first {
        return Err(format!("was sent back from {first} to {}", page.cursor));
    }
    let mut given = page.events.iter();
    for (_, due) in known.range((from, Bound::Included(page.cursor))) {
        if given.next() != Some(due) {
            return Err(format!("missed an event, or got it out of order: {due}"));
        }
    }
    given.next().map_or(Ok(()), |event| Err(format!("got an event again: {event}")))
}

fn runs(readings: &[(Nanos, u64, Reading)]) -> Vec<Run<'_>> {
    let mut runs: Vec<Run<'_>> = Vec::new();
    for (at, client, reading) in readings {
        let Ok(page) = &reading.result else { continue };
        if !matches!(reading.since, Since::Cursor(_)) {
            runs.push(Run { client: *client, began: *at, complete_until: 0, events: Vec::new() });
        }
        let Some(run) = runs.iter_mut().rfind(|run| run.client == *client) else { continue };
        run.events.extend(&page.events);
        if page.is_last {
            run.complete_until = reading.asked;
        }
    }
    runs
}

/// Compares a run with what happened to the jobs that were first submitted during it.
fn check_run(run: &Run<'_>, history: &History) -> Verdict {
    let mut first_sent: BTreeMap<&str, Nanos> = BTreeMap::new();
    let mut jobs: BTreeMap<u32, Vec<&Event>> = BTreeMap::new();
    for (at, effect) in history.effects().iter().take_while(|(at, _)| *at < run.complete_until) {
        let lacks = |job: u32, what: &str| {
            Err((*at, format!("client {} did not get {what} of job {job}", run.client)))
        };
        match effect {
            Effect::Submitting { key, .. } => _ = first_sent.entry(key).or_insert(*at),
            Effect::Submitted { key, answer: Answer::Accepted(job) }
                if first_sent.get(key.as_str()).is_some_and(|sent| run.began < *sent) =>
            {
                let own = run.events.iter().copied().filter(|event| event.job_id == Some(*job));
                let submissions = own.clone().filter(|event| event.kind == "job.submitted");
                if !submissions.map(|event| event.name.as_ref()).eq([Some(key)]) {
                    return lacks(*job, "exactly one submission");
                }
                jobs.insert(*job, own.collect());
            }
            Effect::Started(process) => {
                let Some((job, own)) = process.job.and_then(|job| jobs.get_key_value(&job)) else {
                    continue;
                };
                if !own.iter().any(|event| event.kind == "job.started") {
                    return lacks(*job, "the start");
                }
            }
            Effect::Listed { jobs: listed, .. } => {
                for seen in listed.iter().filter(|seen| state::is_over(seen.state)) {
                    let is_end = |event: &&Event| {
                        event.kind == "job.finished"
                            && event.state.as_deref() == Some(state::name(seen.state))
                            && event.exit_code == Some(seen.exit >> 8 & 0xff)
                    };
                    if jobs.get(&seen.job).is_some_and(|own| !own.iter().any(is_end)) {
                        return lacks(seen.job, "the listed end");
                    }
                }
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::test_support::{HistoryBuilder, on, seen};
    use super::*;

    const SUBMITTED: (u64, &str) = (2, "job.submitted");
    const STARTED: (u64, &str) = (3, "job.started");

    /// A page of job 1's events between two log indexes; index 0 stands for `now`.
    fn page(client: u64, (from, to): (u64, u64), events: &[(u64, &str)]) -> Effect {
        let cursor = |index: u64| format!("1-1-{index}-0").parse::<Cursor>().unwrap();
        let event = |(index, kind): &(u64, &str)| {
            let (cursor, time) = (cursor(*index), "");
            let event = json!({
                "cursor": cursor, "time": time, "timestamp": 0, "type": kind, "job_id": 1, "name": "k1"
            });
            serde_json::from_value(event).unwrap()
        };
        let page =
            Page { events: events.iter().map(event).collect(), cursor: cursor(to), is_last: true };
        let since = if from == 0 { Since::Now } else { Since::Cursor(cursor(from)) };
        let reading = Reading { asked: Nanos::MAX, since, result: Ok(page) };
        let who = serde_json::to_string(&reading).unwrap();
        Effect::Observed { who, what: EVENTS_READ.to_owned(), value: client }
    }

    fn running_job() -> HistoryBuilder {
        let history = HistoryBuilder::new().then(page(1, (0, 1), &[]));
        history.submitted("k1", Answer::Accepted(1)).starts(&on(1, 1, "a"))
    }

    #[test]
    fn pages_of_any_length_agree() {
        let history = running_job().then(page(1, (1, 5), &[SUBMITTED, STARTED]));
        let history = history.then(page(2, (2, 3), &[STARTED])).then(page(2, (3, 9), &[]));
        assert_eq!(history.verdict::<EventsAreExact>(), "fine");
    }

    #[test]
    fn gaps_repeats_and_disagreements_are_caught() {
        for (second, verdict) in [
            (page(2, (1, 5), &[STARTED]), "missed an event"),
            (page(2, (1, 5), &[STARTED, SUBMITTED]), "out of order"),
            (page(2, (3, 5), &[STARTED]), "got an event again"),
            (page(2, (5, 4), &[]), "was sent back"),
            (page(2, (2, 3), &[(3, "job.held")]), "one cursor has two events"),
        ] {
            let history = running_job().then(page(1, (1, 5), &[SUBMITTED, STARTED])).then(second);
            assert!(history.verdict::<EventsAreExact>().contains(verdict), "{verdict}");
        }
    }

    #[test]
    fn an_event_that_no_reader_gets_is_caught() {
        let history = running_job().then(page(1, (1, 5), &[SUBMITTED]));
        assert_eq!(history.verdict::<EventsAreExact>(), "client 1 did not get the start of job 1");
        let history = running_job().listed(3, &[seen(1, 3)]);
        let verdict =
            history.then(page(1, (1, 5), &[SUBMITTED, STARTED])).verdict::<EventsAreExact>();
        assert_eq!(verdict, "client 1 did not get the listed end of job 1");
    }
}
