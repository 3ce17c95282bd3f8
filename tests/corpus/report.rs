//! Prints the differences: counts by stage and field, and single cases.

use std::collections::BTreeMap;

use flurm_wire::difference::differences;
use flurm_wire::records::JobDesc;
use flurm_wire::{Message, Value, Wire};

use crate::corpus::{Case, RELEASE};
use crate::difference::{Difference, Stage};
use crate::replay::{Outcome, fields};

/// Fields that make a message long and do not affect a shape.
const UNPRINTED: &str = "environment env script argv cred submit_line work_dir cwd std_in std_out \
    std_err name alloc_node alloc_sid host user_id group_id gids orig_addr";

/// Selects differences.
#[derive(Default)]
pub(crate) struct Filter {
    pub(crate) stage: Option<Stage>,
    pub(crate) field: Option<String>,
    /// Only those of a case's earliest differing stage.
    pub(crate) earliest: bool,
}

impl Filter {
    pub(crate) fn of<'a>(&self, outcome: &'a Outcome<'_>) -> impl Iterator<Item = &'a Difference> {
        let earliest = earliest_stage(outcome).filter(|_| self.earliest);
        outcome.differences.0.iter().filter(move |difference| {
            [self.stage, earliest].iter().flatten().all(|stage| *stage == difference.stage)
                && self.field.as_ref().is_none_or(|field| *field == difference.field)
        })
    }
}

fn earliest_stage(outcome: &Outcome<'_>) -> Option<Stage> {
    outcome.differences.earliest().map(|difference| difference.stage)
}

/// Prints the number of cases for each stage and field, with the first as an example.
pub(crate) fn summary(outcomes: &[Outcome<'_>], filter: &Filter) {
    let mut groups: BTreeMap<(Stage, &str), Vec<(&Outcome<'_>, &Difference)>> = BTreeMap::new();
    for outcome in outcomes {
        for it in filter.of(outcome) {
            groups.entry((it.stage, &it.field)).or_default().push((outcome, it));
        }
    }
    println!("{:<42} cases earliest  example: Slurm / FLURM", "stage and field");
    for ((stage, field), cases) in &groups {
        let first = cases.iter().filter(|(it, _)| earliest_stage(it) == Some(*stage)).count();
        let (Outcome { case, .. }, Difference { slurm, flurm, .. }) = cases[0];
        let (stage, count, id) = (stage.name(), cases.len(), &case.id);
        println!("{stage:<10} {field:<31} {count:>5} {first:>8}  {id}: {slurm:.50} / {flurm:.50}");
    }
    for stage in filter.stage.as_ref().map_or(&Stage::ALL[..], std::slice::from_ref).iter().copied()
    {
        let differs = |it: &&Outcome<'_>| it.differences.0.iter().any(|it| it.stage == stage);
        let count = outcomes.iter().filter(differs).count();
        let first = outcomes.iter().filter(|it| earliest_stage(it) == Some(stage)).count();
        println!("{:<10} {:<31} {count:>5} {first:>8}", stage.name(), "(any)");
    }
    if filter.stage.is_none() {
        let agree = outcomes.iter().filter(|outcome| outcome.differences.0.is_empty()).count();
        println!("{agree} of {} cases agree", outcomes.len());
    }
}

/// Prints a case with its cluster and differences, and optionally its messages.
pub(crate) fn case(outcome: &Outcome<'_>, filter: &Filter, with_messages: bool) {
    let Outcome { site, case, .. } = outcome;
    println!("=== {}", case.id);
    let keys = ["Node", "Partition", "SelectTypeP", "Task", "Def", "Max", "Enforce", "Name"];
    let lines = site.slurm_conf.lines().chain(site.gres_conf.lines());
    for line in lines.filter(|line| keys.iter().any(|key| line.starts_with(key))) {
        println!("  {line}");
    }
    allocations("busy", &site.background);
    case.commands.lines().for_each(|line| println!("$ {line}"));
    allocations("Slurm allocates", case);
    if with_messages {
        messages(case);
    }
    let of_stage = Filter { field: None, ..*filter };
    for Difference { stage, field, subject, slurm, flurm } in of_stage.of(outcome) {
        println!("! {} {field} ({subject})\n    Slurm {slurm}\n    FLURM {flurm}", stage.name());
    }
}

fn allocations(label: &str, case: &Case) {
    let jobs = case.exchanges.iter().flat_map(|exchange| &exchange.jobs);
    for job in jobs.filter(|job| job.job_resrcs.is_some()) {
        let gres = &fields::job(job)["gres_detail_str"];
        println!("  {label}: {} gres={gres}", line(&fields::resources(job)));
    }
}

fn line(fields: &fields::Fields) -> String {
    fields.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

/// Formats the fields that differ from their defaults.
fn given(value: &Value, default: &Value) -> String {
    let unprinted: Vec<_> = UNPRINTED.split(' ').map(str::to_owned).collect();
    let each = differences(value, default, &unprinted).into_iter();
    let each = each.filter_map(|field| Some(format!("{}={}", field.path, field.left?.to_json())));
    each.collect::<Vec<_>>().join(" ")
}

fn messages(case: &Case) {
    for exchange in &case.exchanges {
        let (request, reply) = (exchange.request.message(), exchange.reply.message());
        let name = request.name();
        if let Message::RequestSubmitBatchHetJob(list) | Message::RequestHetJobAllocation(list) =
            &request
        {
            for desc in &list.components {
                let [desc, default] =
                    [desc, &JobDesc::default()].map(|it| Value::of(|v| it.view(v)));
                println!("> {name} {}", given(&desc, &default));
            }
        } else if let Some(kind) = Message::registered(request.msg_type(), RELEASE) {
            let [value, default] = [&request, &kind.default()].map(|it| Value::of(|v| it.view(v)));
            println!("> {name} {}", given(&value, &default));
        }
        match &reply {
            Message::ResponseJobStepCreate(step) => {
                println!("< {}", line(&fields::step_share(step)))
            }
            Message::ResponseSlurmRc(_) | Message::ResponseSlurmRcMsg(_) => {
                println!("< {}", fields::errno(&reply));
            }
            _ => {}
        }
        for job in &exchange.jobs {
            println!("< {} {}", line(&fields::request(job)), line(&fields::job(job)));
        }
        for process in &exchange.processes {
            println!("< affinity={} {}", process.cpus, process.changes.replace('\n', " "));
        }
    }
}
