//! Converts the output of `export.py` to a corpus.

mod normalize;
mod traffic;

use std::collections::BTreeMap;
use std::io::BufRead;

use flurm_model::JobBase;
use flurm_wire::records::{Identity, JobInfo};
use flurm_wire::{Errno, Message, NO_VAL, StepId};
use serde::Deserialize;

use self::normalize::Normalizer;
use self::traffic::{Call, Connection};
use crate::corpus::{Body, Case, Exchange, JOB_ID, Process, RELEASE, Site};
use crate::replay::fields;
use crate::{Fallible, variables};

#[derive(Deserialize)]
struct RecordedSite {
    slurm_conf: String,
    gres_conf: String,
    cpu_ids: Vec<Vec<u32>>,
    users: BTreeMap<String, u32>,
    background: RecordedCase,
    cases: Vec<RecordedCase>,
}

#[derive(Deserialize)]
struct RecordedCase {
    id: String,
    commands: String,
    traffic: Vec<Connection>,
    processes: Vec<RecordedProcess>,
}

#[derive(Deserialize)]
struct RecordedProcess {
    component: u32,
    environment: Vec<String>,
    cpus: Vec<u32>,
}

/// Reads one site per line. Omits the jobs that a client refused without asking slurmctld.
pub(crate) fn sites(input: impl BufRead) -> Fallible<Vec<Site>> {
    let mut sites = Vec::new();
    for line in input.lines() {
        let RecordedSite { slurm_conf, gres_conf, cpu_ids, users, background, cases } =
            serde_json::from_str(&line?)?;
        let convert = |recorded: RecordedCase, job_id| {
            let id = recorded.id.clone();
            case(recorded, &users, job_id).map_err(|error| format!("case {id}: {error}"))
        };
        let mut background = convert(background, None)?;
        background.exchanges.retain(|exchange| exchange.jobs.iter().any(is_running));
        let cases = cases.into_iter().map(|recorded| convert(recorded, Some(JOB_ID)));
        let mut cases = cases.collect::<Result<Vec<_>, _>>()?;
        cases.retain(|case| !case.exchanges.is_empty());
        sites.push(Site { slurm_conf, gres_conf, cpu_ids, background, cases });
    }
    if sites.is_empty() {
        return Err("the recording is empty".into());
    }
    eprintln!("{} jobs", sites.iter().map(|site| site.cases.len()).sum::<usize>());
    Ok(sites)
}

fn is_running(job: &JobInfo) -> bool {
    fields::base_state(job) == JobBase::Running.number()
}

/// Converts a case, and renumbers its job to `job_id`.
fn case(
    mut recorded: RecordedCase,
    users: &BTreeMap<String, u32>,
    job_id: Option<u32>,
) -> Fallible<Case> {
    let mut calls = traffic::calls(&recorded.traffic)?;
    let first = calls.iter().find_map(Call::submitted);
    let normalizer = Normalizer::new(first.zip(job_id));
    for Call { request, reply, .. } in &mut calls {
        normalizer.message(request);
        normalizer.message(reply);
    }
    recorded.processes.iter_mut().for_each(|it| normalizer.environment(&mut it.environment));
    let uid = calls.iter().find(|call| call.is_submission()).map_or(0, |call| call.uid);
    let pw_name = users.iter().find(|(_, id)| **id == uid).map(|(name, _)| name.clone());
    let user = Identity { uid, gid: uid, pw_name, ..Identity::default() };
    let exchanges = exchanges(&calls, &recorded.processes)?;
    if exchanges.iter().map(|it| it.processes.len()).sum::<usize>() != recorded.processes.len() {
        return Err("the processes do not match the launch requests".into());
    }
    Ok(Case { id: recorded.id, commands: recorded.commands, user, exchanges })
}

