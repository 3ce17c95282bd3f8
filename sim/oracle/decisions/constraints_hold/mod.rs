//! Each restriction of a job, its partition or its nodes holds at the job's start, whatever the other
//! options and settings are. The source is sbatch(1) and slurm.conf(5).
//!
//! Unlike `starts_are_justified`, this needs no model of the whole request or site. A rule is left
//! out only for a job whose own field an update may have changed.

mod launch;
mod partition;

use std::collections::BTreeSet;

use flurm_base::Time;
use flurm_wire::records::JobDesc;
use flurm_wire::{Message, NO_VAL, Text};

use super::{Verdict, of_job};
use crate::inputs::fields;
use crate::reference::{Change, Model, Outcome, Truth, node_state};
use crate::world::SECOND;
use crate::world::evidence::JobStatus;

/// `--exclusive` and `--exclusive=user` (slurm.h, `JOB_SHARED_*`).
const EXCLUSIVE: u16 = 0;
const EXCLUSIVE_USER: u16 = 2;
/// The fields from which Slurm derives a job's size.
const SIZE: &str = "min_nodes max_nodes num_tasks min_cpus cpus_per_task ntasks_per_node req_nodes";

/// The start of a batch job.
struct Start<'m, 'h> {
    model: &'m Model<'h>,
    change: &'m Change<'h>,
    desc: &'h JobDesc,
    /// The fields that an update may have changed.
    updated: BTreeSet<&'static str>,
}

fn text(field: &Option<Text>) -> &str {
    field.as_deref().unwrap_or_default()
}

pub(super) fn check(model: &Model<'_>) -> Verdict {
    if !model.site.options.text("JobSubmitPlugins").is_empty() {
        return Ok(());
    }
    for change in model.changes().filter(|it| it.is_start()) {
        let is_known = |node: &usize| *node < model.site.nodes.len();
        let Some(start) = Start::of(model, change) else { continue };
        if change.after.nodes().iter().all(is_known) && change.commit.at < model.edited_at() {
            (start.check_time().and_then(|()| start.check_nodes()))
                .and_then(|()| start.check_resources())
                .and_then(|()| start.check_neighbours())
                .and_then(|()| start.check_partition())
                .and_then(|()| start.check_launch())
                .map_err(of_job(change.job, change.commit.at))?;
        }
    }
    Ok(())
}

impl<'m, 'h> Start<'m, 'h> {
    fn of(model: &'m Model<'h>, change: &'m Change<'h>) -> Option<Self> {
        let ids = [change.job, change.after.submission];
        let mut updated = BTreeSet::new();
        for exchange in &model.evidence.exchanges {
            let Message::RequestUpdateJob(update) = &exchange.request else { continue };
            let numbers = text(&update.job_id_str).split(|it: char| !it.is_ascii_digit());
            let mut named =
                numbers.flat_map(str::parse).chain([update.job_id, update.step_id.job_id]);
            // As in Slurm, a refused update may have set some of its fields.
            if exchange.outcome() != Outcome::Redirected && named.any(|id| ids.contains(&id)) {
                updated.extend(fields::set_in(&exchange.request, exchange.release));
            }
        }
        Some(Self { model, change, desc: model.submissions.get(&ids[1])?.desc, updated })
    }

    /// Whether all of these fields are as they were submitted.
    fn keeps(&self, fields: &str) -> bool {
        !fields.split(' ').any(|field| self.updated.contains(field))
    }

    /// Whether an administrator's request of this kind may have taken effect before the start.
    fn follows(&self, is_it: impl Fn(&Message) -> bool) -> bool {
        let mut earlier =
            self.model.evidence.exchanges.iter().filter(|it| it.sent <= self.change.commit.at);
        earlier.any(|it| is_it(&it.request) && it.may_have_effect())
    }

    fn check_time(&self) -> Result<(), String> {
        let (model, change, desc) = (self.model, self.change, self.desc);
        let Some(before) = change.before.filter(|it| it.restarts == 0) else { return Ok(()) };
        if self.keeps("begin_time") && model.has_true_clocks {
            let begin = model
                .history
                .virtual_time(Time::from_micros(desc.begin_time.0.saturating_mul(1_000_000)));
            ensure!(begin <= change.commit.decided + SECOND, "it starts before its begin time");
        }
        if self.keeps("dependency") {
            let (list, task) = (text(&desc.dependency), change.after.tasks.first().copied());
            let is_met = model.conditions_met(before, list, task, change.moment()) != Truth::No;
            ensure!(is_met, "it starts before {list} is met");
        }
        Ok(())
    }

