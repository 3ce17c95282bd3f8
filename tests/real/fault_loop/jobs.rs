//! Jobs and steps of an unprivileged user. Each process appends its name to one file.

use std::collections::BTreeMap;
use std::time::Duration;

use flurm_tests::client::submitted;
use flurm_tests::{Client, Cluster};

use super::client::{Dice, Violations, Workload, is_acknowledged, stores};
use crate::alice;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Runs a step on two nodes, and exits with 0 whatever becomes of it.
    Step,
    Failing,
    Held,
    /// Is held, then released.
    Released,
    /// Runs until it is cancelled.
    Cancelled,
}

const KINDS: [Kind; 6] =
    [Kind::Step, Kind::Step, Kind::Failing, Kind::Held, Kind::Released, Kind::Cancelled];

#[derive(Debug)]
struct Job {
    name: String,
    kind: Kind,
    /// Set if the submission was acknowledged.
    id: Option<u32>,
    /// Whether the release or cancellation was acknowledged too, if there is one.
    is_certain: bool,
}

/// The ID and state of the records with each job name.
type Listing = BTreeMap<String, Vec<(u32, String)>>;

fn parse(text: &str) -> Listing {
    let mut listing = Listing::new();
    for line in text.lines() {
        let fields: Vec<&str> = line.split(['|', ' ']).collect();
        let record = (fields[1].parse().unwrap(), fields[2].to_owned());
        listing.entry(fields[0].to_owned()).or_default().push(record);
    }
    listing
}

/// Lists all jobs, waiting for an answer.
pub(super) fn queue(client: &Client) -> Listing {
    flurm_tests::eventually("squeue answers", || {
        let ran = client.run("squeue", &["-h", "-t", "all", "-o", "%j|%i|%T"]);
        if ran.status == 0 { Ok(parse(&ran.out)) } else { Err(ran) }
    })
}

pub(super) struct Jobs {
    dice: Dice,
    jobs: Vec<Job>,
}

impl Jobs {
    pub(super) fn new(dice: Dice) -> Self {
        Self { dice, jobs: Vec::new() }
    }

    fn check_history(&self, cluster: &Cluster, queue: &Listing, violations: &mut Violations) {
        for (address, client) in stores(cluster) {
            let options = ["-anPXD", "-S", "now-2days", "-o", "JobName,JobIDRaw,State"];
            let history = parse(&client.run("sacct", &options).out);
            // sacct omits jobs that were never eligible.
            for job in self.jobs.iter().filter(|job| job.is_certain && job.kind != Kind::Held) {
                let (queued, stored) = (queue.get(&job.name), history.get(&job.name));
                violations.require(
                    "attempts_are_recorded",
                    queued == stored,
                    (&address, job, stored),
                );
            }
        }
    }
}

impl Job {
    fn check(&self, queue: &Listing, count: impl Fn(&str) -> usize, violations: &mut Violations) {
        let records = queue.get(&self.name).map_or(&[][..], Vec::as_slice);
        let [script, first, second, step] =
            ["", ".0", ".1", ".ok"].map(|part| count(&format!("{}{part}", self.name)));
        let evidence = (self, records, [script, first, second, step]);
        let is_listed = self.id.is_none_or(|id| records.iter().any(|record| record.0 == id));
        violations.require("job_exists_once", is_listed && records.len() <= 1, evidence);
        violations.require("no_double_launch", script.max(first).max(second) <= 1, evidence);
        violations.require("run_steps", step <= first.min(second), evidence);
        let Some((_, state)) = records.first().filter(|_| self.is_certain) else { return };
        let (guarantee, holds) = match self.kind {
            Kind::Step | Kind::Released => {
                ("nothing_is_disturbed", state == "COMPLETED" && script > 0)
            }
            Kind::Failing => ("nothing_is_disturbed", state == "FAILED" && script > 0),
            Kind::Held => ("holds_are_kept", state == "PENDING" && script == 0),
            Kind::Cancelled => ("cancel_is_final", state == "CANCELLED"),
        };
        violations.require(guarantee, holds, evidence);
    }
}

impl Workload for Jobs {
    fn step(&mut self, cluster: &Cluster) -> Duration {
        let (name, kind) = (format!("j{}", self.jobs.len()), KINDS[self.dice.below(KINDS.len())]);
        let work = format!("sleep {}", self.dice.millis(2_000).as_secs_f32());
        let task = format!("echo {name}.$SLURM_PROCID >> ran; {work}");
        let (option, body) = match kind {
            Kind::Step => ("-N2", format!("srun sh -c '{task}' && echo {name}.ok >> ran; exit 0")),
            Kind::Failing => ("-N1", format!("{work}; exit 3")),
            Kind::Held | Kind::Released => ("--hold", work),
            Kind::Cancelled => ("-N1", format!("until [ -e {name}.stop ]; do sleep 1; done")),
        };
        let client = alice(cluster);
        let ran = client.try_sbatch(&["-J", &name, option], &format!("echo {name} >> ran; {body}"));
        let id = submitted(&ran.out);
        std::thread::sleep(self.dice.millis(600));
        let is_certain = id.map(|id| id.to_string()).is_some_and(|id| match kind {
            Kind::Released => is_acknowledged(&client.run("scontrol", &["release", &id])),
            Kind::Cancelled => is_acknowledged(&client.run("scancel", &[&id])),
            Kind::Step | Kind::Failing | Kind::Held => true,
        });
        if !is_certain {
            std::fs::write(cluster.work().join(format!("{name}.stop")), "").unwrap();
        }
        self.jobs.push(Job { name, kind, id, is_certain });
        Duration::from_millis(100)
    }

    fn check(&self, cluster: &Cluster, violations: &mut Violations) -> String {
        let client = alice(cluster);
        violations.settle(|found| {
            let ran = client.run("squeue", &["-h", "-o", "%j %i %T %r"]);
            let is_open = |line: &&str| line.starts_with('j') && !line.ends_with("JobHeldUser");
            let open: Vec<&str> = ran.out.lines().filter(is_open).collect();
            found.require("every_job_ends", ran.status == 0 && open.is_empty(), open);
        });
        let queue = queue(&client);
        let ran = std::fs::read_to_string(cluster.work().join("ran")).unwrap();
        for job in &self.jobs {
            job.check(&queue, |name| ran.lines().filter(|line| *line == name).count(), violations);
        }
        violations.settle(|found| self.check_history(cluster, &queue, found));
        let accepted = self.jobs.iter().filter(|job| job.id.is_some()).count();
        let steps = ran.matches(".ok").count();
        let summary = format!("{accepted} of {} jobs accepted, {steps} steps", self.jobs.len());
        violations.require("work_is_done", 2 * accepted > self.jobs.len() && steps > 0, &summary);
        summary
    }
}
