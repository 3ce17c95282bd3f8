//! `sprio` and `squeue` show the priority formula, and `sshare` the billed usage and the order of
//! Slurm's "Fair Tree" algorithm.

use flurm_wire::Message;
use flurm_wire::messages::{AssociationShares, JobPriority};
use flurm_wire::records::JobInfo;

use super::{Verdict, same};
use crate::reference::{Model, Moment, Role, Truth, job_state, user_name};
use crate::world::SECOND;

pub(super) fn check(model: &Model<'_>) -> Verdict {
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
            Message::ResponseShareInfo(all) if exchange.uid == 0 => {
                let rows: Vec<&AssociationShares> = all.associations.iter().flatten().collect();
                rows.iter().try_for_each(|row| {
                    usage(model, row, at).unwrap_or(Ok(())).and(fair_tree(row, &rows))
                })
            }
            Message::ResponseShareInfo(all) => all
                .associations
                .iter()
                .flatten()
                .try_for_each(|row| is_visible(model, exchange.uid, row)),
            _ => Ok(()),
        }
        .map_err(|text| (at.now, text))?;
    }
    Ok(())
}

fn within(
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

/// Without decay, `RawUsage` is the sum of billing × `UsageFactor` × run time.
fn usage(model: &Model<'_>, row: &AssociationShares, at: Moment) -> Option<Result<(), String>> {
    (model.site.options.text("PriorityDecayHalfLife") == "0" && model.enforces_limits())
        .then_some(())?;
    let (accounts, name) = (&model.evidence.accounts, row.name.as_deref()?);
    let (mut low, mut high) = (0.0, 0.0);
    for run in
        model.jobs.values().flat_map(|job| job.runs()).filter(|it| it.start().index < at.commits)
    {
        let (request, status) = (model.steady_request(run.start())?, run.start().after);
        let mut chain = accounts.chain(request.desc.user_id, &request.account);
        if chain.any(|it| {
            it.name == name
                && it.is_user == (row.user != 0)
                && (!it.is_user || Some(&it.parent) == row.parent.as_ref())
        }) {
            let factor = accounts.qos.get(&request.qos).and_then(|it| it.number("UsageFactor"));
            let billing =
                model.site.billing(model.site.partition(&status.partition)?, status.allocated());
            let (factor, secs) = (factor.unwrap_or(1) as f64, |span| span as f64 / SECOND as f64);
            // Slurm charges a suspended job for part of its suspension.
            let whole = run.ended().min(at.now) - run.start().commit.decided;
            low += factor * billing.floor() * (secs(run.elapsed(at.now)) - 1.5);
            high += factor * billing * (secs(whole) + 1.5);
        }
    }
    Some(within(format_args!("the usage of {name}"), row.usage_raw as f64, (low.floor(), high)))
}

/// Of two users of an account, the one with less usage for each share has the higher factor.
fn fair_tree(row: &AssociationShares, rows: &[&AssociationShares]) -> Result<(), String> {
    let siblings = || rows.iter().filter(|other| other.parent == row.parent);
    if row.parent.as_deref().is_none_or(str::is_empty) {
        return Ok(());
    }
    let share =
        f64::from(row.shares_raw) / siblings().map(|it| f64::from(it.shares_raw)).sum::<f64>();
    within(format_args!("the share of {:?}", row.name), row.shares_norm, (share, share))?;
    for other in siblings().filter(|other| other.user != 0 && row.user != 0) {
        let uses_less = (row.usage_raw + 1) * u64::from(other.shares_raw)
            < other.usage_raw * u64::from(row.shares_raw);
        ensure!(
            !uses_less || row.fs_factor > other.fs_factor,
            "{:?} does not rank above {:?}",
            row.name,
            other.name
        );
    }
    Ok(())
}

/// `PrivateData=usage` hides other users' rows, except from their coordinators and from operators.
fn is_visible(model: &Model<'_>, uid: u32, row: &AssociationShares) -> Result<(), String> {
    let accounts = &model.evidence.accounts;
    let is_private = model.site.options.has("PrivateData", "usage")
        && accounts.role(uid) == Role::User
        && !accounts.is_coordinator(uid);
    let is_foreign = row.user != 0 && row.name.as_deref() != Some(user_name(uid));
    ensure!(!(is_private && is_foreign), "user {uid} sees the usage of {:?}", row.name);
    Ok(())
}
