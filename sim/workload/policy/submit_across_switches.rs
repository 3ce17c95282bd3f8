//! Submits multi-node jobs to a tree or block topology, and checks their placement.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Hostlist;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::run_time;
use crate::spec::{CountRange, SpanRange};
use crate::workload::{ClientContext, Workload, pause};
use crate::world::history::{Effect, History, SeenJob};
use crate::world::{self, TaskFuture};

/// Observation: the most leaf switches or blocks that a job may span.
const LEAVES_MAX: &str = "leaf switches";
/// Observation: the job shares its blocks with no other.
const EXCLUSIVE: &str = "exclusive blocks";
/// slurm.h, `JOB_SHARED_TOPO`.
const SHARED_TOPO: u16 = 4;
/// The wait of `--switches`, which outlasts any run. `max_switch_wait` must allow it.
const WAIT_S: u32 = 86_400;
/// slurm.h, `JOB_RUNNING`.
const RUNNING: u32 = 1;

/// Jobs that must not run together.
#[derive(Debug, thiserror::Error)]
enum Conflict {
    #[error("more jobs run than the {0} IMEX channels allow")]
    Channels(usize),
    #[error("job {0} has --exclusive=topo, and shares a block with job {1}")]
    Block(u32, u32),
}

/// Each job must span no more leaves than its node count requires.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitAcrossSwitches {
    /// Number of jobs.
    jobs: CountRange,
    /// Nodes per job.
    nodes: CountRange,
    /// CPUs per node.
    cpus: CountRange,
    /// Number of consecutive nodes in each leaf switch or block.
    leaf_nodes: u64,
    /// The topology has blocks, which need no `--switches`.
    #[serde(default)]
    blocks: bool,
    /// Every other job has `--exclusive=topo`.
    #[serde(default)]
    exclusive: bool,
    /// The `imex_channel_count`, which bounds the number of running jobs.
    channels: Option<usize>,
    /// Pause between submissions.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl SubmitAcrossSwitches {
    async fn submit(&self, ctx: &mut ClientContext, nth: u64) {
        let (nodes, cpus) = (self.nodes.draw(&mut ctx.rng), self.cpus.draw(&mut ctx.rng));
        let leaves = nodes.div_ceil(self.leaf_nodes);
        let key = format!("c{}-spread{nth}", ctx.client);
        let mut wanted = ctx.plain_job(key, cpus as u32, self.run);
        wanted.nodes = nodes as u32;
        // As in Slurm, `CR_LLN` takes precedence over a tree and `--switches`.
        let ignores_tree = world::with(|w| {
            let options = &w.history.evidence.site.options;
            options.has("SelectTypeParameters", "CR_LLN")
                && options.has("TopologyPlugin", "topology/tree")
        });
        ctx.declare(&wanted.key, LEAVES_MAX, if ignores_tree { nodes } else { leaves });
        let is_exclusive = self.exclusive && nth % 2 == 1;
        if is_exclusive {
            ctx.declare(&wanted.key, EXCLUSIVE, 1);
        }
        let edit = |desc: &mut JobDesc| {
            (desc.num_tasks, desc.min_cpus) = (nodes as u32, (nodes * cpus) as u32);
            (desc.cpus_per_task, desc.pn_min_cpus) = (cpus as u16, cpus as u16);
            if is_exclusive {
                desc.shared = SHARED_TOPO;
            }
            if !self.blocks {
                (desc.req_switch, desc.wait4switch) = (leaves as u32, WAIT_S);
            }
        };
        let _checked_by_oracles = ctx.submit_with(&wanted, &edit).await;
    }

    /// Checks the jobs of one listing against each other.
    fn check_running(
        &self,
        jobs: &[SeenJob],
        exclusive: &BTreeSet<&String>,
    ) -> Result<(), Conflict> {
        let running = || jobs.iter().filter(|job| job.state & 0xff == RUNNING);
        if let Some(channels) = self.channels.filter(|most| running().count() > *most) {
            return Err(Conflict::Channels(channels));
        }
        for job in running().filter(|job| exclusive.contains(&job.name)) {
            let own = self.leaves(&job.nodes);
            let mut others = running().filter(|other| other.job != job.job);
            if let Some(other) = others.find(|other| !own.is_disjoint(&self.leaves(&other.nodes))) {
                return Err(Conflict::Block(job.job, other.job));
            }
        }
        Ok(())
    }

    /// The leaves that a node list spans.
    fn leaves(&self, nodes: &str) -> BTreeSet<u64> {
        let hosts = Hostlist::parse(nodes).unwrap_or_default();
        let number = |host: String| host.strip_prefix('n')?.parse::<u64>().ok();
        let numbers = hosts.iter().filter_map(|host| number(host.to_string()));
        numbers.map(|number| (number - 1) / self.leaf_nodes).collect()
    }
}

impl Workload for SubmitAcrossSwitches {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for nth in 0..ctx.share(what.jobs) {
                ctx.pause(what.pause).await;
                what.submit(&mut ctx, nth).await;
            }
        })
    }

    fn check(&self, history: &History) -> Result<(), String> {
        let (mut allowed, mut exclusive) = (BTreeMap::new(), BTreeSet::new());
        for (_, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, value } if what == LEAVES_MAX => {
                    allowed.insert(who, *value);
                }
                Effect::Observed { who, what, .. } if what == EXCLUSIVE => {
                    exclusive.insert(who);
                }
                Effect::Listed { jobs, .. } => {
                    self.check_running(jobs, &exclusive)
                        .map_err(|conflict| conflict.to_string())?;
                    for job in jobs {
                        let Some(most) = allowed.get(&job.name) else { continue };
                        if self.leaves(&job.nodes).len() as u64 > *most {
                            let (id, nodes) = (job.job, &job.nodes);
                            return Err(format!("job {id} spans more than {most} leaves: {nodes}"));
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
