//! Tab completion of commands, keywords, fields and their values.

use flurm_base::terminal::escaped;
use flurm_query::inspect::{self, CountQuery, ListQuery, PAGE_MAX, Query, Reply, Selection};

use super::command::COMMANDS;

/// Answers the queries for names; `None` if the cluster does not.
pub(super) type LookUp<'a> = &'a mut dyn FnMut(&Query) -> Option<Reply>;

/// Job fields whose values are offered.
const GROUPED: [&str; 6] = ["user", "account", "qos", "reason", "reservation", "feature"];

/// Completes the end of `line`. Returns the offset of the text to replace, and the replacements.
pub(super) fn complete(line: &str, look_up: LookUp<'_>) -> (usize, Vec<String>) {
    let word = line.rsplit(char::is_whitespace).next().unwrap_or_default();
    let before: Vec<&str> = line[..line.len() - word.len()].split_whitespace().collect();
    let mut before = &before[..];
    if let ["watch", rest @ ..] = before {
        before = rest;
        while let ["-n" | "-c", _, rest @ ..] = before {
            before = rest;
        }
    }
    // Within a condition or after the sign of `sort -FIELD`, only the last part is replaced.
    let prefix = word.rsplit(['=', ',']).next().unwrap_or_default();
    let prefix =
        if before.last() == Some(&"sort") { prefix.trim_start_matches('-') } else { prefix };
    let mut found = match before {
        [] => spaced(COMMANDS.map(|(name, ..)| name)),
        ["help"] => spaced(COMMANDS.iter().map(|(name, ..)| *name).chain(["filters"])),
        ["job" | "explain" | "history"] => job_ids(prefix, look_up),
        ["node"] => node_names(look_up),
        ["partitions"] => spaced(["all"]),
        ["count"] => spaced(["jobs", "nodes"]),
        ["count", table, ..] => in_filter(table, &["by"], before, word, look_up),
        [table @ ("jobs" | "nodes" | "plan"), ..] => {
            in_filter(table, &["sort", "limit", "offset"], before, word, look_up)
        }
        _ => Vec::new(),
    };
    // A replacement is written to the terminal, and must remain one word.
    found.retain(|one| {
        one.starts_with(prefix)
            && escaped(one) == *one
            && !one.trim_end().contains([' ', '"', '\''])
    });
    found.sort();
    found.dedup();
    (line.len() - prefix.len(), found)
}

fn spaced<'a>(words: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    words.into_iter().map(|word| format!("{word} ")).collect()
}

fn in_filter(
    table: &str,
    keywords: &[&str],
    before: &[&str],
    word: &str,
    look_up: LookUp<'_>,
) -> Vec<String> {
    let of_nodes = table == "nodes";
    let fields = if of_nodes { inspect::node_fields() } else { inspect::job_fields() };
    let Some((field, value)) = word.split_once('=') else {
        return match before.last() {
            Some(&("sort" | "by")) => spaced(fields),
            Some(&("limit" | "offset")) => Vec::new(),
            _ => {
                let conditions = fields.iter().map(|field| format!("{field}="));
                conditions.chain(spaced(keywords.iter().copied())).collect()
            }
        };
    };
    match (field.trim_end_matches('!'), of_nodes) {
        ("state", true) => inspect::node_states().into_iter().map(str::to_owned).collect(),
        ("state", false) => inspect::job_states().into_iter().map(str::to_owned).collect(),
        ("name", true) | ("node", false) => node_names(look_up),
        ("id", false) => job_ids(value.rsplit(',').next().unwrap_or_default(), look_up),
        ("partition", _) => match look_up(&Query::Partitions { all: false }) {
            Some(Reply::Partitions { rows }) => rows.into_iter().map(|row| row.name).collect(),
            _ => Vec::new(),
        },
        (field, _) if GROUPED.contains(&field) => {
            let count = CountQuery { by: Some(field.to_owned()), ..CountQuery::default() };
            let query = if of_nodes { Query::CountNodes(count) } else { Query::CountJobs(count) };
            let Some(Reply::CountJobs(counts) | Reply::CountNodes(counts)) = look_up(&query) else {
                return Vec::new();
            };
            counts.groups.into_iter().map(|group| group.value).filter(|it| !it.is_empty()).collect()
        }
        _ => Vec::new(),
    }
}

/// The newest jobs whose IDs contain `prefix`.
fn job_ids(prefix: &str, look_up: LookUp<'_>) -> Vec<String> {
    let selection = Selection { search: prefix.to_owned(), ..Selection::default() };
    let list = ListQuery { selection, sort: String::from("-id"), offset: 0, limit: Some(PAGE_MAX) };
    match look_up(&Query::Jobs(list)) {
        Some(Reply::Jobs(page)) => page.rows.into_iter().map(|row| row.query_id).collect(),
        _ => Vec::new(),
    }
}

fn node_names(look_up: LookUp<'_>) -> Vec<String> {
    match look_up(&Query::NodeMap(Selection::default())) {
        Some(Reply::NodeMap(map)) => map.names,
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use flurm_query::inspect::NodeMap;

    use super::*;

    fn completed(line: &str) -> Vec<String> {
        let names = ["n1", "n2", "n\x1b[2J", "gpu1"].map(str::to_owned).to_vec();
        let map = Reply::NodeMap(NodeMap { names, ..NodeMap::default() });
        let (start, found) = complete(line, &mut |_| Some(map.clone()));
        found.iter().map(|word| format!("{}{word}", &line[..start])).collect()
    }

    #[test]
    fn completes_by_position() {
        assert_eq!(completed("expl"), ["explain "]);
        assert_eq!(completed("watch -n 1 count no"), ["watch -n 1 count nodes "]);
        assert_eq!(completed("jobs state=running,pen"), ["jobs state=running,pending"]);
        assert_eq!(completed("jobs sort -prio"), ["jobs sort -priority "]);
        assert_eq!(completed("count jobs acc"), ["count jobs account="]);
        assert_eq!(completed("node n"), ["node n1", "node n2"]);
        assert_eq!(completed("raft é"), [""; 0]);
    }
}
