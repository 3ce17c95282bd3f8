//! A stand-in for `flurmlua`. It speaks the helper's protocol and acts as a fixed `burst_buffer.lua`
//! and `job_submit.lua`.

use flurm_base::codec;
use flurm_ctld::{
    FromScript, LuaValue, ScriptEvent, ScriptLevel, ScriptResult, ScriptTable, ToScript,
};
use flurm_wire::Errno;

use super::hooks::observe;
use crate::world::pipes::{self, Direction};
use crate::world::process::{ProcKey, Start};
use crate::world::programs::LUA;
use crate::world::{self, MILLI, TaskFuture};

/// The size of the only burst buffer pool.
pub(crate) const POOL_SIZE: u64 = 100;
/// The job submit script rejects the jobs whose name ends with this.
pub(crate) const REJECTED_SUFFIX: &str = "-rejected";
/// The error with which it rejects them.
pub(crate) const REJECTION: Errno = Errno::ESLURM_ACCESS_DENIED;
/// The comment that it gives every other job.
pub(crate) const SCRIPT_COMMENT: &str = "set by job_submit";
/// Percent of the burst buffer functions that fail, and of the job submit calls after which the
/// process exits.
const FAILURE_PERCENT: u64 = 8;

/// Returns the main task of one invocation.
pub(super) fn program(start: &Start) -> Option<TaskFuture> {
    pipes::open(start.key);
    Some(match &start.spawn.argv[..] {
        [_, mode, _] if mode == "--job-submit" => Box::pin(job_submit(start.key)),
        [_, _, function, first, ..] => {
            Box::pin(burst_buffer(start.key, function.clone(), first.clone()))
        }
        _ => return None,
    })
}

fn fails() -> bool {
    world::with(|w| w.rng.process.below(100) < FAILURE_PERCENT)
}

/// Runs a function. One that concerns a job is recorded when it succeeds, with the job's ID.
async fn burst_buffer(key: ProcKey, function: String, job: String) {
    if function == "slurm_bb_pools" {
        let pools = format!(r#"{{"pools":[{{"id":"fast","quantity":{POOL_SIZE}}}]}}"#);
        return pipes::write(key, Direction::Output, pools.as_bytes());
    }
    let Ok(job) = job.parse() else { return };
    world::wait(world::with(|w| w.rng.process.range(0..=800 * MILLI))).await;
    if function == "slurm_bb_job_teardown" || !fails() {
        return observe(LUA, &function, job);
    }
    pipes::write(key, Direction::Output, b"simulated failure");
    world::with(|w| w.processes.get_mut(key).map(|process| process.leaves = 1));
}

async fn job_submit(key: ProcKey) {
    loop {
        let ToScript::Call(call) = receive(key).await else { panic!("a table was not requested") };
        send(key, &ScriptEvent::Log(ScriptLevel::Debug, format!("called by {}", call.uid)));
        let question = match world::with(|w| w.rng.process.below(3)) {
            0 => ScriptEvent::Call(FromScript::Wants(ScriptTable::Jobs)),
            1 => ScriptEvent::Call(FromScript::Wants(ScriptTable::Reservations)),
            _ => ScriptEvent::Association { uid: call.uid, account: None, partition: None },
        };
        send(key, &question);
        assert!(matches!(receive(key).await, ToScript::Table(_)), "calls must not overlap");
        world::wait(world::with(|w| w.rng.process.range(0..=50 * MILLI))).await;
        let mut result = ScriptResult::default();
        match call.desc.get("name") {
            Some(LuaValue::Text(name)) if name.ends_with(REJECTED_SUFFIX) => {
                (result.errno, result.said) = (REJECTION.0, Some("rejected by policy".into()));
            }
            _ if call.job.is_some() => {}
            _ => {
                result.changed.insert("comment".into(), LuaValue::Text(SCRIPT_COMMENT.into()));
                result.environment.insert("SITE".into(), "sim".into());
            }
        }
        send(key, &ScriptEvent::Call(FromScript::Done(result)));
        if fails() {
            return;
        }
    }
}

fn send(key: ProcKey, event: &ScriptEvent) {
    let bytes = codec::encode(event);
    pipes::write(key, Direction::Output, &(bytes.len() as u64).to_le_bytes());
    pipes::write(key, Direction::Output, &bytes);
}

async fn receive(key: ProcKey) -> ToScript {
    let length = pipes::read_input(key, 8).await.try_into().expect("eight bytes were read");
    let bytes = pipes::read_input(key, u64::from_le_bytes(length) as usize).await;
    codec::decode(&bytes).expect("the controller sends valid messages")
}
