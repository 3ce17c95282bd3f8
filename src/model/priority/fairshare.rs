//! Fair-share: the usage of associations relative to their shares.
//!
//! Both algorithms of Slurm's multifactor plugin are implemented. Fair Tree ranks users level by
//! level; the classic algorithm computes `2^(-usage / shares)`.

use flurm_base::Time;

use super::extended::Extended;
use flurm_conf::associations::{Association, USE_PARENT};

use super::logarithm::{exp, ln};
use crate::assoc::usage::{Usage, power_of_half};
use crate::{Cluster, Multifactor, priority_flags};

/// The fair-share values of one association, as sshare shows them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FairShare {
    /// `NormShares`: fraction of all shares or, with Fair Tree, of the siblings' shares.
    pub shares_norm: f64,
    /// Raw usage.
    pub usage: Usage,
    /// `NormUsage`: fraction of the cluster's usage.
    pub usage_norm: f64,
    /// `EffectvUsage`: the usage that is compared with the shares.
    pub usage_effective: f64,
    /// The fair-share factor, 0 to 1. With Fair Tree only users have one.
    pub factor: f64,
    /// `LevelFS` of Fair Tree: shares divided by usage, among siblings.
    pub level: f64,
}

/// The fair-share values at `now`, indexed like [`Cluster::associations`].
pub fn standings(cluster: &Cluster, rules: &Multifactor, now: Time) -> Vec<FairShare> {
    let list = cluster.associations();
    let mut usage = cluster.usage_at(now);
    if flurm_base::planted::is("model_fair_share_ignores_usage") {
        usage.fill(Usage::default());
    }
    let mut tree = Tree::new(cluster, list, &usage);
    if list.is_empty() {
        return Vec::new();
    }
    // The root accounts for all usage.
    tree.rows[0].usage_effective = 1.0;
    if rules.has(priority_flags::FAIR_TREE) {
        tree.set_shares_by_level();
        let users = list.iter().filter(|one| !one.user.is_empty()).count();
        let mut ranks = Ranks { rank: users, next: users, users };
        let top = tree.children[0].clone();
        tree.rank(&top, false, &mut ranks, 0);
    } else {
        tree.set_shares_of_all();
        for at in 1..list.len() {
            tree.set_usage(at, rules);
        }
    }
    tree.rows
}

/// Maximum depth of the account hierarchy.
const DEPTH_MAX: usize = 100;

struct Tree<'a> {
    list: &'a [Association],
    parent: Vec<Option<usize>>,
    /// The nearest ancestor without `Fairshare=parent`.
    fair_parent: Vec<Option<usize>>,
    /// The inverse of `fair_parent`.
    children: Vec<Vec<usize>>,
    level_shares: Vec<u64>,
    rows: Vec<FairShare>,
    /// `LevelFS` in Slurm's precision, where it is a quotient. Empty before cluster version 22.
    levels: Vec<Option<Extended>>,
}

struct Ranks {
    rank: usize,
    next: usize,
    users: usize,
}

impl<'a> Tree<'a> {
    fn new(cluster: &Cluster, list: &'a [Association], usage: &[Usage]) -> Self {
        let parent: Vec<Option<usize>> =
            (0..list.len()).map(|at| cluster.association_above(at)).collect();
        let own = |at: &usize| list[*at].shares != USE_PARENT || *at == 0;
        let fair_parent: Vec<Option<usize>> =
            (0..list.len()).map(|at| cluster.associations_up(at).skip(1).find(own)).collect();
        let mut children: Vec<Vec<usize>> = vec![Vec::new(); list.len()];
        for (at, fair) in fair_parent.iter().enumerate() {
            if let Some(fair) = fair {
                children[*fair].push(at);
            }
        }
        // The root has no siblings, and keeps Slurm's `NO_VAL`.
        let mut level_shares = vec![u64::from(flurm_base::slurm::NO_VAL); list.len()];
        for level in &children {
            let shares = level.iter().map(|at| list[*at].shares);
            let sum = shares.filter(|shares| *shares != USE_PARENT).map(u64::from).sum();
            level.iter().for_each(|at| level_shares[*at] = sum);
        }
        let all = usage.first().map_or(0.0, |usage| usage.raw_s());
        let row = |usage: &Usage| FairShare {
            usage: usage.clone(),
            usage_norm: if all > 0.0 { (usage.raw_s() / all).min(1.0) } else { 0.0 },
            ..FairShare::default()
        };
        let mut rows: Vec<FairShare> = usage.iter().map(row).collect();
        if let Some(top) = rows.first_mut() {
            top.usage_norm = 0.0;
        }
        let keeps_levels = cluster.version() >= crate::CLUSTER_VERSION_LIMITS;
        let levels = vec![None; if keeps_levels { list.len() } else { 0 }];
        Self { list, parent, fair_parent, children, level_shares, rows, levels }
    }

    /// The association whose shares apply: `at` itself, or an ancestor with `Fairshare=parent`.
    fn sharing(&self, at: usize) -> usize {
        match self.list[at].shares {
            USE_PARENT => self.fair_parent[at].unwrap_or(at),
            _ => at,
        }
    }

    fn part_of_level(&self, at: usize) -> f64 {
        match self.level_shares[at] {
            0 => 0.0,
            all => f64::from(self.list[at].shares) / all as f64,
        }
    }

    fn set_shares_by_level(&mut self) {
        for at in 0..self.list.len() {
            self.rows[at].shares_norm = self.part_of_level(self.sharing(at));
        }
    }

