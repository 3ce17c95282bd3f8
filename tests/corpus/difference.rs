//! Differences between Slurm and FLURM, by the stage that decides the value.

use std::collections::BTreeMap;

/// A stage in the life of a job, earliest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Acceptance, and the resolved request.
    Admission,
    /// Whether the job starts, and its nodes, cores, memory and devices.
    Allocation,
    /// What the job record and the allocation reply derive from the allocation.
    View,
    /// The batch script's variables and CPUs.
    Batch,
    /// A step's acceptance, layout, credential and record.
    Step,
    /// Each task's variables and CPUs.
    Task,
}

impl Stage {
    pub(crate) const ALL: [Self; 6] =
        [Self::Admission, Self::Allocation, Self::View, Self::Batch, Self::Step, Self::Task];

    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Difference {
    pub(crate) stage: Stage,
    pub(crate) field: String,
    /// The job, step or task.
    pub(crate) subject: String,
    pub(crate) slurm: String,
    pub(crate) flurm: String,
}

/// The first difference in each field of one case, in the order of occurrence.
#[derive(Clone, Debug, Default)]
pub(crate) struct Differences(pub(crate) Vec<Difference>);

impl Differences {
    /// Compares one field, and returns whether it agrees.
    pub(crate) fn field(
        &mut self,
        (stage, subject): (Stage, &str),
        field: &str,
        slurm: &str,
        flurm: &str,
    ) -> bool {
        let is_same = |known: &Difference| known.stage == stage && known.field == field;
        if slurm != flurm && !self.0.iter().any(is_same) {
            let [field, subject, slurm, flurm] = [field, subject, slurm, flurm].map(str::to_owned);
            self.0.push(Difference { stage, field, subject, slurm, flurm });
        }
        slurm == flurm
    }

    /// Compares every field that either side has, and returns whether all agree.
    pub(crate) fn fields<V: AsRef<str> + PartialEq>(
        &mut self,
        place: (Stage, &str),
        slurm: &BTreeMap<&str, V>,
        flurm: &BTreeMap<&str, V>,
    ) -> bool {
        if slurm == flurm {
            return true;
        }
        for name in slurm.keys().chain(flurm.keys().filter(|name| !slurm.contains_key(*name))) {
            let [slurm, flurm] = [slurm, flurm].map(|of| of.get(name).map_or("(unset)", V::as_ref));
            self.field(place, name, slurm, flurm);
        }
        false
    }

    /// Returns the first difference of the earliest stage.
    pub(crate) fn earliest(&self) -> Option<&Difference> {
        self.0.iter().min_by_key(|difference| difference.stage)
    }
}
