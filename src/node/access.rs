//! Authorization of requests to node and step daemons. `host` verifies signatures beforehand.

use flurm_access::{Check, Endpoint, Level, Senders};
use flurm_base::{Hostlist, Span, Time};
use flurm_wire::launch_fields::attempt_of;
use flurm_wire::records::{CredentialBody, SbcastBody};
use flurm_wire::{Errno, StepId};

use crate::batch::BatchOrder;
use crate::step::StepOrder;

/// Default lifetime of a step credential (Slurm's `DEFAULT_EXPIRATION_WINDOW`).
pub const CREDENTIAL_AGE_MAX: Span = Span::secs(120);

/// Returns the lifetime of a step credential. As in Slurm, a `cred_expire` below 5 s is invalid.
pub(crate) fn credential_lifetime(conf: &flurm_conf::Conf) -> Span {
    let seconds = flurm_conf::Parameters(conf.text("AuthInfo").to_owned()).number("cred_expire");
    seconds
        .filter(|seconds| (5..=u32::MAX.into()).contains(seconds))
        .map_or(CREDENTIAL_AGE_MAX, Span::secs)
}

/// The authenticated sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// User ID.
    pub uid: u32,
    /// Whether it is SlurmUser or root.
    pub is_slurm_user: bool,
}

/// Reason to refuse a request before decoding it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcDenied {
    /// The authentication credential was used before.
    #[error("refused a replayed credential")]
    Replayed,
    /// An ordinary user sent a controller's request.
    #[error("refused a message: the sender is not SlurmUser or root")]
    NotSlurmUser,
}

impl RpcDenied {
    /// Returns the errno for the reply.
    pub const fn errno(self) -> Errno {
        match self {
            Self::Replayed => Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR,
            Self::NotSlurmUser => Errno::ESLURM_USER_ID_MISSING,
        }
    }
}

/// Reason why a correctly signed credential does not authorize a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// It names another job ID or step ID.
    #[error("the credential is for step {0}.{1}")]
    OtherStep(u32, u32),
    /// It belongs to another user.
    #[error("uid {caller} presented a credential of uid {owner}")]
    OtherUser {
        /// The sender's UID.
        caller: u32,
        /// The UID in the credential.
        owner: u32,
    },
    /// Its host list does not contain this node.
    #[error("the credential is for other nodes: {0}")]
    OtherNodes(String),
    /// Its host list cannot be parsed.
    #[error("the credential has an invalid host list: {0}")]
    InvalidHostlist(String),
    /// It is older than `cred_expire` in `AuthInfo`.
    #[error("the credential has expired")]
    Expired,
    /// It has no attempt ID.
    #[error("the credential has no attempt ID")]
    NoAttempt,
}

/// Returns whether any user may send this message type. Its handler checks ownership.
pub fn is_user_rpc(msg_type: u16) -> bool {
    let rule = Endpoint::Node.rule(msg_type);
    rule.is_some_and(|rule| rule.check_level(Level::User, false).is_ok())
}

/// Returns whether the node daemon serves this message type. It refuses others from any sender.
pub fn is_served(msg_type: u16) -> bool {
    Endpoint::Node.rule(msg_type).is_some()
}

/// Returns whether `caller` may send `request` to a socket of a step daemon whose job belongs to
/// `owner_uid`.
pub fn may_ask_stepd(endpoint: Endpoint, request: i32, caller: Caller, owner_uid: u32) -> bool {
    match endpoint.rule(request).map(|rule| rule.senders) {
        Some(Senders::Anyone) => true,
        Some(Senders::AtLeast(..)) => caller.is_slurm_user,
        Some(Senders::Checked(Check::OwnerOrSlurmUser, _)) => {
            caller.is_slurm_user || caller.uid == owner_uid
        }
        Some(Senders::Checked(..) | Senders::Filtered(_)) | None => false,
    }
}

/// Checks that `caller` may send this message type.
///
/// `replayed` is munged's verdict. Daemons that share a munged receive the same forwarded user RPC,
/// so that counts as a replay only if this daemon has also seen it (`seen_here`).
///
/// # Errors
/// The request is a replay, or needs privileges that the caller lacks.
pub fn check_rpc(
    caller: Caller,
    msg_type: u16,
    replayed: bool,
    seen_here: bool,
) -> Result<(), RpcDenied> {
    let from_user = is_user_rpc(msg_type);
    if replayed && (seen_here || !from_user) {
        return Err(RpcDenied::Replayed);
    }
    if !from_user && !caller.is_slurm_user {
        return Err(RpcDenied::NotSlurmUser);
    }
    Ok(())
}

/// Checks that a credential is fresh, is for the `requested` step, and may be used by `caller`.
pub(crate) fn check_step_credential(
    body: &CredentialBody,
    requested: StepId,
    caller: Caller,
    now: Time,
    lifetime: Span,
) -> Result<(), CredentialError> {
    let step = body.step_id;
    if (step.job_id, step.number()) != (requested.job_id, requested.number()) {
        return Err(CredentialError::OtherStep(step.job_id, step.step_id));
    }
    if caller.uid != body.id.uid && !caller.is_slurm_user {
        return Err(CredentialError::OtherUser { caller: caller.uid, owner: body.id.uid });
    }
    if now.since(Time::from_secs(body.ctime.0)) > lifetime {
        return Err(CredentialError::Expired);
    }
    if attempt_of(body) == 0 {
        return Err(CredentialError::NoAttempt);
    }
    Ok(())
}

