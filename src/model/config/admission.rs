//! Size limits that the leader checks before it proposes a request.

use serde::{Deserialize, Serialize};

/// Configurable admission limits. `None` selects the default, as in state stored before format 13.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionLimits {
    /// `SchedulerParameters=max_script_size`, bytes.
    pub script_bytes: Option<u64>,
    /// `SchedulerParameters=max_submit_line_size`, bytes.
    pub submit_line_bytes: Option<u64>,
    /// `MaxJobDataMB` in bytes: the data of all job records.
    pub job_data_bytes: Option<u64>,
    /// `MaxUserJobDataMB` in bytes: the data of one user's job records.
    pub user_job_data_bytes: Option<u64>,
}
