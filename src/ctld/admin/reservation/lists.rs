//! The access lists of a reservation: `Users`, `Groups`, `Accounts`, `QOS` and `AllowedPartitions`.

use std::collections::BTreeSet;

use flurm_model::{AssociationSource, Cluster, Errno, Refusal, Reservation, enforce};
use flurm_wire::records::UpdateReservation;

use super::refuse_if;
use crate::request::Request;

fn list(text: &str) -> Vec<String> {
    text.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Refuses lists that mix allowed and denied names, or that add an unknown name. The host looks up
/// users and groups.
fn check(change: &UpdateReservation, create: bool, cluster: &Cluster) -> Result<(), Refusal> {
    let check = |key: &str, text: Option<&str>, errno: Errno, exists: &dyn Fn(&str) -> bool| {
        let entries = list(text.unwrap_or(""));
        // In an update, `+` and `-` edit the list and may occur together.
        let signs: &[char] = if create { &['-'] } else { &['+', '-'] };
        let signed = entries.iter().filter(|entry| entry.starts_with(signs)).count();
        if signed != 0 && signed != entries.len() {
            let text = format!("{key} mixes names with and without a sign");
            let has_number = !create || errno != Errno::ESLURM_USER_ID_MISSING;
            return Err(Refusal::new(if has_number { errno } else { Errno::SLURM_ERROR }, text));
        }
        // An update must be able to remove a name that no longer exists.
        let added = entries.iter().filter(|entry| create || !entry.starts_with('-'));
        match added.map(|entry| entry.trim_start_matches(['+', '-'])).find(|name| !exists(name)) {
            Some(name) => Err(Refusal::new(errno, format!("{key}: {name} is unknown"))),
            None => Ok(()),
        }
    };
    let enforces = |what: u16| cluster.settings().accounting.enforce & what != 0;
    check("Accounts", change.accounts.as_deref(), Errno::ESLURM_INVALID_ACCOUNT, &|name| {
        let mut all = cluster.associations().iter();
        !enforces(enforce::ASSOCIATIONS) || all.any(|one| one.account.eq_ignore_ascii_case(name))
    })?;
    check("Users", change.users.as_deref(), Errno::ESLURM_USER_ID_MISSING, &|_| true)?;
    check("QOS", change.qos.as_deref(), Errno::ESLURM_INVALID_QOS, &|name| {
        !enforces(enforce::QOS) || cluster.qos(&name.to_ascii_lowercase()).is_some()
    })?;
    let partitions = change.allowed_parts.as_deref();
    check("AllowedPartitions", partitions, Errno::ESLURM_INVALID_PARTITION_NAME, &|name| {
        cluster.partition(name).is_some()
    })
}

/// Applies an update to a name list, and tells whether every name to remove was in it. `+=` and
/// `-=` also work on a deny list (`_handle_add_remove_names`).
fn changed(before: &[String], text: &str, create: bool) -> (Vec<String>, bool) {
    let update = list(text);
    if create || !update.iter().any(|name| name.starts_with(['+', '-'])) {
        return (update.iter().map(|name| name.trim_start_matches('+').to_owned()).collect(), true);
    }
    let denies = (if before.is_empty() { &update } else { before }).iter().all(is_denied);
    let (mut names, mut were_listed) = (before.to_vec(), true);
    for one in &update {
        let name = one.trim_start_matches(['+', '-']);
        let found = names.iter().position(|known| known.trim_start_matches('-') == name);
        match (is_denied(one) == denies, found) {
            (true, None) => names.push(if denies { format!("-{name}") } else { name.to_owned() }),
            (true, Some(_)) => {}
            (false, None) => were_listed = false,
            (false, Some(at)) => drop(names.remove(at)),
        }
    }
    (names, were_listed)
}

fn is_denied(name: &impl AsRef<str>) -> bool {
    name.as_ref().starts_with('-')
}

/// Like [`changed`] for `QOS` and `AllowedPartitions`, which an update sorts and cannot empty or
/// begin as a deny list (`_update_qos_list`).
fn changed_set(
    before: &[String],
    text: &str,
    create: bool,
    errno: Errno,
) -> Result<Vec<String>, Refusal> {
    let mut names = if text.is_empty() { before.to_vec() } else { changed(before, text, create).0 };
    if !create {
        names.retain(|name| !before.is_empty() || !is_denied(name));
        names.sort();
        names.dedup();
    }
    refuse_if(names.is_empty() && !(create && text.is_empty()), errno, "")?;
    Ok(names)
}

/// With enforced associations, each user needs one, and one in each account if both are allow lists
/// (`_set_assoc_list`).
pub(super) fn check_associations(wanted: &Reservation, cluster: &Cluster) -> Result<(), Refusal> {
    let accounting = &cluster.settings().accounting;
    let is_enforced = accounting.enforce & enforce::ASSOCIATIONS != 0;
    if !is_enforced || accounting.source != AssociationSource::Storage || wanted.users.is_empty() {
        return Ok(());
    }
    let known: BTreeSet<&str> =
        cluster.associations().iter().map(|one| one.user.as_str()).collect();
    let are_pairs = !wanted.users.iter().chain(&wanted.accounts).any(is_denied);
    for user in wanted.users.iter().map(|name| name.trim_start_matches('-')) {
        let uid = accounting.uids.get(user);
        let is_in = |account: &String| uid.is_some_and(|uid| cluster.is_in_account(*uid, account));
        let is_valid = known.contains(user) && (!are_pairs || wanted.accounts.iter().all(is_in));
        refuse_if(
            !is_valid,
            Errno::ESLURM_INVALID_ACCOUNT,
            &format!("user {user} lacks an association"),
        )?;
    }
    Ok(())
}

/// Validates and sets the lists and the comment.
pub(super) fn put(
    change: &UpdateReservation,
    create: bool,
    request: &Request<'_>,
    cluster: &Cluster,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    check(change, create, cluster)?;
    for (names, text, errno) in [
        (&mut wanted.accounts, &change.accounts, Errno::ESLURM_INVALID_ACCOUNT),
        (&mut wanted.users, &change.users, Errno::ESLURM_USER_ID_MISSING),
    ] {
        let Some(text) = text else { continue };
        let (after, were_listed) = changed(names, text, create);
        refuse_if(!were_listed, errno, "a name to remove is not in the list")?;
        *names = after;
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
    let has_both = !wanted.users.is_empty() && !wanted.groups.is_empty();
    refuse_if(has_both, Errno::ESLURM_RESERVATION_USER_GROUP, "")?;
    if let Some(text) = change.qos.as_deref() {
        wanted.qos = changed_set(
            &wanted.qos,
            &text.to_ascii_lowercase(),
            create,
            Errno::ESLURM_INVALID_QOS,
        )?;
    }
    if let Some(text) = change.allowed_parts.as_deref() {
        wanted.partitions_allowed = changed_set(
            &wanted.partitions_allowed,
            text,
            create,
            Errno::ESLURM_INVALID_PARTITION_NAME,
        )?;
    }
    let lists = [&wanted.users, &wanted.accounts, &wanted.qos, &wanted.partitions_allowed];
    let is_empty = lists.iter().all(|names| names.is_empty()) && wanted.groups.is_empty();
    refuse_if(is_empty, Errno::ESLURM_RESERVATION_EMPTY, "")?;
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
        let after = |before: &str, update: &str| changed(&list(before), update, false).0.join(",");
        assert_eq!(after("a,b", "c"), "c");
        assert_eq!(after("a,b", "+c,-a"), "b,c");
        assert_eq!(after("-a,-b", "+a,-c"), "-b,-c");
        assert_eq!(after("", "+a"), "a");
        assert_eq!(after("a,b", "+a"), "a,b");
        assert_eq!(changed(&[], "-a", true).0, ["-a"]);
        assert!(!changed(&list("a"), "-b", false).1);
    }
}
