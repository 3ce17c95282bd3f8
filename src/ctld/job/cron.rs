//! `scrontab`: a user's crontab and its jobs (`crontab.c`, `cron.c`).

use flurm_model::{Cluster, Cron, Errno, JobSpec, Operation, Refusal, Reply};
use flurm_wire::messages::{CrontabRequest, CrontabResponse, CrontabUpdate, CrontabUpdateResponse};
use flurm_wire::records::{CronEntry, JobDesc};
use flurm_wire::{Bits, Message};

use crate::action::Action;
use crate::job::admission::{admit, submitter_of};
use crate::job::submit::batch_job;
use crate::request::{ReplyKind, Rpc};

// Flags for the fields that are `*` (cron.h, `CRON_WILD_*`).
const WILD_MINUTE: u32 = 1 << 1;
const WILD_HOUR: u32 = 1 << 2;
const WILD_DAY: u32 = 1 << 3;
const WILD_MONTH: u32 = 1 << 4;
const WILD_WEEKDAY: u32 = 1 << 5;

/// A site without `ScronParameters=enable` has no crontabs.
fn check_enabled(cluster: &Cluster) -> Result<(), Refusal> {
    if cluster.settings().crontabs { Ok(()) } else { Err(Refusal::from(Errno::SLURM_ERROR)) }
}

/// Answers `scrontab -l`.
pub(crate) fn shown(rpc: Rpc<'_>, msg: &CrontabRequest) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, .. } = rpc;
    check_enabled(cluster)?;
    if caller.uid != msg.uid && !caller.is_operator(cluster.settings()) {
        return Err(Errno::ESLURM_USER_ID_MISSING.into());
    }
    let crontab =
        cluster.crontab(msg.uid).ok_or_else(|| Refusal::from(Errno::ESLURM_JOB_SCRIPT_MISSING))?;
    let disabled = crontab.disabled.iter().map(|lines| numbers(*lines)).collect::<Vec<_>>();
    Ok(Action::Reply(Message::ResponseCrontab(CrontabResponse {
        crontab: Some(crontab.text.clone()),
        disabled_lines: (!disabled.is_empty()).then(|| disabled.join(",")),
    })))
}

/// Replaces or removes a crontab.
pub(crate) fn set(rpc: Rpc<'_>, msg: &CrontabUpdate) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    check_enabled(cluster)?;
    let settings = cluster.settings();
    let own = caller.uid == msg.uid && caller.gid == msg.gid;
    if !own && !caller.is_slurm_user(settings) {
        return Ok(Action::Reply(refused((0, 0), &Errno::ESLURM_USER_ID_MISSING.into())));
    }
    let mut specs = Vec::with_capacity(msg.jobs.len());
    for desc in &msg.jobs {
        match job(rpc, msg, desc) {
            Ok(spec) => specs.push(spec),
            Err(why) => {
                let lines = desc.crontab_entry.as_ref().map(|at| (at.line_start, at.line_end));
                return Ok(Action::Reply(refused(lines.unwrap_or_default(), &why)));
            }
        }
    }
    let (by, uid, text) = (caller.actor(settings), msg.uid, msg.crontab.clone());
    let command = Operation::SetCrontab { by, uid, text, specs }.at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Crontab))
}

/// Builds and validates the job of one crontab entry.
fn job(rpc: Rpc<'_>, msg: &CrontabUpdate, desc: &JobDesc) -> Result<JobSpec, Refusal> {
    let Rpc { request, cluster, .. } = rpc;
    let mut desc = desc.clone();
    (desc.user_id, desc.group_id) = (msg.uid, msg.gid);
    let entry = desc.crontab_entry.take();
    let entry = entry.ok_or_else(|| Refusal::from(Errno::SLURM_ERROR))?;
    let mut spec = batch_job(&desc, &submitter_of(request, &desc, cluster))?;
    admit(request, &desc, &mut spec, cluster)?;
    spec.cron = Some(Box::new(times(&entry)));
    Ok(spec)
}

