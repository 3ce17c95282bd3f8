//! `sshare` shows the billed and decayed usage, and the factors of Slurm's "Fair Tree" or "Classic
//! Fairshare" algorithm. `sprio` uses those factors.

use std::f64::consts::LN_2;

use flurm_wire::Message;
use flurm_wire::messages::AssociationShares;

use super::Verdict;
use super::priorities_match::within;
use crate::reference::{Model, Moment, Role, user_name};
use crate::world::{Nanos, SECOND};

/// `Fairshare=parent`.
const USE_PARENT: u32 = 0x7fff_ffff;

pub(super) fn check(model: &Model<'_>) -> Verdict {
    let replies: Vec<_> = model.quiet_replies().collect();
    for (exchange, reply, at) in &replies {
        let Some(rows) = rows(reply) else { continue };
        let check_row = |row| match exchange.uid {
            0 if exchange.request != Message::RequestShareInfo(Default::default()) => {
                usage(model, row, *at).unwrap_or(Ok(()))
            }
            0 => usage(model, row, *at).unwrap_or(Ok(())).and(formula(model, row, rows)),
            uid => is_visible(model, uid, row),
        };
        rows.iter().try_for_each(check_row).map_err(|text| (at.now, text))?;
    }
    for three in replies.windows(3) {
        if let [(_, before, from), (_, Message::ResponsePriorityFactors(all), at), (_, after, to)] =
            three
            && from.commits == to.commits
            && to.now < from.now + SECOND / 4
        {
            for job in all.jobs.iter().flatten() {
                let id = job.job.job_id;
                let [Some(a), Some(b)] =
                    [before, after].map(|it| weighted_factor(model, id, it, *at))
                else {
                    continue;
                };
                within(
                    format_args!("the fair-share factor of job {id}"),
                    job.fairshare,
                    (a.min(b) - 1.0, a.max(b) + 1.0),
                )
                .map_err(|text| (at.now, text))?;
            }
        }
    }
    Ok(())
}

fn rows(reply: &Message) -> Option<&[AssociationShares]> {
    let Message::ResponseShareInfo(all) = reply else { return None };
    all.associations.as_deref()
}

fn weighted_factor(model: &Model<'_>, job: u32, shares: &Message, at: Moment) -> Option<f64> {
    let request = model.request(model.jobs.get(&job)?.at(at)?, at.now)?;
    let own = (Some(user_name(request.desc.user_id)), Some(&*request.account));
    let row = rows(shares)?.iter().find(|it| (it.name.as_deref(), it.parent.as_deref()) == own)?;
    Some(row.fs_factor * model.site.options.number("PriorityWeightFairshare")? as f64)
}

/// The path from a row up to the root.
fn path<'r>(
    row: &'r AssociationShares,
    rows: &'r [AssociationShares],
) -> Vec<&'r AssociationShares> {
    let parent =
        |child: &&AssociationShares| rows.iter().find(|it| it.user == 0 && it.name == child.parent);
    std::iter::successors(Some(row), parent).take(rows.len()).collect()
}

