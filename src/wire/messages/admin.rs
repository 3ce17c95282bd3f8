//! Operators' requests: logging, rebooting, notices, triggers, tokens.

use crate::{List, NO_VAL, StepId, Wire};

/// Sets the log level. 1010, and 1013 for the scheduler log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct DebugLevel {
    /// 0 quiet … 9 debug5.
    pub debug_level: u32,
}

/// Changes `DebugFlags`. 1014.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct DebugFlags {
    /// Flags to clear.
    pub debug_flags_minus: u64,
    /// Flags to set.
    pub debug_flags_plus: u64,
}

/// Reboots nodes. 1015.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct RebootNodes {
    /// Features to activate.
    pub features: Option<String>,
    /// Reboot flags, such as ASAP.
    pub flags: u16,
    /// The state afterwards.
    #[wire(default = NO_VAL)]
    pub next_state: u32,
    /// The nodes.
    pub node_list: Option<String>,
    /// Name of the configured power action.
    #[wire(since = V26_05)]
    pub power_action_name: Option<String>,
    /// Reason to record on the nodes.
    pub reason: Option<String>,
}

/// Changes the power saving exclusions. 1025 nodes, 1026 partitions, 1027 states; 23.02 and later.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct SuspendExceptions {
    /// The change.
    pub update_str: Option<String>,
    /// Whether it replaces, adds or removes.
    pub mode: u32,
}

/// Sets `FairShareDampeningFactor`. 1023.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct DampeningFactor {
    /// The factor.
    pub dampening_factor: u16,
}

/// Requests a signed certificate. 2300, 24.11 and later.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct TlsCertRequest {
    /// The certificate signing request.
    pub csr: Option<String>,
    /// The node that the certificate is for.
    pub node_name: Option<String>,
    /// Token that authorizes the request.
    pub token: Option<String>,
}

/// A signed certificate. 2301, 24.11 and later.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct TlsCertResponse {
    /// The certificate.
    pub signed_cert: Option<String>,
}

/// Shows a text to a job's user. 4022.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct JobNotify {
    /// The job or step.
    pub step_id: StepId,
    /// The text.
    pub message: Option<String>,
}

/// Event triggers. 2017, 2018, 2019, 2020, 2030.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct Triggers {
    /// The triggers.
    pub triggers: Vec<Trigger>,
}

/// One event trigger.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct Trigger {
    /// Whether it stays after it fired.
    pub flags: u16,
    /// Trigger ID.
    pub trig_id: u32,
    /// Type of the watched resource: job, node, controller and so on.
    pub res_type: u16,
    /// Name or ID of the watched resource.
    pub res_id: Option<String>,
    /// The events.
    pub trig_type: u32,
    /// Controller index.
    pub control_inx: u32,
    /// Seconds before or after, plus 0x8000.
    pub offset: u16,
    /// Its owner.
    pub user_id: u32,
    /// Program to run.
    pub program: Option<String>,
}

/// Requests a token. 5039.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct TokenRequest {
    /// Lifetime, in seconds.
    pub lifespan: u32,
    /// The user to issue the token for.
    pub username: Option<String>,
}

/// A token. 5040.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct TokenResponse {
    /// The token.
    pub token: Option<String>,
}

/// Queries the controller's cache of associations, users and QOS. 2043.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct AssocMgrInfoRequest {
    /// Only these accounts.
    pub acct_list: List<String>,
    /// Selects the record types to return.
    pub flags: u32,
    /// Only these QOS.
    pub qos_list: List<String>,
    /// Only these users.
    pub user_list: List<String>,
}
