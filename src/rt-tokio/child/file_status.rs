//! Examines a user's file with that user's rights, which root lacks under `root_squash`.
//!
//! Linux keeps credentials for each thread. One that has taken the user's ends afterwards, and a hung
//! file system blocks no other.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use flurm_rt::{FileStatus, StreamsOpen, User};
use rustix::thread::{self, Gid, LinkNameSpaceType, Uid, UnshareFlags};
use tokio::sync::oneshot;

use crate::disk::os_path;
use crate::namespace::Joined;

/// See [`flurm_rt::Proc::file_status`].
pub(crate) async fn as_user(path: &Path, user: &User) -> io::Result<Option<FileStatus>> {
    let (path, user, (reply, answer)) = (os_path(path), user.clone(), oneshot::channel());
    std::thread::Builder::new().spawn(move || drop(reply.send(examine(&path, &user))))?;
    answer.await.map_err(io::Error::other)?
}

fn examine(path: &Path, user: &User) -> io::Result<Option<FileStatus>> {
    if let Some(namespace) = Joined::of_children().filter(|it| it.streams != StreamsOpen::Outside) {
        #[expect(unsafe_code, reason = "unshare(2) has no safe interface")]
        // SAFETY: the table of descriptors stays shared.
        unsafe { thread::unshare_unsafe(UnshareFlags::FS) }?;
        thread::move_into_link_name_space(namespace.file.as_fd(), Some(LinkNameSpaceType::Mount))?;
    }
    if rustix::process::geteuid().is_root() {
        thread::set_thread_groups(&Vec::from_iter(user.groups.iter().copied().map(Gid::from_raw)))?;
        thread::set_thread_res_gid(None, Gid::from_raw(user.gid), None)?;
        thread::set_thread_res_uid(None, Uid::from_raw(user.uid), None)?;
    }
    match std::fs::metadata(path) {
        Ok(file) => Ok(file.is_file().then(|| FileStatus {
            inode: file.ino(),
            size: file.size(),
            modified: (file.mtime(), file.mtime_nsec()),
        })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