fn formula(
    model: &Model<'_>,
    row: &AssociationShares,
    rows: &[AssociationShares],
) -> Result<(), String> {
    let (own, options) = (path(row, rows), &model.site.options);
    let is_unusual =
        rows.iter().any(|it| matches!(it.shares_raw, 0 | USE_PARENT) && it.parent.is_some());
    let (Some(parent), Some(root), false) = (own.get(1), own.last(), is_unusual) else {
        return Ok(());
    };
    let is = |what: &str, found, expected: f64| {
        within(
            format_args!("{what} of {:?} in {:?}", row.name, row.parent),
            found,
            (expected, expected),
        )
    };
    let (used, all) = (row.usage_raw as f64, root.usage_raw as f64);
    within(
        format_args!("NormUsage of {:?}", row.name),
        row.usage_norm,
        (used / (all + 1.0), (used + 1.0) / all),
    )?;
    let siblings = rows.iter().filter(|other| other.parent == row.parent);
    let share =
        f64::from(row.shares_raw) / siblings.map(|it| f64::from(it.shares_raw)).sum::<f64>();
    let is_top = own.len() == 2;
    if ["NO_FAIR_TREE", "DEPTH_OBLIVIOUS"].iter().any(|it| options.has("PriorityFlags", it)) {
        is("NormShares", row.shares_norm, share * parent.shares_norm)?;
        if !options.has("PriorityFlags", "DEPTH_OBLIVIOUS") {
            let inherited =
                if is_top { 0.0 } else { (parent.usage_efctv - row.usage_norm) * share };
            is("EffectvUsage", row.usage_efctv, row.usage_norm + inherited)?;
        }
        let is_dampened = model.evidence.exchanges.iter().any(|it| {
            matches!(it.request, Message::RequestSetFsDampeningFactor(_)) && it.may_have_effect()
        });
        return if is_dampened {
            Ok(())
        } else {
            is("FairShare", row.fs_factor, (-row.usage_efctv / row.shares_norm).exp2())
        };
    }
    let level_usage = if is_top || row.usage_norm == 0.0 { 1.0 } else { parent.usage_norm };
    is("NormShares", row.shares_norm, share)?;
    is("EffectvUsage", row.usage_efctv, row.usage_norm / level_usage)?;
    is("1 / LevelFS", row.level_fs.recip(), row.usage_efctv / share)?;
    if row.user == 0 { Ok(()) } else { has_its_rank(&own, rows) }
}

/// A user ranks below another whose ancestor has a higher `LevelFS` than its own sibling ancestor.
/// The factor is the share of the users that do not rank higher.
fn has_its_rank(own: &[&AssociationShares], rows: &[AssociationShares]) -> Result<(), String> {
    let (row, users) = (own[0], || rows.iter().filter(|it| it.user != 0));
    for other in users() {
        let mut levels = own.iter().rev().zip(path(other, rows).into_iter().rev());
        let siblings = levels.find(|(a, b)| !std::ptr::eq(**a, *b));
        let is_below = siblings.is_some_and(|(a, b)| a.level_fs < b.level_fs);
        ensure!(
            !is_below || row.fs_factor < other.fs_factor,
            "{:?} does not rank below {:?}",
            row.name,
            other.name
        );
    }
    let rank =
        users().filter(|it| it.fs_factor <= row.fs_factor).count() as f64 / users().count() as f64;
    within(format_args!("FairShare of {:?}", row.name), row.fs_factor, (rank, rank))
}

/// `RawUsage` is billing × `UsageFactor` × run time, halved every `PriorityDecayHalfLife`.
fn usage(model: &Model<'_>, row: &AssociationShares, at: Moment) -> Option<Result<(), String>> {
    (model.knows_policies() && model.enforces_limits() && model.has_true_clocks).then_some(())?;
    let half_life = model.site.options.number("PriorityDecayHalfLife")? as f64 * 60.0;
    let decayed = |from: Nanos, span: Nanos| {
        let [age, span] = [at.now.saturating_sub(from), span].map(|it| it as f64 / SECOND as f64);
        let left = |age: f64| (-age / half_life).exp2() * half_life / LN_2;
        if half_life == 0.0 { span } else { left(age - span) - left(age) }
    };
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
            let (factor, start) = (factor.unwrap_or(1) as f64, run.start().commit.decided);
            // Slurm charges a suspended job for part of its suspension.
            let whole = run.ended().min(at.now) - start;
            low += factor * billing.floor() * (decayed(start, run.elapsed(at.now)) - 1.5);
            high += factor * billing * (decayed(start, whole) + 1.5);
        }
    }
    Some(within(format_args!("the usage of {name}"), row.usage_raw as f64, (low.floor(), high)))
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
