//! The access lists of a reservation: `Users`, `Groups`, `Accounts`, `QOS` and `AllowedPartitions`.

use flurm_model::{Cluster, Errno, Reservation, enforce};
use flurm_wire::records::UpdateReservation;

use crate::refused::Refused;
use crate::request::Request;

fn list(text: &str) -> Vec<String> {
    text.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Refuses lists that mix allowed and denied names, or that add an unknown name. The host looks up
/// users and groups.
pub(super) fn check(
    change: &UpdateReservation,
    create: bool,
    cluster: &Cluster,
) -> Result<(), Refused> {
    let check = |key: &str, text: Option<&str>, errno: Errno, exists: &dyn Fn(&str) -> bool| {
        let entries = list(text.unwrap_or(""));
        // In an update, `+` and `-` edit the list and may occur together.
        let signs: &[char] = if create { &['-'] } else { &['+', '-'] };
        let signed = entries.iter().filter(|entry| entry.starts_with(signs)).count();
        if signed != 0 && signed != entries.len() {
            let text = format!("{key} mixes names with and without a sign");
            return Err(Refused::because(errno.number(), text));
        }
        // An update must be able to remove a name that no longer exists.
        let added = entries.iter().filter(|entry| create || !entry.starts_with('-'));
        match added.map(|entry| entry.trim_start_matches(['+', '-'])).find(|name| !exists(name)) {
            Some(name) => {
                Err(Refused::because(errno.number(), format!("{key}: {name} is unknown")))
            }
            None => Ok(()),
        }
    };
    let enforces = |what: u16| cluster.settings().accounting.enforce & what != 0;
    check("Accounts", change.accounts.as_deref(), Errno::InvalidAccount, &|name| {
        let mut all = cluster.associations().iter();
        !enforces(enforce::ASSOCIATIONS) || all.any(|one| one.account.eq_ignore_ascii_case(name))
    })?;
    check("Users", change.users.as_deref(), Errno::UserIdMissing, &|_| true)?;
    check("QOS", change.qos.as_deref(), Errno::InvalidQos, &|name| {
        !enforces(enforce::QOS) || cluster.qos(&name.to_ascii_lowercase()).is_some()
    })?;
    let partitions = change.allowed_parts.as_deref();
    check("AllowedPartitions", partitions, Errno::InvalidPartitionName, &|name| {
        cluster.partition(name).is_some()
    })
}

/// Applies an update to a name list. `+=` and `-=` also work on a deny list (`_update_uid_list`).
fn changed(before: &[String], update: Vec<String>, create: bool) -> Vec<String> {
    if create || !update.iter().any(|name| name.starts_with(['+', '-'])) {
        return update.iter().map(|name| name.trim_start_matches('+').to_owned()).collect();
    }
    let mut names = before.to_vec();
    let denies = before.first().map(|first| first.starts_with('-'));
    for one in update {
        let name = one.trim_start_matches(['+', '-']);
        names.retain(|known| known.trim_start_matches('-') != name);
        match (one.starts_with('+'), denies) {
            (true, None | Some(false)) => names.push(name.to_owned()),
            (false, None | Some(true)) => names.push(format!("-{name}")),
            (true, Some(true)) | (false, Some(false)) => {}
        }
    }
    names
}

/// Sets the lists and the comment.
pub(super) fn put(
    change: &UpdateReservation,
    create: bool,
    request: &Request<'_>,
    wanted: &mut Reservation,
) -> Result<(), Refused> {
    if let Some(users) = change.users.as_deref() {
        wanted.users = changed(&wanted.users, list(users), create);
    }
    if let Some(accounts) = change.accounts.as_deref() {
        wanted.accounts = changed(&wanted.accounts, list(accounts), create);
    }
    if let Some(text) = change.groups.as_deref() {
        let named = request.named_groups.iter();
        let is = |sign: &str, name: &str| list(text).contains(&format!("{sign}{name}"));
        let added: Vec<_> = named.clone().filter(|(name, _)| is("+", name)).cloned().collect();
        wanted.groups.retain(|(name, _)| !is("-", name) && !is("+", name));
        match text.contains(['+', '-']) {
            true => wanted.groups.extend(added),
            false => wanted.groups = named.cloned().collect(),
        }
    }
    if let Some(qos) = change.qos.as_deref() {
        wanted.qos = changed(&wanted.qos, list(&qos.to_ascii_lowercase()), create);
        if wanted.qos.is_empty() && !qos.is_empty() {
            return Err(Refused::because(Errno::InvalidQos.number(), "no QOS would remain"));
        }
    }
    if let Some(partitions) = change.allowed_parts.as_deref() {
        wanted.partitions_allowed = changed(&wanted.partitions_allowed, list(partitions), create);
        if wanted.partitions_allowed.is_empty() && !partitions.is_empty() {
            let text = "no entry of AllowedPartitions would remain";
            return Err(Refused::because(Errno::InvalidPartitionName.number(), text));
        }
    }
    if let Some(comment) = change.comment.as_deref() {
        wanted.comment = (!comment.is_empty()).then(|| comment.to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_added_and_removed() {
        let after =
            |before: &str, update: &str| changed(&list(before), list(update), false).join(",");
        assert_eq!(after("a,b", "c"), "c");
        assert_eq!(after("a,b", "+c,-a"), "b,c");
        assert_eq!(after("-a,-b", "+a,-c"), "-b,-c");
        assert_eq!(after("", "+a"), "a");
        assert_eq!(changed(&[], list("-a"), true), ["-a"]);
    }
}
