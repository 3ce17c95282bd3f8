//! The shell processes that write a broadcast file for its user, and the mount on which they hang.

use flurm_rt::Spawn;

use super::process::{self, ProcKey};
use super::{MILLI, MachineId, World, wait};

/// The mount that [`super::trouble::Trouble::writes_hang`] affects.
pub const SCRATCH: &str = "/scratch/";
const NAME: &str = "file writer";

/// Returns the file that `spawn` writes, if it is `sh -c SCRIPT sh FILE`.
pub(super) fn target(spawn: &Spawn) -> Option<&str> {
    match &spawn.argv[..] {
        [shell, option, _, _, file, ..] if shell == "sh" && option == "-c" => Some(file),
        _ => None,
    }
}

/// Starts a writer, which exits as soon as its file does not hang. It stores nothing.
pub(super) fn start(machine: MachineId, parent: ProcKey, spawn: &Spawn) -> (ProcKey, u32) {
    let user = spawn.user.as_ref().map_or((0, 0), |user| (user.uid, user.gid));
    let (key, pid) = super::with(|w| {
        let key = process::insert_component(w, machine, parent, NAME, user);
        let process = w.processes.get_mut(key).expect("it was inserted just now");
        process.awaited = true;
        process.container.clone_from(&spawn.container);
        (key, process.pid)
    });
    let on_scratch = target(spawn).is_some_and(|file| file.starts_with(SCRATCH));
    let writing = async move {
        while on_scratch && super::with(|w| w.machine(machine).troubles.sum().writes_hang) {
            flurm_base::sometimes!("a write to a user's file hung");
            wait(500 * MILLI).await;
        }
    };
    super::launch(key, machine, Box::pin(writing));
    (key, pid)
}

/// Whether a write to the standard input of `key` blocks; if so, wakes `waker` when that ends.
pub(super) fn blocks(w: &mut World, key: ProcKey, waker: &std::task::Waker) -> bool {
    let writer = w.processes.get_mut(key).filter(|one| one.name == NAME && one.ended.is_none());
    writer.map(|writer| writer.waiters.push(waker.clone())).is_some()
}
