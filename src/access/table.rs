//! The permission table. `docs/reference/permissions.md` is generated from it.

use flurm_wire::{Errno, names};

use crate::Check::{
    Configless, Coordinator, JobManager, JobViewer, Owner, OwnerOrOperator, OwnerOrRoot,
    OwnerOrSlurmUser, ReservationUser, Top, Triggers, UnlessPrivate,
};
use crate::Level::{Administrator, Operator, SlurmUser};
use crate::Private::{Jobs, Nodes, Partitions, Reservations, Usage};
use crate::Senders::{Anyone, AtLeast, Checked, Filtered};
use crate::stepd::{api, control};
use crate::{PrivilegedOption, Rule, Senders};

const DENIED: Errno = Errno::ESLURM_ACCESS_DENIED;
const INVALID_USER: Errno = Errno::ESLURM_USER_ID_MISSING;
const INVALID_JOB: Errno = Errno::ESLURM_INVALID_JOB_ID;
const BAD_CREDENTIAL: Errno = Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
const NO_CONFIGLESS: Errno = Errno::ESLURM_CONFIGLESS_DISABLED;
/// The reply is that for an object which does not exist.
const NO_ERROR: Errno = Errno::SLURM_SUCCESS;
pub(crate) const EPERM: Errno = Errno(1);
pub(crate) const EACCES: Errno = Errno(13);
/// Messages between controllers and nodes.
const DAEMONS: Senders = AtLeast(SlurmUser, INVALID_USER);

/// Builds rules from `REQUEST => senders` and an optional `"option" => level, errno`.
macro_rules! rules {
    (@option) => { None };
    (@option $name:literal $level:ident $errno:ident) => {
        Some(PrivilegedOption { name: $name, level: $level, errno: $errno })
    };
    ($types:ident:
        $($request:ident => $senders:expr $(, $option:literal => $level:ident, $errno:ident)?;)*
    ) => {
        &[$(Rule {
            request: $types::$request as i32,
            name: stringify!($request),
            senders: $senders,
            option: rules!(@option $($option $level $errno)?),
        },)*]
    };
}

