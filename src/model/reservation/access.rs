//! Reservation access checks that depend on `SlurmUser` or the account hierarchy.

use std::slice;

use super::listed;
use crate::{CLUSTER_VERSION_LIMITS, Cluster, JobSpec, PartitionName, Reservation, enforce};

/// Whether `names` is a deny list.
fn denies(names: &[String]) -> bool {
    names.first().is_some_and(|first| first.starts_with('-'))
}

impl Reservation {
    /// Whether `Users` or `Groups` permit a user; true if neither is set.
    fn permits_user(&self, name: Option<&str>, gids: &[u32]) -> bool {
        match self.groups.is_empty() {
            true => self.users.is_empty() || listed(&self.users, name),
            false => self.groups.iter().any(|(_, gid)| gids.contains(gid)),
        }
    }

    /// Whether an entry of `Accounts` also covers subaccounts. Allow lists of both users and
    /// accounts name single associations (`_set_assoc_list`).
    fn covers_subaccounts(&self) -> bool {
        let allows_users =
            !self.groups.is_empty() || !self.users.is_empty() && !denies(&self.users);
        !allows_users || denies(&self.accounts)
    }
}

impl Cluster {
    /// Whether a job may use a reservation when it runs in `partition`.
    pub fn reservation_admits(
        &self,
        one: &Reservation,
        spec: &JobSpec,
        partition: &PartitionName,
    ) -> bool {
        self.admits_in_any(one, spec, slice::from_ref(partition), true)
    }

    /// Whether a job may request a reservation. Its `QOS` and `AllowedPartitions` matter only when
    /// nodes are selected (`_valid_job_access_resv`).
    pub fn reservation_accepts(&self, one: &Reservation, spec: &JobSpec) -> bool {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return self.admits_in_any(one, spec, &spec.partitions, true);
        }
        self.admits_in_any(one, spec, &spec.partitions, false)
    }

    fn overrides_reservations(&self, spec: &JobSpec) -> bool {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return crate::legacy::rules::overrides_reservations(self, spec);
        }
        [0, self.settings.slurm_uid].contains(&spec.uid)
    }

    /// Whether a job may use a reservation in at least one of `partitions`. `at_start` includes
    /// `QOS` and `AllowedPartitions`.
    fn admits_in_any(
        &self,
        one: &Reservation,
        spec: &JobSpec,
        partitions: &[PartitionName],
        at_start: bool,
    ) -> bool {
        if !one.is_revised || one.floats.is_some() {
            return one.lets_in(spec);
        }
        if self.overrides_reservations(spec) {
            return true;
        }
        let permits = |names: &[String], name| names.is_empty() || listed(names, name);
        let account = spec.account.as_deref();
        let permits_account = |partition| {
            let found = self.association_for(spec.uid, account, partition);
            match found.filter(|_| self.enforces_associations()) {
                Some(at) => self.permits_association(one, at),
                None => permits(&one.accounts, account),
            }
        };
        one.permits_user(spec.user_name.as_deref(), &spec.groups)
            && (!at_start || permits(&one.qos, spec.qos.as_deref()))
            && partitions.iter().any(|partition| {
                (!at_start || permits(&one.partitions_allowed, Some(partition.as_str())))
                    && (one.accounts.is_empty() || permits_account(partition))
            })
    }

    /// Whether a reservation admits a user by name, group or account, whatever QOS and partition it
    /// requires (`_validate_user_access` of Slurm 26.11). Accounts count only if associations are
    /// enforced, and then one permitted association is enough.
    pub fn is_reservation_user(&self, one: &Reservation, name: &str, gids: &[u32]) -> bool {
        if !one.permits_user(Some(name), gids) {
            return false;
        }
        if one.accounts.is_empty() || !self.enforces_associations() {
            return !one.users.is_empty() || !one.groups.is_empty();
        }
        let mut own = self.associations().iter().enumerate().filter(|(_, it)| it.user == name);
        own.any(|(at, _)| self.permits_association(one, at))
    }

    fn enforces_associations(&self) -> bool {
        self.settings.accounting.enforce & enforce::ASSOCIATIONS != 0
    }

    /// Whether `Accounts` permits the association with index `at`.
    fn permits_association(&self, one: &Reservation, at: usize) -> bool {
        let depth = if one.covers_subaccounts() { usize::MAX } else { 1 };
        let is_listed = self.associations_up(at).take(depth).any(|at| {
            let account = &self.associations()[at].account;
            one.accounts
                .iter()
                .any(|name| name.trim_start_matches('-').eq_ignore_ascii_case(account))
        });
        is_listed != denies(&one.accounts)
    }
}
