//! `scontrol show assoc_mgr`: associations, QOS and users with their limits and usage.

use std::collections::BTreeSet;

use flurm_conf::associations::{AdminLevel, Association, Limits, Qos, Tres, USE_PARENT, qos_flags};
use flurm_model::{
    BUILT_IN_TRES, Cluster, FairShare, InUse, Multifactor, QosInUse, Usage, preempt_bits, standings,
};
use flurm_wire::dbd::{
    self, AssocMgrInfo, AssociationUsage, AssociationWithUsage, QosUsage, QosWithUsage, UsedLimits,
};
use flurm_wire::messages::AssocMgrInfoRequest;
use flurm_wire::{List, LongDouble, Message, NO_VAL};

use crate::access::visibility::Visibility;
use crate::view::context::ViewContext;

/// Request flags (slurm.h, `ASSOC_MGR_INFO_FLAG_*`).
const ASSOCIATIONS: u32 = 1;
const USERS: u32 = 2;
const QOS: u32 = 4;
/// No limit (slurm.h, `INFINITE` and `INFINITE64`).
const UNLIMITED: u32 = u32::MAX;
const UNLIMITED_64: u64 = u64::MAX;
/// ID of the first site-defined TRES (slurmdb's `TRES_OFFSET`).
const FIRST_ADDED: usize = 1_001;
/// Admin levels (slurmdb.h, `slurmdb_admin_level_t`).
const NO_ADMIN: u16 = 1;
const OPERATOR: u16 = 2;
const ADMINISTRATOR: u16 = 3;

/// The TRES that index every array in the reply.
struct TresNames(Vec<String>);

