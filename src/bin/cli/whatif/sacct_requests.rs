//! Reads a job's GRES, licenses, constraints and dependencies from sacct's cells.

use flurm_model::{JobSpec, Sharing};

use super::sacct_rows::Row;
use super::sacct_values::count;

/// TRES that measure the use of GPUs.
const USAGE: [&str; 2] = ["gpumem", "gpuutil"];

pub(super) fn add(spec: &mut JobSpec, row: &Row<'_>) {
    let list = row.get("ReqTRES").or(row.get("AllocTRES")).unwrap_or_default();
    let amounts = |kind: &'static str| {
        list.split(',').filter_map(move |entry| {
            let (name, amount) = entry.strip_prefix(kind)?.rsplit_once('=')?;
            Some((name, count(amount)?))
                .filter(|(name, amount)| *amount > 0 && !USAGE.contains(name))
        })
    };
    // `gres/gpu` also counts the units of `gres/gpu:a100`.
    let has_type = |name: &str| {
        amounts("gres/").any(|(other, _)| other.split_once(':').is_some_and(|(own, _)| own == name))
    };
    let gres = Vec::from_iter(amounts("gres/").filter(|(name, _)| !has_type(name)));
    let nodes = spec.size.nodes_min;
    let is_even = gres.iter().all(|(_, amount)| amount.is_multiple_of(nodes));
    let parts = if is_even { nodes } else { 1 };
    let text = joined(gres.iter().map(|(name, amount)| format!("gres/{name}:{}", amount / parts)));
    if text.is_some() {
        spec.size.nodes_max = Some(nodes);
        *if is_even { &mut spec.requests.tres_per_node } else { &mut spec.requests.tres_per_job } =
            text;
    }
    let counted = || joined(amounts("license/").map(|(name, amount)| format!("{name}:{amount}")));
    spec.requests.licenses = row.get("Licenses").map(str::to_owned).or_else(counted);
    spec.requests.dependency = row.get("SubmitLine").and_then(dependency).map(str::to_owned);
    spec.features = row.get("Constraints").map(str::to_owned);
    spec.sharing = (row.get("Exclusive") == Some("NODE")).then_some(Sharing::Exclusive);
}

fn joined(items: impl Iterator<Item = String>) -> Option<String> {
    items.reduce(|all, item| all + "," + &item)
}

/// The value of `--dependency` or `-d` in a command line.
fn dependency(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace().take_while(|word| !word.starts_with("--wrap"));
    let option = words.find(|word| word.starts_with("--dep") || word.starts_with("-d"))?;
    let attached = match option.strip_prefix("--") {
        Some(long) => long.split_once('=').map(|(_, value)| value),
        None => option.get(2..).filter(|value| !value.is_empty()),
    };
    attached.or_else(|| words.next()).map(|value| value.trim_matches(['"', '\'']))
}