/// Source: slurmctld's `proc_req.c` and the functions that its handlers call.
pub(crate) const CONTROLLER: &[Rule] = rules! { names:
    // Submission. The owner is the user that the request names.
    REQUEST_SUBMIT_BATCH_JOB => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_SUBMIT_BATCH_HET_JOB => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_RESOURCE_ALLOCATION => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_HET_JOB_ALLOCATION => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_JOB_WILL_RUN => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_UPDATE_CRONTAB => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_CRONTAB => Checked(OwnerOrOperator, INVALID_USER);
    // Job control.
    REQUEST_UPDATE_JOB => Checked(JobManager, INVALID_USER),
        "acting as another user" => Administrator, INVALID_USER;
    REQUEST_KILL_JOB => Checked(JobManager, DENIED);
    REQUEST_KILL_JOBS => Checked(JobManager, DENIED),
        "`--admin-comment`" => Administrator, INVALID_USER;
    REQUEST_JOB_REQUEUE => Checked(JobManager, DENIED);
    REQUEST_SUSPEND => Checked(Coordinator, DENIED);
    REQUEST_TOP_JOB => Checked(Top, DENIED);
    REQUEST_JOB_NOTIFY => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_COMPLETE_JOB_ALLOCATION => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_JOB_SBCAST_CRED => Checked(Owner, INVALID_USER);
    // Steps.
    REQUEST_JOB_STEP_CREATE => Checked(Owner, DENIED);
    REQUEST_CANCEL_JOB_STEP => Checked(JobManager, DENIED);
    REQUEST_UPDATE_JOB_STEP => Checked(JobManager, INVALID_USER);
    REQUEST_STEP_COMPLETE => Checked(OwnerOrSlurmUser, INVALID_USER);
    // Queries about jobs.
    REQUEST_JOB_INFO => Filtered(Jobs);
    REQUEST_JOB_USER_INFO => Filtered(Jobs);
    REQUEST_JOB_STATE => Filtered(Jobs);
    REQUEST_JOB_STEP_INFO => Filtered(Jobs);
    REQUEST_PRIORITY_FACTORS => Filtered(Jobs);
    REQUEST_BURST_BUFFER_INFO => Filtered(Jobs);
    REQUEST_JOB_INFO_SINGLE => Checked(JobViewer, INVALID_JOB);
    REQUEST_JOB_ALLOCATION_INFO => Checked(JobViewer, DENIED);
    REQUEST_HET_JOB_ALLOC_INFO => Checked(JobViewer, DENIED);
    REQUEST_STEP_LAYOUT => Checked(JobViewer, DENIED);
    REQUEST_RESOURCE_LAYOUT => Checked(OwnerOrOperator, INVALID_USER);
    REQUEST_BATCH_SCRIPT => Checked(OwnerOrOperator, INVALID_USER);
    REQUEST_JOB_READY => Anyone;
    REQUEST_JOB_END_TIME => Anyone;
    // Other queries.
    REQUEST_NODE_INFO => Checked(UnlessPrivate(Nodes), DENIED);
    REQUEST_NODE_INFO_SINGLE => Checked(UnlessPrivate(Nodes), DENIED);
    REQUEST_PARTITION_INFO => Checked(UnlessPrivate(Partitions), DENIED);
    REQUEST_RESERVATION_INFO => Filtered(Reservations);
    REQUEST_SHARE_INFO => Filtered(Usage);
    REQUEST_ASSOC_MGR_INFO => Filtered(Usage);
    REQUEST_STATS_INFO => Anyone,
        "resetting" => Operator, DENIED;
    REQUEST_PING => Anyone;
    REQUEST_CONTROL_STATUS => Anyone;
    REQUEST_BUILD_INFO => Anyone;
    REQUEST_LICENSE_INFO => Anyone;
    REQUEST_TOPO_INFO => Anyone;
    REQUEST_TOPO_CONFIG => Anyone;
    REQUEST_NODE_ALIAS_ADDRS => Anyone;
    REQUEST_FED_INFO => Anyone;
    REQUEST_FRONT_END_INFO => Anyone;
    REQUEST_TRIGGER_GET => Anyone;
    REQUEST_BURST_BUFFER_STATUS => Anyone;
    REQUEST_CONFIG => Checked(Configless, NO_CONFIGLESS),
        "the files of nodes" => SlurmUser, INVALID_USER;
    REQUEST_AUTH_TOKEN => Checked(OwnerOrSlurmUser, INVALID_USER);
    // Administration.
    REQUEST_CREATE_RESERVATION => AtLeast(Operator, INVALID_USER);
    REQUEST_UPDATE_RESERVATION => Checked(ReservationUser, INVALID_USER),
        "anything but `Skip`" => Operator, INVALID_USER;
    REQUEST_DELETE_RESERVATION => Checked(ReservationUser, INVALID_USER);
    REQUEST_TRIGGER_SET => Checked(Triggers, DENIED);
    REQUEST_TRIGGER_CLEAR => Checked(OwnerOrRoot, DENIED);
    REQUEST_CREATE_NODE => AtLeast(Administrator, INVALID_USER);
    REQUEST_UPDATE_NODE => AtLeast(Administrator, INVALID_USER);
    REQUEST_DELETE_NODE => AtLeast(Administrator, INVALID_USER);
    REQUEST_CREATE_PARTITION => AtLeast(Administrator, INVALID_USER);
    REQUEST_UPDATE_PARTITION => AtLeast(Administrator, INVALID_USER);
    REQUEST_DELETE_PARTITION => AtLeast(Administrator, INVALID_USER);
    REQUEST_RECONFIGURE => AtLeast(Administrator, INVALID_USER);
    ACCOUNTING_UPDATE_MSG => AtLeast(Administrator, EACCES);
    ACCOUNTING_FIRST_REG => AtLeast(Administrator, EACCES);
    ACCOUNTING_REGISTER_CTLD => AtLeast(Administrator, EACCES);
    REQUEST_SHUTDOWN => AtLeast(Administrator, INVALID_USER);
    REQUEST_TAKEOVER => AtLeast(Administrator, INVALID_USER);
    REQUEST_REBOOT_NODES => AtLeast(Administrator, EACCES);
    REQUEST_SET_DEBUG_LEVEL => AtLeast(Administrator, EACCES);
    REQUEST_SET_DEBUG_FLAGS => AtLeast(Administrator, EACCES);
    REQUEST_SET_SCHEDLOG_LEVEL => AtLeast(Administrator, EACCES);
    REQUEST_SET_FS_DAMPENING_FACTOR => AtLeast(Administrator, EACCES);
    REQUEST_SET_SUSPEND_EXC_NODES => AtLeast(Administrator, EACCES);
    REQUEST_SET_SUSPEND_EXC_PARTS => AtLeast(Administrator, EACCES);
    REQUEST_SET_SUSPEND_EXC_STATES => AtLeast(Administrator, EACCES);
    // Reports of nodes.
    MESSAGE_NODE_REGISTRATION_STATUS => DAEMONS;
    MESSAGE_EPILOG_COMPLETE => DAEMONS;
    REQUEST_COMPLETE_PROLOG => DAEMONS;
    REQUEST_COMPLETE_BATCH_SCRIPT => DAEMONS;
    REQUEST_STEPS_DRAINED_SUBSCRIBE => DAEMONS;
};

