//! Limits and QOS lists: their fields in messages, and their inheritance.

use std::collections::{BTreeMap, BTreeSet};

use flurm_wire::{Errno, INFINITE, INFINITE64, NO_VAL, NO_VAL64, dbd as wire};

use super::Catalog;
use super::entities::{Association, Count, Limits, PerTres, QosAccess, TresCounts};
use crate::Refusal;

/// slurm.h, `MAX_VAL64`: the value at which `+=` saturates.
const TRES_SUM_MAX: u64 = u64::MAX - 15;

/// The field of the record `R` that carries a limit.
pub(super) struct Field<R, L, V> {
    limit: L,
    name: &'static str,
    get: fn(&R) -> &V,
    get_mut: fn(&mut R) -> &mut V,
}

/// A record that carries limits.
pub(super) trait Limited: Sized + 'static {
    const COUNTS: &[Field<Self, Count, u32>];
    const TRES: &[Field<Self, PerTres, Option<String>>];
}

macro_rules! fields {
    ($kind:ident { $($limit:ident: $field:ident),* $(,)? }) => {
        &[$(Field {
            limit: $kind::$limit,
            name: stringify!($field),
            get: |record| &record.$field,
            get_mut: |record| &mut record.$field,
        }),*]
    };
}

impl Limited for wire::Association {
    const COUNTS: &[Field<Self, Count, u32>] = fields!(Count {
        GrpJobs: grp_jobs,
        GrpJobsAccrue: grp_jobs_accrue,
        GrpSubmitJobs: grp_submit_jobs,
        GrpWall: grp_wall,
        MaxJobs: max_jobs,
        MaxJobsAccrue: max_jobs_accrue,
        MinPrioThreshold: min_prio_thresh,
        MaxSubmitJobs: max_submit_jobs,
        MaxWall: max_wall_pj,
        Priority: priority,
    });
    const TRES: &[Field<Self, PerTres, Option<String>>] = fields!(PerTres {
        GrpTres: grp_tres,
        GrpTresMins: grp_tres_mins,
        GrpTresRunMins: grp_tres_run_mins,
        MaxTresPerJob: max_tres_pj,
        MaxTresPerNode: max_tres_pn,
        MaxTresMinsPerJob: max_tres_mins_pj,
        MaxTresRunMins: max_tres_run_mins,
    });
}

impl Limited for wire::Qos {
    const COUNTS: &[Field<Self, Count, u32>] = fields!(Count {
        GraceTime: grace_time,
        GrpJobs: grp_jobs,
        GrpJobsAccrue: grp_jobs_accrue,
        GrpSubmitJobs: grp_submit_jobs,
        GrpWall: grp_wall,
        MaxJobsPerAccount: max_jobs_pa,
        MaxJobs: max_jobs_pu,
        MaxJobsAccruePerAccount: max_jobs_accrue_pa,
        MaxJobsAccrue: max_jobs_accrue_pu,
        MinPrioThreshold: min_prio_thresh,
        MaxSubmitJobsPerAccount: max_submit_jobs_pa,
        MaxSubmitJobs: max_submit_jobs_pu,
        MaxWall: max_wall_pj,
        PreemptExemptTime: preempt_exempt_time,
        Priority: priority,
    });
    const TRES: &[Field<Self, PerTres, Option<String>>] = fields!(PerTres {
        GrpTres: grp_tres,
        GrpTresMins: grp_tres_mins,
        GrpTresRunMins: grp_tres_run_mins,
        MaxTresPerAccount: max_tres_pa,
        MaxTresPerJob: max_tres_pj,
        MaxTresPerNode: max_tres_pn,
        MaxTresPerUser: max_tres_pu,
        MaxTresMinsPerJob: max_tres_mins_pj,
        MaxTresRunMinsPerAccount: max_tres_run_mins_pa,
        MaxTresRunMins: max_tres_run_mins_pu,
        MinTresPerJob: min_tres_pj,
    });
}

impl Count {
    /// Whether children take the value over. A `Grp` limit bounds their sum instead.
    pub(super) const fn is_inherited(self) -> bool {
        !matches!(self, Self::GrpJobs | Self::GrpJobsAccrue | Self::GrpSubmitJobs | Self::GrpWall)
    }
}

impl PerTres {
    /// See [`Count::is_inherited`].
    pub(super) const fn is_inherited(self) -> bool {
        !matches!(self, Self::GrpTres | Self::GrpTresMins | Self::GrpTresRunMins)
    }
}

/// Returns the numeric limits that a request sets or clears.
pub(super) fn requested_counts<R: Limited>(record: &R) -> impl Iterator<Item = Count> {
    R::COUNTS.iter().filter(|field| *(field.get)(record) != NO_VAL).map(|field| field.limit)
}

/// Returns the TRES limits that a request names.
pub(super) fn requested_tres<R: Limited>(record: &R) -> impl Iterator<Item = PerTres> {
    R::TRES.iter().filter(|field| (field.get)(record).is_some()).map(|field| field.limit)
}

