//! The part of a child's setup that needs root: joining a job's namespace, the task callbacks of
//! SPANK plugins, and becoming the user.

use std::os::fd::AsRawFd;

use flurm_rt::{SpawnStage, StreamsOpen};
use libc::{gid_t, uid_t};

use super::{Prepared, unblock_signals};
use crate::spank::Task;

impl Prepared<'_> {
    /// Joins the plan's mount namespace. Returns whether the streams were opened before that.
    pub(super) unsafe fn enter_namespace(&self) -> bool {
        let Some(namespace) = &self.plan.namespace else { return false };
        let opens_first = namespace.streams == StreamsOpen::Outside;
        // SAFETY: plain system calls on a descriptor of the plan.
        unsafe {
            if opens_first {
                self.open_streams_as_user();
            }
            if libc::setns(namespace.file.as_raw_fd(), libc::CLONE_NEWNS) == -1 {
                self.fail(SpawnStage::Fork);
            }
        }
        opens_first
    }

    /// Continues the setup of a task with the callbacks of its plugins, and execs.
    pub(super) unsafe fn run_task(&self, task: &Task, has_streams: bool) -> ! {
        let plan = self.plan;
        // SAFETY: this is a child of glibc's `fork`. The report pipe is not used after `close`.
        unsafe {
            if !has_streams {
                self.open_streams_as_user();
            }
            self.die_with_parent();
            // Before the callbacks, so that descriptors which they open reach the program.
            if !self.choose_descriptors() {
                self.fail(SpawnStage::Exec);
            }
            // The step daemon must not wait for the callbacks, which may wait for other tasks.
            libc::close(self.report);
            unblock_signals();
            task.init_privileged(&plan.environment, plan.own_pid_variable.as_deref());
            if !self.set_credentials() {
                Task::abort("could not set the task's user");
            }
            self.die_with_parent();
            task.init(&plan.work_dir);
            task.exec(&plan.program, &plan.argv, || {
                if !plan.limits.apply() {
                    Task::abort("could not set the task's limits");
                }
            })
        }
    }

    /// Sets the groups, the GID and then the UID, which drops the privilege for the other two. Uses
    /// raw system calls: glibc's wrappers would signal the parent's threads. Returns `false`, with
    /// errno set, if it fails.
    #[must_use]
    pub(super) unsafe fn set_credentials(&self) -> bool {
        let Some(identity) = &self.plan.identity else { return true };
        let (uid, gid) = (identity.uid, identity.gid);
        // SAFETY: plain system calls; the group list outlives them.
        unsafe {
            if libc::geteuid() != 0 {
                // An unprivileged daemon can only run processes as itself.
                *libc::__errno_location() = libc::EPERM;
                return libc::getuid() == uid && libc::geteuid() == uid && libc::getegid() == gid;
            }
            let (count, groups) = (identity.groups.len(), identity.groups.as_ptr());
            let taken = libc::syscall(libc::SYS_setgroups, count, groups) == 0
                && libc::syscall(libc::SYS_setresgid, gid, gid, gid) == 0
                && libc::syscall(libc::SYS_setresuid, uid, uid, uid) == 0;
            // Verify that root cannot be regained.
            if taken && uid != 0 && libc::syscall(libc::SYS_setuid, 0) != -1 {
                *libc::__errno_location() = libc::EPERM;
                return false;
            }
            taken
        }
    }

    /// Opens the streams with the user's effective IDs, and regains root.
    unsafe fn open_streams_as_user(&self) {
        /// Leaves an ID as it is.
        const KEEP: u32 = u32::MAX;
        // SAFETY: plain system calls; the group list outlives them.
        unsafe {
            let Some(user) = self.plan.identity.as_ref().filter(|_| libc::geteuid() == 0) else {
                return self.open_streams();
            };
            let (own_gid, groups) = (libc::getegid(), &user.groups);
            let assume = |uid: uid_t, gid: gid_t| {
                libc::syscall(libc::SYS_setresgid, KEEP, gid, KEEP) == 0
                    && libc::syscall(libc::SYS_setresuid, KEEP, uid, KEEP) == 0
            };
            let has_groups = libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()) == 0;
            if !has_groups || !assume(user.uid, user.gid) {
                self.fail(SpawnStage::Identity);
            }
            self.open_streams();
            if !assume(0, own_gid) {
                self.fail(SpawnStage::Identity);
            }
        }
    }
}
