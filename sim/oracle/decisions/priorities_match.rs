//! `sprio` and `squeue` show the priority formula.

use flurm_wire::Message;
use flurm_wire::messages::JobPriority;
use flurm_wire::records::JobInfo;

use super::{Verdict, same};
use crate::reference::{Model, Moment, Truth, job_state};

pub(super) fn check(model: &Model<'_>) -> Verdict {
    if model.is_multifactor() {
        super::fair_share::check(model)?;
    }
    if !(model.knows_policies() && model.is_multifactor() && model.has_true_clocks) {
        return Ok(());
    }
    for (exchange, reply, at) in model.quiet_replies() {
        match reply {
            Message::ResponsePriorityFactors(all) => all
                .jobs
                .iter()
                .flatten()
                .try_for_each(|job| factors(model, exchange.uid, job, at).unwrap_or(Ok(()))),
            Message::ResponseJobInfo(all) => {
                all.jobs.iter().try_for_each(|job| total(model, job, at).unwrap_or(Ok(())))
            }
            _ => Ok(()),
        }
        .map_err(|text| (at.now, text))?;
    }
    Ok(())
}

pub(super) fn within(
    what: std::fmt::Arguments<'_>,
    found: f64,
    (low, high): (f64, f64),
) -> Result<(), String> {
    ensure!(low - 1e-3 <= found && found <= high + 1e-3, "{what} is {found}, not {low} to {high}");
    Ok(())
}

fn factors(
    model: &Model<'_>,
    uid: u32,
    shown: &JobPriority,
    at: Moment,
) -> Option<Result<(), String>> {
    let id = shown.job.job_id;
    let status = model.jobs.get(&id)?.at(at)?;
    let request = model.request(status, at.now)?;
    if !model.may_see(uid, request) {
        return Some(Err(format!("user {uid} sees the priority of job {id}")));
    }
    let partition = model.site.partition(shown.partition.as_deref()?)?;
    let expected = model.factors((id, status), request, partition, at);
    let nice = (request.nice() + (1 << 31)) as f64;
    let all = [
        ("age", shown.age, expected.age),
        ("association", shown.assoc, expected.association),
        ("fair-share", shown.fairshare, expected.fair_share),
        ("size", shown.job_size, expected.size),
        ("partition", shown.partition_factor, expected.partition),
        ("QOS", shown.qos_factor, expected.qos),
        ("TRES", shown.tres.iter().sum(), expected.tres),
        ("nice", shown.nice.into(), (nice, nice)),
    ];
    flurm_base::sometimes!("the reference model judged a priority");
    Some(all.into_iter().try_for_each(|(name, found, bounds)| {
        within(format_args!("the {name} factor of job {id}"), found, bounds)
    }))
}

fn total(model: &Model<'_>, shown: &JobInfo, at: Moment) -> Option<Result<(), String>> {
    let id = super::listings_match::job_id(shown);
    let status = model.jobs.get(&id)?.at(at).filter(|it| it.state == job_state::PENDING)?;
    let request = model.request(status, at.now)?;
    if status.is_held {
        return Some(same("the priority of a held job", shown.priority, 0));
    }
    let partition = model.site.partition(&request.partitions.join(","))?;
    (model.eligibility((status, None), request, partition, at).0 == Truth::Yes
        && shown.priority != 0)
        .then_some(())?;
    let expected = model.priority((id, status), request, partition, at);
    Some(within(format_args!("the priority of job {id}"), shown.priority.into(), expected))
}