/// Returns the limits of a request as `name=value`, for the transaction log.
pub(super) fn describe<R: Limited>(record: &R) -> Vec<String> {
    let counts = R::COUNTS.iter().filter_map(|field| match *(field.get)(record) {
        NO_VAL => None,
        INFINITE => Some(format!("{}=NULL", field.name)),
        count => Some(format!("{}={count}", field.name)),
    });
    let tres = R::TRES.iter().filter_map(|field| {
        (field.get)(record).as_ref().map(|text| format!("{}='{text}'", field.name))
    });
    counts.chain(tres).collect()
}

/// Replaces absent TRES limits with empty ones, which clear them in an update.
pub(super) fn spell_out_tres<R: Limited>(record: &mut R) {
    for field in R::TRES {
        (field.get_mut)(record).get_or_insert_default();
    }
}

impl Limits {
    /// Applies the limits of a request: `NO_VAL` keeps one and `INFINITE` clears it.
    pub(super) fn apply<R: Limited>(
        &mut self,
        record: &R,
        catalog: &Catalog,
    ) -> Result<(), Refusal> {
        for field in R::COUNTS {
            match *(field.get)(record) {
                NO_VAL => None,
                INFINITE => self.counts.remove(&field.limit),
                count => self.counts.insert(field.limit, count),
            };
        }
        for field in R::TRES {
            let Some(text) = (field.get)(record) else { continue };
            let mut counts = self.tres.remove(&field.limit).unwrap_or_default();
            for item in text.split(',').filter(|item| !item.is_empty()) {
                apply_tres(&mut counts, item, catalog).ok_or_else(|| {
                    let text = format!("{}: `{item}` is not a known TRES with a count", field.name);
                    Refusal::new(Errno::ESLURM_INVALID_TRES, text)
                })?;
            }
            if !counts.is_empty() {
                self.tres.insert(field.limit, counts);
            }
        }
        Ok(())
    }

    /// Returns the limits of a reply; the inverse of [`Self::write`].
    pub(super) fn of_reply<R: Limited>(record: &R) -> Self {
        let count = |field: &Field<R, Count, u32>| (field.limit, *(field.get)(record));
        let item = |item: &str| {
            let (id, count) = item.split_once('=')?;
            Some((id.parse().ok()?, count.parse().ok().filter(|count| *count < NO_VAL64)?))
        };
        let tres = R::TRES.iter().filter_map(|field| {
            let counts: TresCounts =
                (field.get)(record).as_ref()?.split(',').filter_map(item).collect();
            (!counts.is_empty()).then_some((field.limit, counts))
        });
        let counts = R::COUNTS.iter().map(count).filter(|(_, count)| *count < NO_VAL);
        Self { counts: counts.collect(), tres: tres.collect() }
    }

    /// Fills the limits of a reply.
    pub(super) fn write<R: Limited>(&self, record: &mut R) {
        for field in R::COUNTS {
            *(field.get_mut)(record) = self.counts.get(&field.limit).copied().unwrap_or(INFINITE);
        }
        for field in R::TRES {
            *(field.get_mut)(record) = self.tres.get(&field.limit).map(|counts| {
                counts
                    .iter()
                    .map(|(id, count)| format!("{id}={count}"))
                    .collect::<Vec<_>>()
                    .join(",")
            });
        }
    }

    /// Takes over the limits of an ancestor that `self` lacks; its `Grp` limits only `with_groups`.
    pub(super) fn inherit(&mut self, ancestor: &Self, with_groups: bool) {
        for (limit, count) in ancestor.counts.iter().filter(|it| with_groups || it.0.is_inherited())
        {
            self.counts.entry(*limit).or_insert(*count);
        }
        for (limit, counts) in ancestor.tres.iter().filter(|it| with_groups || it.0.is_inherited())
        {
            for (id, count) in counts {
                self.tres.entry(*limit).or_default().entry(*id).or_insert(*count);
            }
        }
    }

    /// Returns whether a limit that differs from `before` exceeds the same limit of `bound`.
    pub(super) fn rises_above(&self, before: &Self, bound: &Self) -> bool {
        let count_rises = |(limit, count): (&Count, &u32)| {
            let is_bound = |max: &&u32| *limit != Count::Priority || **max != 0;
            before.counts.get(limit).is_none_or(|old| count > old)
                && bound.counts.get(limit).filter(is_bound).is_some_and(|max| count > max)
        };
        let tres_rises = |(limit, counts): (&PerTres, &TresCounts)| {
            let of = |limits: &Self, id| limits.tres.get(limit)?.get(id).copied();
            counts.iter().any(|(id, count)| {
                of(before, id).is_none_or(|old| *count > old)
                    && of(bound, id).is_some_and(|max| *count > max)
            })
        };
        self.counts.iter().any(count_rises) || self.tres.iter().any(tres_rises)
    }
}

