//! TRES in Slurm's readable form, such as `cpu=4,mem=1000M,node=1,billing=4,gres/gpu=1`.

use std::fmt::Write;

use flurm_model::{Amounts, BUILT_IN_TRES, GresHeld, PartitionName};

use crate::view::context::ViewContext;

impl ViewContext<'_> {
    /// The built-in TRES and those of `AccountingStorageTRES`.
    pub(crate) fn tracked(&self) -> impl Iterator<Item = &str> {
        let added = self.cluster.settings().accounting.tres.iter().map(String::as_str);
        BUILT_IN_TRES.into_iter().chain(added)
    }

    /// Whether GRES and licenses can affect the TRES that are shown for a partition's jobs.
    pub(crate) fn counts_all_tres(&self, partition: &PartitionName) -> bool {
        let has_weights =
            self.cluster.partition(partition).is_some_and(|one| one.conf.billing_weights.is_some());
        has_weights || !self.cluster.settings().accounting.tres.is_empty()
    }

    /// Formats the TRES of a step, which are never billed. CPUs and memory appear even if 0.
    pub(crate) fn step_tres<'g>(
        &self,
        cpus: u32,
        memory_mb: u64,
        nodes: u32,
        gres: impl IntoIterator<Item = &'g GresHeld>,
    ) -> String {
        let mut all = Amounts { nodes: nodes.into(), ..Amounts::default() };
        gres.into_iter()
            .for_each(|held| all.add_gres(&held.name, held.kind.as_deref(), held.count));
        let memory = if memory_mb == 0 { "0".to_owned() } else { megabytes(memory_mb) };
        format!("cpu={cpus},mem={memory},{}", self.tres_text(&all))
    }

    /// Formats the tracked TRES of which there is any.
    pub(crate) fn tres_text(&self, amounts: &Amounts) -> String {
        let mut text = String::with_capacity(48);
        for (name, count) in
            self.tracked().map(|name| (name, amounts.of(name))).filter(|(_, count)| *count > 0)
        {
            let comma = if text.is_empty() { "" } else { "," };
            // Writing to a string cannot fail.
            let _ = match name {
                "mem" => write!(text, "{comma}mem={}", megabytes(count)),
                _ => write!(text, "{comma}{name}={count}"),
            };
        }
        text
    }
}

/// Formats megabytes in the largest unit that represents them exactly, or with a half.
fn megabytes(mb: u64) -> String {
    let units = ["M", "G", "T", "P"];
    let (mut value, mut unit) = (mb, 0);
    while value >= 1024 && value.is_multiple_of(512) && unit + 1 < units.len() {
        unit += 1;
        if !value.is_multiple_of(1024) {
            return format!("{}.50{}", value / 1024, units[unit]);
        }
        value /= 1024;
    }
    format!("{value}{}", units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_shown_in_the_largest_exact_unit() {
        assert_eq!(
            [1000, 2048, 1536, 1537, 3 << 20].map(megabytes),
            ["1000M", "2G", "1.50G", "1537M", "3T"]
        );
    }
}
