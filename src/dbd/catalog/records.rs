//! Entities as the records of replies and updates.

use flurm_base::slurm::QOS_DELETED;
use flurm_wire::{Bits, INFINITE, Release, UnixTime, dbd as wire};

use super::entities::{Count, Qos, Resource, User, WcKey};
use super::limits::Effective;
use super::tree::Tree;
use super::{Catalog, next_id, present, qos_order};

/// The flag of a deleted account, association, user or wckey.
pub(super) const DELETED: u32 = 1 << 0;
/// The flag `NoUsersAreCoords` of an account or association.
pub(super) const USERS_ARE_NOT_COORDINATORS: u32 = 1 << 3;
/// The flag `UsersAreCoords` of an account or association.
pub(super) const USERS_ARE_COORDINATORS: u32 = 1 << 16;
/// The unit of stored factors.
pub(super) const MILLION: f64 = 1e6;

/// Returns `bits` if `is_set`, and otherwise 0.
pub(super) const fn flag(is_set: bool, bits: u32) -> u32 {
    if is_set { bits } else { 0 }
}

/// The options that shape association records.
#[derive(Clone, Copy, Debug)]
pub(super) struct View {
    pub release: Release,
    /// `RawQOS`: relative QOS lists keep their signs.
    pub raw_qos: bool,
    /// `WOPLimits`.
    pub without_parent_limits: bool,
    /// `WOPInfo`.
    pub without_parent: bool,
}

impl View {
    /// The view of a controller: with everything inherited.
    pub(super) const fn full(release: Release) -> Self {
        Self { release, raw_qos: false, without_parent_limits: false, without_parent: false }
    }

    pub(super) fn association(
        self,
        cluster: &str,
        tree: &Tree,
        id: u32,
    ) -> Option<wire::Association> {
        let own = tree.get(id)?;
        let inherits = !self.without_parent && !self.without_parent_limits;
        let ancestry = || tree.ancestry(id).take(if inherits { usize::MAX } else { 1 });
        let effective = Effective::of(ancestry());
        let qos_list = if self.raw_qos {
            let sign = |is_added: &bool| if *is_added { '+' } else { '-' };
            let changes = effective.qos.changes.iter().map(|(id, it)| format!("{}{id}", sign(it)));
            effective.qos.replacement.iter().flatten().map(u32::to_string).chain(changes).collect()
        } else {
            let ids = qos_order::ordered(ancestry(), effective.allowed_qos());
            ids.iter().map(u32::to_string).collect()
        };
        let parent = tree.get(own.parent).filter(|_| own.user.is_empty() && !self.without_parent);
        let has_lineage = self.release >= Release::V23_11;
        let (lft, rgt) = if has_lineage { (0, 0) } else { tree.numbers(id) };
        let coordinate = own.users_are_coordinators && self.release >= Release::V24_05;
        let mut record = wire::Association {
            id,
            cluster: present(cluster),
            acct: present(&own.account),
            user: present(&own.user),
            partition: present(&own.partition),
            parent_acct: parent.map(|parent| parent.account.clone()),
            parent_id: if self.without_parent && !has_lineage { 0 } else { own.parent },
            lineage: has_lineage.then(|| tree.lineage(id)),
            lft,
            rgt,
            flags: flag(own.deleted, DELETED) | flag(coordinate, USERS_ARE_COORDINATORS),
            is_def: own.is_default.into(),
            comment: present(&own.comment),
            shares_raw: own.shares.unwrap_or(1),
            def_qos_id: effective.default_qos.unwrap_or(0),
            qos_list: Some(qos_list),
            ..wire::Association::default()
        };
        effective.limits.write(&mut record);
        Some(record)
    }
}

pub(super) fn wckey(cluster: &str, id: u32, wckey: &WcKey) -> wire::WcKey {
    wire::WcKey {
        id,
        cluster: present(cluster),
        user: present(&wckey.user),
        name: Some(wckey.name.clone()),
        is_def: wckey.is_default.into(),
        flags: flag(wckey.deleted, DELETED),
        uid: 0,
        ..wire::WcKey::default()
    }
}

pub(super) fn resource(id: u32, resource: &Resource) -> wire::Resource {
    wire::Resource {
        id,
        name: present(&resource.name),
        server: present(&resource.server),
        description: present(&resource.description),
        manager: present(&resource.manager),
        r#type: resource.kind,
        flags: resource.flags,
        count: resource.count,
        last_consumed: resource.last_consumed,
        last_update: UnixTime(resource.modified),
        allocated: resource.allowed.values().fold(0, |sum, part| part.saturating_add(sum)),
        ..wire::Resource::default()
    }
}

impl Catalog {
    pub(super) fn user_record(&self, name: &str, user: &User, with_coords: bool) -> wire::User {
        let coordinator = |(account, reason): (&str, _)| wire::Coordinator {
            name: present(account),
            direct: reason as u16,
        };
        wire::User {
            name: present(name),
            admin_level: user.level as u16,
            flags: flag(user.deleted, DELETED),
            coord_accts: with_coords
                .then(|| self.coordinated_in_order(name).into_iter().map(coordinator).collect()),
            uid: 0,
            ..wire::User::default()
        }
    }

    pub(super) fn qos_record(&self, id: u32, qos: &Qos, release: Release) -> wire::Qos {
        let factor = |stored: Option<u64>, unset| stored.map_or(unset, |it| it as f64 / MILLION);
        let count = |limit| qos.limits.counts.get(&limit).copied().unwrap_or(0);
        let size = next_id(&self.qos);
        let preempts = qos.preempts.iter().copied().filter(|id| *id < size);
        let mut record = wire::Qos {
            id,
            name: present(&qos.name),
            description: present(&qos.description),
            flags: qos.flags | flag(qos.deleted && release >= Release::V25_05, QOS_DELETED),
            preempt_bitstr: (!qos.preempts.is_empty()).then(|| Bits::from_indices(size, preempts)),
            preempt_mode: qos.preempt_mode,
            usage_factor: factor(qos.usage_factor, 1.0),
            usage_thres: factor(qos.usage_threshold, INFINITE.into()),
            limit_factor: factor(qos.limit_factor, INFINITE.into()),
            ..wire::Qos::default()
        };
        qos.limits.write(&mut record);
        record.priority = count(Count::Priority);
        record.grace_time = count(Count::GraceTime);
        record
    }
}