/// Applies `ID=COUNT`. A sign, which `sacctmgr` sends for `+=` and `-=`, changes the count.
fn apply_tres(counts: &mut TresCounts, item: &str, catalog: &Catalog) -> Option<()> {
    let (name, value) = item.split_once('=')?;
    let id = match name.parse::<u32>() {
        Ok(id) => catalog.tres.get(&id).map(|_| id)?,
        Err(_) => *catalog.tres.iter().find(|(_, it)| it.full_name().eq_ignore_ascii_case(name))?.0,
    };
    let old = counts.get(&id).copied().unwrap_or(0);
    let (sign, digits) = split_sign(value);
    match (sign, digits.parse::<u64>().ok()?) {
        (None, INFINITE64) => counts.remove(&id),
        (None, NO_VAL64) => None,
        (Some(true), count) => counts.insert(id, old.saturating_add(count).min(TRES_SUM_MAX)),
        (Some(false), count) => counts.insert(id, old.saturating_sub(count)),
        (None, count) => counts.insert(id, count),
    };
    Some(())
}

/// Splits off a leading `+` (true) or `-` (false).
fn split_sign(text: &str) -> (Option<bool>, &str) {
    match (text.strip_prefix('+'), text.strip_prefix('-')) {
        (Some(rest), _) => (Some(true), rest),
        (_, Some(rest)) => (Some(false), rest),
        _ => (None, text),
    }
}

/// A request to change a set of QOS.
#[derive(Clone, Debug, Default)]
pub(super) struct QosChange {
    /// The new set, for `=`.
    pub replacement: Option<BTreeSet<u32>>,
    /// Whether each QOS is added or removed, for `+=` and `-=`.
    pub changes: BTreeMap<u32, bool>,
    /// The IDs in the order of the request.
    pub order: Vec<u32>,
}

impl QosChange {
    /// Parses IDs or names with optional signs. An empty item asks for the empty set.
    pub(super) fn parse(items: Option<&[String]>, catalog: &Catalog) -> Result<Self, Refusal> {
        let mut change = Self::default();
        for item in items.unwrap_or_default() {
            if item.is_empty() {
                change.replacement.get_or_insert_default();
                continue;
            }
            let (sign, name) = split_sign(item.strip_prefix('=').unwrap_or(item));
            let id = name.parse().ok().or_else(|| Some(catalog.find_qos(name)?.0));
            let id = catalog.live_qos(id.unwrap_or(0))?;
            change.order.push(id);
            match sign {
                Some(is_added) => drop(change.changes.insert(id, is_added)),
                None => drop(change.replacement.get_or_insert_default().insert(id)),
            }
        }
        Ok(change)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replacement.is_none() && self.changes.is_empty()
    }

    /// Returns the QOS that the request adds.
    pub(super) fn granted(&self) -> impl Iterator<Item = u32> {
        let added = self.changes.iter().filter(|(_, is_added)| **is_added).map(|(id, _)| id);
        self.replacement.iter().flatten().chain(added).copied()
    }

    pub(super) fn apply_to_set(&self, set: &mut BTreeSet<u32>) {
        if let Some(replacement) = &self.replacement {
            set.clone_from(replacement);
        }
        set.retain(|id| self.changes.get(id) != Some(&false));
        set.extend(self.changes.iter().filter(|(_, is_added)| **is_added).map(|(id, _)| id));
    }

    /// Changes the list if there is one. Otherwise, and if the last QOS leaves the list, records
    /// the changes relative to the parent.
    pub(super) fn apply(&self, access: &mut QosAccess) {
        if self.replacement.is_some() || !access.list.is_empty() {
            access.added.clear();
            access.removed.clear();
            self.apply_to_set(&mut access.list);
        }
        if access.list.is_empty() {
            for (id, is_added) in &self.changes {
                let (from, to) = match is_added {
                    true => (&mut access.removed, &mut access.added),
                    false => (&mut access.added, &mut access.removed),
                };
                from.remove(id);
                to.insert(*id);
            }
        }
    }
}

/// The settings of an association after inheritance.
#[derive(Clone, Debug, Default)]
pub(super) struct Effective {
    pub limits: Limits,
    pub default_qos: Option<u32>,
    /// The nearest QOS list, and the changes below it.
    pub qos: QosChange,
}

impl Effective {
    /// Combines an association with its ancestors, which follow it nearest first.
    pub(super) fn of<'a>(ancestry: impl Iterator<Item = (u32, &'a Association)>) -> Self {
        let mut all = Self::default();
        for (depth, (_, it)) in ancestry.enumerate() {
            all.limits.inherit(&it.limits, depth == 0);
            all.default_qos = all.default_qos.or(it.default_qos);
            if all.qos.replacement.is_some() {
                continue;
            }
            all.qos.replacement = Some(it.qos.list.clone()).filter(|list| !list.is_empty());
            for (ids, is_added) in [(&it.qos.added, true), (&it.qos.removed, false)] {
                for id in ids {
                    all.qos.changes.entry(*id).or_insert(is_added);
                }
            }
        }
        all
    }

    pub(super) fn allowed_qos(&self) -> BTreeSet<u32> {
        let mut allowed = BTreeSet::new();
        self.qos.apply_to_set(&mut allowed);
        allowed
    }

    /// Returns the default QOS if it is not among the allowed ones.
    pub(super) fn forbidden_default(&self) -> Option<u32> {
        self.default_qos.filter(|id| !self.allowed_qos().contains(id))
    }
}
