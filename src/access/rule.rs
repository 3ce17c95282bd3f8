//! The types of the permission table.

use flurm_wire::Errno;

use crate::table;

/// Privilege level. Each level includes the ones before it. Nodes have no associations, so there a
/// caller is either a user or SlurmUser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// No privileges beyond the user's own jobs.
    User,
    /// May view and modify all jobs, and manage reservations (`AdminLevel=Operator`).
    Operator,
    /// May modify nodes and partitions, and reboot nodes (`AdminLevel=Administrator`).
    Administrator,
    /// Root or SlurmUser: may submit as other users and send privileged RPCs to nodes.
    SlurmUser,
}

/// A socket on which a daemon serves requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// `SlurmctldPort`.
    Controller,
    /// `SlurmdPort`.
    Node,
    /// A step daemon's socket for Slurm's stepd API.
    StepdApi,
    /// A step daemon's control socket.
    StepdControl,
}

impl Endpoint {
    /// The rules of all requests that are served here.
    pub const fn rules(self) -> &'static [Rule] {
        match self {
            Self::Controller => table::CONTROLLER,
            Self::Node => table::NODE,
            Self::StepdApi => table::STEPD_API,
            Self::StepdControl => table::STEPD_CONTROL,
        }
    }

    /// Returns the rule of a request type; `None` if the request must be refused.
    pub fn rule(self, request: impl Into<i32>) -> Option<&'static Rule> {
        let request = request.into();
        self.rules().iter().find(|rule| rule.request == request)
    }
}

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The request type on the wire.
    pub request: i32,
    /// The name of the request type.
    pub name: &'static str,
    /// The authorized senders.
    pub senders: Senders,
    /// A part of the request that needs more privilege than the rest.
    pub option: Option<PrivilegedOption>,
}

impl Rule {
    /// Performs the part of the rule that needs no object. `uses_option` says whether the request
    /// uses [`Self::option`].
    ///
    /// # Errors
    /// Slurm's error for a caller whose level is too low.
    pub fn check_level(&self, level: Level, uses_option: bool) -> Result<(), Errno> {
        match (self.senders, self.option) {
            (Senders::AtLeast(least, errno), _) if level < least => Err(errno),
            (_, Some(option)) if uses_option && level < option.level => Err(option.errno),
            _ => Ok(()),
        }
    }
}

/// The callers that a rule admits. Each [`Errno`] is the reply to all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Senders {
    /// Every authenticated user.
    Anyone,
    /// Callers of this level or a higher one.
    AtLeast(Level, Errno),
    /// Callers that pass a check in the request's handler.
    Checked(Check, Errno),
    /// Every authenticated user, but the reply omits what `PrivateData` hides.
    Filtered(Private),
}

/// A part of a request that only privileged callers may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrivilegedOption {
    /// The name of the option, as the documentation shows it.
    pub name: &'static str,
    /// The lowest level that may use it.
    pub level: Level,
    /// The reply to other callers.
    pub errno: Errno,
}

/// A permission check that depends on the request's object or on the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The owner, and nobody else.
    Owner,
    /// The owner or root.
    OwnerOrRoot,
    /// The owner, SlurmUser or root.
    OwnerOrSlurmUser,
    /// The owner or an operator.
    OwnerOrOperator,
    /// The job's owner, a coordinator of its account, or an operator.
    JobManager,
    /// A coordinator of the job's account, or an operator.
    Coordinator,
    /// A user to whom the job is visible under `PrivateData=jobs`.
    JobViewer,
    /// Operators, and others unless `PrivateData` has this value.
    UnlessPrivate(Private),
    /// Operators and, with `enable_user_top`, the job's owner.
    Top,
    /// SlurmUser and, with `allow_user_triggers` where SlurmUser is root, any user.
    Triggers,
    /// Operators and, with `Flags=USER_DELETE` or `user_resv_delete`, the reservation's users.
    ReservationUser,
    /// Any user if `enable_configless` is set, otherwise nobody.
    Configless,
}

/// The values of `PrivateData` that concern the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Private {
    /// `jobs`.
    Jobs,
    /// `nodes`.
    Nodes,
    /// `partitions`.
    Partitions,
    /// `reservations`.
    Reservations,
    /// `usage`.
    Usage,
}