/// Source: slurmd's `req.c`.
pub(crate) const NODE: &[Rule] = rules! { names:
    // From users. A step or file needs a credential that a controller signed for its owner,
    // except a step that SlurmUser launches with `--no-allocate`.
    REQUEST_LAUNCH_TASKS => Checked(OwnerOrSlurmUser, BAD_CREDENTIAL);
    REQUEST_FILE_BCAST => Checked(Owner, BAD_CREDENTIAL);
    REQUEST_SIGNAL_TASKS => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_TERMINATE_TASKS => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_FORWARD_DATA => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_JOB_STEP_STAT => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_JOB_STEP_PIDS => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_STEPS_DRAINED_SUBSCRIBE => Checked(OwnerOrSlurmUser, INVALID_USER);
    REQUEST_REATTACH_TASKS => Checked(OwnerOrSlurmUser, EPERM);
    REQUEST_NETWORK_CALLERID => Checked(OwnerOrSlurmUser, NO_ERROR);
    REQUEST_JOB_ID => Anyone;
    REQUEST_DAEMON_STATUS => Anyone;
    // From controllers.
    REQUEST_BATCH_JOB_LAUNCH => DAEMONS;
    REQUEST_LAUNCH_PROLOG => DAEMONS;
    REQUEST_KILL_TIMELIMIT => DAEMONS;
    REQUEST_KILL_PREEMPTED => DAEMONS;
    REQUEST_TERMINATE_JOB => DAEMONS;
    REQUEST_ABORT_JOB => DAEMONS;
    REQUEST_SUSPEND_INT => DAEMONS;
    REQUEST_JOB_NOTIFY => DAEMONS;
    REQUEST_PING => DAEMONS;
    REQUEST_NODE_REGISTRATION_STATUS => DAEMONS;
    REQUEST_HEALTH_CHECK => DAEMONS;
    REQUEST_NODE_HEALTH_CHECK => DAEMONS;
    REQUEST_ACCT_GATHER_UPDATE => DAEMONS;
    REQUEST_ACCT_GATHER_ENERGY => DAEMONS;
    REQUEST_RECONFIGURE => DAEMONS;
    REQUEST_RECONFIGURE_WITH_CONFIG => DAEMONS;
    REQUEST_SET_DEBUG_LEVEL => DAEMONS;
    REQUEST_SET_DEBUG_FLAGS => DAEMONS;
    REQUEST_REBOOT_NODES => DAEMONS;
    REQUEST_SHUTDOWN => DAEMONS;
    // From the step daemons of other nodes.
    REQUEST_STEP_COMPLETE => DAEMONS;
};

/// Source: slurmstepd's `req.c`.
pub(crate) const STEPD_API: &[Rule] = rules! { api:
    SLUID => Anyone;
    STATE => Anyone;
    UID => Anyone;
    NODEID => Anyone;
    MEM_LIMITS => Anyone;
    DAEMON_PID => Anyone;
    PID_IN_CONTAINER => Anyone;
    LIST_PIDS => Anyone;
    TASK_INFO => Anyone;
    GETPW => Anyone;
    GETGR => Anyone;
    GETHOST => Anyone;
    X11_DISPLAY => Checked(OwnerOrSlurmUser, EPERM);
    GET_NS_FD => Checked(OwnerOrSlurmUser, EPERM);
    GET_NS_FDS => Checked(OwnerOrSlurmUser, EPERM);
    ADD_EXTERN_PID => AtLeast(SlurmUser, EPERM);
};

/// As Slurm's requests from slurmd to slurmstepd.
pub(crate) const STEPD_CONTROL: &[Rule] = rules! { control:
    RELOAD_KEYS => AtLeast(SlurmUser, EPERM);
    ATTACH => AtLeast(SlurmUser, EPERM);
    TASKS => AtLeast(SlurmUser, EPERM);
    PMI => AtLeast(SlurmUser, EPERM);
    TERMINATING => AtLeast(SlurmUser, EPERM);
    NOTIFY => AtLeast(SlurmUser, EPERM);
};