    fn check_nodes(&self) -> Result<(), String> {
        let (site, desc, nodes) = (self.model.site, self.desc, self.change.after.nodes());
        let earlier = self.change.index.checked_sub(1).map(|it| &self.model.evidence.commits[it]);
        for node in &nodes {
            let is_closed = |states: &[u32]| node_state::is_closed(states[*node]);
            let was_closed = earlier.is_some_and(|it| is_closed(&it.nodes));
            ensure!(
                !was_closed || !is_closed(&self.change.commit.nodes),
                "it starts on a closed node"
            );
        }
        if self.keeps("exc_nodes") {
            let excluded = site.nodes_named(text(&desc.exc_nodes));
            ensure!(!nodes.iter().any(|it| excluded.contains(it)), "it has an excluded node");
        }
        if self.keeps(SIZE) {
            // A list with more nodes than the job needs names the candidates.
            let listed = site.nodes_named(text(&desc.req_nodes));
            let has_all = |all: &[usize], some: &[usize]| some.iter().all(|it| all.contains(it));
            ensure!(
                has_all(&nodes, &listed) || has_all(&listed, &nodes),
                "it lacks a required node"
            );
            let is_bounded = !matches!(desc.max_nodes, 0 | NO_VAL) && listed.is_empty();
            let most = if is_bounded { desc.max_nodes } else { NO_VAL };
            ensure!(nodes.len() <= most as usize, "it has more than {most} nodes");
        }
        if desc.contiguous == 1 && self.keeps("contiguous req_nodes") && desc.req_nodes.is_none() {
            let is_flat = site.options.text("TopologyPlugin").is_empty();
            let is_contiguous = nodes.windows(2).all(|pair| pair[0] + 1 == pair[1]);
            ensure!(is_contiguous || !is_flat, "its nodes are not contiguous");
        }
        let features = text(&desc.features);
        let are_changed = self.follows(|it| matches!(it, Message::RequestUpdateNode(it) if it.features.is_some() || it.features_act.is_some()));
        let is_plain = !features.is_empty() && !features.contains(['[', '(', '*', '&', ',']);
        if is_plain && self.keeps("features prefer") && desc.prefer.is_none() && !are_changed {
            // The workload `filter_nodes` checks changeable features on the node itself.
            let is_changeable = |name| {
                !site.options.text("NodeFeaturesPlugins").is_empty()
                    && !site.nodes.iter().any(|node| node.options.has("Features", name))
            };
            let has = |node: &usize| {
                let is_met =
                    |it| site.nodes[*node].options.has("Features", it) || is_changeable(it);
                features.split('|').any(is_met)
            };
            ensure!(nodes.iter().all(has), "it has a node without the feature {features}");
        }
        Ok(())
    }

    fn check_resources(&self) -> Result<(), String> {
        let (site, desc, status) = (self.model.site, self.desc, self.change.after);
        let gpus = |field| {
            text(field).strip_prefix("gres/gpu:").and_then(|it| it.parse().ok()).unwrap_or(0)
        };
        let keeps_gres = self.keeps("tres_per_node tres_per_job tres_per_task tres_per_socket");
        let counts_memory = site.options.text("SelectTypeParameters").contains("Memory");
        for share in &status.shares {
            if self.keeps("pn_min_tmp_disk") && desc.pn_min_tmp_disk != NO_VAL {
                let disk = site.nodes[share.node].options.number("TmpDisk").unwrap_or(0);
                ensure!(
                    disk >= desc.pn_min_tmp_disk.into(),
                    "it has a node with too little TmpDisk"
                );
            }
            if counts_memory
                && self.keeps("pn_min_memory")
                && (1..1 << 32).contains(&desc.pn_min_memory)
            {
                ensure!(
                    share.memory_mib >= desc.pn_min_memory,
                    "it has too little memory on a node"
                );
            }
            ensure!(
                !keeps_gres || share.gpus >= gpus(&desc.tres_per_node),
                "it has too few GPUs on a node"
            );
        }
        // A count per task prevails over the total (`_test_gres_cnt`).
        let total = if desc.tres_per_task.is_none() { gpus(&desc.tres_per_job) } else { 0 };
        ensure!(!keeps_gres || status.allocated()[2] >= total, "it has too few GPUs");
        Ok(())
    }

    /// The other jobs that run on its nodes after its start.
    fn neighbours(&self) -> impl Iterator<Item = &'h JobStatus> {
        let (mut after, nodes) = (self.change.moment(), self.change.after.nodes());
        after.commits += 1;
        let others = self.model.statuses(after).filter(|(id, _)| *id != self.change.job);
        others.map(|(_, it)| it).filter(move |it| {
            it.state == crate::reference::job_state::RUNNING
                && it.shares.iter().any(|share| nodes.contains(&share.node) && !share.is_freed)
        })
    }

    fn check_neighbours(&self) -> Result<(), String> {
        if !self.keeps("shared") || self.model.site.shares_cpus() || self.has_changed_partitions() {
            return Ok(());
        }
        for other in self.neighbours() {
            let owner = self.model.submissions.get(&other.submission).map(|it| it.owner);
            let is_foreign = owner.is_some_and(|it| it != self.desc.user_id);
            ensure!(self.desc.shared != EXCLUSIVE, "it shares a node despite --exclusive");
            ensure!(
                self.desc.shared != EXCLUSIVE_USER || !is_foreign,
                "it shares a node with another user"
            );
        }
        Ok(())
    }
}
