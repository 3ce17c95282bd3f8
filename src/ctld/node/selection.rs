//! Node lists in administrative requests: names, `ALL`, `NodeSet`s and host names, with `+` and `-`
//! in updates.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Hostlist;
use flurm_model::{Cluster, Errno, NodeName, Refusal};

/// Expands `text`, keeping the order and the first occurrence of each node. `key` names it in errors.
pub(crate) fn select(cluster: &Cluster, text: &str, key: &str) -> Result<Vec<NodeName>, Refusal> {
    let invalid = |cause: String| Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, cause);
    let words = Hostlist::parse(text).map_err(|error| invalid(format!("{key}={text}: {error}")))?;
    let (mut names, mut seen) = (Vec::new(), BTreeSet::new());
    let mut by_host = None;
    for word in words.iter().filter(|word| seen.insert(word.clone())) {
        if let Some(node) = cluster.node(&word) {
            names.push(node.conf.name.clone());
        } else if word.eq_ignore_ascii_case("ALL") {
            let nodes = cluster.nodes().filter(|node| !node.removed);
            names.extend(nodes.map(|node| node.conf.name.clone()));
        } else {
            let of_host = || {
                let first =
                    by_host.get_or_insert_with(|| first_nodes(cluster)).get(word.as_str())?;
                Some(vec![(*first).clone()])
            };
            let members = node_set(cluster, &word).or_else(of_host);
            names.extend(members.ok_or_else(|| invalid(format!("{word}: no such node")))?);
        }
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    Ok(names)
}

/// Returns the first node of each `NodeHostname`, which Slurm accepts as an alias.
fn first_nodes(cluster: &Cluster) -> BTreeMap<&str, &NodeName> {
    let mut first = BTreeMap::new();
    for node in cluster.nodes().filter(|node| !node.removed) {
        first.entry(node.conf.hostname.as_str()).or_insert(&node.conf.name);
    }
    first
}

/// Returns whether `text` changes a list instead of replacing it (`Nodes+=`, `Nodes-=`).
pub(crate) fn is_relative(text: &str) -> bool {
    text.starts_with(['+', '-'])
}

/// Like [`select`], but applies a relative `text`, such as `+n[1-2],-n7`, to `current`.
pub(crate) fn update(
    cluster: &Cluster,
    current: &[NodeName],
    text: &str,
    key: &str,
) -> Result<Vec<NodeName>, Refusal> {
    if !is_relative(text) {
        return select(cluster, text, key);
    }
    let mut names: BTreeSet<NodeName> = current.iter().cloned().collect();
    let mut rest = text;
    while !rest.is_empty() {
        let end = rest.match_indices(',').map(|(at, _)| at).find(|at| is_relative(&rest[at + 1..]));
        let (term, after) = end.map_or((rest, ""), |at| (&rest[..at], &rest[at + 1..]));
        let nodes = select(cluster, &term[1..], key)?;
        match term.starts_with('+') {
            true => names.extend(nodes),
            false => nodes.iter().for_each(|name| _ = names.remove(name)),
        }
        rest = after;
    }
    Ok(names.into_iter().collect())
}

/// Returns the members of a `NodeSet`, in configuration order; `None` if there is no such set.
fn node_set(cluster: &Cluster, name: &str) -> Option<Vec<NodeName>> {
    let settings = cluster.settings();
    let listed = settings.node_set_lists.iter().find(|(set, _)| set == name);
    let feature = settings.node_sets.iter().find(|(set, _)| set == name);
    if listed.is_none() && feature.is_none() {
        return None;
    }
    let listed = listed.and_then(|(_, list)| Hostlist::parse(list).ok()).unwrap_or_default();
    let listed: BTreeSet<String> = listed.iter().collect();
    let members = cluster.nodes().filter(|node| {
        let has_feature = feature.is_some_and(|(_, wanted)| node.conf.features.contains(wanted));
        !node.removed && (has_feature || listed.contains(node.conf.name.as_str()))
    });
    Some(members.map(|node| node.conf.name.clone()).collect())
}
