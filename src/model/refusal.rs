//! Refusals: request errors, with a Slurm errno, that are returned to the client.

use serde::{Deserialize, Serialize};

macro_rules! errnos {
    ($($(#[$doc:meta])* $name:ident = $number:literal,)*) => {
        /// The Slurm errnos that the state machine returns. Stored: append new variants.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Errno {
            $($(#[$doc])* $name,)*
        }

        impl Errno {
            /// The value in `slurm_errno.h`.
            pub const fn number(self) -> u32 {
                match self { $(Self::$name => $number,)* }
            }
        }
    };
}

errnos! {
    /// ESLURM_INVALID_PARTITION_NAME
    InvalidPartitionName = 2000,
    /// ESLURM_DEFAULT_PARTITION_NOT_SET
    DefaultPartitionNotSet = 2001,
    /// ESLURM_ACCESS_DENIED
    AccessDenied = 2002,
    /// ESLURM_REQUESTED_NODES_NOT_IN_PARTITION
    RequestedNodesNotInPartition = 2004,
    /// ESLURM_TOO_MANY_REQUESTED_CPUS
    TooManyRequestedCpus = 2005,
    /// ESLURM_INVALID_NODE_COUNT
    InvalidNodeCount = 2006,
    /// ESLURM_MAX_JOB_COUNT
    MaxJobCount = 2007,
    /// ESLURM_DUPLICATE_JOB_ID
    DuplicateJobId = 2011,
    /// ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE
    RequestedNodeConfigUnavailable = 2014,
    /// ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE
    RequestedPartConfigUnavailable = 2015,
    /// ESLURM_INVALID_JOB_ID
    InvalidJobId = 2017,
    /// ESLURM_INVALID_NODE_NAME
    InvalidNodeName = 2018,
    /// ESLURM_TRANSITION_STATE_NO_UPDATE
    TransitionStateNoUpdate = 2020,
    /// ESLURM_ALREADY_DONE
    AlreadyDone = 2021,
    /// ESLURM_JOB_PENDING
    JobPending = 2024,
    /// ESLURM_BAD_TASK_COUNT
    BadTaskCount = 2025,
    /// ESLURM_INVALID_NODE_STATE
    InvalidNodeState = 2028,
    /// ESLURM_INVALID_FEATURE
    InvalidFeature = 2029,
    /// ESLURM_NOT_SUPPORTED
    NotSupported = 2036,
    /// ESLURM_DISABLED
    Disabled = 2037,
    /// ESLURM_BATCH_ONLY
    BatchOnly = 2039,
    /// ESLURM_JOB_HELD
    JobHeld = 2042,
    /// ESLURM_INVALID_TASK_MEMORY
    InvalidTaskMemory = 2044,
    /// ESLURM_INVALID_TIME_LIMIT
    InvalidTimeLimit = 2051,
    /// ESLURM_INVALID_TIME_VALUE
    InvalidTimeValue = 2054,
    /// ESLURM_NODE_NOT_AVAIL
    NodeNotAvail = 2068,
    /// ESLURM_INVALID_CPU_COUNT
    InvalidCpuCount = 2069,
    /// ESLURM_PARTITION_NOT_AVAIL
    PartitionNotAvail = 2070,
    /// ESLURM_JOB_NOT_PENDING
    JobNotPending = 2073,
    /// ESLURM_PARTITION_IN_USE
    PartitionInUse = 2075,
    /// ESLURM_JOB_FINISHED
    JobFinished = 2084,
    /// ESLURM_JOB_NOT_RUNNING
    JobNotRunning = 2085,
    /// ESLURM_JOB_NOT_PENDING_NOR_RUNNING
    JobNotPendingNorRunning = 2086,
    /// ESLURM_INVALID_NICE
    InvalidNice = 2123,
    /// ESLURM_INVALID_TIME_MIN_LIMIT
    InvalidTimeMinLimit = 2124,
    /// ESLURM_JOB_SCRIPT_MISSING
    JobScriptMissing = 2009,
    /// ESLURM_PARTITION_DOWN
    PartitionDown = 2101,
    /// ESLURM_INVALID_NODE_STATE_TRANSITION
    InvalidNodeStateTransition = 2180,
    /// ESLURM_INVALID_ARRAY
    InvalidArray = 2081,
    /// ESLURM_DEPENDENCY
    Dependency = 2038,
    /// ESLURM_CIRCULAR_DEPENDENCY
    CircularDependency = 2071,
    /// ESLURM_NODES_BUSY
    NodesBusy = 2016,
    /// ESLURM_PORTS_BUSY
    PortsBusy = 2059,
    /// ESLURM_PORTS_INVALID
    PortsInvalid = 2060,
    /// ESLURM_BAD_DIST
    BadDist = 2023,
    /// ESLURM_STEP_LIMIT
    StepLimit = 2076,
    /// ESLURM_DUPLICATE_STEP_ID
    DuplicateStepId = 2110,
    /// ESLURM_ACTIVE_FEATURE_NOT_SUBSET
    ActiveFeatureNotSubset = 2031,
    /// ESLURM_INVALID_PREFER
    InvalidPrefer = 2133,
    /// ESLURM_USER_ID_MISSING
    UserIdMissing = 2010,
    /// ESLURM_JOB_NOT_SUSPENDED
    JobNotSuspended = 2087,
    /// ESLURM_INVALID_LICENSES
    InvalidLicenses = 2048,
    /// ESLURM_RESERVATION_ACCESS
    ReservationAccess = 2052,
    /// ESLURM_RESERVATION_INVALID
    ReservationInvalid = 2053,
    /// ESLURM_RESERVATION_BUSY
    ReservationBusy = 2055,
    /// ESLURM_RESERVATION_OVERLAP
    ReservationOverlap = 2058,
    /// ESLURM_RESERVATION_EMPTY
    ReservationEmpty = 2080,
    /// ESLURM_RESERVATION_NAME_DUP
    ReservationNameDup = 2082,
    /// ESLURM_INVALID_ACCOUNT
    InvalidAccount = 2045,
    /// ESLURM_INVALID_QOS
    InvalidQos = 2066,
    /// ESLURM_ACCOUNTING_POLICY
    AccountingPolicy = 2050,
    /// ESLURM_INVALID_GRES
    InvalidGres = 2072,
    /// ESLURM_NOT_HET_JOB_LEADER
    NotHetJobLeader = 2107,
    /// ESLURM_NOT_WHOLE_HET_JOB
    NotWholeHetJob = 2108,
    /// ESLURM_INVALID_MCS_LABEL
    InvalidMcsLabel = 2099,
    /// ESLURM_BATCH_CONSTRAINT
    BatchConstraint = 2114,
    /// ESLURM_REQUESTED_TOPO_CONFIG_UNAVAILABLE
    RequestedTopoConfigUnavailable = 2178,
    /// ESLURM_BURST_BUFFER_PERMISSION
    BurstBufferPermission = 2092,
    /// ESLURM_RESERVATION_NO_SKIP
    ReservationNoSkip = 2128,
    /// ESLURM_RESERVATION_USER_GROUP
    ReservationUserGroup = 2129,
    /// ESLURM_CANNOT_MODIFY_CRON_JOB
    CannotModifyCronJob = 2096,
    /// ESLURM_CANNOT_CANCEL_CRON_JOB
    CannotCancelCronJob = 2098,
    /// ESRCH
    NoSuchTrigger = 3,
    /// EAGAIN
    TryAgain = 11,
    /// ESLURM_TRIGGER_DUP
    TriggerDup = 2089,
    /// ESLURM_REBOOT_IN_PROGRESS
    RebootInProgress = 2120,
    /// ESLURM_PROLOG_RUNNING
    PrologRunning = 2061,
    /// `ESLURM_INVALID_WCKEY`.
    InvalidWcKey = 2057,
    /// ESLURM_INVALID_CLUSTER_FEATURE
    InvalidClusterFeature = 7102,
    /// ESLURM_JOB_NOT_FEDERATED
    JobNotFederated = 7103,
    /// ESLURM_INVALID_CLUSTER_NAME
    InvalidClusterName = 7104,
    /// ESLURM_FED_JOB_LOCK
    FederationLock = 7105,
    /// ESLURM_FED_NO_VALID_CLUSTERS
    NoValidClusters = 7106,
    /// ESLURM_SUBMISSIONS_DISABLED
    SubmissionsDisabled = 2105,
    /// `SLURM_ERROR`.
    Unspecified = 0xffff_ffff,
    /// `ESLURM_INSUFFICIENT_GRES`.
    InsufficientGres = 2134,
    /// `ESLURM_BAD_THREAD_PER_CORE`.
    BadThreadPerCore = 2132,
    /// `ESLURM_INVALID_TRES`.
    InvalidTres = 2115,
    /// `ESLURM_INVALID_GRES_TYPE`.
    InvalidGresType = 2119,
    /// `ESLURM_EXTERN_ONLY`.
    ExternOnly = 2186,
    /// `ESLURM_JOB_MISSING_REQUIRED_PARTITION_GROUP`. Since cluster version 22.
    MissingPartitionGroup = 2003,
}

/// The reason a request was refused, returned to the client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The Slurm errno.
    pub errno: Errno,
    /// Detail for the user, such as the violated limit or the closest fit; may be empty.
    pub text: String,
}

impl Refusal {
    /// A refusal with a detail message.
    pub fn new(errno: Errno, text: impl Into<String>) -> Self {
        Self { errno, text: text.into() }
    }
}

impl From<Errno> for Refusal {
    fn from(errno: Errno) -> Self {
        Self { errno, text: String::new() }
    }
}
