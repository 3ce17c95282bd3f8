//! Access control of the metrics (slurm.conf(5): `MetricsAuthUsers`, `MetricsParameters`).

use flurm_conf::{Conf, FlurmConf, Parameters};

/// The access rule of everything under `/metrics`. Metrics are not filtered by user: a caller gets
/// all of them or none.
#[derive(Clone, Copy, Debug)]
pub struct MetricsAccess<'a> {
    conf: &'a Conf,
}

impl<'a> MetricsAccess<'a> {
    /// The rule that `conf` sets.
    pub fn of(conf: &'a Conf) -> Self {
        Self { conf }
    }

    /// Whether `MetricsType`, or `Metrics` in flurm.conf, enables the metrics.
    pub fn is_enabled(self, flurm: &FlurmConf) -> bool {
        let name = self.conf.text("MetricsType");
        let known = ["metrics/openmetrics", "openmetrics"];
        flurm.metrics || known.iter().any(|known| name.eq_ignore_ascii_case(known))
    }

    /// Whether only root, SlurmUser and the users that [`Self::lists`] may read them.
    pub fn needs_token(self) -> bool {
        let parameters = || Parameters(self.conf.text("MetricsParameters").to_owned());
        !self.conf.text("MetricsAuthUsers").is_empty()
            || self.conf.private_data != 0 && !parameters().has("ignore_private_data")
    }

    /// Whether `MetricsAuthUsers` names this user.
    pub fn lists(self, user_name: &str) -> bool {
        let names = self.conf.text("MetricsAuthUsers").split(',').map(str::trim);
        names.filter(|name| !name.is_empty()).any(|name| name == user_name)
    }
}
