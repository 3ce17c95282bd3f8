//! The storage's IDs of associations, QOS and TRES.

use std::collections::BTreeMap;

use flurm_model::{JobRequest, PartitionName};

use super::Tables;

/// Maps names to the IDs that records use. An unknown name maps to 0, as in Slurm.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ids {
    /// By user, account and partition; the user is empty for an account.
    associations: BTreeMap<(String, String, String), u32>,
    qos: BTreeMap<String, u32>,
    tres: BTreeMap<String, u32>,
}

fn lower(text: Option<&str>) -> String {
    text.unwrap_or_default().to_lowercase()
}

impl Ids {
    /// Adds the IDs of `tables`. Those of deleted entities stay, for the jobs that used them.
    pub fn update(&mut self, tables: &Tables) {
        for one in &tables.associations {
            let key = [&one.user, &one.acct, &one.partition].map(|name| lower(name.as_deref()));
            self.associations.insert(key.into(), one.id);
        }
        self.qos.extend(tables.qos.iter().map(|qos| (lower(qos.name.as_deref()), qos.id)));
        for tres in &tables.tres {
            let kind = lower(tres.r#type.as_deref());
            let name = match lower(tres.name.as_deref()) {
                name if name.is_empty() => kind,
                name => format!("{kind}/{name}"),
            };
            self.tres.insert(name, tres.id);
        }
    }

    pub(super) fn tres_id(&self, name: &str) -> Option<u32> {
        self.tres.get(name).copied()
    }

    pub(super) fn has_tres(&self, name: &str) -> bool {
        self.tres.contains_key(name)
    }

    pub(super) fn association(
        &self,
        request: &JobRequest,
        partition: Option<&PartitionName>,
    ) -> u32 {
        let (user, account) =
            (lower(request.user_name.as_deref()), lower(request.account.as_deref()));
        let find =
            |partition: String| self.associations.get(&(user.clone(), account.clone(), partition));
        let found =
            partition.and_then(|name| find(name.to_lowercase())).or_else(|| find(String::new()));
        found.copied().filter(|_| !user.is_empty()).unwrap_or(0)
    }

    /// The ID of a QOS; of `normal` for a job without one.
    pub(super) fn qos(&self, name: Option<&str>) -> u32 {
        self.qos.get(&lower(name.or(Some("normal")))).copied().unwrap_or(0)
    }

    /// The association list of a reservation, such as `3,4` or `-5`.
    pub(super) fn of_reservation(&self, users: &[String], accounts: &[String]) -> Option<String> {
        let allowed = |names: &[String]| -> Vec<String> {
            names
                .iter()
                .filter(|name| !name.starts_with('-'))
                .map(|name| name.to_lowercase())
                .collect()
        };
        let denies = |names: &[String], name: &str| {
            names
                .iter()
                .any(|one| one.strip_prefix('-').is_some_and(|one| one.eq_ignore_ascii_case(name)))
        };
        let (own_users, own_accounts) = (allowed(users), allowed(accounts));
        let mut ids = Vec::new();
        for ((user, account, _), id) in &self.associations {
            let is_allowed = match (own_users.is_empty(), own_accounts.is_empty()) {
                (true, _) => user.is_empty() && own_accounts.contains(account),
                (false, true) => own_users.contains(user),
                (false, false) => own_users.contains(user) && own_accounts.contains(account),
            };
            if is_allowed {
                ids.push(id.to_string());
            } else if denies(users, user) || user.is_empty() && denies(accounts, account) {
                ids.push(format!("-{id}"));
            }
        }
        (!ids.is_empty()).then(|| format!(",{},", ids.join(",")))
    }

    /// Completes counts with a zero for every other TRES of the storage.
    pub(super) fn with_zeros(&self, counts: &[(String, u64)]) -> Vec<(String, u64)> {
        let mut all: BTreeMap<String, u64> =
            self.tres.keys().map(|name| (name.clone(), 0)).collect();
        all.extend(counts.iter().cloned());
        all.into_iter().collect()
    }

    /// Formats counts as `1=4,2=1024`, leaving out the TRES that the storage does not track.
    pub(super) fn tres_text(&self, counts: &[(String, u64)]) -> Option<String> {
        let known = counts.iter().filter_map(|(name, count)| Some((*self.tres.get(name)?, *count)));
        let parts: Vec<String> = known
            .collect::<BTreeMap<_, _>>()
            .iter()
            .map(|(id, count)| format!("{id}={count}"))
            .collect();
        (!parts.is_empty()).then(|| parts.join(","))
    }
}
