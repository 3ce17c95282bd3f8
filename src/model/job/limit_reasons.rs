//! The pending reasons that association and QOS limits cause.

use crate::Reason;

impl Reason {
    /// Whether an association or QOS limit causes it.
    pub fn is_limit(self) -> bool {
        ["Assoc", "QOSGrp", "QOSMax", "QOSMin"].iter().any(|prefix| self.text().starts_with(prefix))
            || ["PerAccount", "RunMinsPerUser"].iter().any(|suffix| self.text().ends_with(suffix))
    }

    /// Whether it is a limit that is checked after nodes are selected.
    pub fn follows_selection(self) -> bool {
        self.is_limit()
            && !matches!(
                self,
                Self::AssocGrpJobs
                    | Self::AssocGrpWall
                    | Self::AssocMaxJobs
                    | Self::AssocMaxWall
                    | Self::QosGrpJobs
                    | Self::QosGrpWall
                    | Self::QosMaxJobsPerUser
                    | Self::QosMaxJobsPerAccount
                    | Self::QosMaxWall
            )
    }
}