    fn set_shares_of_all(&mut self) {
        self.rows[0].shares_norm = 1.0;
        // Parents precede their children in the list.
        for at in 1..self.list.len() {
            let up = std::iter::successors(Some(self.sharing(at)), |at| self.parent[*at]);
            let shared = up.take(DEPTH_MAX).filter(|at| self.parent[*at].is_some());
            let own = shared.filter(|at| self.list[*at].shares != USE_PARENT);
            self.rows[at].shares_norm = own.map(|at| self.part_of_level(at)).product();
        }
    }

    /// The classic algorithm (`_set_assoc_usage_efctv`, `priority_p_calc_fs_factor`).
    fn set_usage(&mut self, at: usize, rules: &Multifactor) {
        let Some(fair) = self.fair_parent[at] else { return };
        let own = self.rows[at].usage_norm;
        let parent = self.rows[fair].usage_effective;
        self.rows[at].usage_effective = if fair == 0 {
            own
        } else if self.list[at].shares == USE_PARENT {
            parent
        } else if rules.has(priority_flags::DEPTH_OBLIVIOUS) {
            self.depth_oblivious(at, fair)
        } else if self.level_shares[at] == 0 {
            parent
        } else {
            own + (parent - own) * self.part_of_level(at)
        };
        let counted = self.sharing(at);
        let row = &self.rows[counted];
        let factor = match row.shares_norm > 0.0 {
            true => {
                let used = row.usage_effective / row.shares_norm;
                power_of_half(used / f64::from(rules.dampening.max(1)))
            }
            false => 0.0,
        };
        self.rows[at].factor = factor;
    }

    /// Scales the parent's usage ratio by the association's own, which is damped if the two lie on
    /// opposite sides of 1 (`_depth_oblivious_set_usage_efctv`).
    fn depth_oblivious(&self, at: usize, fair: usize) -> f64 {
        /// How strongly the parent's deviation from its target damps the child's ratio.
        const IMPACT: f64 = 5.0;
        let (row, parent) = (&self.rows[at], &self.rows[fair]);
        let parts = [row.shares_norm, parent.shares_norm, parent.usage_effective, row.usage_norm];
        if parts.contains(&0.0) {
            return row.usage_norm;
        }
        let parent_ratio = parent.usage_effective / parent.shares_norm;
        let level = self.children[fair].iter().filter(|at| self.list[**at].shares != USE_PARENT);
        let used: f64 = level.map(|at| self.rows[*at].usage_norm).sum();
        let ratio = (row.usage_norm / row.shares_norm) / (used / parent.shares_norm);
        let deviation = IMPACT * ln(parent_ratio);
        let damped = match deviation * ln(ratio) >= 0.0 {
            true => ratio,
            false => exp(ln(ratio) / (1.0 + deviation * deviation)),
        };
        parent_ratio * damped * row.shares_norm
    }

    /// Fair Tree (`_calc_tree_fs`): visits siblings by descending `LevelFS` and gives users
    /// descending ranks. Tied sibling accounts are not merged, as in Slurm: the first user of the
    /// later account shares the last rank of the earlier one.
    fn rank(&mut self, level: &[usize], begins_tied: bool, ranks: &mut Ranks, depth: usize) {
        if depth > DEPTH_MAX {
            return;
        }
        for at in level {
            self.set_level(*at);
        }
        let mut order = level.to_vec();
        let is_account = |at: usize| self.list[at].user.is_empty();
        order.sort_by(|one, other| {
            let (first, second) = (self.level(*one), self.level(*other));
            let by_level = second.partial_cmp(&first).unwrap_or(std::cmp::Ordering::Equal);
            by_level.then(is_account(*one).cmp(&is_account(*other)))
        });
        let mut before = None;
        for (nth, at) in order.into_iter().enumerate() {
            let own = self.level(at);
            let tied = if nth == 0 && begins_tied { true } else { before == Some(own) };
            if self.list[at].user.is_empty() {
                let below = self.children[at].clone();
                self.rank(&below, tied, ranks, depth + 1);
            } else {
                if !tied {
                    ranks.rank = ranks.next;
                }
                self.rows[at].factor = ranks.rank as f64 / ranks.users as f64;
                ranks.next = ranks.next.saturating_sub(1);
            }
            before = Some(own);
        }
    }

    fn level(&self, at: usize) -> (f64, Option<Extended>) {
        (self.rows[at].level, self.levels.get(at).copied().flatten())
    }

    fn set_level(&mut self, at: usize) {
        let fair = self.fair_parent[at].map_or(0.0, |fair| self.rows[fair].usage.raw_s());
        let row = &mut self.rows[at];
        row.usage_effective = if fair > 0.0 { row.usage.raw_s() / fair } else { 0.0 };
        /// slurm.h, `NO_VAL`: an account with `Fairshare=parent` has no `LevelFS`.
        const NONE: f64 = 0xffff_fffe_u32 as f64;
        row.level = match (self.list[at].shares, self.list[at].user.is_empty()) {
            (USE_PARENT, true) => NONE,
            (USE_PARENT, false) => f64::INFINITY,
            _ if row.shares_norm == 0.0 => 0.0,
            _ => row.shares_norm / row.usage_effective,
        };
        if let [Some(shares), Some(own), Some(all)] =
            [row.shares_norm, row.usage.raw_s(), fair].map(Extended::new)
            && let Some(level) =
                self.levels.get_mut(at).filter(|_| self.list[at].shares != USE_PARENT)
        {
            row.level = level.insert(shares.divided_by(own.divided_by(all))).to_f64();
        }
    }
}
