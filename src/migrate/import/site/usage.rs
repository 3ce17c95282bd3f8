//! Associations and QOS from slurmctld's cache, and their decayed usage.

use std::collections::BTreeMap;

use flurm_base::Time;
use flurm_ctld::accounting::{Tables, policy};
use flurm_model::{Import, Operation, Usage};
use flurm_wire::dbd::{Association, Tres};
use flurm_wire::{NO_VAL, Release};

use super::{Files, Names, read, time};
use crate::import::Findings;
use crate::import::findings::Loss;
use crate::slurm_state::{self, StateError, UsageRecord, UsageState, file};

/// Bounds the walk to the root, which a damaged file could make endless.
const DEPTH_MAX: usize = 256;
/// Bounds the parts in which the associations are installed.
const PARTS_MAX: usize = 10_000;

pub(super) fn import(
    import: &mut Import,
    files: Files<'_>,
    findings: &mut Findings,
) -> Result<Names, StateError> {
    let tres = read(files, file::TRES, slurm_state::read_tres)?.unwrap_or_default().tres;
    let cache = read(files, file::ASSOC_MGR, slurm_state::read_assoc_mgr)?.unwrap_or_default();
    let names = Names {
        qos: cache.qos.iter().map(|qos| (qos.id, lower(qos.name.as_deref()))).collect(),
        tres: tres.iter().map(|tres| (tres.id, tres_name(tres))).collect(),
    };
    let tables = Tables {
        tres,
        qos: cache.qos,
        users: cache.users,
        associations: cache.associations,
        wckeys: cache.wckeys,
        resources: cache.resources,
    };
    if let Err(cause) = install(import, &tables, cache.header.release) {
        findings.lost("associations and their usage", cause);
    }
    // Running jobs have been charged up to the last decay before the save, and finished ones in full.
    let decayed = read(files, file::DECAY_TIMES, slurm_state::read_decay_times)?;
    let now = import.at();
    let as_of = |state: &UsageState| {
        let last_ran = decayed.and_then(|times| time(times.last_ran));
        last_ran.into_iter().chain(time(state.header.saved)).fold(now, Time::min)
    };
    if let Some(state) = read(files, file::ASSOC_USAGE, slurm_state::read_assoc_usage)? {
        for (association, sum) in sums(&tables.associations, &state, findings) {
            let text = |text: &Option<String>| text.clone().unwrap_or_default();
            let account = lower(association.acct.as_deref());
            let key = (account, text(&association.user), text(&association.partition));
            import.set_association_usage(key, sum.usage(as_of(&state), &names));
        }
    }
    if let Some(state) = read(files, file::QOS_USAGE, slurm_state::read_qos_usage)? {
        for record in &state.records {
            let mut sum = Sum::default();
            sum.add(record);
            match names.qos.get(&record.id) {
                Some(name) => import.set_qos_usage(name.clone(), sum.usage(as_of(&state), &names)),
                None => report_unknown("QOS", record, findings),
            }
        }
    }
    Ok(names)
}

fn lower(text: Option<&str>) -> String {
    text.unwrap_or_default().to_ascii_lowercase()
}

fn tres_name(tres: &Tres) -> String {
    match (lower(tres.r#type.as_deref()), lower(tres.name.as_deref())) {
        (kind, name) if name.is_empty() => kind,
        (kind, name) => format!("{kind}/{name}"),
    }
}

/// Installs the cached associations, if the accounting storage is their source. Without them the
/// first reconfiguration would discard the usage, and no limit would hold until the storage
/// answers.
fn install(import: &mut Import, tables: &Tables, release: Release) -> Result<(), Loss> {
    if tables.associations.is_empty() {
        return Ok(());
    }
    let wanted = policy::associations(tables, release);
    let known = tables.users.iter().filter(|user| user.uid != NO_VAL);
    let uids = known.filter_map(|user| Some((user.name.clone()?, user.uid))).collect();
    for _ in 0..PARTS_MAX {
        let Some(act) = policy::changes(import.cluster(), &wanted, &uids) else { return Ok(()) };
        let command = Operation::OfAssociations { act: Box::new(act) }.at(import.at());
        import.apply(&command)?;
    }
    Err(Loss::Inconsistent)
}

/// The usage of each association with that of its descendants, which Slurm's file leaves out.
fn sums<'a>(
    associations: &'a [Association],
    state: &UsageState,
    findings: &mut Findings,
) -> Vec<(&'a Association, Sum)> {
    let by_id: BTreeMap<u32, &Association> = associations.iter().map(|it| (it.id, it)).collect();
    let parent = |child: &&Association| {
        by_id.get(&child.parent_id).copied().filter(|parent| parent.id != child.id)
    };
    let mut sums: BTreeMap<u32, Sum> = BTreeMap::new();
    for record in &state.records {
        let own = by_id.get(&record.id).copied();
        if own.is_none() {
            report_unknown("association", record, findings);
        }
        for association in std::iter::successors(own, parent).take(DEPTH_MAX) {
            sums.entry(association.id).or_default().add(record);
        }
    }
    sums.into_iter().map(|(id, sum)| (by_id[&id], sum)).collect()
}

fn report_unknown(kind: &str, record: &UsageRecord, findings: &mut Findings) {
    if record.usage_raw > 0.0 {
        let cause = format!("its ID is not in {}", file::ASSOC_MGR);
        findings.lost(format!("usage of {kind} {}", record.id), cause);
    }
}

/// A sum of usage records, in seconds.
#[derive(Default)]
struct Sum {
    raw: f64,
    wall: f64,
    tres: BTreeMap<u32, f64>,
}

impl Sum {
    fn add(&mut self, record: &UsageRecord) {
        self.raw += record.usage_raw;
        self.wall += f64::from(record.grp_used_wall);
        for (id, seconds) in &record.usage_tres_raw {
            *self.tres.entry(*id).or_default() += seconds;
        }
    }

    fn usage(&self, at: Time, names: &Names) -> Usage {
        let named = |(id, seconds): (&u32, &f64)| Some((names.tres.get(id)?.clone(), *seconds));
        let tres: Vec<(String, f64)> = self.tres.iter().filter_map(named).collect();
        Usage::imported(at, self.raw, self.wall, &tres)
    }
}
