//! Applying runtime overrides to the cluster.

use flurm_base::Time;

use super::{Tune, Tuning};
use crate::cluster::apply::Outcome;
use crate::{Cluster, Reply};

impl Cluster {
    /// The current runtime overrides.
    pub fn tuning(&self) -> &Tuning {
        &self.tuning
    }

    pub(crate) fn tune(&mut self, at: Time, tune: Tune) -> Outcome {
        self.tuning = self.tuning.with(tune);
        self.apply_tuning();
        self.updated.config = self.updated.config.max(at);
        Ok(Reply::Done)
    }

    /// Writes the overrides into the settings.
    pub(crate) fn apply_tuning(&mut self) {
        if let (Some(factor), Some(rules)) = (self.tuning.dampening, &mut self.settings.priority) {
            rules.dampening = factor;
        }
    }
}