/// Selects the calls to replay.
fn exchanges(calls: &[Call], recorded: &[RecordedProcess]) -> Fallible<Vec<Exchange>> {
    let mut exchanges: Vec<Exchange> = Vec::new();
    // Only the listing that follows a launch does not race with the end of a step.
    let mut awaits_listing = false;
    let own = calls.iter().skip_while(|call| !call.is_submission());
    for call in own.take_while(|call| !call.is_cancellation()) {
        let (request, reply) = (Body::of(&call.request), Body::of(&call.reply));
        let mut new = Exchange { request, reply, jobs: Vec::new(), processes: Vec::new() };
        let earlier = exchanges.iter_mut().find(|earlier| earlier.request == new.request);
        match (&call.request, earlier) {
            _ if call.is_submission() => new.jobs = records(calls, call.submitted()),
            // Every node receives the same request.
            (Message::RequestLaunchTasks(_), Some(earlier)) => {
                if fields::errno(&call.reply) != Errno::SLURM_SUCCESS {
                    earlier.reply = new.reply;
                }
                continue;
            }
            (Message::RequestLaunchTasks(launch), None) => {
                new.processes = processes(recorded, launch.step_id, &launch.env)?;
                awaits_listing |= !new.processes.is_empty();
            }
            (Message::RequestBatchJobLaunch(launch), None) => {
                let step = launch.cred.credential.body(RELEASE).ok_or("no credential")?.step_id;
                new.processes = processes(recorded, step, &launch.environment)?;
            }
            (Message::RequestJobStepInfo(_), _) if awaits_listing => awaits_listing = false,
            (Message::RequestStepComplete(_), _) => awaits_listing = false,
            (Message::RequestJobStepCreate(_), _) => {}
            (Message::RequestJobAllocationInfo(_) | Message::RequestHetJobAllocInfo(_), None)
                if fields::errno(&call.reply) == Errno::SLURM_SUCCESS => {}
            _ => continue,
        }
        exchanges.push(new);
    }
    let is_end =
        |it: &mut Exchange| matches!(it.request.message(), Message::RequestStepComplete(_));
    while exchanges.pop_if(is_end).is_some() {}
    Ok(exchanges)
}

/// Returns the last detailed records of a job's components, unless they had ended by then.
fn records(calls: &[Call], id: Option<u32>) -> Vec<JobInfo> {
    let mut found = BTreeMap::new();
    for call in calls.iter().filter(|call| call.wants_details()) {
        let Message::ResponseJobInfo(listing) = &call.reply else { continue };
        let is_own = |job: &&JobInfo| id == Some(job.job_number()) || id == Some(job.het_job_id);
        found.extend(listing.jobs.iter().filter(is_own).map(|job| (job.job_number(), job)));
    }
    let is_live = |job: &&JobInfo| fields::base_state(job) <= JobBase::Running.number();
    found.into_values().filter(is_live).cloned().collect()
}

/// Returns the processes of a step, by node and local ID.
fn processes(all: &[RecordedProcess], step: StepId, sent: &[String]) -> Fallible<Vec<Process>> {
    let mut own = BTreeMap::new();
    for process in all {
        let variables = variables::of(&process.environment);
        let get = |name| variables.get(name).copied().ok_or(format!("a process lacks {name}"));
        // Slurm prints the IDs of special steps with or without a sign.
        let id: i64 = get("SLURM_STEP_ID")?.parse()?;
        if [i64::from(step.step_id), i64::from(step.step_id.cast_signed())].contains(&id)
            && [NO_VAL, process.component].contains(&step.step_het_comp)
        {
            let key = (get("SLURMD_NODENAME")?, get("SLURM_LOCALID")?.parse::<u32>()?);
            own.insert(key, (variables, fields::ranges(&process.cpus)));
        }
    }
    let mut previous = variables::of(sent);
    let each = own.into_iter().map(|((node, local_id), (variables, cpus))| {
        let changes = variables::changes(&previous, &variables);
        previous = variables;
        Process { node: node.to_owned(), local_id, changes, cpus }
    });
    Ok(each.collect())
}
