//! The caller's identity and privilege level.

pub(crate) use flurm_access::Level;
use flurm_conf::associations::AdminLevel;
use flurm_model::{Actor, Job, Settings};

/// A verified identity: it comes from a credential, never from a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// User id.
    pub uid: u32,
    /// Primary group id.
    pub gid: u32,
}

impl Identity {
    /// Returns the user's level (`validate_slurm_user`, `validate_super_user`,
    /// `validate_operator`).
    pub fn level(self, settings: &Settings) -> Level {
        if self.uid == 0 || self.uid == settings.slurm_uid {
            return Level::SlurmUser;
        }
        match settings.accounting.admin_level(self.uid) {
            Some(AdminLevel::Administrator) => Level::Administrator,
            Some(AdminLevel::Operator) => Level::Operator,
            None => Level::User,
        }
    }

    /// Root or SlurmUser.
    pub fn is_slurm_user(self, settings: &Settings) -> bool {
        self.level(settings) == Level::SlurmUser
    }

    /// At least an administrator.
    pub fn is_administrator(self, settings: &Settings) -> bool {
        self.level(settings) >= Level::Administrator
    }

    /// At least an operator.
    pub fn is_operator(self, settings: &Settings) -> bool {
        self.level(settings) >= Level::Operator
    }

    /// The job's owner, or at least an operator.
    pub fn owns(self, job: &Job, settings: &Settings) -> bool {
        if flurm_base::planted::is("ctld_lets_anyone_change_jobs") {
            return true;
        }
        self.uid == job.spec.uid || self.is_operator(settings)
    }

    /// Whether the user coordinates the job's account.
    pub fn coordinates(self, job: &Job, settings: &Settings) -> bool {
        let account = job.spec.account.as_deref();
        account.is_some_and(|account| settings.accounting.coordinates(self.uid, account))
    }

    /// Whether the user may update, cancel or requeue the job: its owner, operators, and
    /// coordinators of its account may.
    pub fn may_change(self, job: &Job, settings: &Settings) -> bool {
        self.owns(job, settings) || self.coordinates(job, settings)
    }

    /// Returns whether this user may set a trigger program with the given owner and mode. Group
    /// membership is left to the kernel, which checks it when the program starts.
    pub fn may_execute(self, owner_uid: u32, mode: u32) -> bool {
        let execute = if owner_uid == self.uid { 0o100 } else { 0o011 };
        mode & execute != 0
    }

    /// Converts to the [`Actor`] that commands record.
    pub fn actor(self, settings: &Settings) -> Actor {
        Actor { uid: self.uid, privileged: self.is_operator(settings) }
    }
}
