//! Shares and usage of associations, for sshare.

use flurm_model::{FairShare, standings};
use flurm_wire::messages::{AssociationShares, SharesRequest, SharesResponse};
use flurm_wire::{List, LongDouble, Message, NO_VAL, NO_VAL64};

use crate::access::visibility::Visibility;
use crate::view::assoc::{id_of, is_among};
use crate::view::context::ViewContext;

/// No limit, in lists of limits (slurm.h, `INFINITE64`).
const UNLIMITED: u64 = u64::MAX;

impl ViewContext<'_> {
    /// Lists the requested associations that the caller may see (`assoc_mgr_get_shares`).
    pub(crate) fn shares(&self, msg: &SharesRequest, visibility: Visibility<'_>) -> Message {
        let list = self.cluster.associations();
        let rows = match self.cluster.settings().priority.as_ref() {
            Some(rules) => standings(self.cluster, rules, self.now),
            None => {
                // `priority/basic` computes none of these.
                let (shares_norm, usage_norm) = (NO_VAL64 as f64, NO_VAL.into());
                vec![FairShare { shares_norm, usage_norm, ..FairShare::default() }; list.len()]
            }
        };
        let names: Vec<&str> = self.tracked().collect();
        let to_come = match self.counts_tres_usage() {
            true => self.cluster.run_seconds(self.now, &names),
            false => vec![vec![0; names.len()]; list.len()],
        };
        let wanted = |at: &usize| {
            let one = &list[*at];
            let user = one.user.is_empty() || is_among(&msg.user_list, &one.user);
            user && is_among(&msg.acct_list, &one.account)
                && visibility.usage(&one.user, &one.account)
        };
        let shown = self.depth_first().into_iter().filter(wanted);
        let associations: Vec<AssociationShares> =
            shown.map(|at| self.shares_of(at, &rows[at], &to_come[at])).collect();
        Message::ResponseShareInfo(SharesResponse {
            tres_names: self.tracked().map(String::from).collect(),
            associations: List::from(associations),
            tot_shares: 0,
        })
    }

    /// Slurm counts usage by TRES only for limits.
    fn counts_tres_usage(&self) -> bool {
        self.cluster.settings().accounting.enforce & flurm_model::enforce::LIMITS != 0
    }

    /// Orders the associations depth first: each account, its users, then its subaccounts, by name.
    pub fn depth_first(&self) -> Vec<usize> {
        let list = self.cluster.associations();
        let mut below: Vec<Vec<usize>> = vec![Vec::new(); list.len()];
        for at in 0..list.len() {
            if let Some(above) = self.cluster.association_above(at) {
                below[above].push(at);
            }
        }
        let (mut order, mut open) = (Vec::with_capacity(list.len()), Vec::new());
        open.extend((!list.is_empty()).then_some(0));
        while let Some(at) = open.pop() {
            order.push(at);
            let key = |at: &usize| {
                let one = &list[*at];
                (one.user.is_empty(), one.account.clone(), one.user.clone())
            };
            below[at].sort_by_key(key);
            open.extend(below[at].iter().rev());
        }
        order
    }

    fn shares_of(&self, at: usize, row: &FairShare, to_come: &[u64]) -> AssociationShares {
        let one = &self.cluster.associations()[at];
        let is_fair_tree = self
            .calculator()
            .rules()
            .is_some_and(|rules| rules.has(flurm_model::priority_flags::FAIR_TREE));
        let is_user = !one.user.is_empty();
        let limit = |name: &str| {
            let found = one.limits.grp_tres_mins.iter().find(|(known, _)| known == name);
            found.map_or(UNLIMITED, |(_, minutes)| *minutes)
        };
        let seconds = |name| if self.counts_tres_usage() { row.usage.seconds(name) } else { 0.0 };
        let used = self.tracked().map(|name| LongDouble::from(seconds(name)));
        let parent = Some(one.parent.clone()).filter(|parent| !parent.is_empty());
        AssociationShares {
            assoc_id: id_of(one.id, at),
            cluster: Some(self.cluster.settings().cluster_name.clone()),
            name: Some(if is_user { one.user.clone() } else { one.account.clone() }),
            parent,
            partition: Some(one.partition.clone()).filter(|name| !name.is_empty()),
            shares_norm: row.shares_norm,
            shares_raw: if at == 0 { NO_VAL } else { one.shares },
            tres_run_secs: to_come.to_vec(),
            tres_grp_mins: self.tracked().map(limit).collect(),
            usage_efctv: row.usage_effective,
            usage_norm: if at == 0 { f64::from(NO_VAL) } else { row.usage_norm },
            usage_raw: row.usage.raw_s() as u64,
            usage_tres_raw: used.collect(),
            fs_factor: row.factor,
            level_fs: if at == 0 && is_fair_tree { f64::from(NO_VAL) } else { row.level },
            user: u16::from(is_user),
        }
    }
}