impl TresNames {
    /// Collects the tracked TRES and all that are in use or limited.
    fn of<'h>(
        tracked: &[&'h str],
        lists: [&[&'h Limits]; 2],
        held: impl Iterator<Item = &'h InUse>,
    ) -> Self {
        let limited = lists.into_iter().flatten().flat_map(|limits| limits.tres_names());
        let others = limited.chain(held.flat_map(InUse::other_names));
        let others: BTreeSet<&str> = others.filter(|name| !tracked.contains(name)).collect();
        Self(tracked.iter().copied().chain(others).map(String::from).collect())
    }

    fn each<T>(&self, count: impl Fn(&str) -> T) -> Vec<T> {
        self.0.iter().map(|name| count(name)).collect()
    }

    fn limits(&self, table: &Tres) -> Vec<u64> {
        self.each(|name| {
            let found = table.iter().find(|(known, _)| known == name);
            found.map_or(UNLIMITED_64, |(_, most)| *most)
        })
    }

    /// Formats limits by TRES ID: `1=4,1001=2`.
    fn text(&self, table: &Tres) -> Option<String> {
        let number = |at: usize| match at < BUILT_IN_TRES.len() {
            true => at + 1,
            false => at - BUILT_IN_TRES.len() + FIRST_ADDED,
        };
        let set =
            self.limits(table).into_iter().enumerate().filter(|(_, most)| *most != UNLIMITED_64);
        let rows: Vec<String> = set.map(|(at, most)| format!("{}={most}", number(at))).collect();
        (!rows.is_empty()).then(|| rows.join(","))
    }

    fn held(&self, part: &InUse) -> Vec<u64> {
        self.each(|name| part.held(name))
    }

    /// Returns the TRES-seconds that running jobs may still use.
    fn to_come(&self, part: &InUse) -> Vec<u64> {
        self.each(|name| part.to_come.seconds(name) as u64)
    }

    fn used(&self, usage: &Usage) -> Vec<LongDouble> {
        self.each(|name| LongDouble::from(usage.seconds(name)))
    }
}

/// Writes the limits of an `association` or `qos` record.
macro_rules! write_limits {
    ($view:ident, $record:ident, $limits:ident, $names:ident) => {
        macro_rules! set {
            (count, $field:ident, $wire:ident) => {
                $record.$wire = most($limits.$field)
            };
            (tres, $field:ident, $wire:ident) => {
                $record.$wire = $names.text(&$limits.$field)
            };
        }
        flurm_conf::for_each_limit!($view, set);
    };
}

fn most(limit: Option<u32>) -> u32 {
    limit.unwrap_or(UNLIMITED)
}

fn number(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX).saturating_add(1)
}

/// The ID of the association or QOS at index `at`. Those of a file have none and are numbered.
pub(crate) fn id_of(stored: u32, at: usize) -> u32 {
    if stored == 0 { number(at) } else { stored }
}

/// The limits of an association with those that it inherits.
fn inherited_limits(cluster: &Cluster, at: usize) -> Limits {
    let mut own = cluster.associations()[at].limits.clone();
    for up in
        std::iter::successors(cluster.association_above(at), |at| cluster.association_above(*at))
    {
        own.inherit(&cluster.associations()[up].limits);
    }
    own
}

fn some(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

/// Whether `name` passes a filter list. An empty list matches everything.
pub(crate) fn is_among(wanted: &List<String>, name: &str) -> bool {
    let wanted = wanted.as_deref().filter(|names| !names.is_empty());
    wanted.is_none_or(|names| names.iter().any(|one| one.eq_ignore_ascii_case(name)))
}

impl ViewContext<'_> {
    /// Lists the requested records that the caller may see (`assoc_mgr_info_get_pack_msg`).
    pub(crate) fn associations(
        &self,
        msg: &AssocMgrInfoRequest,
        visibility: Visibility<'_>,
    ) -> Message {
        let (list, all_qos) = (self.cluster.associations(), self.cluster.qos_all());
        let (mut held, mut qos_held) = self.cluster.in_use(self.now);
        // slurmctld counts jobs only while it enforces limits.
        if self.cluster.settings().accounting.enforce & flurm_model::enforce::LIMITS == 0 {
            held.fill(InUse::default());
            for one in &mut qos_held {
                *one = QosInUse { used: one.used.clone(), ..QosInUse::default() };
            }
        }
        let own: Vec<&Limits> = list.iter().map(|one| &one.limits).collect();
        let of_qos: Vec<&Limits> = all_qos.iter().map(|one| &one.limits).collect();
        let all = held.iter().chain(qos_held.iter().map(|one| &one.all));
        let names = TresNames::of(&self.tracked().collect::<Vec<_>>(), [&own, &of_qos], all);
        let fallback = Multifactor::default();
        let rules = self.calculator().rules().unwrap_or(&fallback);
        let rows = standings(self.cluster, rules, self.now);
        let is_wanted = |at: &usize| {
            let one = &list[*at];
            let user = one.user.is_empty() || is_among(&msg.user_list, &one.user);
            user && is_among(&msg.acct_list, &one.account)
                && visibility.usage(&one.user, &one.account)
        };
        let level_shares = self.level_shares();
        let shown = self.depth_first().into_iter().enumerate();
        let shown = shown.filter(|(_, at)| msg.flags & ASSOCIATIONS != 0 && is_wanted(at));
        let assocs = shown.map(|(position, at)| {
            let above = self.fair_parent(at);
            let level = above.map_or(NO_VAL, |above| level_shares[above]);
            self.association((at, position), level, &names, (&rows[at], &held[at]))
        });
        let shown = all_qos.iter().zip(&qos_held).enumerate();
        let shown = shown.filter(|(_, (one, _))| is_among(&msg.qos_list, &one.name));
        let qos = shown.map(|(at, (one, held))| with_usage(self.cluster, at, one, held, &names));
        let qos = if msg.flags & QOS != 0 { qos.collect() } else { Vec::new() };
        let users = if msg.flags & USERS != 0 { self.users(msg, visibility) } else { Vec::new() };
        let info = AssocMgrInfo { assocs: assocs.collect(), qos, users, tres_names: names.0 };
        Message::ResponseAssocMgrInfo(info)
    }

    fn association(
        &self,
        (at, position): (usize, usize),
        level_shares: u32,
        names: &TresNames,
        (row, held): (&FairShare, &InUse),
    ) -> AssociationWithUsage {
        let limits = &inherited_limits(self.cluster, at);
        AssociationWithUsage {
            assoc: self.record(at, position, limits, names),
            usage: AssociationUsage {
                accrue_cnt: held.accruing,
                grp_used_tres: names.held(held),
                grp_used_tres_run_secs: names.to_come(held),
                grp_used_wall: row.usage.wall_s(),
                fs_factor: row.factor,
                level_shares,
                shares_norm: row.shares_norm,
                usage_efctv: LongDouble::from(row.usage_effective),
                usage_norm: LongDouble::from(if at == 0 { 1.0 } else { row.usage_norm }),
                usage_raw: LongDouble::from(row.usage.raw_s()),
                usage_tres_raw: names.used(&row.usage),
                used_jobs: held.running,
                used_submit_jobs: held.submitted,
                level_fs: LongDouble::from(row.level),
                valid_qos: None,
            },
            grp_tres_mins_ctld: names.limits(&limits.grp_tres_mins),
            grp_tres_run_mins_ctld: names.limits(&limits.grp_tres_run_mins),
            grp_tres_ctld: names.limits(&limits.grp_tres),
            max_tres_mins_ctld: names.limits(&limits.max_tres_mins_per_job),
            max_tres_run_mins_ctld: names.limits(&limits.max_tres_run_mins),
            max_tres_ctld: names.limits(&limits.max_tres_per_job),
            max_tres_pn_ctld: names.limits(&limits.max_tres_per_node),
        }
    }

    fn record(
        &self,
        at: usize,
        position: usize,
        limits: &Limits,
        names: &TresNames,
    ) -> dbd::Association {
        let accounting = &self.cluster.settings().accounting;
        let one = &accounting.associations.list[at];
        let qos_id = |name: &String| {
            let (at, qos) =
                self.cluster.qos_all().iter().enumerate().find(|(_, qos)| qos.name == *name)?;
            Some(id_of(qos.id, at))
        };
        let allowed = self.cluster.allowed_qos(at).unwrap_or_default().iter();
        let allowed = allowed.filter_map(qos_id).map(|id| id.to_string());
        let mut up = std::iter::successors(Some(at), |at| self.cluster.association_above(*at));
        let default_qos = up.find_map(|at| accounting.associations.list[at].qos_default.as_ref());
        let default = accounting.associations.default_accounts.get(&one.user);
        let mut record = dbd::Association {
            acct: some(&one.account),
            cluster: Some(self.cluster.settings().cluster_name.clone()),
            def_qos_id: default_qos.and_then(qos_id).unwrap_or(0),
            shares_raw: one.shares,
            id: id_of(one.id, at),
            comment: some(&one.comment),
            is_def: u16::from(default == Some(&one.account)),
            lft: number(position),
            lineage: Some(self.lineage(at)),
            parent_acct: some(&one.parent).filter(|_| one.user.is_empty()),
            parent_id: self
                .cluster
                .association_above(at)
                .map_or(0, |up| id_of(accounting.associations.list[up].id, up)),
            partition: some(&one.partition),
            priority: one.priority,
            qos_list: List::from(allowed.collect::<Vec<String>>()),
            uid: accounting.uids.get(&one.user).copied().unwrap_or(NO_VAL),
            user: some(&one.user),
            ..dbd::Association::default()
        };
        write_limits!(association, record, limits, names);
        record
    }

    /// Accounts from the top, then user and partition (`_set_lineage`): `/physics/0-alice/`.
    fn lineage(&self, at: usize) -> String {
        let one = &self.cluster.associations()[at];
        let above = self.cluster.association_above(at).map(|above| self.lineage(above));
        let own = match (one.user.as_str(), one.partition.as_str()) {
            ("", _) if above.is_none() => String::new(),
            ("", _) => format!("{}/", one.account),
            (user, "") => format!("0-{user}/"),
            (user, partition) => format!("0-{user}/{partition}/"),
        };
        format!("{}{own}", above.unwrap_or_else(|| "/".to_owned()))
    }

    /// Returns the nearest ancestor without `Fairshare=parent`.
    fn fair_parent(&self, at: usize) -> Option<usize> {
        let above = |at: &usize| self.cluster.association_above(*at);
        std::iter::successors(above(&at), above)
            .find(|up| *up == 0 || self.cluster.associations()[*up].shares != USE_PARENT)
    }

    /// Returns, for each association, the sum of the shares that compete directly below it.
    fn level_shares(&self) -> Vec<u32> {
        let list = self.cluster.associations();
        let mut sums = vec![0_u32; list.len()];
        for (at, one) in list.iter().enumerate().filter(|(_, one)| one.shares != USE_PARENT) {
            if let Some(above) = self.fair_parent(at) {
                sums[above] = sums[above].saturating_add(one.shares);
            }
        }
        sums
    }

    fn users(&self, msg: &AssocMgrInfoRequest, visibility: Visibility<'_>) -> Vec<dbd::User> {
        let accounting = &self.cluster.settings().accounting;
        let named = |one: &Association| some(&one.user);
        let names = accounting.associations.list.iter().filter_map(named);
        let names: BTreeSet<String> =
            names.chain(accounting.rights.admins.keys().cloned()).collect();
        let shown = names.into_iter().filter(|name| is_among(&msg.user_list, name));
        let details = |name: &String| accounting.associations.users.get(name);
        let coordinated = |name: &String| -> Vec<dbd::Coordinator> {
            let Some(user) = details(name) else { return Vec::new() };
            let own =
                accounting.rights.coordinators.iter().filter(|(_, users)| users.contains(name));
            let direct = |account| u16::from(user.coordinates.contains(account));
            own.map(|(account, _)| dbd::Coordinator {
                name: some(account),
                direct: direct(account),
            })
            .collect()
        };
        let user = |name: String| dbd::User {
            admin_level: match accounting.rights.admins.get(&name) {
                None => NO_ADMIN,
                Some(AdminLevel::Operator) => OPERATOR,
                Some(AdminLevel::Administrator) => ADMINISTRATOR,
            },
            default_acct: accounting.associations.default_accounts.get(&name).cloned(),
            default_wckey: Some(
                details(&name).and_then(|user| user.default_wckey.clone()).unwrap_or_default(),
            ),
            coord_accts: Some(coordinated(&name)).filter(|accounts| !accounts.is_empty()),
            uid: accounting.uids.get(&name).copied().unwrap_or(NO_VAL),
            name: Some(name),
            ..dbd::User::default()
        };
        shown.filter(|name| visibility.user(name)).map(user).collect()
    }
}

fn with_usage(
    cluster: &Cluster,
    at: usize,
    one: &Qos,
    held: &QosInUse,
    names: &TresNames,
) -> QosWithUsage {
    let limits = &*cluster.absolute_limits(one);
    let used = |part: &InUse| UsedLimits {
        accrue_cnt: part.accruing,
        acct: None,
        jobs: part.running,
        submit_jobs: part.submitted,
        tres: names.held(part),
        tres_run_secs: names.to_come(part),
        uid: NO_VAL,
    };
    let users = held.users.iter().map(|(uid, part)| UsedLimits { uid: *uid, ..used(part) });
    let accounts =
        held.accounts.iter().map(|(name, part)| UsedLimits { acct: some(name), ..used(part) });
    QosWithUsage {
        qos: qos_record(at, one, names),
        grp_tres_mins_ctld: names.limits(&limits.grp_tres_mins),
        grp_tres_run_mins_ctld: names.limits(&limits.grp_tres_run_mins),
        grp_tres_ctld: names.limits(&limits.grp_tres),
        max_tres_mins_pj_ctld: names.limits(&limits.max_tres_mins_per_job),
        max_tres_run_mins_pa_ctld: names.limits(&limits.max_tres_run_mins_per_account),
        max_tres_run_mins_pu_ctld: names.limits(&limits.max_tres_run_mins),
        max_tres_pa_ctld: names.limits(&limits.max_tres_per_account),
        max_tres_pj_ctld: names.limits(&limits.max_tres_per_job),
        max_tres_pn_ctld: names.limits(&limits.max_tres_per_node),
        max_tres_pu_ctld: names.limits(&limits.max_tres_per_user),
        min_tres_pj_ctld: names.limits(&limits.min_tres_per_job),
        usage: QosUsage {
            accrue_cnt: held.all.accruing,
            grp_used_jobs: held.all.running,
            grp_used_submit_jobs: held.all.submitted,
            grp_used_tres: names.held(&held.all),
            grp_used_tres_run_secs: names.to_come(&held.all),
            grp_used_wall: held.used.wall_s(),
            norm_priority: 0.0,
            usage_raw: LongDouble::from(held.used.raw_s()),
            usage_tres_raw: names.used(&held.used),
            user_limit_list: (!held.users.is_empty()).then(|| users.collect()),
            acct_limit_list: (!held.accounts.is_empty()).then(|| accounts.collect()),
        },
    }
}

fn qos_record(at: usize, one: &Qos, names: &TresNames) -> dbd::Qos {
    let limits = &one.limits;
    let flags = qos_flags::ALL.iter().enumerate();
    let flags = flags.filter(|(_, name)| one.flags.iter().any(|flag| flag == *name));
    let fraction = |millionths: Option<u64>| {
        millionths.map_or(f64::from(UNLIMITED), |value| value as f64 / 1e6)
    };
    let mut record = dbd::Qos {
        description: some(&one.description).or_else(|| some(&one.name)),
        id: id_of(one.id, at),
        flags: flags.fold(0, |bits, (at, _)| bits | 1 << at),
        grace_time: one.grace_s,
        name: Some(one.name.clone()),
        preempt_list: List::from(one.preempts.clone()),
        preempt_mode: preempt_bits(&one.preempt_mode),
        preempt_exempt_time: most(one.exempt_s),
        priority: one.priority,
        usage_factor: f64::from(one.usage_thousandths) / 1_000.0,
        usage_thres: fraction(one.usage_threshold_millionths),
        limit_factor: fraction(one.limit_factor_millionths),
        ..dbd::Qos::default()
    };
    write_limits!(qos, record, limits, names);
    record
}
