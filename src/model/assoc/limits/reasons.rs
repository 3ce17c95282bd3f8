//! Slurm's reason for each kind of limit and resource (acct_policy.c, `_get_tres_state_reason`).

use crate::Reason;

/// Reasons by TRES: CPU, memory, node, billing, GRES, license, other.
pub(crate) type Row = [Reason; 7];

/// Reasons by the kind of limit.
pub(crate) struct ReasonTable {
    pub(crate) grp: Row,
    pub(crate) grp_mins: Row,
    pub(crate) grp_run_mins: Row,
    pub(crate) per_job: Row,
    pub(crate) per_node: Row,
    pub(crate) mins_per_job: Row,
    pub(crate) per_user: Row,
    pub(crate) per_account: Row,
    pub(crate) least: Row,
}

/// Reasons for association limits.
pub(crate) const ASSOC: ReasonTable = ReasonTable {
    grp: [
        Reason::AssocGrpCpu,
        Reason::AssocGrpMemory,
        Reason::AssocGrpNode,
        Reason::AssocGrpBilling,
        Reason::AssocGrpGres,
        Reason::AssocGrpLicense,
        Reason::AssocGrpOther,
    ],
    grp_mins: [
        Reason::AssocGrpCpuMinutes,
        Reason::AssocGrpMemoryMinutes,
        Reason::AssocGrpNodeMinutes,
        Reason::AssocGrpBillingMinutes,
        Reason::AssocGrpGresMinutes,
        Reason::AssocGrpLicenseMinutes,
        Reason::AssocGrpOtherMinutes,
    ],
    grp_run_mins: [
        Reason::AssocGrpCpuRunMinutes,
        Reason::AssocGrpMemoryRunMinutes,
        Reason::AssocGrpNodeRunMinutes,
        Reason::AssocGrpBillingRunMinutes,
        Reason::AssocGrpGresRunMinutes,
        Reason::AssocGrpLicenseRunMinutes,
        Reason::AssocGrpOtherRunMinutes,
    ],
    per_job: [
        Reason::AssocMaxCpuPerJob,
        Reason::AssocMaxMemoryPerJob,
        Reason::AssocMaxNodePerJob,
        Reason::AssocMaxBillingPerJob,
        Reason::AssocMaxGresPerJob,
        Reason::AssocMaxLicensePerJob,
        Reason::AssocMaxOtherPerJob,
    ],
    per_node: [
        Reason::AssocMaxCpuPerNode,
        Reason::AssocMaxMemoryPerNode,
        Reason::AssocMaxOtherPerNode,
        Reason::AssocMaxBillingPerNode,
        Reason::AssocMaxGresPerNode,
        Reason::AssocMaxOtherPerNode,
        Reason::AssocMaxOtherPerNode,
    ],
    mins_per_job: [
        Reason::AssocMaxCpuMinutesPerJob,
        Reason::AssocMaxMemoryMinutesPerJob,
        Reason::AssocMaxNodeMinutesPerJob,
        Reason::AssocMaxBillingMinutesPerJob,
        Reason::AssocMaxGresMinutesPerJob,
        Reason::AssocMaxLicenseMinutesPerJob,
        Reason::AssocMaxOtherMinutesPerJob,
    ],
    // These limits exist only for a QOS.
    per_user: [Reason::AssocMaxOtherPerJob; 7],
    per_account: [Reason::AssocMaxOtherPerJob; 7],
    least: [Reason::AssocMaxOtherPerJob; 7],
};
/// Reasons for QOS limits.
pub(crate) const QOS: ReasonTable = ReasonTable {
    grp: [
        Reason::QosGrpCpu,
        Reason::QosGrpMemory,
        Reason::QosGrpNode,
        Reason::QosGrpBilling,
        Reason::QosGrpGres,
        Reason::QosGrpLicense,
        Reason::QosGrpOther,
    ],
    grp_mins: [
        Reason::QosGrpCpuMinutes,
        Reason::QosGrpMemoryMinutes,
        Reason::QosGrpNodeMinutes,
        Reason::QosGrpBillingMinutes,
        Reason::QosGrpGresMinutes,
        Reason::QosGrpLicenseMinutes,
        Reason::QosGrpOtherMinutes,
    ],
    grp_run_mins: [
        Reason::QosGrpCpuRunMinutes,
        Reason::QosGrpMemoryRunMinutes,
        Reason::QosGrpNodeRunMinutes,
        Reason::QosGrpBillingRunMinutes,
        Reason::QosGrpGresRunMinutes,
        Reason::QosGrpLicenseRunMinutes,
        Reason::QosGrpOtherRunMinutes,
    ],
    per_job: [
        Reason::QosMaxCpuPerJob,
        Reason::QosMaxMemoryPerJob,
        Reason::QosMaxNodePerJob,
        Reason::QosMaxBillingPerJob,
        Reason::QosMaxGresPerJob,
        Reason::QosMaxLicensePerJob,
        Reason::QosMaxOtherPerJob,
    ],
    per_node: [
        Reason::QosMaxCpuPerNode,
        Reason::QosMaxMemoryPerNode,
        Reason::QosMaxOtherPerNode,
        Reason::QosMaxBillingPerNode,
        Reason::QosMaxGresPerNode,
        Reason::QosMaxOtherPerNode,
        Reason::QosMaxOtherPerNode,
    ],
    mins_per_job: [
        Reason::QosMaxCpuMinutesPerJob,
        Reason::QosMaxMemoryMinutesPerJob,
        Reason::QosMaxNodeMinutesPerJob,
        Reason::QosMaxBillingMinutesPerJob,
        Reason::QosMaxGresMinutesPerJob,
        Reason::QosMaxLicenseMinutesPerJob,
        Reason::QosMaxOtherMinutesPerJob,
    ],
    per_user: [
        Reason::QosMaxCpuPerUser,
        Reason::QosMaxMemoryPerUser,
        Reason::QosMaxNodePerUser,
        Reason::QosMaxBillingPerUser,
        Reason::QosMaxGresPerUser,
        Reason::QosMaxLicensePerUser,
        Reason::QosMaxOtherPerUser,
    ],
    per_account: [
        Reason::QosMaxCpuPerAccount,
        Reason::QosMaxMemoryPerAccount,
        Reason::QosMaxNodePerAccount,
        Reason::QosMaxBillingPerAccount,
        Reason::QosMaxGresPerAccount,
        Reason::QosMaxLicensePerAccount,
        Reason::QosMaxOtherPerAccount,
    ],
    least: [
        Reason::QosMinCpu,
        Reason::QosMinMemory,
        Reason::QosMinNode,
        Reason::QosMinBilling,
        Reason::QosMinGres,
        Reason::QosMinLicense,
        Reason::QosMinOther,
    ],
};
/// Reasons for `MaxTRESRunMinsPerAccount` of a QOS.
pub(crate) const RUN_MINS_PER_ACCOUNT: Row = [
    Reason::QosMaxCpuRunMinutesPerAccount,
    Reason::QosMaxMemoryRunMinutesPerAccount,
    Reason::QosMaxNodeRunMinutesPerAccount,
    Reason::QosMaxBillingRunMinutesPerAccount,
    Reason::QosMaxGresRunMinutesPerAccount,
    Reason::QosMaxLicenseRunMinutesPerAccount,
    Reason::QosMaxOtherRunMinutesPerAccount,
];
/// Reasons for `MaxTRESRunMinsPerUser` of a QOS.
pub(crate) const RUN_MINS_PER_USER: Row = [
    Reason::QosMaxCpuRunMinutesPerUser,
    Reason::QosMaxMemoryRunMinutesPerUser,
    Reason::QosMaxNodeRunMinutesPerUser,
    Reason::QosMaxBillingRunMinutesPerUser,
    Reason::QosMaxGresRunMinutesPerUser,
    Reason::QosMaxLicenseRunMinutesPerUser,
    Reason::QosMaxOtherRunMinutesPerUser,
];

/// The reason for one resource of a row.
pub(crate) fn reason_for(row: &Row, resource: &str) -> Reason {
    match resource {
        "cpu" => row[0],
        "mem" => row[1],
        "node" => row[2],
        "billing" => row[3],
        name if name.starts_with("gres/") => row[4],
        name if name.starts_with("license/") => row[5],
        _ => row[6],
    }
}