/// Checks that an sbcast credential lets `uid` write to `node`. SlurmUser is not exempt.
///
/// # Errors
/// The credential is for another user or other nodes.
pub fn check_sbcast_credential(
    body: &SbcastBody,
    uid: u32,
    node: &str,
) -> Result<(), CredentialError> {
    let owner = if body.id.uid == 0 { body.uid } else { body.id.uid };
    if uid != owner {
        return Err(CredentialError::OtherUser { caller: uid, owner });
    }
    check_node(body.nodes.as_deref(), node)
}

/// Returns the UID in a batch or step launch record; `None` if the record is corrupt.
pub fn owner_of(record: &[u8]) -> Option<u32> {
    match StepOrder::is_in(record) {
        true => StepOrder::decode(record).ok().map(|order| order.uid),
        false => BatchOrder::decode(record).ok().map(|order| order.uid),
    }
}

/// Checks that a credential's host list contains `node`.
pub(crate) fn check_node(hostlist: Option<&str>, node: &str) -> Result<(), CredentialError> {
    let hosts = parse(hostlist)?;
    if hosts.contains(node) { Ok(()) } else { Err(CredentialError::OtherNodes(hosts.to_string())) }
}

/// Returns the index of `node` in a credential's host list.
pub(crate) fn index_in(hostlist: Option<&str>, node: &str) -> Result<usize, CredentialError> {
    let hosts = parse(hostlist)?;
    let index = hosts.iter().position(|host| host == node);
    index.ok_or_else(|| CredentialError::OtherNodes(hosts.to_string()))
}

fn parse(hostlist: Option<&str>) -> Result<Hostlist, CredentialError> {
    Hostlist::parse(hostlist.unwrap_or_default())
        .map_err(|error| CredentialError::InvalidHostlist(error.to_string()))
}

#[cfg(test)]
mod tests {
    use flurm_wire::names::{REQUEST_LAUNCH_TASKS, REQUEST_SHUTDOWN};

    use super::*;

    const USER: Caller = Caller { uid: 1000, is_slurm_user: false };
    const ROOT: Caller = Caller { uid: 0, is_slurm_user: true };

    #[test]
    fn controller_rpcs_need_slurm_user_and_an_unused_credential() {
        assert_eq!(check_rpc(ROOT, REQUEST_SHUTDOWN, false, false), Ok(()));
        assert_eq!(check_rpc(USER, REQUEST_SHUTDOWN, false, false), Err(RpcDenied::NotSlurmUser));
        assert_eq!(check_rpc(ROOT, REQUEST_SHUTDOWN, true, false), Err(RpcDenied::Replayed));
    }

    /// The requests, in table order, that `allowed` accepts.
    fn accepted(endpoint: Endpoint, allowed: impl Fn(i32) -> bool) -> String {
        let rules = endpoint.rules().iter().filter(|rule| allowed(rule.request));
        rules.map(|rule| rule.name.trim_start_matches("REQUEST_")).collect::<Vec<_>>().join(" ")
    }

    /// To a node, an operator is an ordinary user.
    #[test]
    fn users_reach_only_the_handlers_that_check_ownership() {
        let of = |caller| {
            let msg_type = |request| u16::try_from(request).unwrap();
            accepted(Endpoint::Node, |it| check_rpc(caller, msg_type(it), false, false).is_ok())
        };
        let open = "LAUNCH_TASKS FILE_BCAST SIGNAL_TASKS TERMINATE_TASKS FORWARD_DATA \
                    JOB_STEP_STAT JOB_STEP_PIDS STEPS_DRAINED_SUBSCRIBE REATTACH_TASKS \
                    NETWORK_CALLERID JOB_ID DAEMON_STATUS";
        assert_eq!(of(USER), open);
        assert_eq!(of(ROOT), accepted(Endpoint::Node, |_| true));
        let unlisted = flurm_wire::names::REQUEST_KILL_JOB;
        assert!(!is_served(unlisted) && check_rpc(USER, unlisted, false, false).is_err());
    }

    #[test]
    fn step_daemons_tell_strangers_owners_and_slurm_user_apart() {
        let of = |endpoint, caller, owner| {
            accepted(endpoint, |request| may_ask_stepd(endpoint, request, caller, owner))
        };
        let (api, control) = (Endpoint::StepdApi, Endpoint::StepdControl);
        let open = "SLUID STATE UID NODEID MEM_LIMITS DAEMON_PID PID_IN_CONTAINER LIST_PIDS \
                    TASK_INFO GETPW GETGR GETHOST";
        assert_eq!(of(api, USER, 1001), open);
        assert_eq!(of(api, USER, USER.uid), format!("{open} X11_DISPLAY GET_NS_FD GET_NS_FDS"));
        assert_eq!([1001, USER.uid].map(|owner| of(control, USER, owner)), ["", ""]);
        for endpoint in [api, control] {
            assert_eq!(of(endpoint, ROOT, USER.uid), accepted(endpoint, |_| true));
            assert!(!may_ask_stepd(endpoint, 999, ROOT, 0), "a request without a rule is refused");
        }
    }

    #[test]
    fn each_daemon_accepts_a_forwarded_user_rpc_once() {
        assert_eq!(check_rpc(USER, REQUEST_LAUNCH_TASKS, true, false), Ok(()));
        assert_eq!(check_rpc(USER, REQUEST_LAUNCH_TASKS, true, true), Err(RpcDenied::Replayed));
    }

    #[test]
    fn an_sbcast_credential_is_bound_to_its_user_and_nodes() {
        let body = SbcastBody { uid: 1000, nodes: Some("n1".into()), ..SbcastBody::default() };
        let check = |uid, node| check_sbcast_credential(&body, uid, node);
        assert_eq!(check(1000, "n1"), Ok(()));
        assert_eq!(check(0, "n1"), Err(CredentialError::OtherUser { caller: 0, owner: 1000 }));
        assert_eq!(check(1000, "n2"), Err(CredentialError::OtherNodes("n1".into())));
    }
}
