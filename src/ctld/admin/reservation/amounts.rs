//! The counts in a request: `NodeCnt`, `CoreCnt`, `Licenses` and `TRES`.

use flurm_base::license::LicenseList;
use flurm_model::{
    AssociationSource, BUILT_IN_TRES, Cluster, Errno, GresGrant, Refusal, Reservation,
};
use flurm_wire::NO_VAL;
use flurm_wire::records::UpdateReservation;

use super::refuse_if;

/// The counts that a request gives.
#[derive(Default)]
pub(super) struct Amounts {
    pub(super) nodes: Option<u32>,
    pub(super) cores: Vec<u32>,
    pub(super) gres: Vec<GresGrant>,
    licenses: Vec<(String, u32)>,
}

impl Amounts {
    /// Merges `TRES` with the other counts (`_parse_tres_str`).
    pub(super) fn of(change: &UpdateReservation, cluster: &Cluster) -> Result<Self, Refusal> {
        let is_given = |count: &u32| *count != NO_VAL;
        let nodes = change.node_cnt.iter().copied().filter(is_given).reduce(u32::saturating_add);
        let mut cores: Vec<u32> = change.core_cnt.iter().copied().filter(is_given).collect();
        // A zero ends the list of clients before 23.11.
        while cores.len() > 1 && cores.last() == Some(&0) {
            cores.pop();
        }
        let mut amounts = Self { nodes, cores, ..Self::default() };
        let items = change.tres_str.as_deref().unwrap_or("").split(',');
        for item in items.filter(|item| !item.is_empty()) {
            amounts.add_tres(item, cluster)?;
        }
        let text = "TRES=license/<name>=<num> and Licenses=<name>:<num> are mutually exclusive";
        let is_twice = change.licenses.is_some() && !amounts.licenses.is_empty();
        refuse_if(is_twice, Errno::ESLURM_INVALID_LICENSES, text)?;
        Ok(amounts)
    }

    /// One item of `TRES`, such as `gres/gpu:tesla=2`.
    fn add_tres(&mut self, item: &str, cluster: &Cluster) -> Result<(), Refusal> {
        let (name, count) = item.split_once('=').unwrap_or((item, "1"));
        refuse_if(!is_tres(name, cluster), Errno::ESLURM_INVALID_TRES, "")?;
        match (name.split_once('/'), count.parse::<u32>()) {
            (None, Ok(count)) if name.eq_ignore_ascii_case("node") => {
                let text = "TRES=node=<num> and Nodes=<num> are mutually exclusive";
                refuse_if(
                    self.nodes.replace(count).is_some(),
                    Errno::ESLURM_INVALID_NODE_COUNT,
                    text,
                )?;
            }
            (None, Ok(count)) if name.eq_ignore_ascii_case("cpu") => {
                let text = "TRES=cpu=<num> and CoreCnt=<num> are mutually exclusive";
                refuse_if(!self.cores.is_empty(), Errno::ESLURM_INVALID_CPU_COUNT, text)?;
                self.cores = vec![count];
            }
            (Some(("license", name)), Ok(count)) => {
                self.licenses.retain(|(known, _)| known != name);
                self.licenses.push((name.to_owned(), count));
            }
            (Some(("gres", name)), Ok(count)) if !flurm_model::is_shared_gres(name) => {
                let (name, kind) = match name.split_once(':') {
                    Some((name, kind)) => (name, Some(kind.to_owned())),
                    None => (name, None),
                };
                self.gres.push(GresGrant { name: name.to_owned(), kind, count: count.into() });
            }
            _ => {
                let text = format!("TRES={item} is not supported by this controller");
                return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
            }
        }
        Ok(())
    }

    /// Sets `Licenses` and `BurstBuffer`. With `is_timed`, the licenses of all reservations at that
    /// time must exist together (`_license_validate2`).
    pub(super) fn put_licenses(
        &self,
        change: &UpdateReservation,
        is_timed: bool,
        cluster: &Cluster,
        wanted: &mut Reservation,
    ) -> Result<(), Refusal> {
        if let Some(text) = change.burst_buffer.as_deref() {
            wanted.burst_buffer = (!text.is_empty()).then(|| text.to_owned());
        }
        wanted.licenses = match change.licenses.as_deref() {
            None if self.licenses.is_empty() => return Ok(()),
            None => self.licenses.clone(),
            Some("") => Vec::new(),
            Some(text) => {
                let list = LicenseList::parse(text).filter(|list| !list.any);
                list.ok_or(Errno::ESLURM_INVALID_LICENSES)?.items
            }
        };
        for (name, _) in &mut wanted.licenses {
            if let Some(full) = cluster.remote_license(name) {
                *name = full;
            }
        }
        let overlaps = |other: &&Reservation| {
            let meets = other.start < wanted.end && wanted.start < other.end;
            is_timed && meets && other.name != wanted.name
        };
        let exists = |(name, _): &(String, u32)| {
            let others = cluster.reservations().filter(overlaps).flat_map(|other| &other.licenses);
            let like = others.chain(&wanted.licenses).filter(|(other, _)| other == name);
            let count: u64 = like.map(|(_, count)| u64::from(*count)).sum();
            cluster.licenses().any(|one| one.name == name && count <= one.total.into())
        };
        refuse_if(!wanted.licenses.iter().all(exists), Errno::ESLURM_INVALID_LICENSES, "")
    }
}

/// Whether `TRES` may name `name`. Without an accounting storage, every GRES and license counts.
pub(super) fn is_tres(name: &str, cluster: &Cluster) -> bool {
    let accounting = &cluster.settings().accounting;
    let mut tracked = BUILT_IN_TRES.into_iter().chain(accounting.tres.iter().map(String::as_str));
    tracked.any(|known| known.eq_ignore_ascii_case(name))
        || name.contains('/') && accounting.source != AssociationSource::Storage
}