/// Converts the schedule of a crontab entry.
pub fn times(entry: &CronEntry) -> Cron {
    let given = |wild: u32, bits: &Option<Bits>, numbers: std::ops::Range<u32>| {
        let all = |bits: &Bits| {
            let set = numbers.clone().filter(|bit| bits.get(*bit));
            set.fold(0u64, |all, bit| all | 1 << bit)
        };
        (entry.flags & wild == 0).then(|| bits.as_ref().map_or(0, all))
    };
    let minutes = given(WILD_MINUTE, &entry.minute, 0..60);
    let hours = given(WILD_HOUR, &entry.hour, 0..24);
    let days = given(WILD_DAY, &entry.day_of_month, 1..32);
    let months = given(WILD_MONTH, &entry.month, 1..13);
    let weekdays = given(WILD_WEEKDAY, &entry.day_of_week, 0..7);
    let parts = [minutes, hours, days, months, weekdays];
    Cron {
        minutes,
        hours: hours.and_then(|bits| u32::try_from(bits).ok()),
        days: days.and_then(|bits| u32::try_from(bits).ok()),
        months: months.and_then(|bits| u16::try_from(bits).ok()),
        weekdays: weekdays.and_then(|bits| u8::try_from(bits).ok()),
        text: parts.map(|bits| bits.map_or(String::from("*"), ranges)).join(" "),
        lines: (entry.line_start, entry.line_end),
    }
}

/// Set bits as `1-5,7`.
fn ranges(bits: u64) -> String {
    let mut parts: Vec<(u32, u32)> = Vec::new();
    for bit in (0..u64::BITS).filter(|bit| bits >> bit & 1 == 1) {
        match parts.last_mut() {
            Some((_, last)) if *last + 1 == bit => *last = bit,
            _ => parts.push((bit, bit)),
        }
    }
    let text = |(first, last): &(u32, u32)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    };
    parts.iter().map(text).collect::<Vec<_>>().join(",")
}

fn numbers((first, last): (u32, u32)) -> String {
    format!("{first}-{last}")
}

/// Builds the refusal of a crontab, with the range of the offending lines.
pub fn refused(lines: (u32, u32), why: &Refusal) -> Message {
    Message::ResponseUpdateCrontab(CrontabUpdateResponse {
        err_msg: (!why.text.is_empty()).then(|| why.text.clone()),
        job_submit_user_msg: None,
        failed_lines: Some(numbers(lines)),
        jobids: Vec::new(),
        return_code: why.errno.0,
    })
}

/// Builds the reply for a committed crontab update.
pub(crate) fn committed(reply: &Reply) -> Message {
    let jobids = match reply {
        Reply::CrontabRefused { lines, refusal } => {
            return refused(*lines, refusal);
        }
        Reply::Refused(refusal) => return refused((0, 0), refusal),
        Reply::Crontab { jobs } => jobs.iter().map(|job| job.0).collect(),
        _ => Vec::new(),
    };
    Message::ResponseUpdateCrontab(CrontabUpdateResponse {
        err_msg: None,
        job_submit_user_msg: None,
        failed_lines: None,
        jobids,
        return_code: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_as_ranges_and_stars() {
        let bits = |size: u32, set: &[u32]| {
            let mut bits = Bits::new(size);
            set.iter().for_each(|bit| bits.set(*bit));
            Some(bits)
        };
        let entry = CronEntry {
            flags: WILD_MONTH | WILD_WEEKDAY,
            minute: bits(61, &[0, 15, 16, 17, 45]),
            hour: bits(25, &[8]),
            day_of_month: bits(32, &[1, 2, 31]),
            month: bits(13, &[]),
            day_of_week: bits(8, &[]),
            cronspec: None,
            line_start: 2,
            line_end: 4,
        };
        let cron = times(&entry);
        assert_eq!(cron.text, "0,15-17,45 8 1-2,31 * *");
        assert_eq!((cron.hours, cron.weekdays, cron.lines), (Some(1 << 8), None, (2, 4)));
    }
}
